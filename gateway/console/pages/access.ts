// The administrator's page: people, the access tokens of programs, and the join tokens of devices.
import { Rows, request, send, session } from "../api";
import { unlessChanged } from "../conflict";
import { allLabels, loadGroups } from "../device_groups";
import { ask, copyable, field, inform, notify, select } from "../dialog";
import { Child, button, fill, h, heading, muted, placeholder, table, update } from "../dom";
import { SECOND, number, withLocalTimes } from "../format";
import { Page } from "../page";
import { PASSWORD_HINT, nameInput, passwordInput } from "../sign_in";
import { hasAuthority } from "./membership";

interface Rights { role: string; labels: string[] }
interface User extends Rights { name: string; created: string }
interface JoinToken {
  id: string; role: string; name: string; cell: string; uses: number; used: number;
  expires: string; by: string;
}

const ROLES: [string, string][] = [["viewer", "Viewer: only reads"],
  ["operator", "Operator: also changes rules and settings"],
  ["administrator", "Administrator: also decides who has access"]];

const pathOf = (list: string, name: string) => `v1/${list}/${encodeURIComponent(name)}`;

const rightsText = ({ role, labels }: Rights) => role + (labels.length ? ` of ${labels.join(", ")}` : "");

// Returns a button that deletes `path` after a question.
function removal(action: string, name: string, effect: string, path: string, done: () => unknown) {
  const title = `${action} ${name}`;
  return button(action, () => ask({ title, action, danger: true, body: h("p", {}, effect),
    submit: () => request("DELETE", path).then(done) }), { class: "danger", "aria-label": title });
}

// Returns the part of a form that limits a viewer or a token to labels. It shows while `control` has
// the value `reads`, in a fleet with labels. `chosen()` throws if the limit names no label.
function labelChoice(control: HTMLSelectElement, reads: string, present: string[] = []) {
  const sees = select([["all", "All devices"], ["some", "Only the devices with some labels"]],
    present.length ? "some" : "all");
  const boxes = [...new Set([...allLabels(), ...present])]
    .map(value => h("input", { type: "checkbox", value, checked: present.includes(value) }));
  const list = h("div", { class: "row", role: "group", "aria-label": "Labels" },
    boxes.map(box => h("label", { class: "row" }, box, box.value)));
  const element = h("div", { class: "field" }, field("Sees", sees), list);
  const show = () => {
    element.hidden = control.value !== reads || !boxes.length;
    list.hidden = sees.value === "all";
  };
  for (const each of [control, sees]) each.addEventListener("change", show);
  show();
  return { element, chosen() {
    if (element.hidden || list.hidden) return [];
    const labels = boxes.filter(box => box.checked).map(box => box.value);
    if (!labels.length) throw new Error("Choose at least one label.");
    return labels;
  } };
}

// Without `user`, the form adds a person.
function editPerson(done: () => unknown, user?: User) {
  const name = nameInput({ value: user?.name, readonly: Boolean(user), autocomplete: "off" });
  const role = select(ROLES, user?.role), password = passwordInput("new", !user);
  const limit = labelChoice(role, "viewer", user?.labels);
  ask({
    title: user ? `Edit ${user.name}` : "Add a user", action: user ? "Save" : "Add",
    body: [field("Name", name),
      field("Role", role, user?.role === "administrator" &&
        "A lower role revokes the tokens that the user has made."),
      limit.element,
      field("Password", password, user
        ? "Leave it empty to keep the password. A new one signs the user out."
        : `${PASSWORD_HINT} The user can change it.`)],
    async submit() {
      const wanted = { role: role.value, labels: limit.chosen(), password: password.value || undefined };
      function post(expected: Rights | null) {
        if (expected) return send("POST", pathOf("users", name.value), { ...wanted, expected });
        if (!wanted.password) throw new Error("Enter a password to add the user again.");
        return send("POST", "v1/users", { ...wanted, name: name.value.trim() });
      }
      await (!user ? post(null) : unlessChanged(
        { what: `the user ${user.name}`, seen: { role: user.role, labels: user.labels }, show: rightsText }, post));
      notify(`The user ${name.value} is saved.`);
      done();
    },
  });
}

// Asks for a new access token, and hands its secret to `made`.
export function addToken(made: (secret: string) => unknown, suggestedName = "") {
  const name = h("input", { value: suggestedName, required: true, autocapitalize: "none" });
  const rights = select([["write", "Write readings"], ["read", "Read"], ["both", "Read and write"]]);
  const limit = labelChoice(rights, "read");
  ask({
    title: "Add an access token", action: "Add",
    body: [field("Name", name, "Name the program that will use it."), field("Rights", rights),
      limit.element],
    submit: async () => send<{ token: string }>("POST", "v1/tokens", { name: name.value.trim(),
      read: rights.value !== "write", write: rights.value !== "read", labels: limit.chosen(),
    }).then(({ token }) => made(token)),
  });
}

