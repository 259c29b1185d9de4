// A live chart of one field, which loads its own data. Explore and dashboards consist of panels.
import { Field, session } from "./api";
import { bandDrawing } from "./band";
import { addUp, barsDrawing } from "./bars";
import { ChangeList, Listed } from "./changes";
import { Chart } from "./chart";
import {
  AS_BARS, Part, Unjoinable, fieldIn, joins, labelsOf, lineId, planOf, selectionOf, showsStates, unitOf,
} from "./chart_plan";
import {
  Aggregates, Arrangement, Options, Subject, aggregates, mayBeCorrected, membersOf, optionsOf,
  paramsOf, subjectsOf,
} from "./chart_query";
import { Described, Filter, axisOf, disputeWarning, withNames } from "./chart_sources";
import { PERIODS, bucketAround, periodAround, periodFor, periodLabels, periodText } from "./counter";
import { changesLabels } from "./device_groups";
import { Child, button, fill, h, muted, toggle, update } from "./dom";
import {
  Drawing, LINES_MAX, Limit, Line, directionsDrawing, linesDrawing, withLimits,
} from "./drawing";
import { askToFetch } from "./fetch";
import { nameOf } from "./fleet";
import { HOUR, SECOND, duration, moment, number, symbol } from "./format";
import { fieldLabel } from "./metadata";
import { Page } from "./page";
import { rangeText } from "./pages/date_picker";
import { TimeWindow } from "./pages/time_window";
import { COLOURS } from "./quantity";
import { Range, Selection, Series, bucketFor, countSeries, idOf, loadChanges } from "./series";
import { Condition, keyText } from "./tags";
import { Swatch, timelineDrawing } from "./timeline";

export interface PanelOptions {
  title?: Child;  // replaces the name of the field
  buttons?: Child;  // stand at the end of the caption
  coarse?: boolean;  // a point for every third pixel, so that many charts draw quickly
  limits?: Limit[];  // a chart draws them while it shows the values themselves
  onDraw?: () => void;
  onAxis?: (axis: string) => void;  // without it, the panel changes its axis itself
  onArrange?: (arrangement: Arrangement) => void;  // the user has arranged the bars
}
// `filter` selects only this line among those of its stream. `id` names it within its subject.
export interface SourceLine extends Omit<Line, "field">, Described {
  stream: string; filter: Filter; id: string;
}
// What the points are. The aggregate "" is the mean with its band, and "durations" a timeline.
// `bucket` is their length in milliseconds, unless `period` names a local period. They cover `range`.
interface Shown {
  aggregate: string; period: string; bucket: number; range: Range;
  selections: Selection[]; asRows: boolean; overTime: boolean;
}

// No band can summarise states or directions, so their charts show only the first series.
const SERIES_SHOWN = new Map([["durations", LINES_MAX], ["circular_mean", COLOURS]]);
const POINTS_MAX = 300_000;  // of all series of a chart together
const SELECTIONS_MAX = 50;  // of one chart; an export takes 100
const ROW_BYTES_MAX = 20e6;  // of the rows of a view

// Earlier panels leave the number of series of each query here, which saves requests.
const lineCounts = new Map<string, number>();

const unknownText = ({ stream, name }: Field) => `No stream "${stream}" with a field "${name}" is known here.`;

// The charts of one stream mostly have the same note, so only the first one shows it.
function hideRepeatedNotes() {
  const seen = new Set<string>();
  for (const note of document.querySelectorAll<HTMLElement>(".chart-note")) {
    const key = JSON.stringify([note.dataset.stream, note.textContent]);
    note.hidden = seen.has(key);
    seen.add(key);
  }
}

export class Panel {
  readonly element: HTMLElement;
  readonly chart: Chart;
  readonly subject: Subject;
  readonly options: Options;
  field?: Field;  // has the unit and the kind of all lines
  axes: string[] = [];  // of all series; the chart shows one at a time
  lines: SourceLine[] = [];
  shown?: Shown;  // undefined until the first answer
  private readonly life = new Page("", new URLSearchParams());
  private readonly caches: [points: Series, survey: Series][];  // for each member of the subject
  private parts: Part[] = [];
  private unknown: Field[] = [];
  private readonly axisButtons = h("div", { class: "row chart-axes" });
  private readonly changeList = new ChangeList();
  private changes: Listed[] = [];
  private readonly note = h("p", { class: "chart-note" });
  private readonly meaning = h("p", { class: "chart-meaning" });
  private readonly loading = this.life.task(() => {
    const done = this.load();
    for (const follow of this.waiting.splice(0)) follow(done);
    return done;
  });
  private readonly waiting: ((load: Promise<void>) => void)[] = [];  // for the next load
  private aggregates: Aggregates = new Map();
  private raw = false;
  private stale = false;
  private drawnAt = 0;
  private preview = 0;

