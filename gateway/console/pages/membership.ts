// Replaces, revokes and readmits devices, and approves copies.
import { Refusal, request, send, session } from "../api";
import { ask, field, inform, notify } from "../dialog";
import { button, h, muted, prose, table, update } from "../dom";
import { isInFleet, members, nameOf } from "../fleet";
import { SECOND, withLocalTimes } from "../format";
import { Page } from "../page";
import { Joining } from "./joining";

interface Refused {
  node: string; name: string; reason: string; detail: string; time: string; may_readmit: boolean;
  original?: { node: string; name: string; revoked: boolean };
}

// Returns whether this node can ask the fleet's authority to admit and revoke devices.
export const hasAuthority = async () =>
  (await request<Joining>("GET", "v1/joining")).enrols;

// Before the first user exists, every reader may see how to add a device.
export const mayAddDevices = () => session.may_admin || !session.has_users;

export const addDeviceLink = (primary = true) => mayAddDevices() &&
  h("a", { class: primary ? "button primary" : "button", href: "#/add-device" }, "Add a device");

// Links to the dialog for a new input of the device `id`.
export const addSensorLink = (id: string, primary = true) =>
  (session.may_manage || !session.has_users) && h("a",
    { class: primary ? "button primary" : "button", href: `#/device?id=${id}&add` }, "Add a sensor");

function revoke(node: string) {
  const name = nameOf(node), all = h("input", { type: "checkbox" });
  ask({
    title: `Revoke ${name}`, subject: node, action: "Revoke the device", danger: true,
    body: [h("p", {}, "The fleet accepts nothing more from this device. You cannot undo this."),
      h("label", { class: "row" }, all, "Also invalidate all that it has ever sent")],
    async submit() {
      const { complete, note } = await send<{ complete: boolean; note: string }>(
        "POST", "v1/members/revoke", { node, invalidate_all: all.checked });
      if (complete) notify(`${name} is revoked. ${note}`);
      else inform("The revocation is not complete", h("p", { class: "caution" }, prose(note)));
    },
  });
}

// Returns the administrator's buttons for a device.
export function membershipActions(page: Page, id: string) {
  if (!session.may_admin || members.get(id)?.role !== "agent") return;
  const actions = h("div", { class: "row" });
  const show = () => update(actions, members.has(id) && [
    h("a", { class: "button", href: `#/add-device?replace=${id}` }, "Replace"),
    // A second revocation completes the first one, or invalidates the readings.
    button(members.get(id)!.condition === "revoked" ? "Revoke again" : "Revoke",
      () => revoke(id), { class: "danger" })]);
  page.task(async () => {
    if (!await hasAuthority()) return;
    show();
    page.on("nodes", show);
  });
  return actions;
}

// Returns the administrator's buttons for a board that has a copied or moved card.
function copyActions({ node, name, original }: Refused, done: () => void) {
  const former = original!.name;
  async function decide(decision: object, notice: string) {
    try {
      await send("POST", "v1/members/approve", { node, ...decision });
    } catch (error) {
      if (!(error instanceof Refusal) || error.reason !== "needs_confirmation") throw error;
      ask({ title: "Are you sure?", subject: node, action: "Approve anyway", danger: true,
        body: h("p", { class: "caution" }, error.message),
        submit: () => decide({ ...decision, confirm: true }, notice) });
      return;
    }
    notify(notice);
    done();
  }
  const asNew = () => {
    const input = h("input", { value: name, required: true });
    ask({ title: `Add a copy of ${former}`, subject: node, action: "Add the device",
      body: [h("p", {}, "The copy gets a history of its own. Add it only if you know that it is yours."),
        field("Name", input)],
      submit: () => decide({ as: "new", name: input.value }, `${input.value} joins at its next attempt.`) });
  };
  const asReplacement = () => ask({
    title: `Replace ${former}`, subject: node, action: "Replace the device", danger: true,
    body: h("p", {}, `This board continues the name, history, labels and settings of ${former}. ` +
      "The old key is revoked. You cannot undo this."),
    submit: () => decide({ as: "replacement" }, `${former} returns at its next attempt.`) });
  const dismiss = () => ask({
    title: `Dismiss ${name}`, subject: node, action: "Dismiss the copy",
    body: h("p", {}, "The copy leaves this list, and then needs a join code. ", original!.revoked
      ? "So do all other copies of this card."
      : `If a stranger has the card, also revoke ${former}, because the card has its key.`),
    submit: () => decide({ as: "dismissed" }, `${name} is dismissed.`) });
  const offer = (label: string, act: () => unknown) =>
    button(label, act, { "aria-label": `${label}: ${name}` });
  return h("div", { class: "row" },
    offer("New device", asNew), offer("Replacement", asReplacement), offer("Dismiss", dismiss));
}

// Lists the devices that tried to get in and were refused. The section is empty without any.
export function refusedDevices(page: Page) {
  if (!isInFleet()) return;
  const section = h("section", { class: "stacked" });
  const readmit = ({ node, name }: Refused) => ask({
    title: `Readmit ${name}`, subject: node, action: "Readmit the device",
    body: h("p", {}, prose("The device gets a certificate at its next attempt. If `dunlin join` has " +
      "ended there, run it again. Readmit the device only if you know that it is yours.")),
    async submit() {
      await send("POST", "v1/members/readmit", { node });
      notify(`${name} may return.`);
      load.now();
    },
  });
  const load = page.task(async () => {
    const { refusals } = await request<{ refusals: Refused[] }>("GET", "v1/refusals");
    const acts = session.may_admin && refusals.some(each => each.may_readmit || each.original);
    update(section, refusals.length > 0 && [h("h2", {}, "Refused devices"),
      table("Refused devices", ["Name", "Last attempt", "Reason", ...(acts ? ["Action"] : [])],
        refusals.map(each => [[each.name, " ", muted(each.node.slice(0, 8))],
          withLocalTimes(each.time), h("div", { class: "wrap" }, each.detail || each.reason),
          ...(acts ? [each.original ? copyActions(each, () => load.now()) :
            each.may_readmit && button("Readmit", () => readmit(each),
            { "aria-label": `Readmit ${each.name}` })] : [])]))]);
  }, 2 * SECOND);
  page.on("nodes", load.soon);
  page.every(10 * SECOND, load.soon);
  return section;
}
