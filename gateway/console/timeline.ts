// Draws the states of switches and texts over time, with a lane for each series.
import { Field } from "./api";
import { bucketAround } from "./counter";
import { Drawing, Line } from "./drawing";
import { duration } from "./format";
import { stateName } from "./metadata";
import { COLOURS, coloursOf } from "./quantity";
import { Point, Range } from "./series";
import { inOrder } from "./tags";

interface Span { from: number; to: number; state: string }

// Turns the seconds of each state in each bucket into spans of time. They are exact unless a
// bucket has several changes; then only the share of each state is.
function spansOf(points: Point[], bucket: number, label: (state: string) => string) {
  const spans: Span[] = [];
  for (const { time, states = [] } of points) {
    const previous = spans[spans.length - 1];
    const goesOn = ([state]: [string, number]) => Number(label(state) === previous?.state);
    // If the bucket begins and ends in the same state, that state surrounds the others.
    const parts = [...states], last = parts[parts.length - 1];
    if (parts.length > 1 && goesOn(last)) {
      parts.splice(-1, 1, [last[0], last[1] / 2]);
      parts.unshift([last[0], last[1] / 2]);
    } else parts.sort((a, b) => goesOn(b) - goesOn(a));
    // The first state of a series begins within its bucket, and the newest one ends there.
    // After retention, a short bucket has the states of its whole hour.
    const length = parts.reduce((sum, [, seconds]) => sum + seconds * 1000, 0);
    let from = !previous && points.length > 1 ? Math.max(time, bucketAround(time, bucket)[1] - length) : time;
    for (const [value, seconds] of parts) {
      const to = from + seconds * 1000, state = label(value);
      const open = spans[spans.length - 1];
      if (open?.state === state && from - open.to < 1) open.to = to;
      else spans.push({ from, to, state });
      from = to;
    }
  }
  return spans;
}

// Returns the class that colours one value of a field.
export type Swatch = (value: string, field: Field) => string;

// Draws lines whose points have `states` for buckets of this length.
export function timelineDrawing(all: (Line & { field: Field })[], range: Range,
  bucket: number): Drawing & { swatch: Swatch } {
  const label = (state: string, field: Field) => stateName(state, field) ?? (state || "(empty)");
  const lanes = all.map(line => ({
    ...line, spans: spansOf(line.points, bucket, state => label(state, line.field))
      .filter(({ from, to }) => to > range[0] && from < range[1]),
  }));
  const totals = (spans: Span[]) => {
    const sums = new Map<string, number>();
    for (const { from, to, state } of spans) {
      sums.set(state, (sums.get(state) ?? 0) + Math.min(to, range[1]) - Math.max(from, range[0]));
    }
    return [...sums].sort((a, b) => b[1] - a[1]);
  };
  const states = totals(lanes.flatMap(lane => lane.spans)).map(([state]) => state);
  // A switch is grey while it is off, so that colour means that something happens. The presets'
  // `contact` is true while a door is closed.
  const resting = (field: Field) =>
    (field.type === "bool" ? label(field.name === "contact" && field.states ? "1" : "0", field) : undefined);
  const active = totals(lanes.flatMap(({ spans, field }) =>
    spans.filter(({ state }) => state !== resting(field)))).map(([state]) => state);
  const coloured = active.slice(0, COLOURS).sort(inOrder);
  const colours = coloursOf(coloured.map(name => ({ name, kind: "state" })));
  const grey = [...new Set(all.flatMap(({ field }) => resting(field) ?? [])),
    ...active.length > COLOURS ? ["others"] : []].join(", ");
  const swatch = (state: string, field: Field) => (state !== resting(field) && coloured.includes(state)
    ? `line-${colours[coloured.indexOf(state)]}` : "state-off");
  const stateAt = (spans: Span[], time?: number) => (time === undefined
    ? spans[spans.length - 1]
    : spans.find(({ from, to }) => time >= from && time < to));
  const describe = ({ name, spans }: typeof lanes[0]) => {
    const parts = totals(spans).slice(0, COLOURS)
      .map(([state, length]) => `${state} for ${duration(Math.round(length))}`);
    return `${name}: ${parts.join(", ")}.`;
  };
  return {
    swatch: (value, field) => swatch(label(value, field), field),
    range, lines: [], lanes: Math.max(1, lanes.length), scale: [0, Math.max(1, lanes.length)],
    paint: ({ context, x, y, colour }) => lanes.forEach(({ name, spans, field }, index) => {
      const top = y(lanes.length - index);
      context.font = "12px Inter, system-ui, sans-serif";
      context.fillStyle = colour("--muted");
      context.fillText(name, x(range[0]) + 4, top + 13);
      // Short spans come last and get two pixels, so that no change is hidden.
      const longestFirst = [...spans].sort((a, b) => (b.to - b.from) - (a.to - a.from));
      for (const { from, to, state } of longestFirst) {
        const left = Math.max(x(from), x(range[0])), width = Math.max(2, x(to) - left);
        context.fillStyle = colour(`--${swatch(state, field)}`);
        context.fillRect(left, top + 17, width, 19);
        context.fillStyle = colour(swatch(state, field) === "state-off" ? "--text" : "--on-solid");
        const fits = width > 20 && context.measureText(state).width + 12 < width;
        if (fits) context.fillText(state, left + 6, top + 31);
      }
    }),
    legend: time => [
      ...coloured.map((name, index) => ({ name, swatch: `line-${colours[index]}`, value: "" })),
      ...grey ? [{ name: grey, swatch: "state-off", value: "" }] : [],
      ...lanes.map(({ name, href, spans }) =>
        ({ name, href, swatch: "state-none", value: stateAt(spans, time)?.state ?? "–" }))],
    description: states.length ? lanes.map(describe).join(" ") : "",
  };
}
