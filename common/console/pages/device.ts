// A device: its problems, its latest values, and the facts that it reports about itself.
import { Field, Value, anySql, isNumeric, isTag, quoted, request, streams } from "../api";
import { sparkline } from "../chart";
import { Child, button, fill, h, muted, placeholder, table, update } from "../dom";
import { CONDITIONS, Status, ago, members, nameOf, now, status } from "../fleet";
import { HOUR, MINUTE, SECOND, bytes, count, duration, measured, moment, number } from "../format";
import { Page } from "../page";
import { Range, Series, bucketFor } from "../series";
import { inOrder, parseTags, tagsText } from "../tags";
import { problemList } from "../problems";

interface Log {
  head: number; missing_entries: number; unacked_entries: number; lost_readings: number;
}
interface Report {
  node: string; logs: Log[]; last_seen_us: number; certified_until_us: number;
  protocol: string | null; capabilities: string[] | null;
  clock_synchronised: boolean | null; clock_skew_seconds: number | null;
  storage: { log_bytes: number; free_bytes: number } | null;
  readings_refused: number; failing_inputs: string[];
}

type Latest = [field: string, value: Value, time: number, tags: string];

const SERIES_AT_FIRST = 100;
const UNKNOWN = "Not reported yet";
const total = (report: Report, key: keyof Log) =>
  report.logs.reduce((sum, log) => sum + Number(log[key]), 0);

// Shows how many log entries still wait to be replicated. `peak` is the highest such number since
// the backlog began.
function backlog(report: Report, peak: number): Child {
  const entries = (amount: number) => count(amount, "entry", "entries");
  const missing = total(report, "missing_entries");
  if (report.node === status.self && members.get(report.node)?.role === "agent") {
    return `${entries(total(report, "unacked_entries"))} not yet confirmed by a gateway`;
  }
  if (!missing) {
    return members.get(report.node)?.condition === "offline" ? "Unknown while offline" : "None";
  }
  return [`${entries(missing)} missing`,
    h("progress", { max: peak, value: peak - missing, "aria-label": "Backlog received" })];
}

function clock({ clock_synchronised: synchronised, clock_skew_seconds: skew }: Report) {
  if (!synchronised) return synchronised === null ? UNKNOWN : "Not synchronised";
  if (!skew || Math.abs(skew) < 1) return "Synchronised";
  return `${duration(Math.round(Math.abs(skew)) * SECOND)} ${skew > 0 ? "ahead" : "behind"}`;
}

function facts(report: Report, peak: number) {
  const { storage, readings_refused: refused, certified_until_us: until } = report;
  const lost = total(report, "lost_readings");
  const program = report.capabilities?.find(each => each.startsWith("dunlin/"));
  const failing = [...report.failing_inputs, refused && `${count(refused, "reading")} failed`];
  return Object.entries<Child>({
    "Last heard": report.last_seen_us ? ago(report.last_seen_us / 1000) : "Never",
    "Backlog": backlog(report, peak),
    "Losses": lost ? count(lost, "reading") : "None",
    "Failing inputs": failing.filter(Boolean).join(", ") || "None reported",
    "Clock": clock(report),
    "Certificate": until ? `Valid until ${moment(until / 1000).slice(0, 10)}` : "None known",
    "Storage": storage?.log_bytes
      ? `${bytes(Number(storage.log_bytes))} used, ${bytes(Number(storage.free_bytes))} free`
      : UNKNOWN,
    "Versions": report.protocol
      ? `Dunlin ${program?.split("/")[1] ?? "(unknown)"}, protocol ${report.protocol}` : UNKNOWN,
    "Id": h("code", {}, report.node),
  }).map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)));
}

function valueText(field: Field, value: Value) {
  if (field.type === "bool") return value ? "on" : "off";
  return typeof value === "number" ? measured(value, field.unit) : String(value);
}

// Returns the address of a field's chart, or for a text field that of a query for its history.
function linkOf(field: Field, node: string) {
  const { stream, name } = field;
  if (isNumeric(field)) return `#/readings?${new URLSearchParams({ stream, field: name, node })}`;
  const q = `SELECT time, ${quoted(name)} FROM ${quoted(`stream_${stream}`)}
WHERE node = '${node}' ORDER BY time DESC LIMIT 100`;
  return `#/sql?${new URLSearchParams({ q })}`;
}

// Shows the latest values of a stream with tags, with a row for each series.
class SeriesTable {
  private readonly search = h("input",
    { type: "search", placeholder: "Find a series", "aria-label": "Find a series" });
  private readonly list = h("div");
  private readonly footer = h("p", { class: "row" });
  readonly element = h("div", { class: "page" }, this.search, this.list, this.footer);
  private series: { text: string; rows: Latest[] }[] = [];
  private truncated = false;
  private all = false;

  constructor(private node: string, private stream: string, private fields: Field[]) {
    this.search.oninput = () => this.draw();
  }

  show(rows: Latest[], truncated: boolean) {
    const byTags = new Map<string, Latest[]>();
    for (const row of rows) byTags.set(row[3], [...byTags.get(row[3]) ?? [], row]);
    this.series = [...byTags].map(([tags, rows]) => ({ text: tagsText(parseTags(tags)), rows }))
      .sort((a, b) => inOrder(a.text, b.text));
    this.truncated = truncated;
    this.draw();
  }

