// Loads readings for charts from GET /v1/series.
import { Rows, Value, request } from "./api";
import { now } from "./fleet";
import { DAY, HOUR, MINUTE, SECOND } from "./format";
import { localZone } from "./formula";
import { IN_CHART, Warned, noteOf } from "./notes";
import { Condition, Tags, parseTags, tagsId } from "./tags";

// A bucket that begins at `time`. Another aggregate takes the places of mean, min and max. So does a
// value that holds through a bucket without readings.
export interface Point {
  time: number; count: number; mean: number; min: number; max: number;
  states?: [value: string, seconds: number][];  // only for "durations"; the last state comes last
}
// No `nodes` means all devices. With `labels`, only the devices with any of them count. With
// `group`, series that agree in these tags are joined; the group [""] joins all. `byDevice` keeps
// the groups of different devices apart.
export interface Selection {
  stream: string; fields: string[]; nodes: string[]; where?: Condition[]; group?: string[];
  labels?: string[]; byDevice?: boolean;
}
// A series, or a group of them. A group has no node.
export interface Source { node: string; tags: Tags }
export const idOf = ({ node, tags }: Source) => node + tagsId(tags);
// What a point shows: by default the mean with its band, for a period that fits the chart.
// With `overTime`, that is the mean over time. With `whole`, a load keeps no former points.
export interface View {
  aggregate?: string; period?: string; bytesMax?: number; whole?: boolean; overTime?: boolean;
}
export type Range = [from: number, to: number];
// What a node says about readings that it lacks. A complete answer may have a note, too.
interface Completeness extends Warned {
  may_change_from_us: number | null; warnings: string[]; hourly_warning: string;
  withheld?: { summarised: Record<string, string>; lacking: Record<string, string> } | null;
}
type Row = [time: number, node: string | null, name: string, field: string, count: number,
  ...valuesAndTags: Value[]];
type Answer = Rows<Row> & { completeness?: Completeness };

// The lengths of time over which a chart may average readings. Above ten minutes we use only whole
// hours, which the node answers quickly from hourly rollups. Twelve hours is left out, because
// alternating day and night averages would draw a zigzag.
const BUCKETS = [
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500], ...[1, 2, 5, 10, 20, 30].map(n => n * SECOND),
  ...[1, 2, 5, 10].map(n => n * MINUTE), ...[1, 2, 3, 6].map(n => n * HOUR),
];

const ROWS_MAX = 30_000;  // more rows make a page slow
const POINTS_MIN = 25;  // with fewer points, a chart says too little

// Returns the shortest round bucket that divides a span of time into at most `wanted` buckets.
export function bucketFor(span: number, wanted: number, lines: number) {
  const points = Math.min(wanted, Math.max(POINTS_MIN, ROWS_MAX / lines));
  return BUCKETS.find(length => span / length <= points) ?? Math.ceil(span / points / DAY) * DAY;
}

// Splits points at gaps: pauses that are much longer than the pauses around them.
export function runsOf(points: Point[]): Point[][] {
  const pauses = points.slice(1).map((point, index) => point.time - points[index].time);
  const runs: Point[][] = points.length ? [[points[0]]] : [];
  pauses.forEach((pause, index) => {
    const nearby = pauses.slice(Math.max(0, index - 4), index + 5).sort((a, b) => a - b);
    // Where the points average several readings each, one missing point is already a gap. With
    // fewer readings it may be just timing jitter, so require a longer pause.
    const factor = points[index].count + points[index + 1].count > 6 ? 1.5 : 2.5;
    if (pause > factor * nearby[(nearby.length - 1) >> 1]) runs.push([]);
    runs[runs.length - 1].push(points[index + 1]);
  });
  return runs;
}

function queryOf(selection: Selection, [from, to]: Range, bucket: number, view: View) {
  const { aggregate, period } = view;
  // The URL's comma-separated list of fields cannot hold names with commas or surrounding blanks.
  // Request all fields in that case.
  const odd = selection.fields.some(name => /,|^\s|\s$/.test(name));
  const query = new URLSearchParams([
    ["stream", selection.stream], ["fields", odd ? "*" : selection.fields.join(",")],
    ["from", `${from}000`], ["to", `${Math.ceil(to)}000`], ["bucket", period || `${bucket}ms`],
    ...selection.nodes.map(node => ["node", node]),
    ...(selection.labels ?? []).map(label => ["label", label]),
    ...(selection.where ?? []).map(([tag, value]) => [`tag.${tag}`, value]),
    ...(selection.group ?? []).map(tag => ["group_by", tag]),
  ]);
  query.set("timezone", localZone());
  if (aggregate === "durations") query.set("values", "count,durations,last");
  else if (aggregate) query.set("values", `count,${aggregate}`);
  else if (view.overTime) query.set("values", "count,auto,min,max");
  if (selection.byDevice) query.set("by_device", "true");
  return query;
}