  // `params` are those of an address of Explore; the panel shows their first field. Put `element`
  // into the document at once. The panel ends with the page, or with destroy().
  constructor(page: Page, params: URLSearchParams, private readonly window: TimeWindow,
    private readonly extras: PanelOptions = {}) {
    [this.subject] = subjectsOf(params);
    this.options = optionsOf(params);
    this.caches = membersOf(this.subject).map(() => [new Series(), new Series()]);
    this.chart = new Chart({ name: this.subject.field, type: "", unit: "" },
      ([from, to], continued) => window.show(to - from, to, continued));
    this.chart.onFlip = id => {
      const { hide = [] } = this.subject;
      this.rearrange({ hide: hide.includes(id) ? hide.filter(each => each !== id) : [...hide, id] });
    };
    this.element = this.chart.element;
    this.element.setAttribute("aria-busy", "true");
    this.element.firstElementChild!.after(this.axisButtons);
    this.element.append(this.changeList.element, this.life.errors, this.note, this.meaning);
    if (extras.title) fill(this.chart.heading, extras.title);
    fill(this.chart.buttons, extras.buttons);
    page.signal.addEventListener("abort", () => this.destroy(), { signal: this.life.signal });
    this.follow();
  }

  destroy() {
    this.life.leave();
    for (const follow of this.waiting.splice(0)) follow(Promise.reject(new Error("The chart has changed. Try again.")));
    this.chart.destroy();
    this.note.remove();
    hideRepeatedNotes();
  }

  // Shows the readings themselves in place of the chosen aggregate, or returns to that.
  showRaw(raw: boolean) {
    this.raw = raw;
    this.loading.now();
  }

  arrange({ bars, hide }: Arrangement) {
    if (JSON.stringify([bars, hide]) === JSON.stringify([this.subject.bars, this.subject.hide])) return;
    Object.assign(this.subject, { bars, hide });
    this.draw();
  }

  private rearrange(change: Arrangement) {
    const { bars, hide } = { ...this.subject, ...change };
    this.arrange({ bars, hide });
    this.extras.onArrange?.({ bars, hide });
  }

  private get stacked() {
    const { bars } = this.subject;
    return bars ? bars === "stacked" : addUp(this.lines);
  }

  private get asBars() {
    return AS_BARS.includes(this.shown!.aggregate) && (this.stacked || this.lines.length <= COLOURS);
  }

  // Loads all points again.
  reload() {
    this.caches.flat().forEach(each => each.outdate({ "*": 0 }, []));
    this.loading.now();
  }

  private follow() {
    const { life, window, loading } = this, all = this.caches.flat();
    // A long range changes little with each reading, so it waits for the timer below.
    const refresh = () => (window.span <= HOUR ? loading.soon() : (this.stale = true));
    const recheck = () => {
      all.forEach(each => each.recheck());
      refresh();
    };
    window.changes.addEventListener("change", () => {
      loading.now();
      // If loading is slow, the chart meanwhile shows the old data, rescaled.
      this.preview ||= setTimeout(() => this.draw(), 150);
    }, { signal: life.signal });
    // A view may read any device and any table.
    life.on("readings", event => all.filter(each =>
      each.outdate(this.computed ? { "*": 0 } : event, this.options.nodes)).length && refresh());
    life.on("tables", tables => (mayBeCorrected(tables) || this.computed ||
      (this.options.labels.length && changesLabels(tables))) && this.reload());
    life.on("nodes", recheck);  // a device that leaves or returns changes what the chart shades
    life.every(10 * SECOND, () => this.parts.some(part => part.series.note) && recheck());
    // Keep a chart that ends at the current time moving, even while no readings arrive.
    life.every(SECOND, () => {
      const due = Date.now() - this.drawnAt > Math.max(SECOND, window.span / 1000);
      if (this.stale || (window.live && due)) loading.soon();
    });
  }

  get computed() {
    return this.parts.some(part => part.field.computed);
  }

  get joins() {
    return joins(this.options);
  }

