// Draws lines over time with dygraphs. A band around each line shows its minimum and maximum.
import Dygraph from "dygraphs";
import { Field } from "./api";
import { h, muted, svg, update } from "./dom";
import { measured, moment, symbol } from "./format";
import { Point, Range, runsOf } from "./series";
import "./chart.css";

// The legend of dygraphs needs inline styles, which our content security policy forbids.
Dygraph.PLUGINS = [Dygraph.Plugins.Axes, Dygraph.Plugins.Grid];

export const LINES_MAX = 8;  // chart.css has this many colours
export interface Line { name: string; points: Point[] }

export const swatch = (index: number) => h("i", { class: `swatch line-${index}` });

// Returns a row for each time. Dygraphs draws a line through null, and breaks it at NaN.
function rowsOf(lines: Line[], split: typeof runsOf) {
  const rows = new Map<number, (number[] | null)[]>();
  lines.forEach((line, index) => {
    const set = (time: number, value: number[]) => {
      if (!rows.has(time)) rows.set(time, lines.map(() => null));
      rows.get(time)![index] = value;
    };
    for (const run of split(line.points)) {
      for (const { time, min, mean, max } of run) set(time, [min, mean, max]);
      set(run[run.length - 1].time + 1, [NaN, NaN, NaN]);
    }
  });
  return [...rows].sort((a, b) => a[0] - b[0]).map(([time, values]) => [new Date(time), ...values]);
}

function axisLabel(value: number) {
  const [size, prefix] = ([[1e12, "T"], [1e9, "G"], [1e6, "M"]] as const)
    .find(([size]) => Math.abs(value) >= size) ?? [1, ""];
  return +(value / size).toPrecision(9) + prefix;
}

export class Chart {
  readonly element: HTMLElement;
  private readonly plot = h("div", { class: "plot", role: "img", tabindex: 0 });
  private readonly legend = h("ul", { class: "legend" });
  private readonly when = muted();
  private readonly selection = h("div", { class: "selection", hidden: true });
  private readonly unsettled =
    h("div", { class: "unsettled", hidden: true, title: "Readings of this time may still arrive" });
  private readonly resizing = new ResizeObserver(() => {
    this.graph?.resize();
    this.shade(this.changesFrom);
  });
  private readonly scheme = matchMedia("(prefers-color-scheme: dark)");
  private graph?: Dygraph;
  private lines: Line[] = [];
  private range: Range = [0, 1];
  private changesFrom = Infinity;
  private pointer?: number;  // pixels from the left edge, while the pointer is over the chart

  // With `onZoom`, the user can select a range by dragging, or with Ctrl and the wheel.
  constructor(private field: Omit<Field, "stream">, onZoom?: (range: Range) => void) {
    const { name: title, unit } = field;
    const area = h("div", { class: "area" }, this.plot, this.unsettled, this.selection);
    this.element = h("figure", { class: "card chart" },
      h("figcaption", {}, h("h2", {}, title, " ", muted(symbol(unit))), this.when),
      area, this.legend);
    area.addEventListener("pointermove", event => this.hover(this.pixelsOf(event)));
    area.addEventListener("pointerleave", () => this.hover(undefined));
    this.plot.onblur = () => this.hover(undefined);
    // The arrow keys move the chart's cursor, as the mouse does.
    this.plot.onkeydown = ({ key }) => {
      const step = { ArrowLeft: -10, ArrowRight: 10 }[key], width = this.plot.clientWidth;
      if (step) this.hover(Math.min(width, Math.max(0, (this.pointer ?? width) + step)));
    };
    if (onZoom) this.allowZoom(area, onZoom);
    this.resizing.observe(area);
    this.scheme.onchange = () => this.draw(this.lines, this.range);
  }

  private get isSwitch() {
    return this.field.type === "bool";
  }

  // Splits a line at gaps in its data. An on/off sensor may report only when its state changes, so
  // its line is never split.
  private split = (points: Point[]) => (this.isSwitch && points.length ? [points] : runsOf(points));

  private text(value: number) {
    return (this.isSwitch && ["off", "on"][value]) || measured(value, this.field.unit);
  }

  destroy() {
    this.resizing.disconnect();
    this.scheme.onchange = null;
    this.graph?.destroy();
    this.graph = undefined;
  }

  // The element must be in the document.
  draw(lines: Line[], range: Range) {
    this.lines = lines;
    this.range = range;
    const style = getComputedStyle(this.element);
    const colour = (name: string) => style.getPropertyValue(name).trim();
    const rows = rowsOf(lines, this.split);
    const file = rows.length ? rows : [[new Date(range[0]), ...lines.map(() => null)]];
    const options = {
      labels: ["time", ...lines.map((_, index) => String(index))],
      colors: lines.map((_, index) => colour(`--line-${index}`)),
      gridLineColor: colour("--border"), axisLineColor: colour("--border"),
      drawPoints: lines.every(line => line.points.length <= 90),
      dateWindow: [...range],
      valueRange: this.isSwitch ? [0, 1] : scaleOf(lines.flatMap(line => line.points)),
    };
    if (this.graph) this.graph.updateOptions({ ...options, file });
    this.graph ??= new Dygraph(this.plot, file, {
      ...options, customBars: true, connectSeparatedPoints: true, drawGapEdgePoints: true,
      strokeWidth: 1.6, pointSize: 1.8, fillAlpha: 0.13, gridLineWidth: 1, yRangePad: 12,
      axisLabelFontSize: 12, interactionModel: {}, stepPlot: this.isSwitch,
      axes: {
        x: { drawGrid: false, pixelsPerLabel: 62, axisLabelWidth: 84 },
        y: { axisLabelWidth: 48, pixelsPerLabel: 30, axisLabelFormatter: axisLabel },
      },
    });
    this.element.classList.toggle("blank", !rows.length);
    this.plot.setAttribute("aria-label",
      `Chart of ${this.field.name}. ${lines.map(line => this.describe(line)).join(" ")}`);
    this.hover(this.pointer);
  }