// Returns the body of an answer. Cancels an answer that is too large, and returns "null" for it.
async function readUpTo(response: Response, bytesMax?: number) {
  // The node names the length only of small answers.
  if (!bytesMax || response.headers.has("Content-Length")) return response.text();
  const reader = response.body!.getReader(), decoder = new TextDecoder();
  let text = "";
  while (text.length <= bytesMax) {
    const { done, value } = await reader.read();
    if (done) return text;
    text += decoder.decode(value, { stream: true });
  }
  await reader.cancel();
  return "null";
}

// Counts the series or groups that have readings around a range of time.
export async function countSeries(selection: Selection, [from, to]: Range) {
  const series = new Series(), bucket = Math.ceil((to - from) / 2 / HOUR) * HOUR;
  await series.load(selection, [from, to], bucket, { aggregate: "count" });
  return series.sources.length;
}

// A state that began at `time`, or before the range. `until` is null if it outlasts the range, and
// `length` is its time within the range. The value is null where retention has taken the changes.
export interface Change extends Source {
  time: number | null; value: Value; until: number | null; length: number;
}
export const CHANGES_MAX = 1000;  // the node sends only the newest ones

export async function loadChanges(selection: Selection, [from, to]: Range): Promise<Change[]> {
  const query = queryOf(selection, [Math.floor(from), to], 1, {});
  query.set("values", "changes");
  type Stay = [number | null, string, string, string, Value, number | null, number, string];
  const { rows } = await request<Rows<Stay>>("GET", `v1/series?${query}`);
  return rows.filter(row => selection.fields.includes(row[3]))
    .map(([time, node, , , value, until, seconds, tags]) => ({ node, tags: parseTags(tags), value,
      time: time && time / 1000, until: until && until / 1000, length: seconds * SECOND }));
}

function pointOf([micros, , , , count, value, ...more]: Row,
  aggregate?: string): Point | undefined {
  if (value === null) return undefined;
  const time = micros / 1000, mean = Number(value);
  if (!aggregate) return { time, count, mean, min: Number(more[0] ?? mean), max: Number(more[1] ?? mean) };
  if (aggregate !== "durations") return { time, count, mean, min: mean, max: mean };
  const isLast = (state: string) => Number(state === String(more[0]));
  const states = Object.entries<number>(JSON.parse(value as string))
    .sort(([a], [b]) => isLast(a) - isLast(b));
  return { time, count, mean: 0, min: 0, max: 0, states };
}

// The buckets of one stream's fields and series. A load requests only what may have changed.
export class Series {
  private key = "";
  private rows: Row[] = [];
  private lines = new Map<string, Source & { fields: Map<string, Point[]> }>();
  private loaded: Range = [0, 0];
  private staleFrom = 0;
  private warned = false;  // the last answer had warnings, or used summaries
  note = "";  // which devices are late or have lost readings, and the warnings
  hourly = false;  // some points stand for expired hours; `note` leaves that warning out
  changesFrom = Infinity;  // readings from this time on may still arrive
  withheld: string[] = [];  // the devices whose raw readings the points do not show

  // Marks cached points as outdated after an event that announces new readings. Returns whether
  // those readings may come from any of `nodes`, or from any device if there are none.
  outdate(event: Record<string, number>, nodes: string[]) {
    // The readings of a replaced board continue under the id of its successor.
    const watched = nodes.length ? ["*", ...nodes, ...this.sources.map(each => each.node)]
      : Object.keys(event);
    const earliest = Math.min(...watched.map(node => event[node] ?? Infinity));
    this.staleFrom = Math.min(this.staleFrom, earliest / 1000);
    return earliest < Infinity;
  }

  // Makes the next load ask again how complete the readings are.
  recheck() {
    this.staleFrom = Math.min(this.staleFrom, this.loaded[1]);
  }

