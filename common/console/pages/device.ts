// A device: its problems, its latest values, and the facts that it reports about itself.
import { Field, Value, isNumeric, quoted, request, sql, streams } from "../api";
import { sparkline } from "../chart";
import { Child, fill, h, muted, placeholder, update } from "../dom";
import { CONDITIONS, Status, ago, members, nameOf, now, status } from "../fleet";
import { HOUR, MINUTE, SECOND, bytes, count, duration, measured, moment } from "../format";
import { Page } from "../page";
import { Range, Series, bucketFor } from "../series";
import { problemList } from "./home";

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

// Shows the latest values of one stream as cards. Updates keep the cards' elements, because
// replacing an element during a click would lose that click.
class StreamValues {
  readonly element: HTMLElement;
  readonly series = new Series();
  private readonly age = muted();
  private readonly cards: HTMLElement[];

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
    const { rows } = await sql<[string, Value, number]>(
      "SELECT field, value, time / 1000 FROM latest(?) WHERE node = ?", stream, node);
    const last = Math.max(0, ...rows.map(row => row[2]));
    const fields = this.fields.filter(isNumeric).map(field => field.name);
    const selection = { stream, fields, nodes: [node] }, end = Math.min(last, now() + HOUR);
    try {
      if (!last || !fields.length) return;
      await this.series.load(selection, [end - HOUR, end], bucketFor(HOUR, 360, selection));
    } finally {
      this.show(rows, last);
    }
  }

  private show(rows: [string, Value, number][], last: number) {
    update(this.age, last ? ago(last) : "no readings with a known time");
    this.fields.forEach((field, index) => {
      const latest = rows.find(row => row[0] === field.name);
      const points = this.series.points(field.name, this.node);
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
