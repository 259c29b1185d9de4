// Lets the user select values of a chart by time and by size, and then delete them.
import { Box } from "../chart";
import { bucketAround } from "../counter";
import { field } from "../dialog";
import { button, fill, h, update } from "../dom";
import { scaleOf } from "../drawing";
import { moment } from "../format";
import { numberInput, numeral } from "../numbers";
import { Panel, SourceLine } from "../panel";
import { Range } from "../series";
import { deleteReadings } from "./corrections";

const OFFERED_MAX = 50;

// Returns the point that is farthest from its neighbours, and the values that belong to its peak.
function largestSpike(lines: SourceLine[]) {
  let best: { line: SourceLine; time: number; values: Range; height: number } | undefined;
  for (const line of lines) {
    // A point without readings only repeats the value before it.
    line.points.filter(point => point.count).forEach((point, index, all) => {
      const around =
        [...all.slice(Math.max(0, index - 3), index), ...all.slice(index + 1, index + 4)];
      if (!around.length) return;
      for (const [part, sign] of [["max", 1], ["min", -1]] as const) {
        const usual =
          around.map(each => sign * each[part]).sort((a, b) => a - b)[around.length >> 1];
        const height = sign * point[part] - usual, limit = point[part] - sign * height / 2;
        if (height <= (best?.height ?? 0)) continue;
        best = { line, time: point.time, height,
          values: sign > 0 ? [limit, Infinity] : [-Infinity, limit] };
      }
    });
  }
  return best;
}

export class SpikeSelector {
  private readonly times =
    [0, 1].map(() => h("input", { type: "datetime-local", step: "any", required: true }));
  private readonly values = [0, 1].map(() => numberInput({ placeholder: "No limit" }));
  private readonly series = h("select");
  private readonly seriesField = field("Series", this.series);
  private readonly advice = h("p", { class: "muted" });
  private readonly form: HTMLFormElement;
  private offered: (SourceLine | undefined)[] = [];  // undefined stands for all series of the chart
  private box?: Box;

  // Call onDraw() whenever the panel has drawn.
  constructor(private readonly panel: Panel, private readonly onClose: () => void) {
    const [from, to] = this.times, [low, high] = this.values;
    this.form = h("form", {
      class: "explore-spike", "aria-label": "Selection", onsubmit: event => this.submit(event),
      onkeydown: ({ key }) => key === "Escape" && this.close(),
    },
    h("div", { class: "row" }, h("button", { class: "primary danger" }, "Preview the deletion"),
      button("Cancel", () => this.close())),
    this.advice,
    h("div", {}, field("From", from), field("Until", to), field("At least", low),
      field("At most", high), this.seriesField));
    // An edit changes only its own side of the box, because a local time may be ambiguous.
    for (const side of [0, 1]) {
      const time = this.times[side], value = this.values[side];
      time.oninput = () => time.value && this.edit("times", side, +new Date(time.value));
      value.oninput = () =>
        this.edit("values", side, Number(numeral(value.value) ?? (side ? Infinity : -Infinity)));
    }
    panel.element.querySelector(".legend")!.after(this.form);
    this.form.querySelector("button")!.focus();
    panel.showRaw(true);
  }

  // Suggests a selection as soon as the chart shows the readings themselves.
  onDraw() {
    const { shown, lines } = this.panel;
    if (this.box || !shown || shown.aggregate || shown.period || shown.overTime || !lines.length) return;
    const spike = largestSpike(lines), { time } = spike ?? lines[0].points[0];
    update(this.advice, spike && "The largest jump is selected. ",
      "Drag a box around the values to delete, or enter its limits.");
    this.choose({ times: [time, time], values: spike?.values ?? [-Infinity, Infinity] },
      spike?.line ?? lines[0]);
  }

  close() {
    if (!this.form.parentNode) return;
    this.form.remove();
    this.panel.chart.select();
    this.panel.showRaw(false);
    this.onClose();
  }

  // Selects the points that the chart draws within a box. Each covers a whole bucket.
  private choose({ times: [first, last], values }: Box, line?: SourceLine) {
    const { bucket } = this.panel.shown!;
    const [low, high] = scaleOf(this.panel.lines.flatMap(each => each.points));
    const decimals = Math.min(20, Math.max(0, Math.ceil(Math.log10(300 / (high - low)))));
    const [start, next] = bucketAround(first, bucket), [lastStart, end] = bucketAround(last, bucket);
    this.box = {
      times: [Math.min(start === first ? start : next, lastStart), end],
      values: values.map(value => +value.toFixed(decimals)) as Range,
    };
    this.box.times.forEach((time, side) =>
      (this.times[side].value = moment(time, bucket < 1000).replace(" ", "T")));
    this.box.values.forEach((value, side) => {
      this.values[side].value = isFinite(value) ? String(value) : "";
      this.values[side].setCustomValidity("");
    });
    this.show(line);
  }

  private edit(part: keyof Box, side: number, value: number) {
    if (!this.box) return;
    this.box[part][side] = value;
    this.show(this.offered[this.series.selectedIndex]);
  }

  // Draws the box, and offers the series that have values in it.
  private show(chosen?: SourceLine) {
    const { lines, shown, subject, chart, axes } = this.panel;
    const { times: [from, to], values: [low, high] } = this.box!;
    const hit = lines.filter(({ points }) => points.some(({ time, min, max }) =>
      time < to && max >= low && min <= high && bucketAround(time, shown!.bucket)[1] > from));
    const own =
      (hit.length ? hit : lines).filter(line => line.name !== chosen?.name).slice(0, OFFERED_MAX);
    // One deletion covers one field, and must spare the series on other axes.
    const all = !subject.others.length && axes.length < 2 && hit.length !== 1 ? [undefined] : [];
    this.offered = chosen ? [chosen, ...own, ...all] : [...all, ...own];
    fill(this.series,
      this.offered.map(line => h("option", {}, line?.name ?? "All series of the chart")));
    this.seriesField.hidden = lines.length < 2;
    this.times[1].setCustomValidity(from < to ? "" : "The end must be after the start.");
    chart.select(box => this.choose(box), this.box);
  }

  private submit(event: Event) {
    event.preventDefault();
    if (!this.box || !this.offered.length) return;
    const { subject, options } = this.panel, line = this.offered[this.series.selectedIndex];
    const { nodes, where } = line?.filter ?? options, [from, to] = this.box.times;
    const [low, high] = this.box.values.map(value => (isFinite(value) ? value : undefined));
    deleteReadings({ stream: (line ?? subject).stream, field: line?.field.name ?? subject.field,
      nodes, tags: where, from, to, low, high },
      () => this.close());
  }
}
