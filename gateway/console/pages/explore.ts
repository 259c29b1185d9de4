// Explore: finds fields, and shows a panel for each. The address has the whole state of the page.
import { isTag, sql } from "../api";
import {
  Aggregates, Arrangement, CHARTS_MAX, Catalog, Options, Subject, aggregates, catalog, membersOf,
  optionsOf, paramsOf, subjectsOf,
} from "../chart_query";
import { Combobox } from "../combobox";
import { PERIODS, mayCount } from "../counter";
import { databasesOf, isIdle } from "../databases";
import { notify, select } from "../dialog";
import { button, fill, h, heading, placeholder, update } from "../dom";
import { downloadCharts } from "../download";
import { nameOf, now } from "../fleet";
import { DAY, HOUR, SECOND } from "../format";
import { loadMetadata, tagLabels } from "../metadata";
import { Page } from "../page";
import { Panel } from "../panel";
import { Condition, DATABASE, conditionText, keyText } from "../tags";
import { changesViews, spanFor, withViews } from "../views";
import { editComputed, mayCompute } from "./computed_value";
import { chartWithActions } from "./explore_actions";
import { SeriesIndex, findFields, findFilters } from "./explore_search";
import { TimeWindow } from "./time_window";
import "./explore.css";

const CHARTS_AT_FIRST = 4;
// A chart stays the same one, however its bars are arranged.
const textOf = (item: unknown) =>
  JSON.stringify(item, (key, value) => (key === "bars" || key === "hide" ? undefined : value));
const same = (a: unknown, b: unknown) => textOf(a) === textOf(b);
const including = <Item>(list: Item[], item: Item) => [...without(list, item), item];
const without = <Item>(list: Item[], item: Item) => list.filter(each => !same(each, item));

// Fills in the stream and the fields that an address leaves open.
function completed(wanted: Subject[], known: Catalog) {
  const fieldsOf = (stream: string) =>
    (known.get(stream) ?? []).filter(field => !isTag(field)).map(field => field.name);
  return wanted.flatMap(({ stream, field, ...rest }) => {
    stream ||=
      [...known.keys()].find(name => fieldsOf(name).some(each => !field || each === field)) ?? "";
    const fields = field ? [field] : fieldsOf(stream).slice(0, CHARTS_AT_FIRST);
    return stream ? fields.map(each => ({ stream, field: each, ...rest })) : [];
  });
}

class Explorer {
  private known: Catalog = Object.assign(new Map(), { truncated: false });
  private subjects: Subject[] = [];
  private options: Options;
  private databases = { of: "", names: [] as string[] };  // of the streams that the charts read
  private address?: URLSearchParams;  // an address that we have yet to show
  private fieldsChosen = false;  // otherwise the first choice replaces the charts
  private windowChosen = false;  // otherwise the window fits the readings of the first chart
  private panels = new Map<string, Panel>();
  private readonly window: TimeWindow;
  private readonly loading: ReturnType<Page["task"]>;
  private readonly times = h("div", { class: "row explore-times" });
  private readonly chips = h("div", { class: "row explore-chips" });
  private readonly area = h("div", { class: "explore-charts" });
  private readonly grouping = h("select", { "aria-label": "Group by" });
  private readonly aggregate = select([["", "Automatic"]]);
  private aggregates: Aggregates = new Map();
  private readonly period = select([["", "Period"],
    ...[...PERIODS].map(([value, name]): [string, string] => [value, `By ${name}`])]);
  private readonly tools = h("div", { class: "explore-tools", hidden: true });
  private readonly exports = h("div", { class: "row", hidden: true });
  // Phones have this button below the charts, so that the first screen has a chart.
  private readonly compute = ["above", "below"].map(place => mayCompute() &&
    button("Add a computed value", () => this.addComputed(),
      { class: `explore-compute-${place}`, hidden: true }));

  constructor(private readonly page: Page) {
    this.options = optionsOf(page.params);
    this.address = page.params;
    this.window = new TimeWindow(page.params, continued => {
      this.windowChosen = true;
      this.changed(!continued);
    });
    this.loading = page.task(() => this.load(), 10 * SECOND);
    this.build();
    page.onAddress = params => {
      this.address = params;
      this.loading.now();
    };
    // The first readings may bring the stream that the address names.
    page.on("readings", () => this.address && this.loading[this.known.size ? "soon" : "now"]());
    page.on("tables", tables => changesViews(tables) && this.loading.now());
  }

