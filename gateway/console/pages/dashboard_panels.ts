// Shows one row of fleet_dashboards: a chart, latest values, or the result of a query.
import { Field, Value, anySql } from "../api";
import { optionsOf, subjectsOf } from "../chart_query";
import { Filter, axisOf, disputeWarning, fieldByNode, fieldsOf, withNames } from "../chart_sources";
import { periodAround, periodText } from "../counter";
import { labelsOfNode, loadGroups } from "../device_groups";
import { button, h, muted, placeholder, update } from "../dom";
import { ago, now } from "../fleet";
import { DAY, HOUR, MINUTE, SECOND, measuredAll, number, withLocalTimes } from "../format";
import { usesRange } from "../formula";
import { describe, stateName, valueText } from "../metadata";
import { Page } from "../page";
import { Panel } from "../panel";
import { Series } from "../series";
import { meets, parseTags } from "../tags";
import { changesViews } from "../views";
import { Pinned, ownWindow } from "./pin";
import { SqlResult, queryRows } from "./sql_result";
import { TimeWindow } from "./time_window";

// Formats the numbers of each unit together, so that different ones look different.
function textsOf(all: { value: Value; field: Field }[]) {
  const isAmount = ({ value, field }: typeof all[0]) =>
    typeof value === "number" && field.kind !== "direction" && !stateName(value, field);
  const byUnit = new Map([...new Set(all.map(each => each.field.unit))].map(unit => [unit,
    measuredAll(all.map(each => (each.field.unit === unit ? Number(each.value) : NaN)), unit)]));
  return all.map((each, index) =>
    (isAmount(each) ? byUnit.get(each.field.unit)![index] : valueText(each.value, each.field)));
}

// Returns the newest value of each series of a view. latest() knows no views.
async function lastComputed(field: Field, filter: Filter) {
  const series = new Series(), { stream, name } = field;
  // The last two days have the rows of most views. Others have few rows.
  for (const days of [2, 400]) {
    await series.load({ stream, fields: [name], ...filter }, [Math.round(now() - days * DAY), now()],
      days === 2 ? MINUTE : HOUR, { aggregate: "last" });
    if (series.sources.length) break;
  }
  return series.sources.map(source => {
    const { time, mean } = series.points(name, source).slice(-1)[0];
    return { ...source, field, value: mean as Value, time };
  });
}

function latestValues(life: Page, params: URLSearchParams, title: Node) {
  const [subject] = subjectsOf(params), { nodes, labels, where } = optionsOf(params);
  const list = h("ul", { class: "pinned-values", tabindex: 0 }), note = muted();

  async function seriesOf(field: Field, notes: Set<string>) {
    if (field.ofView) return lastComputed(field, { nodes, labels, where });
    const { rows, truncated, completeness } = await anySql<[string, string, Value, number]>(
      "SELECT node, tags, value, time / 1000 FROM latest(?, '*', 'stored') WHERE field = ?" +
      (nodes.length === 1 ? " AND node = ?" : ""),
      [field.stream, field.name, ...(nodes.length === 1 ? nodes : [])],
      { limit: 100_000, signal: life.signal });
    if (truncated) throw new Error("The stream has too many series for a panel of values.");
    if (labels.length) await loadGroups();
    if (completeness) notes.add(withLocalTimes(completeness.note));
    const own = await fieldByNode(field, rows.map(([node]) => node));
    return rows.map(([node, tags, value, time]) => ({ node, tags: parseTags(tags), value, time }))
      .filter(({ node, tags }) => meets(tags, where) && (!nodes.length || nodes.includes(node)))
      .filter(({ node }) => !labels.length || labelsOfNode(node).some(each => labels.includes(each)))
      .map(each => ({ ...each, field: describe(field.stream, each.node, each.tags, own(each.node)) }));
  }

  const load = life.task(async () => {
    const notes = new Set<string>(), fields = await fieldsOf(subject);
    const found = (await Promise.all(fields.map(field => seriesOf(field, notes)))).flat();
    const onAxis = found.filter(each => axisOf(each.field) === subject.axis);
    const all = withNames(onAxis.length ? onAxis : found), texts = textsOf(all);
    for (const { field } of all) notes.add(disputeWarning(field));
    list.style.setProperty("--across", String(Math.ceil(Math.sqrt(all.length))));
    update(list, all.map(({ name, value, time, field: { period } }, index) =>
      h("li", { class: now() - (period ? periodAround(time, period)[1] : time) > HOUR && "stale" },
        all.length > 1 && h("span", {}, name), h("b", { title: String(value) }, texts[index]),
        muted(period ? periodText(time, period) : ago(time)))));
    update(note, [!all.length && "No readings match.", ...notes].filter(Boolean).join(" "));
  }, 2 * SECOND);
  life.on("readings", load.soon);
  life.on("tables", tables => changesViews(tables) && load.soon());
  life.every(30 * SECOND, load.soon);
  return h("div", { class: "card pinned" }, h("h2", {}, title), life.errors, list, note);
}

