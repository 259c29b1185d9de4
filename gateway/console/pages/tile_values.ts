// Loads what a tile shows for each series: the last value of its chart, the course that led there,
// and the value to compare it with.
import { Field, Value, anySql } from "../api";
import {
  AS_BARS, Part, Plan, fieldIn, joins, lineId, planOf, selectionOf, showsStates, unitOf,
} from "../chart_plan";
import { Options, Subject, aggregates, membersOf } from "../chart_query";
import { Described, axisOf, disputeWarning } from "../chart_sources";
import { periodAround, periodText } from "../counter";
import { labelsOfNode, loadGroups } from "../device_groups";
import { ago, members, now } from "../fleet";
import { DAY, HOUR, MINUTE, duration, measuredAll, moment } from "../format";
import { noteOf } from "../notes";
import { SILENCE_MIN, judge, learnRhythms, learnSleepers } from "../sensor_history";
import { Sensor, loadSensors } from "../sensor_list";
import { Change, Point, Range, Series, Source, View, bucketFor, idOf, loadChanges } from "../series";
import { Course } from "../sparkline";
import { meets, parseTags } from "../tags";

export interface TileValue extends Described {
  value: Value;
  aggregate: string;  // "" for a reading
  unit: string;
  when: string;  // such as "just now" or "this month"
  stale: boolean;
  behind?: string;  // `when` in short, if the value is not about now
  course?: Course;
  before?: { value: number; when: string };  // is comparable with `value`
  remark?: string;  // stands in for that
}
// For a formula with a period, `time` is the end of what it has counted, or `roughly` so.
interface Reading extends Source { value: Value; time: number; roughly?: boolean }

// How many periods a course has, and the names of the present one and the one before.
const PERIODS: Record<string, [count: number, present: string, former: string]> = {
  "1h": [24, "this hour", "last hour"], "1d": [14, "today", "yesterday"],
  "1w": [12, "this week", "last week"], "1mo": [12, "this month", "last month"],
  "1y": [6, "this year", "last year"],
};
const COURSES_MAX = 100;  // with more series, a tile of readings shows only their values

// Returns the same time of the period before, by the local clock. 31 March gives February's end.
function periodBefore(time: number, period: string) {
  const date = new Date(time), [start] = periodAround(time, period);
  if (period === "1h") return time - HOUR;
  if (period === "1mo" || period === "1y") date.setMonth(date.getMonth() - (period === "1y" ? 12 : 1));
  else date.setDate(date.getDate() - (period === "1w" ? 7 : 1));
  return Math.min(+date, start - 1);
}

const lastOf = <Item>(items: Item[]): Item | undefined => items[items.length - 1];
const newestOf = (all: { time: number }[]) => all.reduce((time, each) => Math.max(time, each.time), -Infinity);
const marksOf = (points: Point[]) => points.map(({ time, mean }): [number, number] => [time, mean]);

// Marks the times in which a series was not in its most common state.
function courseOfStates(changes: Change[], range: Range): Course {
  const totals = new Map<Value, number>();
  for (const { value, length } of changes) totals.set(value, (totals.get(value) ?? 0) + length);
  const [usual] = [...totals].sort((a, b) => b[1] - a[1])[0];
  return { form: "spans", range, bucket: 0, marks: changes.filter(({ value }) => value !== usual && value !== null)
    .map(({ time, length }) => [time ?? range[0], length]) };
}

// Loads the series of one field on one axis, and keeps the answers that it can use again.
class PartLoader {
  readonly course = new Series();
  readonly earlier = new Series();
  private readings: Reading[] = [];
  private ended = false;  // the readings are those of a formula that has no value now
  private sensors?: Sensor[];  // behind the readings, if one may be silent
  private compared: Range = [0, 0];  // the part of the present period that `earlier` matches
  private drawn?: { range: Range; bucket: number };  // of the course of readings
  private part!: Part;
  note = "";

  constructor(private readonly options: Options, private readonly signal: AbortSignal) {}