// Asks for the token of a sensor whose firmware cannot get a new secret.
function admitSensor(done: () => unknown) {
  const name = h("input", { required: true, autocapitalize: "none" });
  const from = h("input", { required: true, autocapitalize: "none", placeholder: "192.168.1.40" });
  const password = h("input", { type: "password", autocomplete: "new-password" });
  ask({
    title: "Admit a sensor as it is", action: "Admit",
    body: [field("Name", name, "The sensor gets a token of this name, which only writes."),
      field("Addresses", from, "Or a network, such as 192.168.1.0/24. Never name a proxy or a router."),
      field("Password", password, "The one in its firmware. Leave it empty to trust the address alone.")],
    submit: () => send("POST", "v1/tokens", { name: name.value.trim(), write: true,
      from: from.value.trim().split(/[\s,]+/), password: password.value || undefined }).then(done),
  });
}

// Returns a section with a table that loads itself, so that one failure leaves the others working.
function listing(page: Page, title: string, about: string, columns: string[],
  add: (reload: () => void) => Child, rowsOf: (reload: () => void) => Promise<Child[][]>) {
  const content = h("div", { class: "stacked" });
  const load = page.task(async () => {
    const rows = await rowsOf(load.now);
    await loadGroups();  // the forms offer the labels
    update(content, rows.length ? table(title, [...columns, "Actions"], rows)
      : h("p", { class: "card none" }, muted("There are none.")));
  });
  page.every(10 * SECOND, load.soon);
  return h("section", {}, h("div", { class: "row spread" }, h("h2", {}, title), add(load.now)),
    muted(about), content);
}

const people = (page: Page) => listing(page, "Users", "Users sign in with a name and a password.",
  ["Name", "Role", "Added"], reload => button("Add a user", () => editPerson(reload)),
  async reload => (await request<{ users: User[] }>("GET", "v1/users")).users.map(user => {
    const { name, created } = user, own = name === session.name;
    return [[name, own && muted(" (you)")], rightsText(user), withLocalTimes(created),
      !own && [button("Edit", () => editPerson(reload, user), { "aria-label": `Edit ${name}` }), " ",
        removal("Remove", name, "This deletes the user, and revokes the tokens that they have made.",
          pathOf("users", name), reload)]];
  }));

const accessTokens = (page: Page) => listing(page, "Access tokens",
  "Programs such as Telegraf and Grafana send a token as their password.",
  ["Name", "Rights", "Added", "Made by", "Needs"], reload => h("div", { class: "row" },
    button("Admit a sensor", () => admitSensor(reload)),
    button("Add a token", () => addToken(secret => {
      reload();
      inform("Copy the token", h("p", {}, "You cannot see it again later."), copyable(secret));
    }))),
  async reload => (await request<Rows<string[]>>("GET", "v1/tokens")).rows.map(
    ([name, rights, created, by, needs, labels]) => [name,
      [rights.replace(",", " and "), labels && ` only ${labels.replaceAll(",", ", ")}`],
      withLocalTimes(created), by, needs,
      removal("Revoke", name, "Programs with this token lose their access at once.",
        pathOf("tokens", name), reload)]));

const joinCodes = (page: Page) => listing(page, "Join codes",
  "Anybody who has one of these codes can add a device.",
  ["Id", "Admits", "Uses", "Expires", "Made by"],
  () => h("a", { class: "button", href: "#/add-device" }, "Add a device"),
  async reload => (await request<{ tokens: JoinToken[] }>("GET", "v1/join-tokens")).tokens.map(
    ({ id, role, name, cell, uses, used, expires, by }) => [h("code", {}, id),
      [name || `any ${role === "agent" ? "device" : role}`, cell && cell !== "default" && muted(` in cell ${cell}`)],
      `${number(used)} of ${uses ? number(uses) : "any number"}`, withLocalTimes(expires), by,
      removal("Revoke", id,
        "No further device can join with this code. The devices that have joined stay.",
        pathOf("join-tokens", id), reload)]));

export const forAdministrators = () =>
  placeholder("This page is for administrators", "Sign in as one, or ask one.");

export function access(page: Page) {
  if (!session.may_admin) return fill(page.root, heading("Access"), forAdministrators());
  fill(page.root, heading("Access"), people(page), accessTokens(page));
  page.task(async () => await hasAuthority() && page.root.append(joinCodes(page)));
}
