import { h } from "../dom";
import { duration } from "../format";
import { View } from "../series";

// Each choice has its value for /v1/series and its label.
const AGGREGATES = [
  ["", "Mean"], ["time_mean", "Mean over time"], ["median", "Median"], ["increase", "Increase"],
  ["rate", "Rate per second"], ["integral", "Integral over hours"],
];
const PERIODS = [
  ["", "Any period"], ["1h", "By hour"], ["1d", "By day"], ["1w", "By week"], ["1mo", "By month"],
  ["1y", "By year"],
];

function menu(label: string, choices: string[][], chosen: string | null, onchange: () => void) {
  return h("select", { "aria-label": label, onchange },
    choices.map(([value, text]) => h("option", { value, selected: value === chosen }, text)));
}

// Chooses what a point of a chart shows, and for which period of local time.
export class AggregatePicker {
  private readonly aggregate: HTMLSelectElement;
  private readonly period: HTMLSelectElement;
  readonly element: HTMLElement;

  constructor(params: URLSearchParams, onChange: () => void) {
    this.aggregate = menu("Aggregate", AGGREGATES, params.get("aggregate"), onChange);
    this.period = menu("Period", PERIODS, params.get("period"), onChange);
    this.element = h("div", { class: "row" }, this.aggregate, this.period);
  }

  get view(): View {
    return { aggregate: this.aggregate.value, period: this.period.value };
  }

  get params() {
    return Object.entries(this.view).filter(([, value]) => value);
  }

  // Says what a point is. `bucket` is its length in milliseconds, unless a period is chosen.
  describe(bucket: number) {
    const label = ({ selectedOptions }: HTMLSelectElement) => selectedOptions[0].text.toLowerCase();
    const period = this.period.value ? `a local ${label(this.period).slice("by ".length)}` : duration(bucket);
    return `Each point is the ${label(this.aggregate)} of ${period}.`;
  }
}
