// Shows a drawing over an axis of time, with dygraphs. All charts of a page share one cursor.
import Dygraph from "dygraphs";
import { Field } from "./api";
import { bandDrawing } from "./band";
import { button, fill, h, muted, update } from "./dom";
import { Drawing, Entry, LINES_MAX, Line, linesDrawing, swatchesOf } from "./drawing";
import { moment, symbol } from "./format";
import { COLOURS } from "./quantity";
import { Range, runsOf } from "./series";
import "./chart.css";

export type { Line };

// The legend of dygraphs needs inline styles, which our content security policy forbids.
Dygraph.PLUGINS = [Dygraph.Plugins.Axes, Dygraph.Plugins.Grid];

// A range of time and a range of values. An open end of the values is infinite.
export interface Box { times: Range; values: Range }
type Pixel = [x: number, y: number];

const LANE_PIXELS = 40, AXIS_PIXELS = 22, LABEL_PIXELS = 62;
const charts = new Set<Chart>();
let cursor: number | undefined;  // the time under the pointer
let pointed: Chart | undefined;  // the chart under it

function moveCursor(time?: number, owner?: Chart) {
  cursor = time;
  pointed = owner;
  charts.forEach(chart => chart.showCursor());
}

const ordered = (a: number, b: number): Range => (a < b ? [a, b] : [b, a]);

// Returns a row for each time. Dygraphs draws a line through null, and breaks it at NaN.
function rowsOf(lines: Line[]) {
  const rows = new Map<number, (number[] | null)[]>();
  lines.forEach((line, index) => {
    const set = (time: number, value: number[]) => {
      if (!rows.has(time)) rows.set(time, lines.map(() => null));
      rows.get(time)![index] = value;
    };
    for (const run of runsOf(line.points)) {
      for (const { time, min, mean, max } of run) set(time, [min, mean, max]);
      set(run[run.length - 1].time + 1, [NaN, NaN, NaN]);
    }
  });
  return [...rows].sort((a, b) => a[0] - b[0]).map(([time, values]) => [new Date(time), ...values]);
}

// Fills the band of one line, with one polygon between two gaps. The plotter of dygraphs makes one
// for each point, which takes longer than all other drawing.
function fillBand({ drawingContext: context, points, plotArea, color, seriesCount }: {
  drawingContext: CanvasRenderingContext2D; plotArea: { y: number; h: number }; color: string;
  seriesCount: number;
  points: { canvasx: number; yval: number | null; y_top: number; y_bottom: number }[];
}) {
  const runs: (typeof points)[] = [[]];
  for (const point of points) {
    if (Number.isNaN(point.yval)) runs.push([]);
    else if (point.yval !== null) runs[runs.length - 1].push(point);
  }
  const y = (share: number) => plotArea.y + plotArea.h * share;
  context.fillStyle = color;
  context.globalAlpha = seriesCount > 6 ? 0.12 : 0.2;
  for (const run of runs) {
    context.beginPath();
    for (const point of run) context.lineTo(point.canvasx, y(point.y_top));
    for (const point of run.reverse()) context.lineTo(point.canvasx, y(point.y_bottom));
    context.fill();
  }
  context.globalAlpha = 1;
}

function axisLabel(value: number) {
  const [size, prefix] = ([[1e12, "T"], [1e9, "G"], [1e6, "M"]] as const)
    .find(([size]) => Math.abs(value) >= size) ?? [1, ""];
  return +(value / size).toPrecision(9) + prefix;
}

// Shows as many of these evenly spaced ticks as fit. Dygraphs would push a label at the right edge
// away from its tick, so that one is left out.
const tickerOf = (ticks: [number, string][]) => (_from: number, _to: number, pixels: number) => {
  const room = LABEL_PIXELS * ticks.length / pixels, stride = Math.ceil(1.25 * room);
  return ticks.filter((_, index) => index % stride === 0 && ticks.length - index - 0.5 >= room / 2)
    .map(([v, label]) => ({ v, label }));
};

