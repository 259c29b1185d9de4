// Lists the changes of the states in a chart, the newest first.
import { Field } from "./api";
import { button, h, muted, update } from "./dom";
import { DAY, HOUR, MINUTE, SECOND, duration, moment, number } from "./format";
import { valueText } from "./metadata";
import { CHANGES_MAX, Change } from "./series";
import { Swatch } from "./timeline";

export interface Listed extends Change { line: { name: string; field: Field } }

const FIRST_SHOWN = 5;

// Returns a length in two units, such as "3 hours 20 minutes".
function lasting(length: number) {
  const [unit, next] = [[DAY, HOUR], [HOUR, MINUTE], [MINUTE, SECOND]]
    .find(([size]) => length >= size) ?? [];
  return duration(length) + (unit && length % unit >= next ? ` ${duration(length % unit)}` : "");
}

export class ChangeList {
  private readonly rows = h("ol", { "aria-label": "Changes", tabindex: 0 });
  private readonly footer = h("p");
  readonly element = h("div", { class: "changes", hidden: true }, this.rows, this.footer);
  private expanded = false;

  // `named` adds the name of each series. Without changes, the list is hidden.
  show(changes: Listed[], named: boolean, swatch?: Swatch) {
    const shown = changes.slice(0, this.expanded ? CHANGES_MAX : FIRST_SHOWN);
    this.element.hidden = !changes.length;
    this.rows.classList.toggle("named", named);
    update(this.rows, shown.map(({ time, value, until, length, line: { name, field } }) => h("li", {},
      h("time", {}, time === null ? "Before this range" : moment(time)),
      named && h("span", { class: "change-name" }, name),
      h("b", {}, value === null ? "Expired readings"
        : [h("i", { class: `swatch ${swatch?.(String(value), field)}` }), valueText(value, { ...field, unit: "" })]),
      muted(time === null || until === null ? `at least ${lasting(length)}` : lasting(length)))));
    const all = changes.length < CHANGES_MAX ? `all ${number(changes.length)}`
      : `the newest ${number(CHANGES_MAX)}`;
    update(this.footer, changes.length > FIRST_SHOWN &&
      button(this.expanded ? "Show fewer changes" : `Show ${all} changes`, () => {
        this.expanded = !this.expanded;
        this.show(changes, named, swatch);
      }, { "data-key": "more" }),
    this.expanded && changes.length >= CHANGES_MAX && muted(" Zoom in to see older ones."));
  }
}
