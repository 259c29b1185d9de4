// What a chart shows: lines or dots. band.ts, bars.ts and timeline.ts have further drawings.
import { measured, measuredAll, withoutNoise } from "./format";
import { compass } from "./metadata";
import { COLOURS, Measure, coloursOf } from "./quantity";
import { Point, Range, runsOf } from "./series";

export const LINES_MAX = 2 * COLOURS;  // the second dozen repeats the colours with dashes
export interface Line { name: string; points: Point[]; href?: string; field?: Measure }

// Returns the name of each line's colour, which is both a class and a variable of chart.css.
export const swatchesOf = (lines: Line[]) =>
  coloursOf(lines.map(line => line.field)).map(colour => `line-${colour}`);

// `x` and `y` turn a time and a value into pixels. `colour` looks up a variable of CSS.
export interface Canvas {
  context: CanvasRenderingContext2D;
  x: (time: number) => number;
  y: (value: number) => number;
  colour: (name: string) => string;
  stressed?: string;  // the name of the entry of the legend to which the user points
}
// An item of a legend. `swatch` is a class of chart.css. The user can hide an item with an `id`.
export interface Entry {
  name: string; swatch: string; value: string; href?: string; id?: string; hidden?: boolean;
}

export interface Drawing {
  range: Range;
  scale: Range;  // of the vertical axis
  lines: Line[];  // dygraphs draws these, above what `paint` draws
  lanes?: number;  // a timeline has this many lanes in place of a vertical axis
  ticks?: [value: number, label: string][];  // replace the numbers of the vertical axis
  timeTicks?: [time: number, label: string][];  // replace the times of the horizontal axis
  paint?: (canvas: Canvas) => void;
  legend: (time?: number) => Entry[];  // without a time, it has the last values
  tooltip?: boolean;  // the values of the legend also stand beside the cursor
  when?: (time: number) => string;  // names the time under the cursor
  description: string;  // for screen readers; empty if there is nothing to draw
}

// Returns how many decimals the sensor seems to report, and at least one.
export function decimalsOf({ min, max }: Point) {
  const decimals = (text: string) => (text.includes("e") ? 30 : text.split(".")[1]?.length ?? 1);
  return Math.max(...[min, max].map(value => decimals(String(withoutNoise(value)))));
}

// Returns the range of the vertical axis. It spans at least 15 times the sensor's resolution, so
// that noise in the last digit does not look like a large change.
export function scaleOf(points: Point[]): Range {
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

// Rounds a mean to the sensor's resolution.
function meanOf(point?: Point) {
  if (!point) return NaN;
  const decimals = decimalsOf(point);
  return decimals < 30 ? +point.mean.toFixed(decimals) : point.mean;
}

// Returns a change that is plain to see on an axis, so the legend must show it too.
export const stepOf = ([low, high]: Range) => (high - low) / 10;

// Returns the point nearest to a time unless it is far away. Without a time, returns the last
// point of the range.
export function nearest<Item extends { time: number }>(points: Item[], range: Range,
  time?: number) {
  if (time === undefined) return points.filter(point => point.time <= range[1]).pop();
  let best: Item | undefined, distance = (range[1] - range[0]) / Math.min(50, points.length);
  for (const point of points) {
    if (Math.abs(point.time - time) >= distance) continue;
    best = point;
    distance = Math.abs(point.time - time);
  }
  return best;
}

export function extremes({ name, points }: Line, unit: string) {
  if (!points.length) return `${name}: no readings`;
  const low = points.reduce((least, point) => Math.min(least, point.min), Infinity);
  const high = points.reduce((most, point) => Math.max(most, point.max), -Infinity);
  return `${name}: from ${measured(low, unit)} to ${measured(high, unit)}`;
}

const entriesOf = (lines: Line[], values: string[]) => swatchesOf(lines).map((swatch, index): Entry =>
  ({ name: lines[index].name, href: lines[index].href, value: values[index],
    swatch: index < COLOURS ? swatch : `${swatch} dashed` }));

// Draws up to LINES_MAX lines. A band around each line shows its minimum and maximum.
export function linesDrawing(lines: Line[], range: Range, unit: string): Drawing {
  const describe = (line: Line) =>
    `${extremes(line, unit)}, gaps: ${Math.max(0, runsOf(line.points).length - 1)}.`;
  const scale = scaleOf(lines.flatMap(line => line.points));
  return {
    range, lines, scale,
    legend: time => entriesOf(lines, measuredAll(
      lines.map(({ points }) => meanOf(nearest(points, range, time))), unit, stepOf(scale))),
    description: lines.some(line => line.points.length) ? lines.map(describe).join(" ") : "",
  };
}

// The value `above` or below which the rule `name` fires.
export interface Limit { name: string; value: number; above: boolean }

// Adds a dashed line for each limit, and tints its far side. The scale grows to include the limits.
export function withLimits(drawing: Drawing, limits: Limit[], unit: string): Drawing {
  if (!limits.length) return drawing;
  const values = [...drawing.scale, ...limits.map(each => each.value)];
  const entries = limits.map(({ name, value, above }) =>
    ({ name, swatch: "limit dashed", value: `${above ? "above" : "below"} ${measured(value, unit)}` }));
  return {
    ...drawing, scale: [Math.min(...values), Math.max(...values)],
    paint({ context, x, y, colour }) {
      const [left, right] = drawing.range.map(x);
      context.save();
      context.fillStyle = context.strokeStyle = colour("--critical");
      context.setLineDash([6, 4]);
      for (const { value, above } of limits) {
        context.globalAlpha = 0.06;
        context.fillRect(left, y(value), right - left, above ? -1e4 : 1e4);
        context.globalAlpha = 1;
        context.stroke(new Path2D(`M${left} ${y(value)}H${right}`));
      }
      context.restore();
    },
    legend: time => [...drawing.legend(time), ...entries],
    description: drawing.description &&
      drawing.description + entries.map(({ name, value }) => ` Limit of ${name}: ${value}.`).join(""),
  };
}

// Draws up to COLOURS series of directions as dots. A line from 359° to 1° would cross the south.
export function directionsDrawing(lines: Line[], range: Range): Drawing {
  const text = (point?: Point) =>
    (point ? `${compass(point.mean)} ${Math.round(point.mean) % 360}°` : "–");
  return {
    range, lines: [], scale: [0, 360],
    ticks: [0, 90, 180, 270, 360].map(degrees => [degrees, compass(degrees)]),
    paint: ({ context, x, y, colour }) => swatchesOf(lines).forEach((swatch, index) => {
      context.fillStyle = colour(`--${swatch}`);
      for (const { time, mean } of lines[index].points) {
        context.beginPath();
        context.arc(x(time), y(mean), 2.2, 0, 2 * Math.PI);
        context.fill();
      }
    }),
    legend: time => entriesOf(lines, lines.map(({ points }) => text(nearest(points, range, time)))),
    description: lines.map(({ name, points }) =>
      `${name}: last ${text(nearest(points, range))}, dots: ${points.length}.`).join(" "),
  };
}