export class Chart {
  readonly element: HTMLElement;
  readonly heading = h("h2");
  readonly buttons = h("div", { class: "chart-buttons" });  // at the end of the caption
  onFlip?: (id: string) => void;  // the user hides an entry of the legend, or shows it again
  private readonly plot = h("div", { class: "plot", role: "img", tabindex: 0 });
  private readonly legend = h("ul", { class: "legend" });
  private readonly when = h("span", { class: "chart-when", hidden: true });
  private readonly tooltip = h("ul", { class: "chart-tooltip", hidden: true, "aria-hidden": "true" });
  private readonly hairline = h("div", { class: "chart-cursor", hidden: true });
  private readonly selection = h("div", { class: "selection", hidden: true });
  private readonly unsettled =
    h("div", { class: "unsettled", hidden: true, title: "Readings of this time may still arrive" });
  private readonly resizing = new ResizeObserver(() => {
    this.graph?.resize();
    this.placeOverlays();
  });
  private readonly scheme = matchMedia("(prefers-color-scheme: dark)");
  private graph?: Dygraph;
  private drawing?: Drawing;
  private legendKey = "";
  private stressed?: string;  // the name of the line that stands out
  private changesFrom = Infinity;
  private box?: Box;
  private onBox?: (box: Box) => void;
  private dragStart?: Pixel;

  // With `onZoom`, the user can select a range by dragging, or with Ctrl and the wheel.
  // `continued` marks the further steps of one turn of the wheel.
  constructor(public field: Omit<Field, "stream">,
    private readonly onZoom?: (range: Range, continued: boolean) => void) {
    const area = h("div", { class: "area" },
      this.plot, this.unsettled, this.selection, this.hairline, this.when);
    fill(this.heading, field.name, " ", muted(symbol(field.unit)));
    this.element = h("figure", { class: "card chart" },
      h("figcaption", {}, this.heading, this.buttons), area, this.legend, this.tooltip);
    this.plot.setAttribute("aria-label", `Chart of ${field.name}.`);
    for (const type of ["pointermove", "pointerdown"] as const) {
      area.addEventListener(type, event => moveCursor(this.timeAt(this.pixelOf(event)[0]), this));
    }
    // A finger leaves when it is lifted, and its owner then wants to read the values.
    area.onpointerleave = ({ pointerType }) => pointerType === "touch" || moveCursor();
    this.plot.onblur = () => moveCursor();
    this.plot.onkeydown = ({ key }) => {
      const step = key === "ArrowLeft" ? -10 : key === "ArrowRight" ? 10 : 0;
      if (!step || !this.graph) return;
      const x = this.graph.toDomXCoord(cursor ?? this.drawing!.range[1]);
      moveCursor(this.timeAt(x + step), this);
    };
    if (onZoom) this.allowGestures(area);
    this.resizing.observe(area);
    this.scheme.onchange = () => this.drawing && this.show(this.drawing);
    charts.add(this);
  }

  destroy() {
    charts.delete(this);
    if (pointed === this) moveCursor();
    this.resizing.disconnect();
    this.scheme.onchange = null;
    this.graph?.destroy();
    this.graph = undefined;
  }

  // Draws lines, or a band if there are more than LINES_MAX. The element must be in the document.
  // A line without a field has that of the chart.
  draw(lines: Line[], range: Range) {
    const make = lines.length > LINES_MAX ? bandDrawing : linesDrawing;
    this.show(make(lines.map(line => ({ field: this.field, ...line })), range, this.field.unit));
  }

