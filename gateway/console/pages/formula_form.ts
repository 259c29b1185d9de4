// The form that writes SQL, for a computed value or for a rule. The gateway translates its formula.
import "./formula_form.css";
import { Field } from "../api";
import { field, select } from "../dialog";
import { Child, button, fill, h, update } from "../dom";
import { symbol } from "../format";
import { Translation, commentOf, localZone, translate } from "../formula";
import { Controls, KINDS, LENGTHS, kindOf, menu } from "./formula_kinds";
import { Operands, numberControl, operandsOf } from "./operand";

export const SIGNS: [string, string][] =
  [[">", "is above"], ["<", "is below"], [">=", "is at least"], ["<=", "is at most"]];

// What the form shows at first: a formula, SQL, or with neither its first kind. With both, it
// shows the formula, and offers the SQL.
export interface Start { formula?: string; timezone?: string; sql?: string }

// Adds the controls that compare a value with a limit.
function compared(value: Controls, [sign = ">", initial, length = ""]: string[]): Controls {
  const unit = h("span"), explain = () => update(unit, symbol(value.unit()));
  const test = select(SIGNS, sign), limit = numberControl("Limit", initial, unit);
  const hold = menu([["", "a moment"], ...LENGTHS], length);
  explain();
  return {
    body: h("div", { class: "formula-terms", oninput: explain }, value.body,
      h("div", { class: "formula-row" }, field("Test", test), limit.element, field("For", hold))),
    text: () => `${value.text()} ${test.value} ${limit.text()}${hold.value && ` for ${hold.value}`}`,
    unit: value.unit,
  };
}

const code = (label: string, rows: number, text: string, hint: string) => {
  const area = h("textarea", { rows, spellcheck: "false", autocapitalize: "off" }, text);
  return {
    body: field(label, area, hint), unit: () => "",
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
  private readonly written = h("code");
  private readonly details: HTMLElement;
  private readonly operands: Operands;
  private readonly timezone?: string;
  private controls?: Controls;
  private last?: { formula: string; answer: Promise<Translation> };

  // The form of a rule gets `comparison`, the controls for a rule without SQL, as its first kind.
  // Each change sends the event "input" through `element`.
  constructor(catalog: Map<string, Field[]>, start: Start, private readonly comparison?: Child) {
    this.operands = operandsOf(catalog);
    this.timezone = start.formula ? start.timezone : localZone();
    const kinds = [...KINDS].filter(([, { isTest }]) => comparison || !isTest);
    this.menu = select([
      ...(comparison ? [["comparison", "A limit, or a silent sensor"]] : []),
      ...kinds.map(([name, { title, ruleTitle }]) => [name, (comparison && ruleTitle) || title]),
      ["formula", "A formula of your own"], ["sql", "An SQL query"]] as [string, string][]);
    this.details = h("details", { class: "formula-sql" }, h("summary", {}, "Show the SQL"),
      h("pre", { tabindex: 0 }, this.written),
      button("Edit the SQL", () => {
        this.menu.value = "sql";
        this.menu.dispatchEvent(new Event("input", { bubbles: true }));
        this.place.querySelector("textarea")!.focus();
      }));
    const outdated = start.formula && start.sql ? h("p", { class: "formula-outdated" },
      "The saved SQL differs from what this formula gives now. Saving replaces it. ",
      button("Edit the saved SQL", () => {
        this.menu.value = "sql";
        this.show(start.sql!.replace(/--.*\n/, ""));
        outdated!.remove();
        this.element.dispatchEvent(new Event("input", { bubbles: true }));
      })) : undefined;
    this.element = h("div", { class: "formula-form" }, outdated,
      field(comparison ? "Watch" : "Compute", this.menu), this.place, this.details);
    // The new text begins with what the former controls say. Edited SQL loses its formula.
    this.menu.oninput = () => {
      const sql = this.written.textContent!;
      this.show(this.kind !== "sql" ? this.last?.formula ?? ""
        : commentOf(sql) ? sql.replace(/--.*\n/, "") : sql);
    };
    this.open(start);
  }

  get kind() {
    return this.menu.value;
  }

  // The unit of the value, or "" if the form cannot know it.
  get unit() {
    return this.controls?.unit() ?? "";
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
    this.last = undefined;
    fill(this.written);
    this.details.hidden = true;
    fill(this.place, this.controls?.body ?? this.comparison);
  }

  // Returns the text of the controls, or throws an Error that says what they lack.
  text() {
    return this.controls!.text();
  }

  // Returns the SQL for the form as it is now, and shows it. Rejects with a message for the user.
  async translated(): Promise<Translation> {
    try {
      const formula = this.text();
      if (this.kind === "sql") return this.comparison ? { condition: formula } : { view: formula };
      if (this.last?.formula !== formula) {
        this.last = { formula, answer: translate({ formula, timezone: this.timezone }) };
      }
    } catch (error) {
      this.last = undefined;
      this.showSql("");
      throw error;
    }
    const mine = this.last;
    try {
      const answer = await mine.answer, sql = this.comparison ? answer.condition : answer.view;
      if (!sql) {
        throw new Error(this.comparison ? "A rule needs a test, such as > 1000."
          : "A computed value has no test. Make a rule for that.");
      }
      if (mine === this.last) this.showSql(sql);
      return answer;
    } catch (error) {
      if (mine === this.last) this.showSql("");
      mine.formula = "";  // the next call asks again
      throw error;
    }
  }

  private showSql(sql: string) {
    update(this.written, sql);
    this.details.hidden = !sql;
  }
}