  // Without `thorough`, the course behind a reading stays as it is.
  async load(part: Part, usual: string, thorough: boolean): Promise<TileValue[]> {
    this.part = part;
    const { options } = this, { sample: field } = part, chosen = options.aggregate;
    this.readings = field.ofView ? [] : await this.latest();
    this.ended = Boolean(field.computed && !field.ofView) && !this.readings.length;
    if (field.ofView || this.ended) this.readings = await this.lastRows();
    if (field.period && this.readings.length) await this.findEnds(field.period);
    await this.judgeSensors(thorough);
    if (showsStates(field, chosen)) return this.states();
    const aggregate = chosen || usual, isTotal = AS_BARS.includes(aggregate);
    const view: View = { aggregate: aggregate === "mean" ? "" : aggregate, whole: field.computed,
      overTime: !chosen && !isTotal && !field.ofView && (field.kind || "measurement") === "measurement" };
    const asRows = field.ofView && !aggregate;
    const own = field.period! in PERIODS && !(isTotal && field.period === "1h") && field.period;
    const period = asRows ? "" : options.period || own || (isTotal ? "1d" : "");
    if (period) return this.periods({ ...view, period });
    const isReading = !joins(options) && ["", "mean", "last"].includes(chosen);
    return isReading ? this.lastReadings(view, thorough) : this.lastBuckets(view);
  }

  private async latest() {
    const { field: { stream, name }, filter: { nodes, labels, where } } = this.part;
    const { rows, truncated, completeness } = await anySql<[string, string, Value, number]>(
      "SELECT node, tags, value, time / 1000 FROM latest(?, '*', 'stored') WHERE field = ?" +
      (nodes.length === 1 ? " AND node = ?" : ""),
      [stream, name, ...(nodes.length === 1 ? nodes : [])], { limit: 100_000, signal: this.signal });
    if (truncated) throw new Error("The stream has too many series for a panel of values.");
    if (labels.length) await loadGroups();
    this.note = noteOf(completeness);
    return rows.map(([node, tags, value, time]) => ({ node, tags: parseTags(tags), value, time }))
      .filter(({ node, tags }) => meets(tags, where) && (!nodes.length || nodes.includes(node)))
      .filter(({ node }) => !labels.length || labelsOfNode(node).some(each => labels.includes(each)));
  }

  // latest() knows no views, nor a formula while one of its sensors sleeps. The last two days have
  // the rows of most of them. Others have few rows.
  private async lastRows() {
    const series = new Series(), { name } = this.part.field;
    for (const [days, bucket] of [[2, MINUTE], [400, HOUR]]) {
      await series.load(selectionOf(this.part), [Math.round(now() - days * DAY), now()], bucket, { aggregate: "last" });
      if (series.sources.length) break;
    }
    return series.sources.map(source => {
      const { time, mean } = lastOf(series.points(name, source))!;
      return { ...source, value: mean, time };
    });
  }

  // A formula's reading is dated to the start of its period, and counts only until the first of its
  // counters ends. Short buckets show when that is, unless the formula has only whole periods:
  // that gives one point, and a note.
  private async findEnds(period: string) {
    const { field: { name }, sample } = this.part, series = new Series(), from = newestOf(this.readings);
    const to = Math.round(now()), bucket = bucketFor(to - from, 1500, this.readings.length);
    if (sample.kind === "amount" && from < to) {
      await series.load(selectionOf(this.part), [from, to], bucket, { aggregate: "sum" });
    }
    for (const reading of this.readings) {
      const points = series.points(name, reading);
      const [start, end] = periodAround(reading.time, period in PERIODS ? period : "1d");
      reading.roughly = points.length < (series.note ? 2 : 1);
      reading.time = Math.min(to, reading.roughly ? reading.time + end - start : lastOf(points)!.time + bucket);
    }
  }

  // Judges the sensors behind the readings, as Overview does.
  private async judgeSensors(thorough: boolean) {
    const { stream, reads = [stream], ofView } = this.part.field, { signal } = this;
    if (ofView || this.readings.every(({ node, time }) =>
      now() - time < SILENCE_MIN && members.get(node)?.condition !== "offline")) {
      this.sensors = undefined;
    } else if (thorough || !this.sensors) {
      this.sensors = (await Promise.all(reads.map(each => loadSensors({ stream: each }, signal)))).flat();
      await learnRhythms(this.sensors, signal);
      await learnSleepers(this.sensors);
    }
    this.sensors?.forEach(judge);
  }