  private async plan() {
    const { field, usual, axes, parts, unknown } =
      await planOf(this.subject, this.options, this.window.range, this.caches).catch(error => {
        if (error instanceof Unjoinable) this.lines = [];
        throw error;
      });
    if (this.field && axisOf(this.field) !== axisOf(field)) this.lines = [];
    Object.assign(this, { axes, parts, field, unknown });
    return { field, usual };
  }

  private async load() {
    this.stale = false;
    const { aggregate: chosen, period } = this.raw
      ? { aggregate: "mean", period: "" } : this.options;
    try {
      const [{ field, usual }, known] = await Promise.all([this.plan(), aggregates()]);
      this.aggregates = known;
      const aggregate = chosen || usual;
      if (showsStates(field, chosen)) await this.request("durations", "");
      else if (aggregate) await this.request(aggregate === "mean" ? "" : aggregate, period);
      else await this.request("", "", true);
    } finally {
      this.element.removeAttribute("aria-busy");
      this.drawnAt = Date.now();  // or a chart that cannot load would try again every second
      this.draw();
    }
  }

  // Loads the points, mostly with one request. Only the answer tells how many series there are. If
  // it has far more than we expected, we count them and ask again for longer buckets.
  // With `asRows`, each row of a view is a point.
  private async request(aggregate: string, chosenPeriod: string, asRows = false) {
    const { span, range, live } = this.window, { options, parts } = this;
    const key = JSON.stringify([this.subject, options]);
    let lines = lineCounts.get(key) ?? 1;
    const asBars = AS_BARS.includes(aggregate), asStates = aggregate === "durations";
    const period = chosenPeriod || (asBars ? periodFor(span, this.field!.period) : "");
    if (asBars && period && live) {
      // The last 7 days are today and the six days before it.
      const [start, end] = periodAround(range[0], period);
      if (end - start <= span) range[0] = end;
    }
    const width = this.element.clientWidth;
    const wanted = asBars ? 60 : asStates ? 400
      : this.extras.coarse ? Math.max(150, width / 3) : width < 700 ? 400 : 1000;
    const fitting = () => {
      if (asRows) return 1;
      if (!period) return bucketFor(span, wanted, lines);
      const [start, end] = periodAround(range[0], period);
      return end - start;
    };
    // Where nobody has chosen the mean, the node weights a measurement by time.
    const overTime = !aggregate && !options.aggregate && !this.raw && parts.every(({ sample }) =>
      !sample.ofView && (sample.kind || "measurement") === "measurement");
    const selection = (part: Part) => selectionOf(part, asStates ? undefined : options);
    let bucket = fitting();
    const loadAll = async (bytesMax?: number) => (await Promise.all(parts.map(part =>
      part.series.load(selection(part), range, bucket,
        { aggregate, period, bytesMax, overTime, whole: part.field.computed }))))
        .every(Boolean);
    const whole = await loadAll(asRows ? ROW_BYTES_MAX : Math.max(2e6, 400 * lines * span / bucket));
    if (asRows && !whole) {
      this.lines = [];
      throw new Error("The view has too many rows for this time. Choose an aggregate, such as the mean.");
    }
    const counts = whole ? parts.map(part => part.series.sources.length)
      : await Promise.all(parts.map(part => countSeries(selection(part), range)));
    lines = counts.reduce((sum, each) => sum + each, 0) || 1;
    if (!asRows && lines * span / fitting() > POINTS_MAX) {
      this.lines = [];
      throw new Error(`${number(lines)} series are too many for this chart. Filter or group them.`);
    }
    lineCounts.set(key, lines);
    if (!whole || fitting() !== bucket) {
      bucket = fitting();
      await loadAll();
    }
    this.shown =
      { aggregate, period, bucket, range, selections: parts.map(selection), asRows, overTime };
    // A period that begins at the end of the range lies outside of it.
    this.lines = this.linesOf(period ? -Infinity : range[0] - bucket,
      period || asBars ? range[1] - 1 : range[1], !asStates && this.joins);
    const { lines: drawn } = this;
    const listed = parts.filter(part => asStates && !part.field.computed).map(async part => {
      const { stream, name } = part.field;
      const byId = new Map(drawn.filter(line => line.stream === stream && line.field.name === name)
        .map(line => [idOf(line), line]));
      return (await loadChanges(selection(part), range))
        .flatMap(change => (byId.has(idOf(change)) ? { ...change, line: byId.get(idOf(change))! } : []));
    });
    this.changes = (await Promise.all(listed)).flat().sort((a, b) => (b.time ?? 0) - (a.time ?? 0));
  }

