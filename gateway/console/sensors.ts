// The cards of all sensors, or of one device's, with a search, filters, groups and pages.
import { isLimited } from "./api";
import { mayBeCorrected } from "./chart_query";
import { changesLabels, labelsOfNode } from "./device_groups";
import { Child, button, fill, h, muted, placeholder, toggle, update } from "./dom";
import { Alert, firingSeries } from "./firing";
import { status } from "./fleet";
import { HOUR, SECOND, count, number } from "./format";
import { MACHINE_STREAMS } from "./input_kinds";
import { Page } from "./page";
import { SensorCard } from "./sensor_card";
import {
  Trend, isImported, judge, learnRhythms, learnSleepers, loadTrends, unjudged,
} from "./sensor_history";
import { Sensor, defaultGrouping, groupOf, loadSensors, sensorId, tagKeys } from "./sensor_list";
import "./sensors.css";
import { conditionText, inOrder, keyText } from "./tags";

const PAGE_CARDS = 48;
const CARD_WIDTH_MIN = 228;  // in pixels, with the gap; phones get two narrower columns

// `firing` counts alerts, also those that belong to no card.
export interface Tally { all: number; firing: number; silent: number; checking: boolean }
interface Options {
  node?: string;  // shows only this device, and leaves the page's address alone
  empty?: () => Child;  // stands in for the cards while there is no sensor
  counted?: (tally: Tally) => unknown;  // is called whenever the numbers may have changed
}
interface Group { title: string; rank: number; total: number; sensors: Sensor[] }

const isMachine = (sensor: Sensor) => MACHINE_STREAMS.includes(sensor.stream);
const urgency = (sensor: Sensor) => (sensor.alerts.length ? 2 : isMachine(sensor) ? -1
  : sensor.silent ? 1 : isImported(sensor) ? -2 : 0);
const RANK_TITLES = new Map([[1, "Needs attention"], [-1, "The machine itself"], [-2, "Imported history"]]);
const FILTERS = new Map<string, [label: string, test: (sensor: Sensor) => boolean]>([
  ["", ["All", sensor => !sensor.retired]],
  ["firing", ["Alarming", sensor => sensor.alerts.length > 0]],
  ["silent", ["Silent", sensor => sensor.silent]],
  ["retired", ["Retired", sensor => sensor.retired]]]);
const GROUPINGS: [string, string][] = [["none", "No groups"], ["label", "By label"],
  ["type", "By type"], ["stream", "By stream"], ["device", "By device"]];

class Board {
  private readonly search = h("input",
    { type: "search", placeholder: "Find a sensor", "aria-label": "Find a sensor" });
  private readonly filters = h("div", { class: "joined", role: "group", "aria-label": "State" });
  private readonly groupings = h("select", { "aria-label": "Group by" });
  private readonly tools = h("div", { class: "sensor-tools", hidden: true },
    this.search, this.filters, this.groupings);
  private readonly grid = h("div", { class: "sensor-grid" });
  private readonly note = h("div", {}, muted("Loading the sensors…"));
  private readonly pager = h("div", { class: "row sensor-pager" });
  readonly element = h("section", { class: "sensors", "aria-label": "Sensors" },
    this.tools, this.grid, this.note, this.pager);

  private sensors?: Sensor[] & { truncated: boolean };
  private alerts: Alert[] & { truncated?: boolean } = [];
  private shown: Sensor[] = [];
  private cards = new Map<string, SensorCard>();
  private trends = new Map<string, Trend>();
  private hasRhythms = false;
  private layout = "";
  private columns = 0;
  private filter = "";
  private grouping = "";  // the user's choice; empty for the default
  private first = 0;
  private readonly latest;
  private readonly history;

