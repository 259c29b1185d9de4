import { button, h, muted, toggle } from "../dom";
import { clockLag, now } from "../fleet";
import { DAY, HOUR, MINUTE, SECOND, duration } from "../format";
import { Range } from "../series";
import { SPAN_MAX, isWhole, pickDates, rangeText } from "./date_picker";

export const PRESETS: [string, number][] = [
  ["1 min", MINUTE], ["10 min", 10 * MINUTE], ["Hour", HOUR], ["Day", DAY], ["Week", 7 * DAY],
  ["Month", 30 * DAY], ["Year", 365 * DAY],
];
const clamp = (value: number, low: number, high: number) => Math.min(high, Math.max(low, value));
const until = (end: number) => (end < now() ? end : undefined);

// The span of time that charts show. A live window ends now, and moves with the clock.
export class TimeWindow {
  span = HOUR;
  private end?: number;
  readonly changes = new EventTarget();  // sends "change" to the panels that share this window

  // `onChange` follows each change by the user. `continued` marks further steps of one gesture.
  constructor(params: URLSearchParams, private readonly onChange = (_continued: boolean) => {}) {
    this.read(params);
  }

  // Takes `span` and `end` from an address, both in milliseconds.
  read(params: URLSearchParams) {
    this.set(Number(params.get("span")) || HOUR, Number(params.get("end")) || undefined);
  }

  get live() {
    return this.end === undefined;
  }

  // A live range reaches a little into the future, so that the newest dot is never cut off.
  // While the node's clock is behind, the range also covers the browser's time.
  get range(): Range {
    const end = this.end ?? now();
    return [end - this.span, end + (this.live ? clockLag() + Math.max(this.span / 100, SECOND) : 0)];
  }

  get params() {
    return [["span", String(this.span)], ...(this.live ? [] : [["end", String(this.end)]])];
  }

  // Returns a text such as "Last 30 days".
  get text() {
    if (!this.live) return rangeText(this.range);
    return `Last ${this.span === DAY ? "24 hours" : duration(this.span).replace(/^1 /, "")}`;
  }

  private set(span: number, end?: number) {
    this.span = Math.round(clamp(span, SECOND, SPAN_MAX));
    this.end = end === undefined ? end : Math.round(clamp(end, this.span, Date.UTC(2200, 0)));
    this.changes.dispatchEvent(new Event("change"));
  }

  show(span: number, end?: number, continued = false) {
    this.set(span, end);
    this.onChange(continued);
  }

  // Chooses a window for readings that exist from `first` to `last`. It prefers `longest`.
  fit(first: number, last: number, longest = DAY) {
    if (now() - last > DAY) return this.set(clamp(last - first, MINUTE, 7 * longest) + 1, last + 1);
    this.set(PRESETS.find(([, span]) => span >= Math.min(now() - first, longest))![1]);
  }

  private showRange([from, to]: Range) {
    this.show(to - from, to);
  }

  // Moves whole months or days by their number, and any other window by half of its length.
  private move(sign: number) {
    const { range, span } = this;
    if (this.live || !isWhole(range, "1d")) {
      // A window stops at the present. A further step shows what is dated ahead, such as prices.
      const end = (this.end ?? now()) + sign * span / 2;
      const crosses = !this.live && sign * this.end! < sign * now() && sign * end >= sign * now() - SECOND;
      return this.show(span, crosses ? undefined : end);
    }
    const months = isWhole(range, "1mo") ? sign * Math.round(span / DAY / 30.44) : 0;
    const days = months ? 0 : sign * Math.round(span / DAY);
    this.showRange(range.map(time => new Date(time)).map(date =>
      +new Date(date.getFullYear(), date.getMonth() + months, date.getDate() + days)) as Range);
  }

  controls() {
    const pick = () => pickDates([this.range[0], this.end ?? now()], range => this.showRange(range));
    const zoom = (factor: number) => () =>
      this.show(this.span * factor, this.end && until(this.end + this.span * (factor - 1) / 2));
    const icon = (sign: string, label: string, action: () => void) =>
      button(sign, action, { "aria-label": label, title: label });
    return [
      h("div", { class: "joined", role: "group", "aria-label": "Time range" },
        PRESETS.map(([name, span]) =>
          toggle(name, this.live && span === this.span, () => this.show(span)))),
      h("div", { class: "joined" },
        icon("←", "Earlier", () => this.move(-1)), icon("−", "Zoom out", zoom(3)),
        icon("+", "Zoom in", zoom(1 / 3)), icon("→", "Later", () => this.move(1))),
      toggle("Live", this.live, () => this.show(this.span, this.live ? now() : undefined)),
      button("Dates", pick), !this.live && muted(this.text),
    ];
  }
}
