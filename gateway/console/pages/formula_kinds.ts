// The usual formulas. Each kind has controls that write its text, and a pattern that reads it.
import { Field } from "../api";
import { mayCount } from "../counter";
import { field, select } from "../dialog";
import { Child, h, update } from "../dom";
import { symbol } from "../format";
import { OPERAND } from "../formula";
import { describeFormula } from "../views";
import { Operands, isNumber, numberControl, operandControl, partsOf, withoutZero } from "./operand";

export interface Controls {
  body: Child;
  text: () => string;  // throws an Error that says what is missing
}
interface Kind {
  title: string;
  ruleTitle?: string;  // replaces the title in the rule editor
  pattern: RegExp;
  ruleName: string;  // a name for a rule of this kind
  isTest?: boolean;  // the formula is a whole condition, so only rules have this kind
  // `parts` are the groups of the pattern, or empty for a new formula.
  controls: (operands: Operands, parts: string[], forRule: boolean) => Controls;
}

const TERMS_MAX = 8;
const TERM = `(?:ifnull\\(${OPERAND}, 0\\)|${OPERAND})`;
const SIGNS: [string, string][] =
  [["+", "plus"], ["-", "minus"], ["*", "times"], ["/", "divided by"], ["", "Nothing more"]];
const PERIODS: [string, string][] = [["1h", "hour"], ["1d", "day"], ["1mo", "month"]];
export const LENGTHS: [string, string][] = [["10m", "10 minutes"], ["30m", "30 minutes"],
  ["1h", "1 hour"], ["3h", "3 hours"], ["6h", "6 hours"], ["1d", "1 day"], ["3d", "3 days"],
  ["7d", "7 days"]];

// Returns a menu that also has the chosen value, if the options lack it.
export const menu = (options: [string, string][], value: string) =>
  select(options.some(([each]) => each === value) ? options : [...options, [value, value]], value);

// Returns an element that shows the unit which the gateway derives for a formula.
export function unitHint({ text }: Controls, wording = (unit: string) => unit) {
  const element = h("span", {}, wording(""));
  let asked = "";
  async function refresh() {
    try {
      const formula = text();
      if (formula === asked) return;
      const { unit } = await describeFormula(asked = formula);
      if (formula === asked) update(element, wording(symbol(unit ?? "")));
    } catch {
      asked = "";
      update(element, wording(""));  // the preview says what is wrong
    }
  }
  refresh();
  return { element, refresh };
}

const isCounter = (each: Field) =>
  !each.ofView && (each.kind ? ["counter", "amount"].includes(each.kind) : mayCount(each));
const isEnergy = (each: Field) => isCounter(each) && /wh|energy/i.test(each.unit + each.name);

function increase(operands: Operands, [initial, length]: string[], forRule: boolean, priced = false) {
  const counter = operandControl(operands,
    { label: "Counter", initial, likely: priced ? isEnergy : isCounter });
  const period = menu(forRule ? LENGTHS : PERIODS, length ?? (forRule && !priced ? "1h" : "1d"));
  return {
    body: [counter.element, field(forRule ? "Within" : "In each", period)],
    text: () => `increase(${counter.text()}, ${period.value})`,
  };
}

function cost(operands: Operands, parts: string[], forRule: boolean): Controls {
  const used = increase(operands, parts, forRule, true);
  const hint = unitHint(used, unit => `of 1 ${unit || "unit"}`);
  const price = numberControl("Price", parts[2], hint.element);
  return {
    body: h("div", { class: "formula-row", oninput: hint.refresh }, used.body, price.element),
    text: () => `${used.text()} * ${price.text()}`,
  };
}