  constructor(private readonly page: Page, private readonly options: Options) {
    const { node } = options, params = node ? new URLSearchParams() : page.params;
    this.search.value = params.get("q") ?? "";
    this.filter = FILTERS.has(params.get("state") ?? "") ? params.get("state") ?? "" : "";
    this.grouping = params.get("group") ?? (node ? "" : localStorage.getItem("grouping") ?? "");
    this.first = Math.max(0, (parseInt(params.get("page") ?? "") || 1) - 1) * PAGE_CARDS;
    this.search.oninput = () => this.turnTo(0);
    this.groupings.onchange = () => {
      this.grouping = this.groupings.value;
      if (!node) localStorage.setItem("grouping", this.grouping);
      this.turnTo(0);
    };

    this.history = page.task(() =>
      loadTrends(this.shown, this.trends, page.signal, () => this.showCards()), SECOND);
    const rhythms = page.task(async () => {
      const learned = await learnRhythms(this.relevant(), page.signal);
      if (!await learnSleepers(this.relevant()) && !learned) return;
      this.hasRhythms = true;
      this.show();
      rhythms.soon();
    });
    this.latest = page.task(async () => {
      this.sensors = await loadSensors({ node }, page.signal);
      this.show();
      rhythms.soon();
    }, SECOND);
    const firing = page.task(async () => {
      this.alerts = await firingSeries();
      this.show();
    }, SECOND);

    page.on("readings", nodes => {
      // A backlog or an import changes the past of a sensor, but not its latest value.
      for (const sensor of this.shown) {
        const trend = this.trends.get(sensor.id);
        if (trend && nodes[sensor.node] / 1000 < trend.to - HOUR) trend.loaded = 0;
      }
      if (!node || node in nodes || "*" in nodes) this.latest.soon();
      if (isLimited()) firing.soon();  // the status of such a user does not tell of alerts
    });
    page.on("tables", tables => {
      if (mayBeCorrected(tables)) this.reload();
      else if (changesLabels(tables)) this.latest.now();
      firing.soon();
    });
    page.on("nodes", firing.soon);
    page.every(15 * SECOND, () => {
      // The status names only a rule's first series, so further ones begin without an event.
      if (status.problems_total > 0 || isLimited()) firing.soon();
      rhythms.soon();
      this.show();
    });
    page.every(60 * SECOND, this.latest.soon);  // a value that was dated ahead comes without an event
    const observer = new ResizeObserver(() => requestAnimationFrame(() => {
      if (this.columns !== this.columnsThatFit()) this.show();
    }));
    observer.observe(this.element);
    page.signal.addEventListener("abort", () => observer.disconnect());
  }

  private reload() {
    for (const trend of this.trends.values()) trend.loaded = 0;
    this.latest.now();
  }

  private turnTo(first: number) {
    this.first = first;
    this.show();
    this.history.now();
    if (this.options.node) return;
    this.page.remember([["q", this.search.value], ["state", this.filter], ["group", this.grouping],
      ["page", first ? String(first / PAGE_CARDS + 1) : ""]].filter(([, value]) => value));
  }

  private columnsThatFit() {
    return Math.max(2, Math.floor((this.element.clientWidth + 12) / CARD_WIDTH_MIN));
  }

  // Marks the sensors that are silent, sleeping or alarming. The card of an alarming one leads with
  // the field of its rule.
  private judge(sensors: Sensor[]) {
    const byId = new Map(sensors.map(sensor => [sensor.id, sensor]));
    for (const sensor of sensors) {
      sensor.alerts = [];
      judge(sensor);
    }
    for (const alert of this.alerts) {
      const sensor = byId.get(sensorId(alert.stream, alert.node, alert.tags));
      if (!sensor || sensor.retired) continue;
      sensor.alerts.push(alert);
      const index = sensor.values.findIndex(each => each.field.name === alert.fields[0]);
      if (index > 0) sensor.values.unshift(...sensor.values.splice(index, 1));
    }
  }