  private linesOf(after: number, until: number, joined: boolean): SourceLine[] {
    const axis = axisOf(this.field!);
    const all = this.parts.flatMap(part => {
      const { field, filter: { nodes, labels, where }, series } = part;
      const { stream, name } = field;
      const keys = [...new Set(series.sources.flatMap(source => Object.keys(source.tags)))];
      return series.sources.map(({ node, tags }) => ({
        stream, node, tags, id: lineId(part, { node, tags }),
        field: fieldIn(part, { node, tags }, joined),
        filter: { nodes: node ? [node] : nodes, labels: node ? [] : labels, where: [
          ...where.filter(([key]) => !keys.includes(key)),
          ...keys.map((key): Condition => [key, tags[key] ?? ""])] },
        points: series.points(name, { node, tags })
          .filter(({ time }) => time > after && time <= until),
      }));
    }).filter(line => line.points.length && axisOf(line.field) === axis);
    const mixesStates = axis === "state" && new Set(all.map(line => fieldLabel(line.field))).size > 1;
    return withNames(all).map(line => {
      const label = fieldLabel(line.field);
      if (mixesStates && !line.name.split(" · ").includes(label)) line.name += ` · ${label}`;
      const params = paramsOf([{ stream: line.stream, field: line.field.name, others: [] }],
        { ...this.options, ...line.filter });
      const href = `#/explore?${new URLSearchParams([...params, ...this.window.params])}`;
      return { ...line, href: all.length > 1 ? href : undefined };
    });
  }

  // Returns the selections of an export that has what the chart shows. States give their readings.
  // Waits for a further load, and throws its error, because the chart may still show an older one.
  async columns() {
    await new Promise(follow => {
      this.waiting.push(follow);
      this.loading.now();
    });
    if (this.unknown.length) throw new Error(unknownText(this.unknown[0]));
    const { aggregate, period, bucket, range, selections, overTime } = this.shown!;
    const ofStates = aggregate === "durations";
    const visible = this.lines.filter(line => !this.subject.hide?.includes(line.id));
    const hides = this.asBars && this.lines.length > 1 && visible.length < this.lines.length;
    const wanted = hides && visible.length <= SELECTIONS_MAX
      ? visible.map(({ stream, field, filter }) => ({ ...selections[0], ...filter, stream, fields: [field.name] }))
      : selections;
    return wanted.map(({ stream, fields, nodes, labels, where = [], group = [], byDevice }) => ({
      stream, fields, devices: nodes, labels, from: Math.floor(range[0]) * 1000, to: Math.ceil(range[1]) * 1000,
      every: ofStates ? "1ms" : period || `${bucket}ms`,
      tags: Object.fromEntries(where.map(([key]) =>
        [key, where.filter(([other]) => other === key).map(([, value]) => value)])),
      options: [ofStates ? "last" : aggregate || (overTime ? "auto" : "mean"),
        ...group.length ? [`by=${[...group, byDevice && "device"].filter(Boolean).join(",")}`] : []],
    }));
  }

  // Returns the labels of the fields that the chart shows.
  get title() {
    return labelsOf(this.lines.length || !this.field ? this.lines : [{ field: this.field }]) ||
      this.subject.field;
  }