  private link(text: string, json: string) {
    const tags = parseTags(json);
    const keys = new Set([...this.fields.filter(isTag).map(tag => tag.name), ...Object.keys(tags)]);
    const params = new URLSearchParams([["stream", this.stream], ["node", this.node],
      ...[...keys].map(key => [`tag.${key}`, tags[key] ?? ""])]);
    const label = text || "(no tags)";
    return this.fields.some(isNumeric) ? h("a", { href: `#/readings?${params}` }, label) : label;
  }

  private draw() {
    const wanted = this.search.value.trim().toLowerCase();
    const found = this.series.filter(({ text }) => text.toLowerCase().includes(wanted));
    const shown = this.all ? found : found.slice(0, SERIES_AT_FIRST);
    const fields = this.fields.filter(field => !isTag(field));
    update(this.list, table(this.stream, ["series", ...fields.map(field => field.name), "last reading"],
      shown.map(({ text, rows }) => [this.link(text, rows[0][3]), ...fields.map(field => {
        const latest = rows.find(row => row[0] === field.name);
        return latest ? valueText(field, latest[1]) : "–";
      }), ago(Math.max(...rows.map(row => row[2])))])));
    update(this.footer, shown.length < found.length && [
      muted(`These are ${shown.length} of ${number(found.length)} series.`),
      button("Show all", () => { this.all = true; this.draw(); }),
    ], this.truncated && muted("The stream has too many series to list them all. SQL finds the others."));
  }
}

// Shows the latest values of one stream as cards. Updates keep the cards' elements, because
// replacing an element during a click would lose that click.
class StreamValues {
  readonly element: HTMLElement;
  readonly series = new Series();
  private readonly age = muted();
  private readonly cards: HTMLElement[];
  private table?: SeriesTable;

  constructor(private node: string, private stream: string, readonly fields: Field[]) {
    this.cards = fields.map(field => h("a", {
      class: "card value",
      href: linkOf(field, node),
    }));
    this.element = h("section", {},
      h("h2", {}, stream, " ", this.age), h("div", { class: "values" }, this.cards));
  }

  async load() {
    const { node, stream } = this;
    const { rows, truncated } = await anySql<Latest>(
      "SELECT field, value, time / 1000, tags FROM latest(?) WHERE node = ?", [stream, node],
      { limit: 50_000 });
    const last = rows.reduce((newest, row) => Math.max(newest, row[2]), 0);
    update(this.age, last ? ago(last) : "no readings with a known time");
    if (this.table || this.fields.some(isTag) || rows.some(row => row[3] !== "{}")) {
      if (!this.table) {
        this.table = new SeriesTable(node, stream, this.fields);
        this.element.lastElementChild!.replaceWith(this.table.element);
      }
      return this.table.show(rows, truncated);
    }
    const fields = this.fields.filter(isNumeric).map(field => field.name);
    const selection = { stream, fields, nodes: [node] }, end = Math.min(last, now() + HOUR);
    try {
      if (!last || !fields.length) return;
      await this.series.load(selection, [end - HOUR, end], bucketFor(HOUR, 360, fields.length));
    } finally {
      this.show(rows, last);
    }
  }

  private show(rows: Latest[], last: number) {
    this.fields.forEach((field, index) => {
      const latest = rows.find(row => row[0] === field.name);
      const points = this.series.points(field.name, { node: this.node, tags: {} });
      const range: Range = [Math.min(points[0]?.time ?? last, last - MINUTE), last];
      update(this.cards[index], muted(field.name), " ",
        h("b", {}, latest ? valueText(field, latest[1]) : "–"), sparkline(points, range));
    });
  }
}

export function device(page: Page) {
  const id = page.params.get("id") ?? "";
  if (!members.has(id)) {
    return fill(page.root, h("h1", {}, "Unknown device"),
      placeholder("This node has not heard of the device", "Ask a gateway of the device's cell."));
  }
  const title = h("div", { class: "row" }), problems = h("section");
  const values = h("div", { class: "page" }), details = h("dl", { class: "card facts" });
  const shown = new Map<string, StreamValues>();
  let peak = 0;

  const state = page.task(async () => {
    const { condition, role, cell } = members.get(id)!;
    update(title, h("h1", {}, nameOf(id)),
      h("span", { class: `badge ${condition}` }, CONDITIONS[condition]),
      muted(role, cell && ` in cell ${cell}`));
    const { nodes: [report] } = await request<{ nodes: Report[] }>("GET", `v1/nodes?node=${id}`);
    const missing = total(report, "missing_entries");
    peak = missing && Math.max(peak, missing);
    update(details, facts(report, peak));
    const known = status.problems.length === status.problems_total ? status
      : await request<Status>("GET", `v1/status?node=${id}`);
    update(problems, problemList(known.problems.filter(problem => problem.node === id)));
  }, SECOND);

  const latest = page.task(async () => {
    for (const [stream, fields] of await streams(id)) {
      if (page.signal.aborted) return;
      if (JSON.stringify(shown.get(stream)?.fields) !== JSON.stringify(fields)) {
        shown.set(stream, new StreamValues(id, stream, fields));
        fill(values, [...shown.values()].map(each => each.element));
      }
      await page.attempt(stream, () => shown.get(stream)!.load());
    }
  }, SECOND / 2);

  document.title = `${nameOf(id)} · Dunlin`;
  fill(page.root, title, problems, values, h("section", {}, h("h2", {}, "Details"), details));
  page.on("nodes", ({ nodes }) => nodes.some(([node]) => node === id) && state.soon());
  page.on("readings", event => {
    shown.forEach(each => each.series.outdate(event, [id]));
    if (id in event || "*" in event) latest.soon();
  });
  page.every(10 * SECOND, () => { state.soon(); latest.soon(); });
}
