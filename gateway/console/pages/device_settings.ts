// Shows a device's wanted and reported settings, and changes a setting for any scope.
import { Rows, anySql, records, request, sql } from "../api";
import { unlessChanged } from "../conflict";
import { ask, confirmingPost, field, notify, select } from "../dialog";
import { button, h, muted, placeholder, prose, table, update } from "../dom";
import { members } from "../fleet";
import { SECOND, count } from "../format";
import { Page } from "../page";
import { Device, loadDevices, mayOrder, stateBadge } from "./device_data";
import {
  Target, delaysOf, namesOf, obstacleOf, scopeText, scopesOf, targetsFor, writeInBatches,
} from "./device_scopes";

interface Setting {
  key: string; wanted: string | null; reported: string | null; scope: string; state: string;
  why: string;
}

// Common keys, each with an example of a value.
const EXAMPLES = new Map(Object.entries({
  "log.level": "debug", "track.samples.flush_interval": "30s", "track.samples.max_age": "30d",
  "track.samples.flush_readings": "1000", "storage.max_bytes": "256MiB",
}));

// The tab Sensors shows the settings that define a whole input, and its password. This one
// lists them only if the device refuses them.
const isInput = (key: string) => /^input\.[^.]+(\.password)?$/.test(key);

// The member `expected` of POST /v1/settings: values by scope and key.
type Stored = Record<string, Record<string, string | null>>;
const storedAs = (key: string, scopes: string[], valueOf: (scope: string) => string | null | undefined) =>
  Object.fromEntries(scopes.map(scope => [scope, { [key]: valueOf(scope) ?? null }])) as Stored;

// Returns the values of the plan by key and scope. In `values`, the newest row for a device's name, id
// or former boards stands under its id. `stored` has the rows as they are.
async function loadPlan(devices: Device[]) {
  const { rows, truncated } = await anySql<[string, string, string | null]>(
    "SELECT key, scope, value FROM fleet_settings ORDER BY time", [], { limit: 100_000 });
  if (truncated) throw new Error("This form cannot show so many settings. Use dunlin setting set.");
  const replaced = await sql<string[]>("SELECT new_node, old_node FROM fleet_replacements");
  const inherited = (node: string) => {
    const chain = new Set([node]);
    for (const board of chain) {
      for (const [successor, former] of replaced.rows) if (successor === board) chain.add(former);
    }
    return [...chain].slice(1);
  };
  const meant = new Map<string, string[]>();
  for (const { name, node } of devices) {
    for (const scope of [name, ...inherited(node), node].map(each => `device:${each}`)) {
      meant.set(scope, [...meant.get(scope) ?? [], `device:${node}`]);
    }
  }
  const values = new Map<string, Map<string, string>>();
  const stored = new Map<string, Map<string, string | null>>();
  for (const [key, written, value] of rows) {
    stored.set(key, (stored.get(key) ?? new Map()).set(written, value));
    for (const scope of meant.get(written) ?? [written]) {
      if (value === null) values.get(key)?.delete(scope);
      else values.set(key, (values.get(key) ?? new Map()).set(scope, value));
    }
  }
  return { values, stored };
}

// Sorts the devices of a target into those whose value changes, and those that a narrower scope
// decides. `present` has the key's values by scope.
function effectOf(target: Target, present: Map<string, string>, removes: boolean) {
  const changed: Device[] = [], narrower: Device[] = [];
  for (const device of target.devices) {
    const scopes = scopesOf(device);
    const own = target.value || `device:${device.node}`;
    if (removes && !present.has(own)) continue;
    const kept = scopes.slice(scopes.indexOf(own) + 1).some(scope => present.has(scope));
    (kept ? narrower : changed).push(device);
  }
  return { changed, narrower };
}

// Returns a warning about the devices that will refuse the settings, or "".
async function saveSettings(
  expected: Stored, settings: Record<string, string | null>, post: ReturnType<typeof confirmingPost>,
) {
  const { warnings = [] } = await post({ scopes: Object.keys(expected), settings, expected });
  return warnings.map(warning => ` But ${warning}`).join("");
}

// Writes the former values back, unless somebody has changed `saved`. `before` has them by scope.
async function restore(key: string, saved: string | null, scopes: string[], before: Map<string, string>) {
  const post = confirmingPost("v1/settings");
  for (const value of new Set(scopes.map(scope => before.get(scope)))) {
    await writeInBatches(scopes.filter(scope => before.get(scope) === value), new Set(),
      batch => saveSettings(storedAs(key, batch, () => saved), { [key]: value ?? null }, post));
  }
}