  private build() {
    const everything = new SeriesIndex(), ofCharts = new SeriesIndex();
    const finder = new Combobox("Find a field",
      words => findFields(this.known, everything, words, (subject, tag) => this.add(subject, tag)),
      () => Promise.all([everything.load(["*"]),
        withViews(catalog(1)).then(known => (this.known = known))]));
    const filter = new Combobox("Filter by tag, device or label",
      (words, text) => findFilters(ofCharts, words, text,
        tag => this.set({ where: including(this.options.where, tag) }),
        node => this.set({ nodes: including(this.options.nodes, node) }),
        label => this.set({ labels: including(this.options.labels, label) })),
      () => ofCharts.load(this.streams.filter(name => !this.known.get(name)?.[0]?.computed)));
    this.aggregate.setAttribute("aria-label", "Aggregate");
    this.period.setAttribute("aria-label", "Period");
    this.aggregate.onchange = () => this.set({ aggregate: this.aggregate.value });
    this.period.onchange = () => this.set({ period: this.period.value });
    this.grouping.onchange = () => {
      const { value } = this.grouping, keys = this.options.group.filter(Boolean);
      this.grouping.selectedIndex = 0;
      if (value === "all") this.set({ group: [""], byDevice: false });
      else if (value === "device") this.set({ group: keys, byDevice: true });
      else this.set({ group: including(keys, value.slice("tag.".length)) });
    };
    // Phones show the options only on request, so that the first screen has a chart.
    const more = button("Options", () =>
      more.setAttribute("aria-expanded", String(this.tools.classList.toggle("expanded"))),
    { class: "explore-more", "aria-expanded": "false" });
    fill(this.tools, finder.element, more,
      h("div", { class: "explore-options" }, filter.element, this.grouping, this.aggregate,
        this.period),
      this.times, this.chips);
    fill(this.exports, button("Copy link", () => this.copyLink()),
      button("Download CSV", () => downloadCharts(this.subjects[0].stream, () => this.panels.values())));
    this.page.root.classList.add("explore");
    fill(this.page.root, heading("Explore", this.compute[0], this.exports), this.tools, this.area,
      this.compute[1]);
  }

  private get streams() {
    return [...new Set(this.subjects.flatMap(membersOf).map(member => member.stream))];
  }

  private tagsOf(streams: string[]) {
    return new Set(streams.flatMap(name => this.known.get(name) ?? []).filter(isTag)
      .map(tag => tag.name));
  }

  // Returns what is known so far, and shows the page again when the gateway has answered.
  private databasesOf(sources: string[]) {
    const streams =
      sources.filter(name => !this.known.get(name)?.[0]?.computed && this.tagsOf([name]).has(DATABASE));
    if (this.databases.of !== streams.join()) {
      const asked = this.databases = { of: streams.join(), names: this.databases.names };
      this.page.attempt("databases", async () => {
        asked.names = await databasesOf(streams);
        this.show();
      });
    }
    return this.databases.names;
  }

  private async load() {
    [this.known, this.aggregates] = await Promise.all(
      [withViews(catalog(this.subjects.length ? undefined : 0)), aggregates(), loadMetadata()]);
    const { address } = this;
    if (address) {
      const subjects = completed(subjectsOf(address), this.known);
      if (subjects.length > CHARTS_MAX) {
        notify(`The page shows the first ${CHARTS_MAX} fields of this link.`);
      }
      this.options = optionsOf(address);
      this.subjects = subjects.slice(0, CHARTS_MAX);
      this.fieldsChosen = address.has("field");
      this.windowChosen = address.has("span");
      if (this.windowChosen) this.window.read(address);
      else await this.fit();
      if (subjects.length && address === this.address) this.address = undefined;
    }
    this.show();
  }

  // Moves the window to where the first chart has readings. Ignores readings from the future.
  private async fit() {
    if (!this.subjects.length) return;
    const { stream, field } = this.subjects[0], { nodes } = this.options;
    const computed = this.known.get(stream)?.find(each => each.computed);
    if (computed) return this.window.fit(0, now(), spanFor(computed.period));
    const { rows: [[first, last]] } = await sql<number[]>(
      "SELECT min(time), max(time) FROM samples WHERE stream = ?1 AND time < ?2" +
      (nodes.length === 1 ? " AND node = ?3" : ""),
      stream, Math.round(now() + HOUR) * 1000, ...(nodes.length === 1 ? nodes : []));
    // A counter or an amount should show several days.
    const counts = this.known.get(stream)?.some(each =>
      each.name === field && (each.kind ? ["counter", "amount"].includes(each.kind) : mayCount(each)));
    if (!last || this.windowChosen) return;
    this.window.fit(Number(first) / 1000, Number(last) / 1000, counts ? 30 * DAY : DAY);
  }

  private remember(asStep: boolean) {
    this.page.remember([...paramsOf(this.subjects, this.options), ...this.window.params], asStep);
  }

  private changed(asStep = true) {
    this.address = undefined;
    this.remember(asStep);
    this.show();
  }

  private set(change: Partial<Options>) {
    this.options = { ...this.options, ...change };
    this.changed();
  }