  private isSilent({ node, tags, time }: Reading) {
    const { stream, reads = [stream], ofView, computed } = this.part.field;
    // The rows of a view may be dated to the starts of their periods.
    if (ofView) return !this.options.period && now() - time > DAY;
    return reads.some(read => {
      const alike = (this.sensors ?? []).filter(each => each.stream === read &&
        Object.entries(each.tags).every(([key, value]) => (tags[key] ?? (computed ? value : "")) === value));
      const own = alike.some(each => each.node === node) ? alike.filter(each => each.node === node) : alike;
      return own.length > 0 && own.every(each => each.silent && time < each.time + SILENCE_MIN);
    });
  }

  // Without an `aggregate`, the source has readings of its own.
  private described({ node, tags }: Source, aggregate = "") {
    const field = fieldIn(this.part, { node, tags }, joins(this.options) && Boolean(aggregate));
    return { node, tags, field, aggregate, unit: unitOf(field.unit, aggregate) };
  }

  private pointsOf(source: Source, series = this.course) {
    return series.points(this.part.field.name, source);
  }

  // Returns the time of the newest reading of each series or group of the course. A series that
  // has ended before the course is among them.
  private timesOfSources() {
    const { sources } = this.course, joined = joins(this.options);
    const byId = new Map(this.readings.map(each => [idOf(each), [each]]));
    const all = joined ? sources : [...new Map([...sources, ...this.readings].map(each => [idOf(each), each])).values()];
    return all.map(source => {
      const own = !joined ? byId.get(idOf(source)) ?? [] : this.readings.filter(({ node, tags }) =>
        (!source.node || source.node === node) && meets(tags, Object.entries(source.tags)));
      return { source, newest: newestOf(own), roughly: own.some(each => each.roughly),
        silent: own.length > 0 && own.every(each => this.isSilent(each)) };
    });
  }

  // A course ends now, unless the readings have ended so long ago that it would show little.
  private endOfCourse(span: number) {
    const newest = newestOf(this.readings);
    return Math.round(this.readings.length && newest < now() - span / 2 ? newest : Math.max(newest, now()));
  }

  private async states() {
    const to = this.endOfCourse(DAY), range: Range = [to - DAY, to];
    const all = this.part.field.computed || this.readings.length > COURSES_MAX ? []
      : await loadChanges(selectionOf(this.part), range);
    return this.readings.map(reading => {
      const changes = all.filter(each => idOf(each) === idOf(reading)), since = changes[0]?.time;
      return { ...this.ofReading(reading), course: changes.length ? courseOfStates(changes, range) : undefined,
        remark: since ? `since ${this.timeText(since)}` : undefined };
    });
  }

  private ofReading(reading: Reading): TileValue {
    const { value, time } = reading, described = this.described(reading);
    return { ...described, value, when: ago(time), stale: this.ended || this.isSilent(reading) };
  }

  // Loads a little more than a day. A view with hardly any rows in that time gets a month.
  private async loadRecent(view: View) {
    for (const span of this.part.field.ofView ? [DAY, 30 * DAY] : [DAY]) {
      const to = this.endOfCourse(span), bucket = bucketFor(span, 150, this.readings.length || 1);
      this.drawn = { range: [to - span, to], bucket };
      await this.course.load(selectionOf(this.part, this.options), [to - span - 2 * HOUR, to], bucket, view);
      if (this.course.sources.some(source => this.pointsOf(source).length > 2)) break;
    }
  }