  show(drawing: Drawing) {
    const { range, lanes, scale, ticks, timeTicks, description } = drawing;
    const lines = drawing.lines.length ? drawing.lines : [{ name: "", points: [] }];
    if (lanes !== this.drawing?.lanes || !ticks !== !this.drawing?.ticks) {
      this.element.classList.toggle("lanes", Boolean(lanes));
      this.plot.style.setProperty("--lanes", `${(lanes ?? 0) * LANE_PIXELS + AXIS_PIXELS}px`);
      this.graph?.destroy();
      this.graph = undefined;
    }
    this.drawing = drawing;
    const style = getComputedStyle(this.element);
    const colour = (name: string) => style.getPropertyValue(name).trim();
    const rows = rowsOf(lines);
    const file = rows.length ? rows : [[new Date(range[0]), ...lines.map(() => null)]];
    const paint = (event: { seriesIndex: number; drawingContext: CanvasRenderingContext2D;
      dygraph: Dygraph }) => event.seriesIndex === 0 && drawing.paint?.({
      context: event.drawingContext, colour, stressed: this.stressed,
      x: time => event.dygraph.toDomXCoord(time), y: value => event.dygraph.toDomYCoord(value),
    });
    const stressed = lines.findIndex(line => line.name === this.stressed);
    // The labels of a narrow scale far from zero have many digits.
    const digits = Math.log10(Math.max(1, ...scale.map(Math.abs)) / (scale[1] - scale[0]));
    const options = {
      labels: ["time", ...lines.map((_, index) => String(index))],
      colors: swatchesOf(lines).map((swatch, index) =>
        colour(`--${swatch}`) + (stressed < 0 || index === stressed ? "" : "30")),
      series: Object.fromEntries(lines.map((_, index) =>
        [index, { strokePattern: index < COLOURS ? null : [6, 3] }])),
      gridLineColor: colour("--border"), axisLineColor: colour("--border"),
      drawPoints: lines.length <= COLOURS && lines.every(line => line.points.length <= 90),
      dateWindow: [...range], valueRange: [...scale],
      plotter: [paint, fillBand, Dygraph.Plotters.linePlotter],
      axes: {
        x: { drawGrid: false, pixelsPerLabel: LABEL_PIXELS,
          axisLabelWidth: timeTicks ? LABEL_PIXELS : 84,
          ticker: timeTicks ? tickerOf(timeTicks) : Dygraph.dateTicker },
        y: { axisLabelWidth: Math.max(48, 30 + 8 * Math.ceil(Math.min(8, digits))),
          pixelsPerLabel: this.plot.clientHeight < 120 ? 16 : 30,
          drawGrid: !lanes, axisLabelFormatter: lanes ? () => "" : axisLabel,
          ...(ticks && { ticker: () => ticks.map(([v, label]) => ({ v, label })) }) },
      },
    };
    if (this.graph) this.graph.updateOptions({ ...options, file });
    this.graph ??= new Dygraph(this.plot, file, {
      ...options, customBars: true, connectSeparatedPoints: true, drawGapEdgePoints: true,
      strokeWidth: 1.6, pointSize: 1.8, gridLineWidth: 1, yRangePad: lanes ? 0 : 12,
      axisLabelFontSize: 12, interactionModel: {},
    });
    this.element.classList.toggle("blank", !description);
    this.plot.setAttribute("aria-label", `Chart of ${this.field.name}. ${description}`);
    this.placeOverlays();
  }

  // Shades the time from which readings may still arrive.
  shade(from: number) {
    this.changesFrom = from;
    this.placeOverlays();
  }

  // With `onBox`, dragging selects a box instead of zooming. `box` is the present selection.
  select(onBox?: (box: Box) => void, box?: Box) {
    this.onBox = onBox;
    this.box = box;
    this.element.classList.toggle("selecting", Boolean(onBox));
    this.placeOverlays();
  }

  // Shows the values under the cursor in the legend, or else the last values.
  showCursor() {
    if (!this.graph) return;
    const { range: [from, to], legend, when, tooltip } = this.drawing!;
    const time = cursor !== undefined && cursor >= from && cursor <= to ? cursor : undefined;
    this.hairline.hidden = time === undefined;
    this.when.hidden = time === undefined || (pointed !== this && !when);
    this.tooltip.hidden = time === undefined || pointed !== this || !tooltip;
    const entries = legend(time);
    if (time !== undefined) {
      const left = this.graph.toDomXCoord(time), before = time > (from + to) / 2;
      this.hairline.style.left = this.when.style.left = `${left}px`;
      this.when.classList.toggle("before", before);
      if (!this.tooltip.hidden) this.showTooltip(entries, left, before);
      update(this.when, when?.(time) ?? moment(time, to - from < 60_000));
    }
    this.showLegend(entries);
  }

  private showTooltip(entries: Entry[], left: number, before: boolean) {
    const { offsetLeft, offsetTop } = this.plot.parentElement!;
    Object.assign(this.tooltip.style, { left: `${offsetLeft + left}px`, top: `${offsetTop}px` });
    this.tooltip.classList.toggle("before", before);
    update(this.tooltip, entries.filter(each => !each.hidden).map(({ name, swatch, value }) =>
      h("li", {}, h("i", { class: `swatch ${swatch}` }), h("span", {}, name), h("b", {}, value))));
  }

