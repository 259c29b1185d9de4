// SQL: an editor with the names of streams and tables beside it, and the result.
import { Rows, Value, anySql, quoted, streams, tables } from "../api";
import { Chart, LINES_MAX, Line } from "../chart";
import { button, download, fill, h, muted, table, toggle, update } from "../dom";
import { SECOND, count, moment, number } from "../format";
import { Page } from "../page";
import { Point } from "../series";

const ROWS_SHOWN = 500;
let draft = "";  // the editor's text, kept while the user visits other pages

const isTime = (column: string) => /(^|_)time$|^(min|max)\(time\)$/.test(column);

function cell(value: Value, column: string) {
  if (value === null) return muted("NULL");
  const time = isTime(column) && typeof value === "number" && value > 1e14;
  return time ? moment(value / 1000, true) : String(value);
}

// Turns a query's result into chart lines: one for each numeric column and each distinct
// combination of values in the text columns.
function linesOf({ columns, rows }: Rows): Line[] {
  const at = columns.findIndex(isTime);
  const skipped = ["epoch", "seq", "row", columns.includes("name") && "node"];
  const used = [...columns.keys()]
    .filter(index => index !== at && !skipped.includes(columns[index]));
  const lines = new Map<string, Point[]>();
  for (const row of rows) {
    const time = row[at];
    const labels = used.map(index => row[index]).filter(value => typeof value === "string");
    for (const index of used) {
      const mean = row[index], name = [...labels, columns[index]].join(" ");
      if (typeof time !== "number" || typeof mean !== "number") continue;
      if (!lines.has(name)) lines.set(name, []);
      lines.get(name)!
        .push({ time: Math.floor(time / 1000), count: 1, mean, min: mean, max: mean });
    }
  }
  return [...lines].map(([name, points]) =>
    ({ name, points: points.sort((a, b) => a.time - b.time) }));
}

// Shows rows as a table or as a chart.
class Result {
  readonly element = h("section");
  private chart?: Chart;
  private asChart = false;

  clear() {
    this.chart?.destroy();
    fill(this.element);
  }

  show(result: Rows) {
    const { columns, rows } = result, lines = linesOf(result);
    const choice = (name: string, asChart: boolean) =>
      toggle(name, this.asChart === asChart, () => { this.asChart = asChart; this.show(result); });
    this.chart?.destroy();
    this.chart = this.asChart && lines.length
      ? new Chart({ name: "Result", type: "double", unit: "" }) : undefined;
    fill(this.element,
      h("div", { class: "row spread" },
        h("div", { class: "joined" }, choice("Table", false), choice("Chart", true)),
        button("Download CSV", () => download(result.truncated ? "query-incomplete" : "query", [columns, ...rows]))),
      this.asChart ? [
        this.chart?.element ?? muted("A chart needs a column named time, and one with numbers."),
        lines.length > LINES_MAX && muted(`The chart has ${LINES_MAX} of ${lines.length} lines.`),
      ] : [
        table("Result", columns, rows.slice(0, ROWS_SHOWN)
          .map(row => row.map((value, index) => cell(value, columns[index])))),
        rows.length > ROWS_SHOWN && muted(`These are the first ${ROWS_SHOWN}; the CSV has ${rows.length}.`),
      ]);
    const drawn = lines.slice(0, LINES_MAX);
    const ends = drawn.flatMap(({ points }) => [points[0].time, points[points.length - 1].time]);
    this.chart?.draw(drawn, [Math.min(...ends), Math.max(...ends) + 1]);
  }
}

export function query(page: Page) {
  const editor = h("textarea",
    { rows: 6, spellcheck: "false", autocapitalize: "off", "aria-label": "SQL statement" });
  const names = h("aside", { class: "card names", "aria-label": "Names" });
  const outcome = h("span", { class: "muted", role: "status" }), result = new Result();
  let running = false, listed = false;

  async function run() {
    if (running) return;
    running = true;
    page.remember([["q", editor.value]]);
    result.clear();
    update(outcome, "Running…");
    const began = performance.now();
    try {
      const answer = await anySql(editor.value, [], { signal: page.signal });
      const took = `${number(Math.round(performance.now() - began))} ms`;
      if (answer.changed !== undefined) update(outcome, `${count(answer.changed, "row")} changed`);
      else if (!page.signal.aborted) {
        update(outcome, `${count(answer.rows.length, "row")} in ${took}`,
          answer.truncated && ". The node left out further rows; narrow the query.");
        result.show(answer);
      }
    } catch (error) {
      update(outcome, h("span", { class: "error" }, (error as Error).message));
    }
    running = false;
  }

  const insert = (name: string) => button(name, () => {
    const text = /^[a-z_]\w*$/i.test(name) ? name : quoted(name);
    editor.setRangeText(text, editor.selectionStart, editor.selectionEnd, "end");
    editor.focus();
  });
  const entry = (name: string, columns: { name: string }[]) =>
    h("p", {}, h("b", {}, insert(name)), columns.map(column => insert(column.name)));

  const catalog = page.task(async () => {
    const allStreams = [...await streams()], allTables = [...await tables()];
    const first = allStreams[0]?.[0].replaceAll("'", "''");
    if (!listed) {
      editor.value ||= first ? `SELECT time, name, tags, field, value\nFROM latest('${first}')`
        : "SELECT node, name FROM nodes";
    }
    listed = true;
    update(names,
      h("h2", {}, "Streams"), !allStreams.length && muted("None yet"),
      allStreams.map(([name, fields]) =>
        entry(`stream_${name}`, [{ name: "time" }, { name: "name" }, ...fields])),
      allTables.length > 0 && h("h2", {}, "Tables"),
      allTables.map(([name, columns]) => entry(name, columns)),
      h("h2", {}, "Functions"),
      ["latest('stream')", "series('stream', 'field', '1h')", "now() - days(7)"]
        .map(text => h("code", {}, text)));
  }, 10 * SECOND);

  // Put SQL from the URL into the editor, but never run it unasked: a link could delete rows.
  editor.value = page.params.get("q") ?? draft;
  editor.onkeydown = event => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) run();
  };
  fill(page.root, h("h1", {}, "SQL"), h("div", { class: "workbench" },
    h("section", {}, editor,
      h("div", { class: "row" },
        button("Run", run, { class: "primary", title: "Ctrl+Enter" }), outcome),
      result.element),
    names));
  page.on("readings", catalog.soon);
  page.on("tables", changed => changed.includes("sqlite_schema") && catalog.now());
  page.signal.addEventListener("abort", () => { draft = editor.value; result.clear(); });
}
