// Draws the states of switches and texts over time, with a lane for each series.
import { Field } from "./api";
import { COLOURS, Drawing, Line } from "./drawing";
import { duration } from "./format";
import { stateName } from "./metadata";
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
    let from = !previous && points.length > 1 ? time + Math.max(0, bucket - length) : time;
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

// Draws lines whose points have `states` for buckets of this length.
export function timelineDrawing(all: (Line & { field: Field })[], range: Range,
  bucket: number): Drawing {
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
  // Switches are grey while they are off, if they agree on the name of that state.
  const [off, ...further] =
    new Set(all.map(({ field }) => field.type === "bool" && label("0", field)));
  const grey = off && !further.length ? [off] : [];
  const coloured = states.filter(state => state !== grey[0]).slice(0, COLOURS).sort(inOrder);
  const swatch = (state: string) =>
    (coloured.includes(state) ? `line-${coloured.indexOf(state)}` : "state-off");
  const stateAt = (spans: Span[], time?: number) => (time === undefined
    ? spans[spans.length - 1]
    : spans.find(({ from, to }) => time >= from && time < to));
  const describe = ({ name, spans }: typeof lanes[0]) => {
    const parts = totals(spans).slice(0, COLOURS)
      .map(([state, length]) => `${state} for ${duration(Math.round(length))}`);
    return `${name}: ${parts.join(", ")}.`;
  };
  return {
    range, lines: [], lanes: Math.max(1, lanes.length), scale: [0, Math.max(1, lanes.length)],
    paint: ({ context, x, y, colour }) => lanes.forEach(({ name, spans }, index) => {
      const top = y(lanes.length - index);
      context.font = "12px Inter, system-ui, sans-serif";
      context.fillStyle = colour("--muted");
      context.fillText(name, x(range[0]) + 4, top + 13);
      // Short spans come last and get a whole pixel, so that no change is hidden.
      const longestFirst = [...spans].sort((a, b) => (b.to - b.from) - (a.to - a.from));
      for (const { from, to, state } of longestFirst) {
        const left = Math.max(x(from), x(range[0])), width = Math.max(1, x(to) - left);
        context.fillStyle = colour(`--${swatch(state)}`);
        context.fillRect(left, top + 17, width, 19);
        context.fillStyle = colour(coloured.includes(state) ? "--on-solid" : "--text");
        const fits = width > 20 && context.measureText(state).width + 12 < width;
        if (fits) context.fillText(state, left + 6, top + 31);
      }
    }),
    legend: time => [
      ...[...coloured, ...grey].map(name => ({ name, swatch: swatch(name), value: "" })),
      ...(states.length > COLOURS ? [{ name: "others", swatch: "state-off", value: "" }] : []),
      ...lanes.map(({ name, href, spans }) =>
        ({ name, href, swatch: "state-none", value: stateAt(spans, time)?.state ?? "–" }))],
    description: states.length ? lanes.map(describe).join(" ") : "",
  };
}
