// A live chart of one field, which loads its own data. Explore and dashboards consist of panels.
import { Field, isTag, session } from "./api";
import { bandDrawing } from "./band";
import { Chart } from "./chart";
import {
  Aggregates, Options, Subject, aggregates, catalog, mayBeCorrected, optionsOf, paramsOf,
  subjectsOf,
} from "./chart_query";
import { PERIODS, mayCount, onlyRises, periodAround, periodFor, periodText } from "./counter";
import { Child, button, fill, h, muted, update } from "./dom";
import { Drawing, LINES_MAX, Line, barsDrawing, linesDrawing } from "./drawing";
import { askToFetch } from "./fetch";
import { isGateway, nameOf } from "./fleet";
import { HOUR, SECOND, duration, number, symbol } from "./format";
import { Page } from "./page";
import { TimeWindow } from "./pages/time_window";
import { Range, Series, Source, bucketFor, countSeries } from "./series";
import { Condition, inOrder, namingKeys, tagsText } from "./tags";
import { LANES_MAX, timelineDrawing } from "./timeline";

export interface PanelOptions {
  title?: Child;  // replaces the name of the field
  buttons?: Child;  // stand at the end of the caption
  coarse?: boolean;  // a point for every third pixel, so that many charts draw quickly
  onDraw?: () => void;
}
// `filter` selects only this line among those of its stream.
export interface SourceLine extends Line, Source {
  stream: string; filter: Pick<Options, "nodes" | "where">;
}
// What the points are. The aggregate "" is the mean with its band, and "durations" a timeline.
// `bucket` is their length in milliseconds, unless `period` names a local period.
interface Shown { aggregate: string; period: string; bucket: number }

// The values of these aggregates add up over time. All others get lines.
const AS_BARS = ["increase", "integral", "sum", "count"];
const POINTS_MAX = 300_000;  // of all series of a chart together

// Earlier panels leave what they have learned here, which saves requests. `lineCounts` has the
// number of series of each query. `counters` has the longest span over which a field only rose, so
// a counter stays one when the user zooms into a time in which it stood still.
const lineCounts = new Map<string, number>(), counters = new Map<string, number>();

