// The controls that choose one operand of a formula: a field of some sensors, or a number.
import { Field, anySql, isNumeric } from "../api";
import { withNames } from "../chart_sources";
import { field as labelled, select } from "../dialog";
import { fill, h } from "../dom";
import { Alert } from "../firing";
import { nameOf, now } from "../fleet";
import { DAY, symbol } from "../format";
import { OPERAND, formulaIn, formulaWord, queryIn } from "../formula";
import { fieldLabel } from "../metadata";
import { numberProblem, numeral } from "../numbers";
import { DATABASE, inOrder, namingKeys, parseTags } from "../tags";

const SENSORS_MAX = 2000, NUMBER = "number";
export const isNumber = (text: string) => numeral(text) === text;

// The fields that a formula may use, by the text that names each.
export type Operands = Map<string, Field>;

export const operandsOf = (catalog: Map<string, Field[]>): Operands => new Map(
  [...catalog].sort(([a], [b]) => inOrder(a, b)).flatMap(([, fields]) => fields)
    .filter(each => isNumeric(each) && each.name !== "_ns")
    .map(each => [`${formulaWord(each.stream)}.${formulaWord(each.name)}`, each]));

// Returns the operand of `ifnull(OPERAND, 0)`, and any other text as it is.
export const withoutZero = (text: string) => text.replace(/^ifnull\((.*), 0\)$/, "$1");

// Splits an operand into STREAM.FIELD and its selector with the braces.
export const partsOf = (operand: string) =>
  /^((?:'[^']*'|"[^"]*"|[^{])*)(.*)$/.exec(operand)!.slice(1);

// Returns the address that explains an alert without a sensor's page: charts of the fields in its
// formula, or else the query on the page SQL.
export function addressOfQuery(alert: Alert, condition: string, operands: Operands) {
  const named = formulaIn(condition)?.match(RegExp(OPERAND, "g")) ?? [];
  const fields = [...new Set(named.flatMap(each => operands.get(partsOf(each)[0]) ?? []))];
  if (!fields.length) return `#/sql?${new URLSearchParams({ q: queryIn(condition) })}`;
  // The fields of several streams may belong to different sensors.
  const ofOneSensor = alert.device && fields.every(each => each.stream === fields[0].stream);
  return `#/explore?${new URLSearchParams([
    ...fields.flatMap(({ stream, name }) => [["stream", stream], ["field", name]]),
    ...(ofOneSensor ? [["node", alert.node],
      ...Object.entries(alert.tags).map(([key, value]) => [`tag.${key}`, value])] : []),
    ["span", String(Math.round(DAY + now() - (alert.since ?? now())))]])}`;
}

// Returns an input for a number. `text` throws an Error that asks for the number.
export function numberControl(label: string, value = "", hint?: Element) {
  const input = h("input", { value, autocomplete: "off" });
  function text() {
    const typed = numeral(input.value);
    if (typed) return typed;
    throw new Error(numberProblem(input.value) || `Enter the ${label.toLowerCase()}.`);
  }
  return { element: labelled(label, input, hint), text };
}

// Returns the selector and the name of each sensor that has a field.
async function sensorsOf(field: Field): Promise<string[][]> {
  if (field.ofView) return [];
  const { rows } = await anySql<string[]>(
    "SELECT DISTINCT node, tags FROM latest(?, '*', 'stored') WHERE field = ?",
    [field.stream, field.name], { limit: SENSORS_MAX });
  const all = rows.map(([node, tags]) => ({ node, tags: parseTags(tags), field }));
  const differ = (part: (item: typeof all[0]) => string) => new Set(all.map(part)).size > 1;
  const keys = [...new Set(all.flatMap(each => Object.keys(each.tags)))].sort()
    .filter(key => differ(each => each.tags[key]) &&
      (key !== DATABASE || namingKeys(all.map(each => each.tags)).includes(key)));
  const devices = differ(each => each.node);
  return all.length < 2 ? [] : withNames(all).map(({ node, tags, name }) => {
    const tests =
      [...(devices ? [["device", nameOf(node)]] : []), ...keys.map(key => [key, tags[key] ?? ""])];
    return [`{${tests.map(([key, value]) => `${key}=${formulaWord(value)}`).join(", ")}}`, name];
  });
}

interface Wanted {
  label: string;
  initial?: string;  // the text of an operand
  likely?: (field: Field) => boolean;  // without `initial`, the first such field is chosen
  numbers?: boolean;  // a number may stand in place of a field, and 0 in place of a silent one
}

// Returns the controls. `text` returns the operand, or throws an Error that says what is missing.
export function operandControl(operands: Operands, wanted: Wanted) {
  const { label, initial: term = "", likely, numbers } = wanted, initial = withoutZero(term);
  const groups = new Map<string, HTMLOptGroupElement>();
  for (const [value, each] of operands) {
    const group = each.computed ? "Computed values" : each.stream, unit = symbol(each.unit);
    if (!groups.has(group)) groups.set(group, h("optgroup", { label: group }));
    // A closed menu does not show the group, so the option names its stream, too.
    groups.get(group)!.append(h("option", { value },
      !(each.computed && each.label) && `${each.stream} · `, fieldLabel(each), unit && ` (${unit})`));
  }
  const subject = h("select", {}, h("option", { value: "" }, "Choose…"),
    numbers && h("option", { value: NUMBER }, "A number"), [...groups.values()]);
  const [named, selected] = isNumber(initial) ? [NUMBER, ""] : partsOf(initial);
  subject.value = named || ([...operands].find(([, each]) => likely?.(each))?.[0] ?? "");
  const amount = numberControl("Number", isNumber(initial) ? initial : "");
  const sensor = select([]), sensorField = labelled("Sensor", sensor);
  // A draft comes back before the sensors have loaded, so this input keeps the choice.
  const selector = h("input", { hidden: true, value: selected });
  const zero = h("input", { type: "checkbox", checked: initial !== term });
  const zeroField = h("label", { class: "row formula-zero" }, zero, "Counts as 0 while silent");
  let sensors: string[][] = [];

  function show() {
    const options = new Map([["", "Each sensor"], ...sensors as [string, string][]]);
    if (!options.has(selector.value)) options.set(selector.value, selector.value.slice(1, -1));
    fill(sensor, [...options].map(([value, name]) =>
      h("option", { value, selected: value === selector.value }, name)));
    sensorField.hidden = options.size < 2;
    amount.element.hidden = subject.value !== NUMBER;
    zeroField.hidden = !numbers || !operands.has(subject.value) ||
      (Boolean(operands.get(subject.value)!.ofView) && !zero.checked);
  }

  async function loadSensors() {
    const chosen = operands.get(subject.value);
    sensors = [];
    show();
    // The preview reports a gateway that does not answer.
    const found = chosen ? await sensorsOf(chosen).catch(() => []) : [];
    if (chosen === operands.get(subject.value)) sensors = found;
    show();
  }

  subject.oninput = () => {
    selector.value = "";
    loadSensors();
  };
  sensor.oninput = () => (selector.value = sensor.value);
  selector.oninput = show;
  loadSensors();
  return {
    element: h("div", { class: "formula-operand" },
      labelled(label, subject), sensorField, selector, amount.element, zeroField),
    text() {
      if (!subject.value) throw new Error(`Choose the ${label.toLowerCase()}.`);
      if (subject.value === NUMBER) return amount.text();
      const operand = subject.value + selector.value;
      return zero.checked ? `ifnull(${operand}, 0)` : operand;
    },
  };
}