  // Returns false and keeps the old points if the answer has more than `view.bytesMax`.
  async load(selection: Selection, [from, to]: Range, bucket: number, view: View = {}):
    Promise<boolean> {
    const { aggregate, period } = view;
    const key = JSON.stringify([selection, bucket, aggregate, period, view.overTime]);
    const same = key === this.key && from >= this.loaded[0];
    // The points of a wider range do not serve, as they include readings outside of this one.
    const unmoved = from === this.loaded[0] && to === this.loaded[1];
    if (same && unmoved && this.staleFrom > to + bucket) return true;
    // With other views, a new reading may also change earlier points.
    // Buckets follow the local time, and only short ones begin at the multiples of their length.
    const regular = !period && bucket <= HOUR && new Date(to).getTimezoneOffset() * MINUTE % bucket === 0;
    const kept = same && !aggregate && regular && !view.whole && !this.warned;
    const first =
      kept ? Math.max(from, Math.min(this.staleFrom, this.loaded[1], this.heldFrom(), to - 1)) : from;
    const start = Math.max(0, regular ? Math.floor(first / bucket) * bucket : Math.floor(from));
    this.key = "";  // after a failure, the next load requests everything
    this.staleFrom = Infinity;
    const path = `v1/series?${queryOf(selection, [start, to], bucket, view)}`;
    const answer = await request<Answer | null>("GET", path, undefined, undefined,
      response => readUpTo(response, view.bytesMax));
    if (!answer) return false;
    let { completeness } = answer;
    this.warned = Boolean(completeness?.warnings.length || completeness?.withheld);
    const { summarised, lacking } = completeness?.withheld ?? {};
    this.withheld = Object.keys({ ...summarised, ...lacking });
    // Only an answer about the whole range has all warnings of the chart. /v1/completeness cannot
    // select by label, so the same goes for the note of such a chart.
    if (start > from && kept && (this.warned || (selection.labels?.length && (this.note || completeness)))) {
      return this.load(selection, [from, to], bucket, view);
    }
    // That answer tells only about the part that we have loaded again.
    if (start > from && !this.warned && (this.note || completeness)) {
      completeness = await request<Completeness>("GET", `v1/completeness?${new URLSearchParams([
        ["stream", selection.stream], ["from", `${Math.floor(from)}000`],
        ["to", `${Math.ceil(to)}000`], ...selection.nodes.map(node => ["device", node])])}`);
    }
    const hourly = completeness?.hourly_warning;
    this.hourly = Boolean(hourly);
    this.note = noteOf(
      { coded_warnings: completeness?.coded_warnings.filter(({ text }) => text !== hourly) ?? [] }, IN_CHART);
    this.changesFrom = Number(completeness?.may_change_from_us ?? Infinity) / 1000;
    const earlier = ([time]: Row) => kept && time / 1000 > from - bucket && time / 1000 < start;
    this.rows = this.rows.filter(earlier).concat(answer.rows);
    this.index(selection, aggregate, answer.columns.indexOf("tags"));
    if (view.overTime && !period && bucket < HOUR) this.showNewReadings(bucket);
    this.key = key;
    this.loaded = [from, to];
    return true;
  }

  // A reading that has just come has hardly held yet, so a live chart would lag behind by one.
  private showNewReadings(bucket: number) {
    for (const points of [...this.lines.values()].flatMap(line => [...line.fields.values()])) {
      const last = points[points.length - 1];
      if (last.min === last.max && last.time + bucket > now() - 5 * SECOND) last.mean = last.min;
    }
  }

  // Returns since when some series has only held its last value. The node takes these points back
  // once it knows that the sensor is dead.
  private heldFrom() {
    const lines = [...this.lines.values()].flatMap(line => [...line.fields.values()]);
    return lines.reduce((first, points) => {
      let last = points.length - 1;
      while (last > 0 && points[last].count === 0) last -= 1;
      return last < points.length - 1 ? Math.min(first, points[last].time) : first;
    }, Infinity);
  }

  private index({ group, byDevice, fields: wanted }: Selection, aggregate: string | undefined,
    ofTags: number) {
    const ids = new Map<string, string>();
    this.lines.clear();
    for (const row of this.rows) {
      const point = pointOf(row, aggregate), field = row[3];
      if (!point || !wanted.includes(field)) continue;
      const node = group?.length && !byDevice ? "" : row[1] ?? "";
      const tags = row[ofTags] as string;
      if (!ids.has(node + tags)) {
        const source = { node, tags: parseTags(tags), fields: new Map() };
        ids.set(node + tags, idOf(source));
        this.lines.set(idOf(source), source);
      }
      const { fields } = this.lines.get(ids.get(node + tags)!)!;
      if (!fields.has(field)) fields.set(field, []);
      fields.get(field)!.push(point);
    }
  }

  get sources(): Source[] {
    return [...this.lines.values()];
  }

  points(field: string, source: Source): Point[] {
    return this.lines.get(idOf(source))?.fields.get(field) ?? [];
  }
}
