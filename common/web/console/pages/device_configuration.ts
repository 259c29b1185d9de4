// Shows the whole configuration of a device, and edits the registers of its Modbus inputs.
import { Refusal, Rows, records, request, send } from "../api";
import { ask, field, inform, notify, select } from "../dialog";
import { button, h, muted, placeholder, table, update } from "../dom";
import { DAY, SECOND } from "../format";
import { Page } from "../page";
import { loadDevices, mayOrder } from "./device_data";
import { scopeText, targetsFor } from "./device_scopes";
import { changeSetting, saveSettings } from "./device_settings";

// A row of GET /v1/configuration.
interface Value { key: string; value: string; source: string }
type Values = Map<string, Value>;

const SETTABLE = /^(input|track|stream|storage|archive|log|broker|link)\./;
const HIDDEN = "***";

// The form of a register. The first choice is the default.
const PARTS: { key: string; label: string; hint?: string; choices?: string[] }[] = [
  { key: "field", label: "Field", hint: "A name, or name:type:unit, such as voltage:double:V." },
  { key: "address", label: "Address", hint: "From 0. Holding register 40001 of a manual is 0." },
  { key: "table", label: "Table", choices: ["holding", "input", "coil", "discrete"] },
  { key: "type", label: "Type",
    choices: ["u16", "s16", "u32", "s32", "u64", "s64", "float32", "float64"] },
  { key: "word_order", label: "Word order", choices: ["big", "little"] },
  { key: "scale", label: "Scale", hint: "A factor, such as 0.1. Stored readings stay as they are." },
];

const scopeOf = (value?: Value) => /^setting for (.+)/.exec(value?.source ?? "")?.[1] ?? "";

// Returns the name of a field as a part of a key.
function partOf(spec: string) {
  const [name] = spec.split(":");
  return /[. ]/.test(name) ? `"${name}"` : name;
}

// Returns the keys of a register's PARTS. Its scale is a cleaning step of its field.
const keysOf = (input: string, name: string, spec: string) => PARTS.map(({ key }) =>
  `input.${input}.${key === "scale" ? `clean.${partOf(spec)}` : `register.${name}`}.${key}`);

function registerOf(values: Values, input: string, name: string) {
  const spec = values.get(`input.${input}.register.${name}.field`)?.value ?? "";
  const keys = keysOf(input, name, spec);
  const inherited = (key: string) => key === "scale" && values.get(`input.${input}.scale`)?.value;
  return { keys, texts: PARTS.map(({ key, choices }, at) =>
    values.get(keys[at])?.value || inherited(key) || choices?.[0] || "") };
}

// Opens the form for the register `name`, or for a new one.
async function editRegister(id: string, values: Values, input: string, name = "") {
  const targets = targetsFor([id], await loadDevices());
  const before = registerOf(values, input, name);
  const controls = PARTS.map(({ key, choices }, at) => (choices
    ? select(choices.map(each => [each, each]), before.texts[at])
    : h("input", { value: before.texts[at], required: key !== "scale", autocapitalize: "off" })));
  const scope = select(targets.map(each => [each.value, each.label]));

  async function submit() {
    const texts = controls.map(control => control.value.trim());
    const keys = keysOf(input, name || partOf(texts[0]), texts[0]);
    if (!name && values.has(keys[0])) throw new Error("Another register has this field.");
    const settings: Record<string, string | null> = {};
    keys.forEach((key, at) => {
      const moves = key !== before.keys[at] && values.has(before.keys[at]);
      if (moves) settings[before.keys[at]] = null;
      // Only the scale can be empty.
      if (moves || texts[at] !== before.texts[at]) settings[key] = texts[at] || "1";
    });
    if (!Object.keys(settings).length) throw new Error("Change a value first.");
    const narrower = targets.slice(0, scope.selectedIndex).map(each => each.value);
    const kept = Object.keys(settings).map(key => scopeOf(values.get(key)))
      .find(each => each && narrower.includes(each.startsWith("device:") ? "" : each));
    if (kept) throw new Error(`A narrower setting would override this one: ${scopeText(kept)}.`);
    const warning = await saveSettings(targets[scope.selectedIndex].scopes, settings);
    if (warning) inform("Some devices refuse the register", h("p", {}, `It is saved.${warning}`));
    else notify("The register is saved. It appears here when the device runs with it.");
  }

  ask({
    title: name ? `Change the register ${name}` : "Add a register", action: "Save the register",
    subject: [id, input], submit,
    body: [PARTS.map(({ label, hint }, at) => field(label, controls[at], hint)),
      field("Scope", scope)],
  });
}

export function configurationTab(page: Page, id: string) {
  const list = h("div", { class: "page stacked device-rows" });
  let values: Values = new Map(), asked = false;
  const actions = mayOrder() ? ["Action"] : [];
  const change = (what: string, open: () => Promise<unknown>) =>
    button("Change", () => page.attempt("change", open), { "aria-label": `Change ${what}` });

  function registers(input: string) {
    const start = `input.${input}.register.`;
    const names = [...values.keys()].filter(key => key.startsWith(start) && key.endsWith(".field"))
      .map(key => key.slice(start.length, -".field".length));
    return h("section", {},
      h("div", { class: "row spread" }, h("h2", {}, `Registers of ${input}`), mayOrder() && button(
        "Add a register", () => page.attempt("change", () => editRegister(id, values, input)))),
      table(`Registers of ${input}`, [...PARTS.map(({ label }) => label), ...actions],
        names.map(name => [...registerOf(values, input, name).texts, ...actions.map(() =>
          change(`the register ${name}`, () => editRegister(id, values, input, name)))])));
  }

  const row = (each: Value) => [
    h("b", { class: "wrap" }, each.key), h("code", { class: "wrap" }, each.value),
    h("span", { class: "wrap" }, scopeOf(each) ? scopeText(scopeOf(each)) : each.source),
    ...actions.map(() => SETTABLE.test(each.key) && !each.value.includes(HIDDEN) && change(each.key,
      () => changeSetting([id], { key: each.key, wanted: each.value, scope: scopeOf(each) }))),
  ];

  // Returns no rows while the device has not answered, and nothing if nobody has asked it.
  async function fetchValues() {
    try {
      return records<Value>(await request<Rows>("GET", `v1/configuration?node=${id}`));
    } catch (error) {
      if ((error as Refusal).code !== "not_found") throw error;
      if (asked || !mayOrder()) return undefined;
      await send("POST", "v1/commands",
        { scopes: [`device:${id}`], name: "report-config", expires_seconds: 31 * DAY / SECOND });
      asked = true;
      return [];
    }
  }

  const load = page.task(async () => {
    const rows = await fetchValues();
    values = new Map(rows?.map(each => [each.key, each]));
    if (!rows?.length) {
      return update(list, placeholder("The device has not sent its configuration yet",
        rows ? "It answers as soon as it is connected."
          : "It does so when an operator opens this tab."));
    }
    update(list,
      rows.filter(({ key, value }) => /^input\.[^.]+\.type$/.test(key) && value === "modbus")
        .map(({ key }) => registers(key.split(".")[1])),
      h("section", {}, table("Configuration", ["Key", "Value", "Source", ...actions], rows.map(row)),
        muted(`All other keys have their defaults. ${HIDDEN} stands for a possible secret.`)));
  }, SECOND / 2);

  page.every(SECOND, () => (values.size > 0 || mayOrder()) && load.soon());
  return list;
}