  // Returns the course up to `value`, and what the value was a day before its `time`.
  private leadingTo(source: Source, value: Value, time: number) {
    if (!this.drawn || typeof value !== "number") return {};
    const { range: [from, to], bucket } = this.drawn, all = this.pointsOf(source);
    const marks = marksOf(all.filter(point => point.time >= from && point.time < time));
    marks.push([time, value]);
    const isDirection = this.part.sample.kind === "direction";
    const former = lastOf(all.filter(point => point.time <= time - DAY && point.time + bucket + HOUR > time - DAY));
    const course: Course = { form: isDirection ? "dots" : "line", marks, range: [marks[0][0], Math.max(to, time)], bucket };
    return { course: marks.length > 1 ? course : undefined,
      before: former && !isDirection ? { value: former.mean, when: "24 hours before" } : undefined };
  }

  private async lastReadings(view: View, thorough: boolean) {
    if (this.readings.length > COURSES_MAX) this.drawn = undefined;
    else if (this.readings.length && (thorough || !this.drawn)) await this.loadRecent(view);
    return this.readings.map(reading =>
      ({ ...this.ofReading(reading), ...this.leadingTo(reading, reading.value, reading.time) }));
  }

  // A group or an aggregate has no readings of its own, so its newest bucket stands in.
  private async lastBuckets(view: View) {
    await this.loadRecent(view);
    const aggregate = view.aggregate || "mean", title = await this.titleOf(aggregate);
    return this.timesOfSources().map(({ source, newest, silent }): TileValue => {
      const last = lastOf(this.pointsOf(source)), stale = !last || silent;
      const age = (stale || now() - last.time > HOUR) && ago(Math.max(newest, last?.time ?? 0));
      return { ...this.described(source, aggregate), value: last?.mean ?? null, stale,
        when: age || `${title} of ${duration(this.drawn!.bucket)}`, behind: age || undefined,
        ...last && this.leadingTo(source, last.mean, last.time) };
    });
  }

  private async titleOf(aggregate: string) {
    return (await aggregates()).get(aggregate)?.title.toLowerCase() ?? aggregate;
  }

  private nameOf(time: number, period: string) {
    const [start] = periodAround(now(), period), [, present, former] = PERIODS[period];
    return time >= start ? present : time >= periodAround(start - 1, period)[0] ? former : periodText(time, period);
  }

  private timeText(time: number, withDay = periodAround(time, "1d")[1] <= now()) {
    return (withDay ? `${this.nameOf(time, "1d")} ` : "") + moment(time).slice(11, 16);
  }

  // Loads the part of the period before that matches the present one up to `until`. That changes
  // only as the time goes on, so the answer serves until the part has grown noticeably.
  private async loadEarlier(view: View, period: string, until: number) {
    const [start] = periodAround(until, period);
    if (start !== this.compared[0] || Math.abs(until - this.compared[1]) > (until - start) / 500) {
      this.compared = [start, until];
    }
    await this.earlier.load(selectionOf(this.part, this.options),
      [periodAround(start - 1, period)[0], periodBefore(this.compared[1], period)], 1, { ...view, period: "all" });
  }