  // A machine's own figures show on its page. They show among all sensors only while they alarm.
  private relevant() {
    return (this.sensors ?? [])
      .filter(sensor => this.options.node || sensor.alerts.length || !isMachine(sensor));
  }

  private showTools(sensors: Sensor[]) {
    const amounts =
      new Map([...FILTERS].map(([name, [, test]]) => [name, sensors.filter(test).length]));
    const offered = [...FILTERS].filter(([name]) => amounts.get(name) || name === this.filter);
    const hadFocus = this.filters.contains(document.activeElement);
    update(this.filters, offered.length > 1 && offered.map(([name, [label]]) =>
      toggle([label, " ", muted(number(amounts.get(name)!))], name === this.filter, () => {
        this.filter = name;
        this.turnTo(0);
      })));
    // A new count changes the label of a button, so update() cannot find it again.
    if (hadFocus && !this.filters.contains(document.activeElement)) {
      this.filters.querySelector<HTMLElement>("[aria-pressed=true]")?.focus();
    }
    const unfit = [!sensors.some(each => each.node !== sensors[0].node) && "device",
      (this.options.node || !sensors.some(each => labelsOfNode(each.node).length)) && "label"];
    const isTaken = (key: string) => GROUPINGS.some(([name]) => name === key);
    const choices = new Map([...GROUPINGS.filter(([name]) => !unfit.includes(name)),
      ...tagKeys(sensors).map((key): [string, string] =>
        [`tag.${key}`, `By ${isTaken(key) ? "the tag " : ""}${keyText(key)}`])]);
    const inService = sensors.filter(each => !each.retired);
    update(this.groupings, [...choices].map(([value, label]) => h("option", { value }, label)));
    const grouping = choices.has(this.grouping) ? this.grouping : defaultGrouping(inService);
    if (this.groupings.value !== grouping) this.groupings.value = grouping;
    this.tools.hidden = sensors.length < 2 && !this.search.value && !this.filter &&
      !amounts.get("retired");
    // The first count waits for the rhythms, or it would call silent sensors well for a moment.
    if (!this.hasRhythms && unjudged(sensors).length) return;
    this.options.counted?.({ all: inService.length, firing: this.alerts.length,
      silent: amounts.get("silent")!, checking: unjudged(sensors).length > PAGE_CARDS });
  }

  // Returns the groups of the present page, and the number of matches on all pages. Silent and
  // alarming sensors form the first group, unless the user has filtered for them. The machine's own
  // figures and imported history form the last ones.
  private arrange(sensors: Sensor[]): [Group[], number] {
    const terms = this.search.value.toLowerCase().split(/\s+/).filter(Boolean);
    const matches = ({ words, values, tags, node }: Sensor) => {
      const text = [...words.map(word => word.text), ...labelsOfNode(node),
        ...values.map(each => `${each.label} ${each.field.name}`),
        ...Object.entries(tags).map(pair => (pair[1] ? conditionText(pair) : ""))].join(" ");
      return terms.every(term => text.toLowerCase().includes(term));
    };
    const found = sensors.filter(FILTERS.get(this.filter)![1])
      .filter(sensor => !terms.length || matches(sensor)).map(sensor => {
        const rank = this.filter ? 0 : urgency(sensor);
        return { sensor, rank, title: rank ? "" : groupOf(sensor, this.groupings.value),
          name: sensor.words.map(word => word.text).join(" ") };
      }).sort((a, b) => b.rank - a.rank || +!a.title - +!b.title ||
        (a.title === b.title ? inOrder(a.name, b.name)
          : inOrder(a.title, b.title) || (a.title < b.title ? -1 : 1)));
    if (this.first >= found.length) this.first = 0;
    const groups: Group[] = [];
    found.forEach(({ sensor, rank, title }, index) => {
      let group = groups[groups.length - 1];
      if (group?.title !== title || group.rank !== Math.min(rank, 1)) {
        group = { title, rank: Math.min(rank, 1), total: 0, sensors: [] };
        groups.push(group);
      }
      group.total++;
      if (index >= this.first && index < this.first + PAGE_CARDS) group.sensors.push(sensor);
    });
    return [groups.filter(group => group.sensors.length), found.length];
  }

