// Shows one row of fleet_dashboards: a chart, latest values, or the result of a query.
import { Value, anySql, isTag } from "../api";
import { catalog, mayBeCorrected, optionsOf, subjectsOf } from "../chart_query";
import { h, muted, placeholder, update } from "../dom";
import { ago, nameOf, now } from "../fleet";
import { HOUR, SECOND, measured, number, withLocalTimes } from "../format";
import { Page } from "../page";
import { Panel } from "../panel";
import { inOrder, meets, namingKeys, parseTags } from "../tags";
import { Pinned } from "./pin";
import { SqlResult } from "./sql_result";
import { TimeWindow } from "./time_window";

const VALUES_SHOWN = 6;

function latestValues(life: Page, params: URLSearchParams, title: Node) {
  const [{ stream, field, others }] = subjectsOf(params), { nodes, where } = optionsOf(params);
  const list = h("ul", { class: "pinned-values" }), note = muted();

  async function seriesOf(name: string, notes: Set<string>) {
    const { rows, truncated, completeness } = await anySql<[string, string, Value, number]>(
      "SELECT node, tags, value, time / 1000 FROM latest(?, '*', 'stored') WHERE field = ?" +
      (nodes.length === 1 ? " AND node = ?" : ""),
      [name, field, ...(nodes.length === 1 ? nodes : [])],
      { limit: 100_000, signal: life.signal });
    if (truncated) throw new Error("The stream has too many series for a panel of values.");
    if (completeness) notes.add(withLocalTimes(completeness.note));
    return rows.map(([node, tags, value, time]) => ({ name, node, tags: parseTags(tags), value, time }))
      .filter(({ node, tags }) => meets(tags, where) && (!nodes.length || nodes.includes(node)));
  }

  const load = life.task(async () => {
    const about = (await catalog()).get(stream)?.find(each => each.name === field && !isTag(each));
    const notes = new Set<string>();
    const all = (await Promise.all([stream, ...others].map(name => seriesOf(name, notes)))).flat();
    const keys = namingKeys(all.map(each => each.tags));
    const several = (key: "name" | "node") => all.some(each => each[key] !== all[0][key]);
    const isSwitch = (value: Value) => about?.type === "bool" && (value === 0 || value === 1);
    const text = (value: Value) => (isSwitch(value) ? (value ? "on" : "off")
      : typeof value === "number" ? measured(value, about?.unit ?? "") : String(value));
    update(list, all.map(each => ({ ...each, label: all.length === 1 ? "" : [
      several("node") && nameOf(each.node), several("name") && each.name,
      ...keys.map(key => each.tags[key]),
    ].filter(Boolean).join(" · ") })).sort((a, b) => inOrder(a.label, b.label)).slice(0, VALUES_SHOWN)
      .map(({ label, value, time }) => h("li", { class: now() - time > HOUR && "stale" },
        label && h("span", {}, label), h("b", {}, text(value)), muted(ago(time)))));
    update(note, !all.length && "No readings match.",
      all.length > VALUES_SHOWN && `These are ${VALUES_SHOWN} of ${number(all.length)} series.`,
      [...notes].map(text => ` ${text}`));
  }, 2 * SECOND);
  life.on("readings", load.soon);
  life.on("tables", tables => mayBeCorrected(tables) && load.soon());
  life.every(30 * SECOND, load.soon);
  return h("div", { class: "card pinned" }, h("h2", {}, title), life.errors, list, note);
}

// Another user wrote the statement, so it must never write with the rights of this one.
function queryResult(life: Page, { kind, title, query }: Pinned, link: Node) {
  const result = new SqlResult(title || "Query"), note = muted();
  const load = life.task(async () => {
    const answer = await anySql(query, [], { signal: life.signal, readOnly: true });
    if (life.signal.aborted) return;
    result.show(answer, kind === "sql-chart");
    // A small panel may hide some rows, and nobody scrolls on a wall.
    update(note, kind === "sql" && answer.rows.length > 1 && `${number(answer.rows.length)} rows. `,
      answer.truncated && "Further rows are left out. ",
      withLocalTimes(answer.completeness?.note));
  }, 10 * SECOND);
  life.on("readings", load.soon);
  life.on("tables", load.soon);
  life.every(60 * SECOND, load.soon);
  life.signal.addEventListener("abort", () => result.clear());
  return h("div", { class: "card pinned" }, h("h2", {}, link), life.errors, result.element, note);
}

// Returns the panel's element, which must go into the document at once. It ends with `life`.
export function panelOf(life: Page, pinned: Pinned, window: TimeWindow): HTMLElement {
  const { kind, title, query } = pinned;
  if (kind === "sql" || kind === "sql-chart") {
    const href = `#/sql?${new URLSearchParams({ q: query })}`;
    return queryResult(life, pinned, h("a", { href }, title || "Query"));
  }
  const params = new URLSearchParams(query);
  for (const name of ["span", "end"]) params.delete(name);
  const link = h("a", {}, title || subjectsOf(params)[0].field || "Chart");
  const follow = () => (link.href = `#/explore?${new URLSearchParams([...params, ...window.params])}`);
  window.changes.addEventListener("change", follow, { signal: life.signal });
  follow();
  if (kind === "value") return latestValues(life, params, link);
  if (kind === "chart") return new Panel(life, params, window, { title: link, coarse: true }).element;
  return placeholder(title, `This version cannot show a panel of the kind \`${kind}\`.`);
}