// Another user wrote the statement, so it must never write with the rights of this one.
function queryResult(life: Page, { kind, title, query }: Pinned, window: TimeWindow) {
  const link = h("a", {}, title || "Query"), asChart = kind === "sql-chart", ranged = usesRange(query);
  const result = new SqlResult(title || "Query", window), note = muted();
  const load = life.task(async () => {
    link.href = `#/sql?${new URLSearchParams([["q", query], ...(ranged ? window.params : []),
      ...(asChart ? [["chart", ""]] : [])])}`;
    const range = ranged ? window.range : undefined;
    // After an error, the former rows would pass for those of the present range.
    const answer = await queryRows(query, asChart, window, life.signal, true).catch(error => {
      result.clear();
      update(note);
      throw error;
    });
    if (life.signal.aborted) return;
    result.show(answer, asChart, range);
    // A small panel may hide some rows, and nobody scrolls on a wall.
    update(note, kind === "sql" && answer.rows.length > 1 && `${number(answer.rows.length)} rows. `,
      answer.truncated && "Further rows are left out. ",
      withLocalTimes(answer.completeness?.note));
  }, 10 * SECOND);
  life.on("readings", load.soon);
  life.on("tables", load.soon);
  life.every(60 * SECOND, load.soon);
  if (ranged) window.changes.addEventListener("change", load.now, { signal: life.signal });
  life.signal.addEventListener("abort", () => result.clear());
  return h("div", { class: "card pinned" }, h("h2", {}, link), life.errors, result.element, note);
}

// Names the range that a chart keeps. After a zoom, a button returns to that range.
function rangeCaption(window: TimeWindow) {
  const element = muted(window.text), kept = new URLSearchParams(window.params);
  window.changes.addEventListener("change", () => update(element,
    `${new URLSearchParams(window.params)}` === `${kept}` ? window.text
      : button("Reset the zoom", () => window.read(kept))));
  return element;
}

// Returns the panel's element, which must go into the document at once. It ends with `life`.
export function panelOf(life: Page, pinned: Pinned, shared: TimeWindow): HTMLElement {
  const { kind, title, query } = pinned;
  if (kind === "sql" || kind === "sql-chart") return queryResult(life, pinned, shared);
  const params = new URLSearchParams(query), own = ownWindow(params), window = own ?? shared;
  for (const name of ["span", "end"]) params.delete(name);
  const link = h("a", {}, title || subjectsOf(params)[0].field || "Chart");
  const follow = () => (link.href = `#/explore?${new URLSearchParams([...params, ...window.params])}`);
  window.changes.addEventListener("change", follow, { signal: life.signal });
  follow();
  if (kind === "value") return latestValues(life, params, link);
  if (kind === "chart") {
    return new Panel(life, params, window,
      { title: link, coarse: true, buttons: own && rangeCaption(own) }).element;
  }
  return placeholder(title, `This version cannot show a panel of the kind \`${kind}\`.`);
}