// Opens the form that sets or removes a setting for the devices `ids`, or for a wider scope.
// Rejects if the plan cannot be loaded.
export async function changeSetting(
  ids: string[], edited?: Pick<Setting, "key" | "wanted" | "scope">,
) {
  const known = await loadDevices();
  const { values: plan, stored } = await loadPlan([...known.values()]);
  const targets = targetsFor(ids, known);
  const origin = edited?.scope ?? "";
  const keys = new Set([...plan.keys(), ...EXAMPLES.keys()].filter(each => !isInput(each)));
  const plain = { autocomplete: "off", autocapitalize: "off", spellcheck: "false", required: true };
  const key = h("input", { ...plain, list: "setting-keys", value: edited?.key });
  const value = h("input", { ...plain, value: edited?.wanted ?? "", autofocus: Boolean(edited) });
  const scope = select(targets.map(each => [each.value, each.label]),
    targets.some(each => each.value === origin) ? origin : "");
  const remove = h("input", { type: "checkbox" });
  const effect = h("p", { class: "device-effect", role: "status" });
  const target = () => targets[scope.selectedIndex];
  const present = () => plan.get(key.value.trim()) ?? new Map<string, string>();
  let done = new Set<string>();

  function explain() {
    done = new Set();
    value.disabled = remove.checked;
    value.placeholder = EXAMPLES.get(key.value) ?? (key.value.endsWith("interval") ? "10s" : "");
    const { changed, narrower } = effectOf(target(), present(), remove.checked);
    const absent = remove.checked && !target().scopes.some(each => present().has(each));
    const obstacle = absent ? "This scope has no such setting." : obstacleOf(target());
    const amount = count(changed.length, "device");
    confirm.disabled = Boolean(obstacle);
    update(confirm, remove.checked ? `Remove from ${amount}` : `Set on ${amount}`);
    update(effect, obstacle ?? [
      h("b", {}, `This changes ${amount}`), changed.length > 0 && `: ${namesOf(changed)}`, ".",
      narrower.length > 0 && ` ${count(narrower.length, "device keeps", "devices keep")} ` +
        `a narrower setting: ${namesOf(narrower)}.`,
      delaysOf(changed),
      target().value && [...members.values()].some(({ condition }) => condition === "remote") &&
        " The count may leave out devices of other gateways.",
      remove.checked ? " The value of a wider scope then applies, or else the device's own."
        : target().value && " Devices that join this scope later get it, too.",
    ]);
  }

  async function submit() {
    const name = key.value.trim(), before = new Map(present());
    const scopes = target().scopes.filter(each => !remove.checked || before.has(each));
    const saved = remove.checked ? null : value.value.trim();
    let warning = "";
    const post = confirmingPost("v1/settings");
    const show = (all: Stored) => [...new Set(Object.values(all).map(each => each[name]))]
      .map(each => (each === null ? muted("not set") : h("pre", {}, each)));
    await writeInBatches(scopes, done, batch => {
      const seen = storedAs(name, batch, each => stored.get(name)?.get(each));
      return unlessChanged({ what: name, seen, show }, async expected => {
        warning += await saveSettings(expected!, { [name]: saved }, post);
        // Undo must bring back the change that the user has replaced.
        for (const [each, { [name]: theirs }] of Object.entries(expected!)) {
          if (theirs === seen[each][name]) continue;
          if (theirs === null) before.delete(each);
          else before.set(each, theirs);
        }
      });
    });
    notify(`${name} is ${remove.checked ? "removed" : "set"}.${warning}`,
      () => restore(name, saved, scopes, before));
  }

  const { form, confirm } = ask({
    title: "Change a setting", action: "Set", subject: ids, submit,
    body: [
      field("Key", key, "The path in the configuration, such as log.level. The tab Sensors changes inputs."),
      h("datalist", { id: "setting-keys" }, [...keys].sort().map(value => h("option", { value }))),
      field("Value", value, "Every gateway can read it, so enter no secrets."),
      field("Scope", scope),
      h("label", { class: "row" }, remove, "Remove the setting from this scope"),
      effect,
    ],
  });
  form.addEventListener("input", explain);
  explain();
}

export function settingList(page: Page, id: string) {
  const list = h("div", { class: "stacked device-rows" });
  const change = (edited?: Setting) => page.attempt("change", () => changeSetting([id], edited));
  const shown = (value: string | null, absent: string) =>
    (value === null ? muted(absent) : h("code", {}, value));
  let settings: Setting[] = [];

  const load = page.task(async () => {
    const all = records<Setting>(await request<Rows>("GET", `v1/settings?scope=device:${id}`));
    settings = all.filter(({ key, state }) => !isInput(key) || ["refused", "reverted"].includes(state));
    update(list, !all.length
      ? placeholder("No setting is changed from here", "Its own `agent.toml` applies.")
      : !settings.length ? placeholder("Only inputs are changed from here", "The tab Sensors shows them.")
      : table("Settings", ["Key", "Wanted", "Reported", "Scope", "State",
        ...mayOrder() ? ["Action"] : []], settings.map(setting => [
        h("b", { class: "wrap" }, setting.key),
        shown(setting.wanted, "removed"),
        shown(setting.reported, "its own value"),
        setting.scope?.startsWith("device:") ? "This device"
          : setting.scope && scopeText(setting.scope),
        h("div", { class: "wrap" }, stateBadge(setting.state),
          setting.why && h("p", { class: "muted" }, prose(setting.why))),
        ...mayOrder() ? [!isInput(setting.key) && button("Change", () => change(setting),
          { "aria-label": `Change ${setting.key}` })] : [],
      ])));
  }, SECOND / 2);

  page.on("tables", load.soon);
  page.every(SECOND,
    () => settings.some(({ state }) => state === "waiting" || state === "trying") && load.soon());
  page.every(10 * SECOND, load.soon);
  return h("section", {}, mayOrder() && button("Change a setting", () => change()), list);
}