  // Shades the time from which readings may still arrive. Call it after draw().
  shade(from: number) {
    this.changesFrom = from;
    this.unsettled.hidden = !this.graph || from >= this.range[1];
    if (this.unsettled.hidden) return;
    const left = this.graph!.toDomXCoord(Math.max(from, this.range[0]));
    const right = this.graph!.toDomXCoord(this.range[1]);
    Object.assign(this.unsettled.style, { left: `${left}px`, width: `${right - left}px` });
  }

  // Sums up a line for screen readers.
  private describe({ name, points }: Line) {
    if (!points.length) return `${name}: no readings.`;
    const low = this.text(Math.min(...points.map(point => point.min)));
    const high = this.text(Math.max(...points.map(point => point.max)));
    return `${name}: from ${low} to ${high}, gaps: ${this.split(points).length - 1}.`;
  }

  // Shows the values under the pointer in the legend, or else the last values.
  private hover(pointer?: number) {
    this.pointer = pointer;
    const span = this.range[1] - this.range[0];
    const time = pointer === undefined ? undefined : this.graph?.toDataXCoord(pointer);
    const pick = (points: Point[]) => {
      if (time === undefined) return points[points.length - 1];
      const distance = (point: Point) => Math.abs(point.time - time);
      return points.filter(point => distance(point) < span / Math.min(50, points.length))
        .sort((a, b) => distance(a) - distance(b))[0];
    };
    update(this.when, time !== undefined && moment(time, span < 60_000));
    update(this.legend, this.lines.map(({ name, points }, index) => {
      const point = pick(points);
      return h("li", {}, swatch(index), name, " ",
        h("b", {}, point ? this.text(+point.mean.toFixed(decimalsOf(point))) : "–"));
    }));
  }

  private pixelsOf(event: MouseEvent) {
    return event.clientX - this.plot.getBoundingClientRect().left;
  }

  private allowZoom(area: HTMLElement, onZoom: (range: Range) => void) {
    let start: number | undefined;
    const ends = (event: PointerEvent) => [start!, this.pixelsOf(event)].sort((a, b) => a - b);
    const cancel = () => {
      start = undefined;
      this.selection.hidden = true;
    };
    area.onpointerdown = event => {
      if (event.button !== 0 || !this.graph) return;
      start = this.pixelsOf(event);
      area.setPointerCapture(event.pointerId);
    };
    area.onpointermove = event => {
      if (start === undefined) return;
      const [left, right] = ends(event);
      Object.assign(this.selection.style, { left: `${left}px`, width: `${right - left}px` });
      this.selection.hidden = false;
    };
    area.onpointerup = event => {
      if (start === undefined) return;
      const [left, right] = ends(event);
      cancel();
      if (right - left > 8) onZoom([left, right].map(x => this.graph!.toDataXCoord(x)) as Range);
    };
    area.onpointercancel = cancel;
    area.onwheel = event => {
      if (!event.ctrlKey || !this.graph) return;
      event.preventDefault();
      const centre = this.graph.toDataXCoord(this.pixelsOf(event));
      const factor = Math.exp(Math.max(-0.5, Math.min(0.5, event.deltaY / 100)));
      onZoom(this.range.map(end => centre + (end - centre) * factor) as Range);
    };
  }
}

// Returns how many decimals the sensor seems to report, and at least one.
function decimalsOf({ min, max }: Point) {
  const decimals = (text: string) => (text.includes("e") ? 30 : text.split(".")[1]?.length ?? 1);
  return Math.max(decimals(String(min)), decimals(String(max)));
}

// Returns the range of the vertical axis. It spans at least 15 times the sensor's resolution, so
// that noise in the last digit does not look like a large change.
function scaleOf(points: Point[]) {
  let low = Infinity, high = -Infinity, decimals = 0;
  for (const point of points) {
    low = Math.min(low, point.min);
    high = Math.max(high, point.max);
  }
  for (const point of points.slice(-50)) decimals = Math.max(decimals, decimalsOf(point));
  const height = Math.max(high - low, 15 / 10 ** decimals, Math.abs(high) / 1e9);
  const bottom = Math.max((low + high - height) / 2, low < 0 ? -Infinity : 0);
  return points.length ? [bottom, bottom + height] : [0, 1];
}

// Returns a small chart without axes.
export function sparkline(points: Point[], [from, to]: Range) {
  const [low, high] = scaleOf(points);
  const place = ({ time, mean }: Point) =>
    [Math.max(0, (time - from) / (to - from)), (high - mean) / (high - low)]
      .map(share => (100 * share).toFixed(1));
  const chart = svg("svg", {
    class: "sparkline", viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true",
  });
  const path = runsOf(points).map(run => `M${run.map(place).join(" ")}h0`).join("");
  chart.append(svg("path", { d: path }));
  return chart;
}
