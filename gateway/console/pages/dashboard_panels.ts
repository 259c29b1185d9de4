// Shows one row of fleet_dashboards: a chart, latest values, or the result of a query.
import { suggestedTitle } from "../chart_plan";
import { subjectsOf } from "../chart_query";
import { button, h, muted, placeholder, update } from "../dom";
import { SECOND, number } from "../format";
import { usesRange } from "../formula";
import { IN_SQL, noteOf } from "../notes";
import { Page } from "../page";
import { Panel } from "../panel";
import { Pinned, ownWindow } from "./pin";
import { SqlResult, queryRows } from "./sql_result";
import { tile } from "./tile";
import { TimeWindow } from "./time_window";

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
      noteOf(answer.completeness, IN_SQL));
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
// `onShow` learns the title that its names suggest, and the number of a tile's series.
export function panelOf(life: Page, pinned: Pinned, shared: TimeWindow,
  onShow: (suggested: string, series: number) => void): HTMLElement {
  const { kind, title, query } = pinned;
  if (kind === "sql" || kind === "sql-chart") return queryResult(life, pinned, shared);
  const params = new URLSearchParams(query), own = ownWindow(params), window = own ?? shared;
  for (const name of ["span", "end"]) params.delete(name);
  const link = h("a", {}, title || subjectsOf(params)[0].field || "Chart");
  const follow = () => (link.href = `#/explore?${new URLSearchParams([...params, ...window.params])}`);
  window.changes.addEventListener("change", follow, { signal: life.signal });
  follow();
  const named = (suggested: string, series = 0) => {
    update(link, title || suggested);
    onShow(suggested, series);
  };
  if (kind === "value") return tile(life, params, link, named);
  if (kind === "chart") {
    const panel: Panel = new Panel(life, params, window, { title: link, coarse: true, buttons: own && rangeCaption(own),
      onDraw: () => named(suggestedTitle(panel.lines, panel.field!, panel.options)) });
    return panel.element;
  }
  return placeholder(title, `This version cannot show a panel of the kind \`${kind}\`.`);
}