// The menu after the last operand adds another one, and "Nothing more" removes those after it.
function arithmetic(operands: Operands, [initial = ""]: string[]): Controls {
  const list = h("div", { class: "formula-terms" });
  const terms: { operand: ReturnType<typeof operandControl>; sign: HTMLSelectElement }[] = [];
  function add(text?: string, after = "") {
    const index = terms.length, sign = select(SIGNS, after);
    const operand = operandControl(operands,
      { label: `Field ${index + 1}`, initial: text, numbers: true });
    sign.disabled = index + 1 >= TERMS_MAX && !after;
    sign.oninput = () => {
      if (sign.value && terms.length === index + 1) add();
      if (sign.value) return;
      terms.length = index + 1;
      while (list.children.length > terms.length) list.lastChild!.remove();
    };
    terms.push({ operand, sign });
    list.append(h("div", { class: "formula-row" }, operand.element, field("Then", sign)));
  }
  const written = [...initial.matchAll(RegExp(`(${TERM})(?: ([-+*/]) |$)`, "g"))];
  for (const [, text, sign] of written.length ? written : [["", "", "+"], []]) add(text, sign);
  return {
    body: list,
    text: () => terms.map(({ operand, sign }) => `${operand.text()} ${sign.value}`).join(" ").trim(),
  };
}

function dewPoint(operands: Operands, [first, second]: string[]): Controls {
  const both = [
    { label: "Temperature", initial: first, likely: (each: Field) => /temp/i.test(each.name) },
    { label: "Humidity", initial: second, likely: (each: Field) => /hum/i.test(each.name) },
  ].map(wanted => operandControl(operands, wanted));
  return {
    body: [both.map(each => h("div", { class: "formula-row" }, each.element)),
      h("p", { class: "muted" }, "The temperature must be in °C, and the humidity in %.")],
    text: () => `dew_point(${both.map(each => each.text()).join(", ")})`,
  };
}

function stuck(operands: Operands, [initial, length = "1d"]: string[]): Controls {
  const watched = operandControl(operands, { label: "Field", initial });
  const period = menu(LENGTHS, length);
  return {
    body: h("div", { class: "formula-row" }, watched.element, field("Unchanged for", period)),
    text: () => `${watched.text()} unchanged for ${period.value}`,
  };
}

const whole = (source: string) => RegExp(`^${source}$`);
const INCREASE = `increase\\((${OPERAND}), (\\w+)\\)`;

export const KINDS = new Map<string, Kind>([
  ["arithmetic", { title: "Arithmetic, such as a sum", ruleName: "result",
    pattern: whole(`(${TERM}(?: [-+*/] ${TERM})*)`), controls: arithmetic }],
  ["increase", { title: "An increase within a time", ruleName: "leak",
    ruleTitle: "An increase, such as a leak",
    pattern: whole(INCREASE),
    controls(...given) {
      const made = increase(...given);
      return { ...made, body: h("div", { class: "formula-row" }, made.body) };
    } }],
  ["cost", { title: "Energy times a price", ruleName: "cost",
    pattern: whole(`${INCREASE} \\* ([\\d.]+)`), controls: cost }],
  ["dew_point", { title: "The dew point", ruleName: "dew-point",
    pattern: whole(`dew_point\\((${OPERAND}), (${OPERAND})\\)`), controls: dewPoint }],
  ["stuck", { title: "A value that is stuck", ruleName: "stuck", isTest: true,
    pattern: whole(`(${OPERAND}) unchanged for (\\w+)`), controls: stuck }],
]);

// Returns the kind whose controls can show a formula, and the groups of its pattern.
export function kindOf(operands: Operands, formula: string): [string, string[]] | undefined {
  for (const [name, { pattern }] of KINDS) {
    const parts = pattern.exec(formula)?.slice(1);
    if (!parts) continue;
    const used = name === "arithmetic"
      ? formula.match(RegExp(`${TERM}(?= [-+*/] |$)`, "g"))!.map(withoutZero)
      : parts.slice(0, name === "dew_point" ? 2 : 1);
    if (used.every(each => operands.has(partsOf(each)[0]) || (name === "arithmetic" && isNumber(each)))) {
      return [name, parts];
    }
  }
  return undefined;
}