  // Returns the drawing, and sentences that say what it shows.
  private drawingOf(shown: Shown, unit: string): [Drawing & { swatch?: Swatch }, string] {
    const { aggregate, period, bucket } = shown;
    const lines = this.lines.slice(0, SERIES_SHOWN.get(aggregate));
    const { range } = this.window, { group, byDevice } = this.options;
    if (aggregate === "durations") {
      return [timelineDrawing(lines, range, bucket), "A state holds until the next reading."];
    }
    const { stacked, asBars } = this;
    const shared = [...group.filter(Boolean).map(keyText), ...(byDevice ? ["device"] : [])].join(" and ");
    const about = this.aggregates.get(aggregate || "mean");
    const label = about?.title.toLowerCase() ?? aggregate;
    const length = period ? `a local ${PERIODS.get(period)}` : duration(bucket);
    const hourly = this.parts.some(part => part.series.hourly);
    const text = [
      shown.asRows ? "Each point is a row of the view."
        : `Each ${asBars ? "bar" : "point"} is the ${label} of ${length}` +
          `${hourly ? ", or of an hour where the readings have expired" : ""}.`,
      (shared || group.length > 0) && `It joins all series${shared && ` with the same ${shared}`}.`,
      (about?.holds || shown.overTime) && "A value holds until the next reading.",
    ].filter(Boolean).join(" ");
    const when = period ? (time: number) => periodText(time, period) : undefined;
    const around = (time: number): Range => (period ? periodAround(time, period) : bucketAround(time, bucket));
    if (asBars) {
      // Bars keep their range until the next answer, so that the total is that of the bars in view.
      const bars = barsDrawing(lines, shown.range, unit, around, { stacked, hidden: this.subject.hide ?? [] });
      // The node answers with whole periods, also where the range begins or ends within one.
      const covers = this.window.live
        ? ` The total counts from ${moment(bars.range[0]).replace(/( 00:00)?:00$/, "")}.`
        : `${bars.range}` === `${range}` ? ""
        : ` The total covers whole bars: ${rangeText(bars.range)}.`;
      return [{ ...bars, when, timeTicks: periodLabels(bars.range, period) }, text + covers];
    }
    const whole: Range = period ? [around(range[0])[0], range[1]] : range;
    if (aggregate === "circular_mean") return [directionsDrawing(lines, whole), text];
    const limits = aggregate ? [] : this.extras.limits ?? [];
    if (lines.length <= LINES_MAX) return [withLimits(linesDrawing(lines, whole, unit), limits, unit), text];
    const band = bandDrawing(lines, whole, unit);
    return [band, `${text} ${band.summary}`];
  }

  private fetchButtons() {
    const nodes = [...new Set(this.parts.flatMap(part => part.series.withheld))];
    if (!session.may_manage || nodes.length > 3) return [];
    return nodes.flatMap(node => [" ",
      button(`Fetch raw readings${nodes.length > 1 ? ` of ${nameOf(node)}` : ""}`,
        () => askToFetch(node, this.window.range))]);
  }

  // Only a page that keeps the choice offers it.
  private barButtons() {
    const { stacked, lines } = this;
    if (!this.extras.onArrange || lines.length < 2 || !AS_BARS.includes(this.shown!.aggregate)) return null;
    return h("div", { class: "joined" }, toggle("Stacked", stacked, () => this.rearrange({ bars: "stacked" })),
      toggle(lines.length > COLOURS ? "Lines" : "Side by side", !stacked, () => this.rearrange({ bars: "apart" })));
  }

  private showAxis(axis: string) {
    if (this.extras.onAxis) return this.extras.onAxis(axis);
    this.subject.axis = axis;
    this.loading.now();
  }

  private draw() {
    clearTimeout(this.preview);
    this.preview = 0;
    if (this.life.signal.aborted || !this.shown) return;
    const { stream } = this.field!, all = this.parts.map(part => part.series);
    const unit = unitOf(this.field!.unit, this.shown.aggregate);
    const [drawing, meaning] = this.drawingOf(this.shown, unit);
    const streams = new Set(this.parts.map(part => part.field.stream)).size;
    const origin = streams > 1 ? `${streams} streams` : stream;
    const most = SERIES_SHOWN.get(this.shown.aggregate) ?? Infinity;
    this.chart.field.name = this.title;
    update(this.chart.heading, this.extras.title ?? this.title, " ",
      muted([symbol(unit), !this.extras.title && origin].filter(Boolean).join(" · ")));
    update(this.axisButtons, this.axes.length > 1 && [muted("The series differ. Show"),
      this.axes.map(axis => toggle(axis, axis === axisOf(this.field!), () => this.showAxis(axis)))],
    this.barButtons());
    this.element.classList.toggle("increase", ["increase", "rate"].includes(this.shown.aggregate));
    this.chart.show(drawing);
    this.changeList.show(this.lines.length ? this.changes : [], this.lines.length > 1, drawing.swatch);
    this.chart.shade(Math.min(...all.map(each => each.changesFrom)));
    update(this.note, [
      ...this.unknown.map(unknownText),
      ...new Set([...all.map(each => each.note),
        ...this.lines.map(line => disputeWarning(line.field))]),
      this.lines.length > most &&
        `The chart shows ${most} of ${number(this.lines.length)} series. ` +
        "Filter to see the others.",
    ].filter(Boolean).join(" "), this.fetchButtons());
    this.note.dataset.stream = stream;
    hideRepeatedNotes();
    update(this.meaning, meaning);
    this.drawnAt = Date.now();
    this.extras.onDraw?.();
  }
}