  private async periods(view: View & { period: string }) {
    const { period } = view, [count, presentName, formerName] = PERIODS[period], { sample } = this.part;
    const time = Math.round(now()), [start, end] = periodAround(time, period);
    const to = Math.min(time, this.endOfCourse(2 * count * (end - start)));
    let from = to + 1;
    for (let step = 0; step < count; step++) [from] = periodAround(from - 1, period);
    await this.course.load(selectionOf(this.part, this.options), [from, to], end - start, view);

    const aggregate = view.aggregate || "mean", range: Range = [from, periodAround(to, period)[1]];
    const title = ["increase", "sum", "integral"].includes(aggregate) ? "" : await this.titleOf(aggregate);
    const [formerStart] = periodAround(start - 1, period), isTotal = AS_BARS.includes(aggregate);
    // A counter has counted only up to its newest reading, and so has a formula of counters.
    const endOf = (newest: number) => (aggregate === "increase" || sample.period ? Math.min(time, newest) : time);
    const common = endOf(newestOf(this.readings)), slack = Math.max(0, common - start) / 50;
    const all = this.timesOfSources().map(({ source, newest, roughly, silent }) => {
      const points = this.pointsOf(source), last = lastOf(points), isPresent = last?.time === start;
      const former = points.find(point => point.time === formerStart), bucket = (range[1] - from) / count;
      const own = endOf(newest), lags = common - own > slack, name = last ? this.nameOf(last.time, period) : presentName;
      const until = last && !silent && own > last.time &&
        Math.min(time, periodAround(last.time, period)[1]) - own > Math.max(slack, SILENCE_MIN) &&
        `until ${this.timeText(own, bucket < 2 * DAY ? false : undefined)}`;
      const shown: TileValue = { ...this.described(source, aggregate), value: last?.mean ?? null,
        when: [last && title, name, until].filter(Boolean).join(" "), stale: silent || !last,
        behind: !isPresent ? name : until || undefined,
        remark: silent ? `last reading ${ago(newest)}` : isPresent ? undefined : `nothing ${presentName} yet`,
        course: points.length < (isTotal ? 1 : 2) ? undefined : isTotal ? { form: "bars", marks: marksOf(points), range, bucket }
          : { form: sample.kind === "direction" ? "dots" : "line", marks: marksOf(points), range: [points[0].time, range[1] - bucket], bucket } };
      if (silent || !isPresent || !former || sample.kind === "direction") return { shown, source };
      shown.remark = `${formerName}: ${measuredAll([former.mean], shown.unit)[0]}`;
      // A series that began in the period before may lack the part that we would compare.
      return { shown, source, comparable: points[0].time < formerStart && own > start && !lags && !roughly };
    });
    if (all.some(each => each.comparable)) await this.loadEarlier(view, period, common);
    return all.map(({ shown, source, comparable }) => {
      // A note says that readings are missing, or that a formula cannot be divided there.
      const [same] = comparable && !this.earlier.note ? this.pointsOf(source, this.earlier) : [];
      return same ? { ...shown, before: { value: same.mean, when: `this time ${formerName}` } } : shown;
    });
  }
}

export class TileLoader {
  private readonly surveys: [Series, Series][];
  private readonly parts = new Map<string, PartLoader>();
  field?: Field;
  notes: string[] = [];
  courseNotes: string[] = [];  // these may be about any time of a course

  constructor(private readonly subject: Subject, private readonly options: Options,
    private readonly signal: AbortSignal) {
    this.surveys = membersOf(subject).map(() => [new Series(), new Series()]);
  }

  // Takes an event that announces readings. Returns whether the tile may have changed.
  outdate(event: Record<string, number>) {
    const { nodes } = this.options, news = this.field?.computed ? { "*": 0 } : event;
    for (const { course, earlier } of this.parts.values()) {
      course.outdate(news, nodes);
      earlier.outdate(event, nodes);
    }
    return this.surveys.map(([, survey]) => survey.outdate(news, nodes)).includes(true);
  }

  // A chart shows one axis at a time. A tile that names none has room for all.
  async load(thorough: boolean) {
    const { subject, options, signal } = this;
    const plan = (axis?: string) => planOf({ ...subject, axis }, options, [0, now()], this.surveys);
    const plans: Plan[] = [await plan(subject.axis)], [{ field, axes, unknown }] = plans;
    this.field = field;
    for (const axis of axes.includes(subject.axis!) ? [] : axes) {
      if (axis !== axisOf(field)) plans.push(await plan(axis));
    }
    const notes = unknown.map(each => `No stream "${each.stream}" with a field "${each.name}" is known here.`);
    const found = await Promise.all(plans.flatMap(({ parts, usual }) => parts.map(async part => {
      const axis = axisOf(part.sample), key = JSON.stringify([part.field.stream, part.field.name, axis]);
      const loader = this.parts.get(key) ?? new PartLoader(options, signal);
      this.parts.set(key, loader);
      const values = (await loader.load(part, usual, thorough))
        .filter(each => axisOf(each.field) === axis && !subject.hide?.includes(lineId(part, each)));
      notes.push(loader.note, ...values.map(each => disputeWarning(each.field)));
      return values;
    })));
    this.notes = [...new Set(notes)].filter(Boolean);
    this.courseNotes = [...new Set([...this.parts.values()].map(({ course }) => course.note))]
      .filter(each => each && !this.notes.includes(each));
    return found.flat();
  }
}
