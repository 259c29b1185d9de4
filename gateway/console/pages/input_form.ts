// Builds the controls for the keys of an input, and reads them again. It knows no driver.
import { session } from "../api";
import { select } from "../dialog";
import { Child, button, fill, h, prose } from "../dom";
import { Definition, FIELD_TYPES, KEYS, Key, Setting } from "../input_kinds";
import { ambiguityOf, numeral } from "../numbers";
import { Offers } from "./device_system";

type Offered = Offers[string] | undefined;  // undefined while the device has not answered

interface Control {
  element: HTMLElement;
  read: () => Setting | undefined;  // undefined leaves the key out
  offer?: (offered: Offered, forMany: boolean) => void;
  // Shows an error at a key within this one. Returns false if it has no such key.
  mark?: (path: string[], message: string) => boolean;
}

export const PLAIN =
  { autocomplete: "off", autocapitalize: "off", autocorrect: "off", spellcheck: "false" };
const SCHEME = /^\w+:\/\//;
const same = (a: unknown, b: unknown) => JSON.stringify(a) === JSON.stringify(b);
const labelled = (label: string, control: Child) => h("label", {}, h("span", {}, label), control);
const changed = (element: Element) => element.dispatchEvent(new Event("input", { bubbles: true }));
let ids = 0;

const takesNumber = ({ control }: Key) => control === "integer" || control === "number";

// Returns a text as it is if it is no number, so that the node can say what is wrong with it.
function parsed(key: Key, text: string) {
  if (text === "") return undefined;
  const number = Number(numeral(text) ?? text);
  return takesNumber(key) && isFinite(number) ? number : text;
}

function textControl(key: Key, value?: Setting): Control {
  const list = key.suggest &&
    h("datalist", { id: `input-${++ids}` }, key.suggest.map(each => h("option", { value: each })));
  const input = h("input", {
    ...PLAIN, required: key.required, list: list?.id,
    value: key.hex && typeof value === "number" ? `0x${value.toString(16)}` : String(value ?? ""),
    placeholder: key.example ?? String(key.default ?? key.default_text ?? ""),
    inputmode: key.control === "integer" && !key.hex && "numeric",
    // This keeps the browser from filling in the password of the console.
    ...key.secret && { type: "password", autocomplete: "new-password" },
  });
  if (takesNumber(key)) {
    input.oninput = () => input.setCustomValidity(ambiguityOf(input.value, key.control === "integer"));
  }
  // A bare address gets the scheme of the starting value or of the example.
  const scheme = SCHEME.exec(input.value)?.[0] ?? SCHEME.exec(key.example ?? "")?.[0] ?? "";
  const completed = (text: string) => (text && !text.includes("://") ? scheme + text : text);
  return { element: h("div", {}, labelled(key.label, input), list),
    read: () => parsed(key, key.secret ? input.value : completed(input.value.trim())) };
}

function choiceControl(key: Key, value?: Setting): Control {
  const fallback = String(key.default ?? ""), present = String(value ?? fallback);
  const choices = new Set([fallback, ...Object.keys(key.options ?? {}), ...key.choices!, present]);
  const control = select([...choices].map(each => [each, key.options?.[each] ?? each]), present);
  return { element: labelled(key.label, control),
    read: () => (control.value === fallback ? undefined : control.value) };
}

function offerText({ value, label }: Offers[string][number]) {
  const name = value.split("/").pop()!;
  return !label ? value : label.includes(name) ? label : `${label} (${name})`;
}

// Shows the device's offers as a list. While they are unknown, the user types the value.
function offerControl(key: Key, value?: Setting): Control {
  let { element: shown, read } = textControl(key, value);
  let shared: Key["shared"], isPicked = false, beganForMany: boolean | undefined;
  const caution = h("div"), element = h("div", {}, shown);
  const fitsOne = (each?: Setting) => shared && String(each).startsWith(shared.instead_of);
  const warn = () =>
    fill(caution, fitsOne(read()) && h("p", { class: "caution" }, prose(shared!.caution)));
  element.addEventListener("input", () => {
    [value, isPicked] = [read(), true];
    warn();
  });

  function listOf(offered: Offers[string], chosen: string) {
    const options = new Map([["", !key.required ? "Automatic" : offered.length ? "Choose…"
      : "None found"], ...offered.map(each => [each.value, offerText(each)])] as [string, string][]);
    if (shared) options.set(shared.value, offerText(shared));
    if (!options.has(chosen)) {
      options.set(chosen, chosen === key.shared?.value ? chosen : `${chosen} (not offered now)`);
    }
    const control = select([...options], chosen);
    control.required = Boolean(key.required);
    return { read: () => parsed(key, control.value),
      element: h("div", {}, labelled(key.label, control), key.required && !offered.length &&
        h("p", { class: "muted" }, "Plug in the adapter. It appears here within seconds.")) };
  }

  function offer(offered: Offered, forMany: boolean) {
    shared = forMany ? key.shared : undefined;
    beganForMany ??= forMany;
    // A saved value gives way only if the user widens the scope. Among several adapters, the user
    // must choose.
    const givesWay = value === undefined || !isPicked && !beganForMany && fitsOne(value);
    const isClear = (offered ?? []).filter(each => fitsOne(each.value)).length < 2;
    const chosen = shared && givesWay && isClear ? shared.value
      : value ?? (key.required && offered?.length === 1 ? offered[0].value : "");
    ({ element: shown, read } = offered ? listOf(offered, String(chosen)) : textControl(key, chosen));
    fill(element, shown, caution);
    warn();
  }
  return { element, read: () => read(), offer };
}

