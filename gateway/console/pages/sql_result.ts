// Shows the rows of a query as a table or as a chart.
import { Rows, Value, anySql } from "../api";
import { Chart, Line } from "../chart";
import { bucketAround } from "../counter";
import { button, fill, h, muted, table, update } from "../dom";
import { members } from "../fleet";
import { moment, number, withoutNoise } from "../format";
import { localZone, usesRange } from "../formula";
import { sourceName } from "../metadata";
import { Point, Range, bucketFor } from "../series";
import { inOrder } from "../tags";
import { TimeWindow } from "./time_window";

const ROWS_SHOWN = 500, POINTS_SHOWN = 1000;

// Tables may keep times in columns of integers. A run_time has such a name too, but small values.
const isTime = ({ columns, types }: Rows, at: number, value: Value) => typeof value === "number" &&
  value > 1e14 && (types?.[at] === "time" || /(^|_)time$|^(min|max)\(time\)$/.test(columns[at]));

// Returns the time of a text such as 2027-01, 2027-01-09 or 2027-01-09T10:30Z, or else NaN. A text
// without an offset counts as local, so that the axis shows it as it is written, in any zone.
function timeOfText(text: string) {
  const parts = /^(\d{4}-\d\d)(?:-(\d\d)(?:[T ](\d\d)(:\d\d(?::\d\d(?:\.\d+)?)?)?(Z|[+-]\d\d:\d\d)?)?)?$/.exec(text);
  if (!parts) return NaN;
  const [, month, day = "01", hour = "00", rest = ":00", offset = ""] = parts;
  return Date.parse(`${month}-${day}T${hour}${rest}${offset}`);
}

// Returns the column along which a chart runs, or -1. Times come before dates that are texts.
function axisIn(result: Rows) {
  const { columns, rows, types } = result, all = [...columns.keys()];
  const hasTimes = (at: number) => types?.[at] === "time" ||
    (rows.length ? rows.some(row => isTime(result, at, row[at])) : columns[at] === "time");
  const hasDates = (at: number) => rows.some(row => row[at] !== null) &&
    rows.every(({ [at]: value }) => value === null || (typeof value === "string" && !isNaN(timeOfText(value))));
  return all.find(hasTimes) ?? all.find(hasDates) ?? -1;
}

// Says what keeps a view of this result out of Explore and rules, or returns "".
export function lackAsStream({ columns, rows, types }: Rows) {
  const at = columns.findIndex(name => name.toLowerCase() === "time");
  return at >= 0 && types?.[at] !== "text" && rows.every(row => typeof row[at] !== "string") ? ""
    : "Explore and rules need a column called time, with times and not texts. For days, write " +
      `date_trunc('day', time, '${localZone()}') AS time.`;
}

// Shows the start of a bucket in its own zone, so that a day keeps its date in any browser.
function timeText(time: number, timeZone?: string | null) {
  try {
    const own = timeZone && new Date(time).toLocaleString("sv", { timeZone });
    if (own) return own === moment(time) ? moment(time, time % 1000 !== 0) : `${own} ${timeZone}`;
  } catch {
    // The browser does not know all of the node's zones.
  }
  return moment(time, true);
}

function cell(value: Value, result: Rows, at: number) {
  if (value === null) return muted("NULL");
  if (typeof value !== "number") return String(value);
  if (isTime(result, at, value)) return timeText(value / 1000, result.zones?.[at]);
  const shown = withoutNoise(value);
  return shown === value ? String(value) : h("span", { title: String(value) }, String(shown));
}

// Runs a query that only reads. If it has :from or :to, they get the range of `window`. Its buckets
// are local, like those of charts.
export const queryRows = (query: string, forChart: boolean, window: TimeWindow, signal?: AbortSignal,
  saved = false, zone = localZone()) =>
  anySql(query, [], { signal, readOnly: true, saved, zone, limit: forChart ? 100_000 : undefined,
    range: usesRange(query) ? window.range : undefined });