  // The names stay in place while the values change, so that a click on a name is never lost.
  private showLegend(entries: Entry[]) {
    const key = JSON.stringify(entries.map(each => ({ ...each, value: "" })));
    if (key !== this.legendKey) {
      fill(this.legend, entries.map(({ name, swatch, href, id, hidden }) => {
        const mark = h("i", { class: `swatch ${swatch}` });
        return h("li", {
          class: hidden && "off",
          onpointerenter: () => this.stress(name), onpointerleave: () => this.stress(),
          onfocusin: ({ target }) => target.matches(":focus-visible") && this.stress(name),
          onfocusout: () => this.stress(),
        }, id === undefined ? mark : button(mark, () => this.onFlip?.(id), { role: "switch",
          "aria-checked": String(!hidden), "aria-label": name, title: hidden ? "Show" : "Hide" }),
        href ? h("a", { href, title: "Show only this series" }, name) : name, " ", h("b"));
      }));
    }
    this.legendKey = key;
    this.legend.classList.toggle("columns", this.drawing!.lines.length > 6);
    this.legend.querySelectorAll("b")
      .forEach((place, index) => update(place, entries[index].value));
  }

  // Fades all lines or bars but one, or none without a name.
  private stress(name?: string) {
    this.stressed = name;
    requestAnimationFrame(() => this.graph &&
      (this.drawing!.lines.length > 1 || this.drawing!.tooltip) && this.show(this.drawing!));
  }

  private placeOverlays() {
    if (!this.graph) return;
    const { graph, box } = this, [from, to] = this.drawing!.range;
    const across = (times: Range) =>
      times.map(time => graph.toDomXCoord(Math.min(to, Math.max(from, time)))) as Range;
    this.unsettled.hidden = this.changesFrom >= to;
    if (!this.unsettled.hidden) this.place(this.unsettled, across([this.changesFrom, to]));
    if (!this.dragStart) this.selection.hidden = !box;
    if (box && !this.dragStart) {
      const [bottom, top] = box.values.map(value =>
        (isFinite(value) ? graph.toDomYCoord(value) : -value));
      const [left, right] = across(box.times);
      this.place(this.selection, [left - 3, right + 3], [top, bottom]);
    }
    this.showCursor();
  }

  private place(element: HTMLElement, [left, right]: Range, heights: Range = [0, Infinity]) {
    const [top, bottom] = heights.map(y => Math.min(this.graph!.getArea().h, Math.max(0, y)));
    Object.assign(element.style, {
      left: `${left}px`, width: `${right - left}px`, top: `${top}px`, height: `${bottom - top}px`,
    });
  }

  private pixelOf({ clientX, clientY }: MouseEvent): Pixel {
    const { left, top } = this.plot.getBoundingClientRect();
    return [clientX - left, clientY - top];
  }

  private timeAt(x: number) {
    if (!this.graph) return undefined;
    const [from, to] = this.drawing!.range;
    return Math.min(to, Math.max(from, this.graph.toDataXCoord(x)));
  }

  private endDrag(xs: Range, [top, bottom]: Range) {
    const graph = this.graph!, times = xs.map(x => this.timeAt(x)) as Range;
    if (!this.onBox) return xs[1] - xs[0] > 8 && times[1] > times[0] && this.onZoom!(times, false);
    if (bottom - top < 4) return;
    // A box that reaches an edge of the chart has no limit on that side.
    const low = bottom >= graph.getArea().h ? -Infinity : graph.toDataYCoord(bottom);
    this.onBox({ times, values: [low, top <= 0 ? Infinity : graph.toDataYCoord(top)] });
  }

  private allowGestures(area: HTMLElement) {
    const sides = (event: PointerEvent) =>
      this.pixelOf(event).map((end, axis) => ordered(this.dragStart![axis], end));
    const cancel = () => {
      this.dragStart = undefined;
      this.placeOverlays();
    };
    area.onpointerdown = event => {
      if (event.button !== 0 || !this.graph) return;
      this.dragStart = this.pixelOf(event);
      area.setPointerCapture(event.pointerId);
    };
    area.onpointermove = event => {
      if (!this.dragStart) return;
      const [xs, ys] = sides(event);
      this.place(this.selection, xs, this.onBox && ys);
      this.selection.hidden = false;
    };
    area.onpointerup = event => {
      if (!this.dragStart) return;
      const [xs, ys] = sides(event);
      cancel();
      this.endDrag(xs, ys);
    };
    area.onpointercancel = cancel;
    let turnedAt = -Infinity;
    area.onwheel = event => {
      if (!event.ctrlKey || !this.graph) return;
      event.preventDefault();
      const centre = this.timeAt(this.pixelOf(event)[0])!;
      const factor = Math.exp(Math.max(-0.5, Math.min(0.5, event.deltaY / 100)));
      const range = this.drawing!.range.map(end => centre + (end - centre) * factor) as Range;
      this.onZoom!(range, event.timeStamp - turnedAt < 600);
      turnedAt = event.timeStamp;
    };
  }
}