  // Small groups stand side by side. Cards move only if their order has changed.
  private showGroups(groups: Group[]) {
    this.columns = this.columnsThatFit();
    this.shown = groups.flatMap(group => group.sensors);
    this.cards = new Map(this.shown.map(({ id }) =>
      [id, this.cards.get(id) ?? new SensorCard()]));
    for (const id of this.trends.keys()) if (!this.cards.has(id)) this.trends.delete(id);
    this.showCards();
    const grouped = this.groupings.value !== "none";
    const layout = JSON.stringify([this.columns, grouped,
      groups.map(group => ({ ...group, sensors: group.sensors.map(sensor => sensor.id) }))]);
    if (layout === this.layout) return;
    this.layout = layout;
    if (this.shown.some(sensor => !this.trends.has(sensor.id))) this.history.now();
    this.grid.style.setProperty("--columns", String(this.columns));
    const focused = document.activeElement as HTMLElement;
    fill(this.grid, groups.map(({ title, rank, total, sensors }) => {
      const text = RANK_TITLES.get(rank) ?? (title || (grouped ? "Others" : "Sensors"));
      const group = h("div", { class: "sensor-group" },
        h("h2", {}, h("span", {}, text), " ", total > this.columns && muted(number(total))),
        sensors.map(sensor => this.cards.get(sensor.id)!.element));
      // The last groups take a whole row, or they would fill a gap further up.
      const columns = rank < 0 ? this.columns : Math.min(sensors.length, this.columns);
      group.style.setProperty("--columns", String(columns));
      group.classList.toggle("tall", sensors.length > this.columns);
      if (rank > 0 && this.columns === 2) group.style.gridColumn = "1 / -1";
      return group;
    }));
    if (this.grid.contains(focused)) focused.focus({ preventScroll: true });
  }

  private showCards() {
    for (const sensor of this.shown) {
      const grouping = !this.filter && urgency(sensor) ? "none" : this.groupings.value;
      this.cards.get(sensor.id)!.show(sensor, grouping, this.trends.get(sensor.id));
    }
  }

  private show() {
    if (!this.sensors || this.page.signal.aborted) return;
    this.judge(this.sensors);
    const sensors = this.relevant();
    this.showTools(sensors);
    const [groups, found] = this.arrange(sensors), waiting = unjudged(sensors).length;
    this.showGroups(groups);
    this.history.soon();
    update(this.note,
      !sensors.length ? this.options.empty?.() ?? placeholder("No readings yet")
        : !found && (this.filter || this.search.value
          ? placeholder("No sensor matches", "Change the search or the filter.")
          : placeholder("All sensors are retired")),
      this.sensors.truncated && h("p", { class: "error" },
        `There are more sensors than these ${number(sensors.length)}. Explore and SQL find them.`),
      this.alerts.truncated &&
        h("p", { class: "error" }, "More sensors alarm than are marked here."),
      waiting > PAGE_CARDS &&
        muted(`Still checking whether ${count(waiting, "sensor")} are silent.`));
    const turn = (label: string, step: number) => button(label, () => {
      this.turnTo(this.first + step);
      this.element.scrollIntoView();
    }, { disabled: this.first + step < 0 || this.first + step >= found });
    update(this.pager, found > PAGE_CARDS && [turn("Previous", -PAGE_CARDS),
      muted(`${number(this.first + 1)} to ${number(this.first + this.shown.length)} `,
        `of ${number(found)}`),
      turn("Next", PAGE_CARDS)]);
  }
}

// Returns live cards, which load themselves until the user leaves `page`.
export const sensorCards = (page: Page, options: Options = {}) => new Board(page, options).element;
