// The form that writes a formula or takes SQL, for a computed value or for a rule.
import "./formula_form.css";
import { Field } from "../api";
import { field, select } from "../dialog";
import { Child, fill, h } from "../dom";
import { Controls, KINDS, LENGTHS, kindOf, menu, unitHint } from "./formula_kinds";
import { Operands, numberControl, operandsOf } from "./operand";

export const SIGNS: [string, string][] =
  [[">", "is above"], ["<", "is below"], [">=", "is at least"], ["<=", "is at most"]];

// What the form shows at first: a formula, SQL, or with neither its first kind.
export interface Start { formula?: string; sql?: string }

// Adds the controls that compare a value with a limit.
function compared(value: Controls, [sign = ">", initial, length = ""]: string[]): Controls {
  const unit = unitHint(value);
  const test = select(SIGNS, sign), limit = numberControl("Limit", initial, unit.element);
  const hold = menu([["", "a moment"], ["1m", "1 minute"], ["5m", "5 minutes"], ...LENGTHS], length);
  return {
    body: h("div", { class: "formula-terms" }, h("div", { class: "formula-terms", oninput: unit.refresh }, value.body),
      h("div", { class: "formula-row" }, field("Test", test), limit.element, field("For", hold))),
    text: () => `${value.text()} ${test.value} ${limit.text()}${hold.value && ` for ${hold.value}`}`,
  };
}

const code = (label: string, rows: number, text: string, hint: string) => {
  const area = h("textarea", { rows, spellcheck: "false", autocapitalize: "off" }, text);
  return {
    body: field(label, area, hint),
    text() {
      if (!area.value.trim()) throw new Error(`Enter the ${label === "SQL" ? "query" : "formula"}.`);
      return area.value.trim();
    },
  };
};

export class FormulaForm {
  readonly element: HTMLElement;
  private readonly menu: HTMLSelectElement;
  private readonly place = h("div", { class: "formula-terms" });
  private readonly written = h("code", { class: "formula-written" });
  private readonly operands: Operands;
  private controls?: Controls;

  // The form of a rule gets `comparison`, the controls for a rule without SQL, as its first kind.
  // Each change sends the event "input" through `element`.
  constructor(catalog: Map<string, Field[]>, start: Start, private readonly comparison?: Child) {
    this.operands = operandsOf(catalog);
    const kinds = [...KINDS].filter(([, { isTest }]) => comparison || !isTest);
    this.menu = select([
      ...(comparison ? [["comparison", "A limit, or a silent sensor"]] : []),
      ...kinds.map(([name, { title, ruleTitle }]) => [name, (comparison && ruleTitle) || title]),
      ["formula", "A formula of your own"], ["sql", "An SQL query"]] as [string, string][]);
    this.element = h("div", { class: "formula-form" },
      field(comparison ? "Watch" : "Compute", this.menu), this.place, this.written);
    // A formula of your own begins with what the former controls say.
    this.menu.oninput = () => this.show(this.kind === "sql" ? "" : this.written.textContent!);
    this.open(start);
  }

  get kind() {
    return this.menu.value;
  }

  private open({ formula, sql }: Start) {
    if (sql) this.menu.value = "sql";
    if (!formula) return this.show(sql ?? "");
    const [, value = formula, ...test] =
      /^(.+) ([<>]=?) (-?[\d.]+)(?: for (\w+))?$/.exec(formula) ?? [];
    const [kind, parts] = kindOf(this.operands, value) ?? ["formula", []];
    this.menu.value = kind;
    this.show(formula, parts, test);
  }

  private show(text: string, parts: string[] = [], test: string[] = []) {
    const forRule = Boolean(this.comparison), usual = KINDS.get(this.kind);
    if (usual) {
      const value = usual.controls(this.operands, parts, forRule);
      this.controls = forRule && !usual.isTest ? compared(value, test) : value;
    } else if (this.kind === "formula") {
      this.controls = code("Formula", 2, text,
        `Such as (solar.watts + grid.watts) / 1000${forRule ? " > 5 for 10m" : ""}`);
    } else if (this.kind === "sql") {
      this.controls = code("SQL", 8, text, forRule
        ? "Each row is an alert. You may begin with “every 5m” and “for 10m”."
        : "The query needs a column time, and one with numbers.");
    } else {
      this.controls = undefined;
    }
    fill(this.written);
    this.written.hidden = !usual;
    fill(this.place, this.controls?.body ?? this.comparison);
  }

  // Returns the text of the controls and shows it, or throws an Error that says what they lack.
  text() {
    fill(this.written);
    const text = this.controls!.text();
    fill(this.written, this.kind !== "sql" && text);
    return text;
  }
}