  // The new chart comes first, where a phone shows it.
  private add(subject: Subject, tag?: Condition) {
    const kept = this.fieldsChosen ? without(this.subjects, subject) : [];
    if (kept.length >= CHARTS_MAX) {
      return notify(`A page has at most ${CHARTS_MAX} charts. Remove one first.`);
    }
    this.subjects = [subject, ...kept];
    this.fieldsChosen = true;
    this.set(tag ? { where: including(this.options.where, tag) } : {});
    if (this.windowChosen || kept.length) return;
    this.page.attempt("fit", async () => {
      await this.fit();
      this.changed(false);
    });
  }

  private addComputed() {
    editComputed("", { onSaved: async ({ stream, name }) => {
      this.known = await withViews(catalog());
      this.add({ stream, field: name, others: [] });
    } });
  }

  private async copyLink() {
    this.remember(false);
    const done = await navigator.clipboard?.writeText(location.href).then(() => true, () => false);
    notify(done ? "Copied." : "Copy the link from the address bar.");
  }

  // Returns the options for one chart. A tag that only other charts have does not apply to it.
  private optionsFor(subject: Subject): Options {
    const own = this.tagsOf(membersOf(subject).map(member => member.stream));
    const all = this.tagsOf(this.streams);
    const applies = (key: string) => own.has(key) || !all.has(key);
    const { where, group } = this.options;
    return { ...this.options, where: where.filter(([key]) => applies(key)),
      group: group.filter(applies) };
  }

  private showCharts() {
    const former = this.panels;
    this.panels = new Map(this.subjects.map(subject => {
      const params = new URLSearchParams(
        paramsOf([{ ...subject, bars: "", hide: [] }], this.optionsFor(subject)));
      const remove = () => {
        this.subjects = without(this.subjects, subject);
        this.fieldsChosen = true;
        this.changed();
      };
      const change = (part: Arrangement & { axis?: string }) => {
        this.subjects = this.subjects.map(each => (same(each, subject) ? { ...each, ...part } : each));
        this.changed();
      };
      const panel = former.get(`${params}`) ?? chartWithActions(this.page, params, this.window,
        { onRemove: remove, onAxis: axis => change({ axis }), onArrange: change });
      panel.arrange(subject);
      return [`${params}`, panel];
    }));
    former.forEach((panel, key) => this.panels.has(key) || panel.destroy());
    if (!this.panels.size) {
      update(this.area, this.known.size
        ? placeholder("This link names nothing that is known here", "Find another field above.")
        : placeholder("No readings yet",
          "Every field becomes a chart here. To begin, choose Add a device under Devices."));
    } else if (!same([...former.keys()], [...this.panels.keys()])) {
      fill(this.area, [...this.panels.values()].map(panel => panel.element));
    }
  }

  private show() {
    if (this.page.signal.aborted) return;
    const { nodes, labels, where, group, byDevice, aggregate, period } = this.options;
    for (const each of [this.tools, ...this.compute]) if (each) each.hidden = !this.known.size;
    this.exports.hidden = !this.subjects.length;
    update(this.aggregate, [...new Set(["", ...this.aggregates.keys(), aggregate])].map(value =>
      h("option", { value }, this.aggregates.get(value)?.title ?? (value || "Automatic"))));
    this.aggregate.value = aggregate;
    this.period.value = period;
    const sources = this.streams.flatMap(name => [name, ...this.known.get(name)?.[0]?.reads ?? []]);
    const databases = this.databasesOf(sources);
    update(this.grouping, h("option", { disabled: true, selected: true }, "Group by"),
      [...this.tagsOf(this.streams)].filter(key => key !== DATABASE || databases.length > 1).sort()
        .map(key => h("option", { value: `tag.${key}` }, keyText(key))),
      h("option", { value: "device" }, "Device"), h("option", { value: "all" }, "Join all series"));
    update(this.times, this.window.controls());
    const chip = (text: string, change: () => Partial<Options>) =>
      button([text, h("span", { "aria-hidden": "true" }, "×")], () => this.set(change()),
        { "aria-label": `Remove ${text}` });
    fill(this.chips,
      where.filter(tag => !isIdle(tag, databases)).map(tag =>
        chip(tagLabels(sources, tag[0]).get(tag[1]) || conditionText(tag), () => ({ where: without(where, tag) }))),
      nodes.map(node => chip(nameOf(node), () => ({ nodes: without(nodes, node) }))),
      labels.map(label => chip(`label ${label}`, () => ({ labels: without(labels, label) }))),
      group.map(key =>
        chip(key ? `by ${keyText(key)}` : "all joined", () => ({ group: without(group, key) }))),
      byDevice && chip("by device", () => ({ byDevice: false })));
    this.showCharts();
  }
}

export const explore = (page: Page) => void new Explorer(page);
