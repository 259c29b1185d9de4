// Draws amounts as bars, either stacked or side by side.
import { Drawing, Entry, Line, extremes, swatchesOf } from "./drawing";
import { count, measuredAll } from "./format";
import { COLOURS, quantityOf } from "./quantity";
import { Point, Range } from "./series";

// `id` names a series in an address.
export interface Bars extends Line { id?: string }
// `hidden` has the ids of the series that the bars and their total leave out.
export interface Layout { stacked: boolean; hidden: string[] }
interface Layer extends Bars { swatch: string; hidden: boolean; values: Map<number, number> }

// Returns NaN for no values. Parts that cancel out give 0, and not 5.55e-17.
function sumOf(values: number[]) {
  const sum = values.reduce((all, each) => all + each, 0);
  return !values.length ? NaN : Math.abs(sum) < 1e-12 * Math.abs(values[0]) ? 0 : sum;
}

// Returns false where the total of some series would mislead: where one probably contains another,
// as a main meter does its sub-meters, or where they are no shares of anything, as rain in two places.
export function addUp(lines: Line[]) {
  const wholes = lines.filter(({ name }) =>
    /\b(mains?|total|sum|overall|whole)\b/i.test(name.replaceAll("_", " ")));
  const streams = new Set(lines.map(line => line.field?.stream));
  if (wholes.length > 0 && wholes.length < lines.length) return false;
  return !lines.some(({ field }) => field &&
    (field.reads?.some(name => streams.has(name)) || /^(mm|cm|in)$/.test(field.unit ?? "") ||
      quantityOf(field).type === "Climate"));
}

const layerOf = (line: Bars, swatch: string, hidden = false): Layer =>
  ({ ...line, swatch, hidden, values: new Map(line.points.map(({ time, mean }) => [time, mean])) });
const timesOf = (lines: Line[]) => [...new Set(lines.flatMap(line => line.points.map(each => each.time)))];
const valuesAt = (layers: Layer[], time: number) => layers.flatMap(each => each.values.get(time) ?? []);

// Gives each series a colour, which it keeps while others are hidden. If there are too few colours,
// the smallest series become one grey layer.
function layersOf(lines: Bars[], hidden: string[]) {
  const isHidden = ({ id }: Bars) => id !== undefined && hidden.includes(id);
  const sizes = new Map(lines.map(line => [line, sumOf(line.points.map(each => Math.abs(each.mean)))]));
  const largest = [...lines].sort((a, b) => sizes.get(b)! - sizes.get(a)!)
    .slice(0, lines.length > COLOURS ? COLOURS - 1 : COLOURS);
  const named = lines.filter(line => largest.includes(line)), swatches = swatchesOf(named);
  const rest = lines.filter(line => !named.includes(line))
    .map(line => layerOf(line, "line-others", isHidden(line)));
  const others = rest.filter(each => !each.hidden);
  const points = timesOf(others).map((time): Point => {
    const mean = sumOf(valuesAt(others, time));
    return { time, count: 1, mean, min: mean, max: mean };
  });
  return [...named.map((line, index) => layerOf(line, swatches[index], isHidden(line))),
    ...others.length ? [layerOf({ name: count(others.length, "other"), points }, "line-others")] : [],
    ...rest.filter(each => each.hidden)];
}

// Returns the bottom and the top of each bar. In a stack, negative parts hang below the axis.
function extentsOf(layers: Layer[], stacked: boolean) {
  const above = new Map<number, number>(), below = new Map<number, number>();
  return layers.map(({ points }) => points.map(({ time, mean }) => {
    const ends = mean < 0 ? below : above, from = stacked ? ends.get(time) ?? 0 : 0;
    ends.set(time, from + mean);
    return { time, from, to: from + mean };
  }));
}

// Draws any number of series in a stack, or up to COLOURS side by side. `around` returns the
// period of a time.
export function barsDrawing(lines: Bars[], [first, last]: Range, unit: string,
  around: (time: number) => Range, { stacked, hidden }: Layout): Drawing {
  const several = lines.length > 1, layers = layersOf(lines, several ? hidden : []);
  const hasTotal = stacked && several;
  const shown = layers.filter(each => !each.hidden), extents = extentsOf(shown, stacked);
  const low = extents.flat().reduce((least, { to }) => Math.min(least, to), 0);
  const high = extents.flat().reduce((most, { to }) => Math.max(most, to), 0);

  // Without the `start` of a period, the values are those of all bars.
  function entriesAt(start?: number): Entry[] {
    const values = layers.map(layer =>
      (start === undefined ? sumOf([...layer.values.values()]) : layer.values.get(start) ?? NaN));
    const parts = values.filter((value, index) => !layers[index].hidden && !isNaN(value));
    const texts = measuredAll([...values, ...hasTotal ? [sumOf(parts)] : []], unit)
      .map(text => (start === undefined && !hasTotal ? `${text} in all` : text));
    const lacks = parts.length > 0 && parts.length < shown.length;
    return [
      ...layers.map(({ name, href, swatch, id, hidden: off }, index) =>
        ({ name, href, swatch: `${swatch} square`, value: texts[index], ...several && { id, hidden: off } })),
      ...texts.slice(layers.length).map(text => ({ name: "Total", swatch: "total",
        value: lacks ? `${text} (${parts.length} of ${shown.length})` : text }))];
  }

  const totals = entriesAt();
  const describe = (layer: Layer) =>
    `${extremes(layer, unit)}, bars: ${layer.points.length}, ${totals[layers.indexOf(layer)].value}.`;
  return {
    range: [around(first)[0], around(last - 1)[1]], lines: [], scale: [low, high > low ? high : 1],
    tooltip: several,
    paint({ context, x, y, colour, stressed }) {
      const fades = shown.some(each => each.name === stressed);
      shown.forEach(({ name, swatch }, index) => {
        context.fillStyle = colour(`--${swatch}`);
        context.globalAlpha = fades && name !== stressed ? 0.25 : 1;
        for (const { time, from, to } of extents[index]) {
          const [left, right] = around(time).map(x);
          const width = 0.8 * (right - left) / (stacked ? 1 : shown.length), height = y(to) - y(from);
          // A hairline parts the layers, and a bar of zero is one.
          const gap = from !== 0 && Math.abs(height) > 3 ? Math.sign(height) : 0;
          context.fillRect(left + 0.1 * (right - left) + (stacked ? 0 : index * width), y(from) + gap,
            Math.max(1, width), height - gap || (from === 0 ? -1 : 0));
        }
      });
      context.globalAlpha = 1;
    },
    legend: time => (time === undefined ? totals : entriesAt(around(time)[0])),
    description: !lines.length ? "" : [...shown.map(describe),
      ...totals.slice(layers.length).map(({ value }) => `Stacked total: ${value}.`)].join(" ") ||
      "All series are hidden.",
  };
}