function switchControl(key: Key, value?: Setting): Control {
  const box = h("input", { type: "checkbox", checked: Boolean(value ?? key.default) });
  return { element: h("label", { class: "row" }, box, key.label),
    read: () => (box.checked === Boolean(key.default) ? undefined : box.checked) };
}

function listControl(key: Key, value?: Setting): Control {
  const items = [value ?? key.default ?? []].flat();
  const area = h("textarea", { ...PLAIN, required: key.required, placeholder: key.example,
    rows: Math.max(2, items.length) }, items.join("\n"));
  return { element: labelled(key.label, area), read() {
    const lines = area.value.split("\n").map(line => line.trim()).filter(Boolean);
    return !lines.length || same(lines, key.default) ? undefined : lines;
  } };
}

// Edits a field definition, which is NAME, NAME:TYPE or NAME:TYPE:UNIT. `unnamed` returns the name
// for a field that the user gives none.
function fieldControl(key: Key, value?: Setting, unnamed?: () => string): Control {
  const [name, type = "", ...unit] = String(value ?? key.default ?? "").split(":");
  const names = h("input", { ...PLAIN, value: name, required: key.required, pattern: "[^:]*",
    title: "A name without a colon", placeholder: key.example });
  const types = select([...new Map([["", "Automatic"], [type, type || "Automatic"],
    ...Object.entries(FIELD_TYPES)])], type);
  const units = h("input", { ...PLAIN, value: unit.join(":"), placeholder: "such as W" });
  // A unit or a type needs a name.
  const oninput = () => (names.required = Boolean(key.required) ||
    (!unnamed && Boolean(units.value.trim() || types.value)));
  return {
    element: h("div", { class: "input-field", oninput }, labelled(key.label, names),
      labelled("Unit", units), labelled("Stored as", types)),
    read() {
      const unit = units.value.trim(), name = names.value.trim() || unnamed?.();
      // The syntax has no unit without a type.
      const parts = [name, types.value || (unit && "double"), unit].filter(Boolean).join(":");
      return !name || parts === key.default ? undefined : parts;
    },
  };
}

// Edits a table whose names the user chooses. Each offer of the device gets a row.
function pairsControl(key: Key, value?: Setting): Control {
  const [left, right] = key.columns ?? ["Name", "Value"], { defines_field: fields } = key;
  const list = h("div", { class: fields ? "input-rows" : "input-pairs" }), rows: Control[][] = [];
  function add(name?: string, text?: Setting) {
    const part = (label: string): Key =>
      ({ name: "", control: "text", label, required: key.required && !rows.length });
    const first = textControl(part(left), name);
    // A member without a field's name keeps its own.
    const row = [first, fields ? fieldControl(part(right), text, () => String(first.read() ?? ""))
      : textControl(part(right), text)];
    const [names, values] = row.map(each => each.element.querySelector("input")!);
    // Half a row would be lost. Only what the device has offered may stay without a value.
    const oninput = () => {
      const hasValue = [...row[1].element.querySelectorAll<HTMLInputElement>("input, select")]
        .some(each => each.value.trim());
      names.setCustomValidity(hasValue && !first.read() ? "Fill this in, or empty the whole row." : "");
      values.setCustomValidity(!fields && !hasValue && first.read() && !key.offer
        ? "Fill this in, or empty the whole row." : "");
    };
    rows.push(row);
    list.append(h("div", { oninput }, row.map(each => each.element)));
    return names;
  }
  for (const [name, text] of Object.entries(value ?? {})) add(name, text);
  if (!rows.length && key.required) add();
  return {
    element: h("fieldset", {}, h("legend", {}, key.label), list,
      button("Add a row", () => add().focus())),
    read() {
      const pairs = rows.map(row => row.map(each => each.read())).filter(pair => pair.every(Boolean));
      return pairs.length ? Object.fromEntries(pairs) : undefined;
    },
    offer: offered => offered?.forEach(each =>
      rows.some(([name]) => name.read() === each.value) || add(each.value)),
  };
}