// Turns a query's result into chart lines: one for each numeric column and each distinct
// combination of values in the text columns. The unit is that of all these columns, or "". A line of
// a sensor in `streams` has its name.
function linesOf(result: Rows, streams: string[]) {
  const { columns, rows, units } = result, at = axisIn(result);
  const skipped = ["epoch", "seq", "row", columns.includes("device") && "node"];
  const used = [...columns.keys()]
    .filter(index => index !== at && !skipped.includes(columns[index]));
  const having = (type: string) => used.filter(index => rows.some(row => typeof row[index] === type));
  const numeric = having("number");
  // A word among numbers is a gap in its line, and names no other line.
  const naming = having("string")
    .filter(index => !numeric.includes(index) && rows.some(row => row[index] !== rows[0][index]));
  const textsOf = (row: Value[]) =>
    naming.map(index => row[index]).filter(value => typeof value === "string");
  const samples = new Map(streams.length && naming.length ? rows.map(row => [textsOf(row).join(), row]) : []);
  const nodes = new Map([...members.values()].map(({ name, id }) => [name, id]));
  const given = new Map([...samples].map(([key, row]) => {
    const { device, ...tags } = Object.fromEntries(columns.map((name, index) => [name, String(row[index] ?? "")]));
    return [key, sourceName(streams, nodes.get(device) ?? "", tags)];
  }));
  // Sensors with equal names keep their texts, or their lines would become one.
  const uses = new Map<string, number>();
  for (const name of given.values()) uses.set(name, (uses.get(name) ?? 0) + 1);
  const lines = new Map<string, Line>();
  for (const row of rows) {
    const when = row[at], texts = textsOf(row), sensor = given.get(texts.join());
    const time = typeof when === "string" ? timeOfText(when)
      : typeof when === "number" ? Math.floor(when / 1000) : NaN;
    const words = sensor ? [sensor, ...(uses.get(sensor)! > 1 ? texts : [])] : texts;
    for (const index of numeric) {
      const mean = row[index];
      const name = [...words, ...(words.length && numeric.length === 1 ? [] : [columns[index]])].join(" · ");
      if (isNaN(time) || typeof mean !== "number") continue;
      if (!lines.has(name)) {
        lines.set(name, { name, points: [], field: { name: columns[index], unit: units?.[index] ?? "" } });
      }
      lines.get(name)!.points.push({ time, count: 1, mean, min: mean, max: mean });
    }
  }
  const all = new Set(numeric.map(index => units?.[index] ?? ""));
  return {
    lines: [...lines.values()].sort((a, b) => inOrder(a.name, b.name))
      .map(line => ({ ...line, points: line.points.sort((a, b) => a.time - b.time) })),
    unit: all.size === 1 ? [...all][0] : "",
    hasTime: at >= 0,
    hasDates: rows.some(row => typeof row[at] === "string"),
  };
}

// Returns the points in a range. Too many for a chart become means with their extremes.
function pointsIn(points: Point[], [from, to]: Range, lines: number) {
  const inside = points.filter(({ time }) => time >= from && time <= to);
  if (inside.length <= POINTS_SHOWN) return inside;
  const bucket = bucketFor(to - from, POINTS_SHOWN, lines), joined: Point[] = [];
  for (const { time: exact, mean } of inside) {
    const time = bucketAround(exact, bucket)[0], last = joined[joined.length - 1];
    if (last?.time !== time) {
      joined.push({ time, count: 1, mean, min: mean, max: mean });
      continue;
    }
    last.mean += (mean - last.mean) / ++last.count;
    last.min = Math.min(last.min, mean);
    last.max = Math.max(last.max, mean);
  }
  return joined;
}

export class SqlResult {
  readonly element = h("div", { class: "sql-result" });
  private readonly reset = button("Reset the zoom", () => this.zoomTo(), { hidden: true });
  private chart?: Chart;
  private lines: Line[] = [];
  private range?: Range;
  private zoom?: Range;

  // A zoom into a chart that has a range moves `window`. Other charts zoom on their own.
  constructor(private readonly label: string, private readonly window?: TimeWindow) {}

  clear() {
    this.chart?.destroy();
    this.chart = this.zoom = undefined;
    fill(this.element);
  }

  // The element must be in the document. Without a `range`, a chart shows all rows. Lines get the
  // names of the sensors in `streams`.
  show(result: Rows, asChart: boolean, range?: Range, streams: string[] = []) {
    const { columns, rows } = result, found = asChart ? linesOf(result, streams) : undefined;
    if (!found?.lines.length && !(found?.hasTime && range)) {
      if (this.chart) this.clear();
      return update(this.element,
        asChart && muted("A chart needs a column of times or dates, and one with numbers."),
        table(this.label, columns, rows.slice(0, ROWS_SHOWN)
          .map(row => row.map((value, index) => cell(value, result, index)))),
        rows.length > ROWS_SHOWN &&
          muted(`These are the first ${ROWS_SHOWN} of ${number(rows.length)} rows.`));
    }
    if (!this.chart) {
      this.chart = new Chart({ name: this.label, type: "double", unit: "" }, ([from, to], continued) =>
        (this.range && this.window ? this.window.show(to - from, to, continued)
          : this.zoomTo([from, to])));
      this.chart.element.append(this.reset);
      fill(this.element, this.chart.element);
    }
    this.chart.field.unit = found!.unit;
    this.lines = found!.lines;
    // The first day or month may begin before the range.
    this.range = range && found!.hasDates
      ? [this.lines.reduce((first, { points }) => Math.min(first, points[0].time), range[0]), range[1]] : range;
    this.zoomTo(this.zoom);
  }

  private zoomTo(zoom?: Range) {
    const { lines } = this;
    const range = zoom ?? this.range ?? [
      lines.reduce((first, { points }) => Math.min(first, points[0].time), Infinity),
      lines.reduce((last, { points }) => Math.max(last, points[points.length - 1].time + 1), 0)];
    this.zoom = zoom;
    this.reset.hidden = !zoom;
    this.chart!.draw(lines.map(line => ({ ...line, points: pointsIn(line.points, range, lines.length) }))
      .filter(line => line.points.length), range);
  }
}