function unitOf(unit: string, aggregate: string) {
  if (aggregate === "count") return "";
  if (/^duration\b/.test(aggregate)) return "s";
  if (aggregate === "rate") return `${symbol(unit)}/s`;
  if (aggregate !== "integral") return unit;
  return /^[kMm]?[WA]$/.test(unit) ? `${unit}h` : [symbol(unit), "h"].filter(Boolean).join("·");
}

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
  field?: Field;
  lines: SourceLine[] = [];
  shown?: Shown;  // undefined until the first answer
  private readonly life = new Page("", new URLSearchParams());
  private readonly series = new Map<string, Series>();
  private readonly note = h("p", { class: "chart-note" });
  private readonly meaning = h("p", { class: "chart-meaning" });
  private readonly loading = this.life.task(() => this.load());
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
    const { stream, others } = this.subject;
    for (const name of [stream, ...others]) this.series.set(name, new Series());
    this.chart = new Chart({ name: this.subject.field, type: "", unit: "" },
      ([from, to], continued) => window.show(to - from, to, continued));
    this.element = this.chart.element;
    this.element.setAttribute("aria-busy", "true");
    this.element.append(this.life.errors, this.note, this.meaning);
    if (extras.title) fill(this.chart.heading, extras.title);
    fill(this.chart.buttons, extras.buttons);
    page.signal.addEventListener("abort", () => this.destroy(), { signal: this.life.signal });
    this.follow();
  }

  destroy() {
    this.life.leave();
    this.chart.destroy();
    this.note.remove();
    hideRepeatedNotes();
  }

  // Shows the readings themselves in place of the chosen aggregate, or returns to that.
  showRaw(raw: boolean) {
    this.raw = raw;
    this.loading.now();
  }

  // Loads all points again.
  reload() {
    this.series.forEach(each => each.outdate({ "*": 0 }, []));
    this.loading.now();
  }

  private follow() {
    const { life, window, loading } = this, all = [...this.series.values()];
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
    life.on("readings", event =>
      all.filter(each => each.outdate(event, this.options.nodes)).length && refresh());
    life.on("tables", tables => mayBeCorrected(tables) && this.reload());
    life.on("nodes", recheck);  // a device that leaves or returns changes what the chart shades
    life.every(10 * SECOND, () => all.some(each => each.note) && recheck());
    // Keep a chart that ends at the current time moving, even while no readings arrive.
    life.every(SECOND, () => {
      const due = Date.now() - this.drawnAt > Math.max(SECOND, window.span / 1000);
      if (this.stale || (window.live && due)) loading.soon();
    });
  }

  private async load() {
    this.stale = false;
    const { stream, field: name } = this.subject;
    const find = async (age?: number) =>
      (await catalog(age)).get(stream)?.find(field => field.name === name && !isTag(field));
    [this.aggregates] = await Promise.all([aggregates(), catalog()]);
    const field = this.field = await find() ?? await find(SECOND) ??
      { stream, name, type: "", unit: "" };
    const { aggregate: chosen, period } = this.raw
      ? { aggregate: "mean", period: "" } : this.options;
    try {
      const isState = field.type === "text" ? chosen !== "count" : field.type === "bool" && !chosen;
      if (isState) await this.request("durations", "");
      else if (chosen) await this.request(chosen === "mean" ? "" : chosen, period);
      else await this.requestFitting(field, period);
    } finally {
      this.element.removeAttribute("aria-busy");
      this.drawnAt = Date.now();  // or a chart that cannot load would try again every second
      this.draw();
    }
  }

  // Loads the increase of a counter, and the mean of any other field.
  private async requestFitting(field: Field, period: string) {
    const key = JSON.stringify(this.subject), { span } = this.window;
    const joins = this.options.group.length > 0 || this.options.byDevice;
    if (span > (counters.get(key) ?? 0) && !(joins && counters.has(key))) {
      await this.request("", period);
      const rises = mayCount(field) && onlyRises(this.lines.map(line => line.points));
      if (rises === false) counters.delete(key);
      else if (rises || counters.has(key)) counters.set(key, span);
    }
    if (counters.has(key)) await this.request("increase", period);
  }

  // Loads the points, mostly with one request. Only the answer tells how many series there are. If
  // it has far more than we expected, we count them and ask again for longer buckets.
  private async request(aggregate: string, chosenPeriod: string) {
    const { span, range } = this.window, { options } = this, all = [...this.series];
    const key = JSON.stringify([this.subject, options]);
    let lines = lineCounts.get(key) ?? 1;
    const asBars = AS_BARS.includes(aggregate), asStates = aggregate === "durations";
    const period = chosenPeriod || (asBars ? periodFor(span) : "");
    const width = this.element.clientWidth;
    const wanted = asBars ? 60 : asStates ? 400
      : this.extras.coarse ? Math.max(150, width / 3) : width < 700 ? 400 : 1000;
    const fitting = () => {
      if (!period) return bucketFor(span, wanted, lines);
      const [start, end] = periodAround(range[0], period);
      return end - start;
    };
    const { nodes, where } = options, byDevice = options.byDevice && !asStates;
    const group = asStates ? [] : byDevice && !options.group.length ? [""] : options.group;
    const selection = (stream: string) =>
      ({ stream, fields: [this.subject.field], nodes, where, group, byDevice });
    let bucket = fitting();
    const loadAll = async (bytesMax?: number) => (await Promise.all(all.map(([stream, series]) =>
      series.load(selection(stream), range, bucket, { aggregate, period, bytesMax }))))
        .every(Boolean);
    const whole = await loadAll(Math.max(2e6, 400 * lines * span / bucket));
    const counts = whole ? all.map(([, series]) => series.sources.length)
      : await Promise.all(all.map(([stream]) => countSeries(selection(stream), range)));
    lines = counts.reduce((sum, each) => sum + each) || 1;
    if (lines * span / fitting() > POINTS_MAX) {
      this.lines = [];
      throw new Error(`${number(lines)} series are too many for this chart. Filter or group them.`);
    }
    lineCounts.set(key, lines);
    if (!whole || fitting() !== bucket) {
      bucket = fitting();
      await loadAll();
    }
    this.shown = { aggregate, period, bucket };
    this.lines = this.linesOf(period ? -Infinity : range[0] - bucket, range[1]);
  }

  private linesOf(after: number, until: number): SourceLine[] {
    const { subject, options } = this;
    const all = [...this.series].flatMap(([stream, series]) => series.sources.map(source => ({
      stream, node: source.node, tags: source.tags,
      points: series.points(subject.field, source)
        .filter(({ time }) => time > after && time <= until),
    }))).filter(line => line.points.length);
    const tagKeys = [...new Set(all.flatMap(line => Object.keys(line.tags)))];
    const keys = (all.length > 1 ? namingKeys(all.map(line => line.tags)) : tagKeys)
      .filter(key => key !== "_db" || all.some(line => line.tags._db !== all[0].tags._db));
    const devices = new Set(all.map(line => line.node)).size, compares = this.series.size > 1;
    return all.map(line => {
      const label = tagsText(line.tags, keys);
      const device = line.node && (devices > 1 || (!compares && !label)) && nameOf(line.node);
      const name = [device, compares && line.stream, label].filter(Boolean).join(": ") ||
        (all.length > 1 ? "(none)" : "All series");
      const where = [...options.where.filter(([key]) => !tagKeys.includes(key)),
        ...tagKeys.map((key): Condition => [key, line.tags[key] ?? ""])];
      const filter = { where, nodes: line.node ? [line.node] : options.nodes };
      const params =
        paramsOf([{ ...subject, stream: line.stream, others: [] }], { ...options, ...filter });
      const href = `#/explore?${new URLSearchParams([...params, ...this.window.params])}`;
      return { ...line, name, filter, href: all.length > 1 ? href : undefined };
    }).sort((a, b) => inOrder(a.name, b.name));
  }

  // Returns the drawing, and sentences that say what it shows.
  private drawingOf({ aggregate, period, bucket }: Shown, unit: string): [Drawing, string] {
    const { lines } = this, { range } = this.window, { group, byDevice } = this.options;
    if (aggregate === "durations") {
      return [timelineDrawing(lines, range, bucket, this.field!.type === "bool"),
        "A state holds until the next reading."];
    }
    const asBars = AS_BARS.includes(aggregate) && lines.length <= LINES_MAX;
    const shared = [...group.filter(Boolean), ...(byDevice ? ["device"] : [])].join(" and ");
    const about = this.aggregates.get(aggregate || "mean");
    const label = about?.title.toLowerCase() ?? aggregate;
    const length = period ? `a local ${PERIODS.get(period)}` : duration(bucket);
    const text = [
      `Each ${asBars ? "bar" : "point"} is the ${label} of ${length}.`,
      (shared || group.length > 0) && `It joins all series${shared && ` with the same ${shared}`}.`,
      about?.holds && "A value holds until the next reading.",
    ].filter(Boolean).join(" ");
    const when = period ? (time: number) => periodText(time, period) : undefined;
    const around = (time: number): Range => (period ? periodAround(time, period)
      : [Math.floor(time / bucket) * bucket, (Math.floor(time / bucket) + 1) * bucket]);
    if (asBars) return [{ ...barsDrawing(lines, range, unit, around), when }, text];
    const whole: Range = period ? [around(range[0])[0], range[1]] : range;
    if (lines.length <= LINES_MAX) return [linesDrawing(lines, whole, unit), text];
    const band = bandDrawing(lines, whole, unit);
    return [band, `${text} ${band.summary}`];
  }

  private fetchButtons() {
    const nodes = [...new Set([...this.series.values()].flatMap(each => each.withheld))];
    if (!session.may_manage || !isGateway() || nodes.length > 3) return [];
    return nodes.flatMap(node => [" ",
      button(`Fetch raw readings${nodes.length > 1 ? ` of ${nameOf(node)}` : ""}`,
        () => askToFetch(node, this.window.range))]);
  }

  private draw() {
    clearTimeout(this.preview);
    this.preview = 0;
    if (this.life.signal.aborted || !this.shown) return;
    const { stream, field, others } = this.subject, all = [...this.series.values()];
    const unit = unitOf(this.field!.unit, this.shown.aggregate);
    const [drawing, meaning] = this.drawingOf(this.shown, unit);
    const origin = others.length ? `${others.length + 1} streams` : stream;
    update(this.chart.heading, this.extras.title ?? field, " ",
      muted([symbol(unit), !this.extras.title && origin].filter(Boolean).join(" · ")));
    this.chart.show(drawing);
    this.chart.shade(Math.min(...all.map(each => each.changesFrom)));
    update(this.note, [
      !this.field!.type && `No stream "${stream}" with a field "${field}" is known here.`,
      ...new Set(all.map(each => each.note)),
      drawing.lanes && this.lines.length > LANES_MAX &&
        `The timeline shows ${LANES_MAX} of ${number(this.lines.length)} series. ` +
        "Filter to see the others.",
    ].filter(Boolean).join(" "), this.fetchButtons());
    this.note.dataset.stream = stream;
    hideRepeatedNotes();
    update(this.meaning, meaning);
    this.drawnAt = Date.now();
    this.extras.onDraw?.();
  }
}