// Edits an array of tables. A new row begins with the choices of the row before it.
function rowsControl(key: Key, value?: Setting): Control {
  const keys = key.keys!.map(path => KEYS[path]), list = h("div", { class: "input-rows" });
  let forms = ((value ?? [{}]) as Definition[]).map(row => new Form(keys, row));
  function show(focused?: Form) {
    fill(list, forms.map((form, index) => {
      const title = `${key.row} ${index + 1}`;
      return h("div", { role: "group", "aria-label": title }, form.element, forms.length > 1 &&
        button("Remove", () => {
          forms = forms.filter(each => each !== form);
          show(forms[Math.max(0, index - 1)]);
        }, { "aria-label": `Remove ${title}` }));
    }));
    focused?.element.querySelector("input")?.focus();
    if (focused) changed(list);
  }
  function add() {
    const last = forms[forms.length - 1]?.read() ?? {};
    forms.push(new Form(keys, Object.fromEntries(keys
      .filter(({ choices, name }) => choices && name in last).map(({ name }) => [name, last[name]]))));
    show(forms[forms.length - 1]);
  }
  show();
  return {
    element: h("fieldset", {}, h("legend", {}, key.label), list, button(`Add a ${key.row}`, add)),
    read: () => forms.map(form => form.read()),
    mark: ([index, ...path], message) => forms[Number(index)]?.mark(path, message) ?? false,
  };
}

function controlOf(key: Key, value?: Setting) {
  const make = key.control === "rows" ? rowsControl : key.control === "pairs" ? pairsControl
    : key.control === "list" ? listControl : key.control === "switch" ? switchControl
    : key.choices ? choiceControl : key.offer ? offerControl
    : key.defines_field ? fieldControl : textControl;
  return make(key, value);
}

// Shows an error within `place`, and ties it to the first control there.
export function markError(place: Element, message: string) {
  const error = h("p", { class: "error input-error", id: `input-${++ids}` }, prose(message));
  place.append(error);
  const control = place.querySelector("input, select, textarea");
  control?.setAttribute("aria-invalid", "true");
  control?.setAttribute("aria-describedby", error.id);
}

export function clearErrors(root: Element) {
  root.querySelectorAll(".input-error").forEach(error => error.remove());
  for (const control of root.querySelectorAll("[aria-invalid]")) {
    control.removeAttribute("aria-invalid");
    control.removeAttribute("aria-describedby");
  }
}

// The controls for one table. It keeps those values of `initial` that the user leaves alone, and
// those for which it has no control.
export class Form {
  readonly element = h("div", { class: "input-form" });
  private readonly entries;

  constructor(keys: Key[], private readonly initial: Definition) {
    this.entries = keys.map(key => {
      const control = controlOf(key, initial[key.name]), help = key.help ?? key.meaning;
      const hint = help && h("span", { class: "muted" }, prose(help));
      const wide = key.offer || key.admin && !key.secret || key.defines_field ||
        ["list", "pairs", "rows"].includes(key.control);
      const place = h("fieldset", { class: wide ? "field wide" : "field", role: "none" },
        control.element, hint);
      if (hint) control.element.querySelector(":scope > legend")?.after(hint);
      return { key, control, place, untouched: control.read() };
    });
    this.element.append(...this.entries.map(each => each.place));
    this.element.addEventListener("input", () => this.showRelevant());
    this.showRelevant();
  }

  private showRelevant() {
    const values: Definition = { ...this.initial };
    const holds = ([name, wanted]: [string, Setting[]]) => wanted.includes(values[name]!);
    for (const { key, control } of this.entries) values[key.name] = control.read() ?? key.default;
    for (const { key, place } of this.entries) {
      place.hidden = !Object.entries(key.only_if ?? {}).every(holds) ||
        Object.entries(key.unless ?? {}).some(holds);
      if (place.hidden) values[key.name] = key.default;
      // A hidden control must not block the form with its demand for a value.
      place.disabled = place.hidden || Boolean(key.admin && !session.may_admin);
    }
  }

  read() {
    const values = { ...this.initial };
    for (const { key, control, place, untouched } of this.entries) {
      const value = place.hidden ? undefined : control.read();
      if (!place.hidden && key.name in values && same(value, untouched)) continue;
      if (value === undefined) delete values[key.name];
      else values[key.name] = value;
    }
    return values;
  }

  // Shows what one device offers. `forMany` says that other devices get the input, too.
  offer(offers: Offers | undefined, forMany: boolean) {
    for (const { key, control } of this.entries) {
      if (key.offer) control.offer?.(offers?.[key.offer], forMany);
    }
  }

  // Shows an error beside the key at `path`. Returns false if the form does not show that key.
  mark([name, ...rest]: string[], message: string) {
    const entry = this.entries.find(({ key, place }) => key.name === name && !place.hidden);
    if (!entry) return false;
    if (!rest.length || !entry.control.mark?.(rest, message)) {
      markError(entry.place, rest.length ? `${rest.join(".")}: ${message}` : message);
    }
    return true;
  }
}
