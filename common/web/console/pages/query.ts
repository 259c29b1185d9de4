// SQL: an editor with the names of streams and tables beside it, and the result.
import { Refusal, Rows, anySql, quoted, send, session, streams, tables } from "../api";
import { ask } from "../dialog";
import { button, download, fill, h, muted, table, toggle, update } from "../dom";
import { isGateway } from "../fleet";
import { SECOND, count, number, withLocalTimes } from "../format";
import { Page } from "../page";
import { pin } from "./pin";
import { SqlResult } from "./sql_result";
import { BUILT_IN } from "./tables";

// A dry run has no `changed`. It has a row for each row or definition that would change.
interface Written extends Partial<Rows> {
  changed?: number;
  correction?: { readings: number; counted_all: boolean; warning: string | null };
}

const CHANGES_SHOWN = 5;

const changesOf = ({ changed = 0, correction }: Written) => (!correction ? count(changed, "row")
  : `${correction.counted_all ? "" : "at least "}${count(correction.readings, "reading")}`);

function effectOf({ rows = [], truncated, correction }: Written) {
  const effect = correction ? `changes ${changesOf({ correction })}`
    : `makes ${truncated ? "at least " : ""}${count(rows.length, "change")}`;
  return [
    h("p", {},
      rows.length ? `It ${effect}, in every copy of the data.` : "It changes nothing now."),
    !!correction?.warning && h("p", {}, correction.warning),
    rows.length > 0 && table("Changes", ["Table", "Key", "Change"],
      rows.slice(0, CHANGES_SHOWN).map(row => row.map(String))),
    rows.length > CHANGES_SHOWN && muted(`These are the first ${CHANGES_SHOWN} changes.`),
  ];
}

// A tag or field gets a suffix if a built-in column has its name.
const columnOf = (table: string) => ({ name, type }: { name: string; type?: string }) => ({
  name: type === "tag" && /^(device|node)$/i.test(name) ? `${name}_tag`
    : table.startsWith("stream_") ? name.replace(/^(device|node|name|epoch|seq|row|time)$/i, "$1_2")
    : name.replace(/^(device|node|time)$/i, type === "tag" ? "$1_tag" : "$1_2"),
});

// The names that built-in tables have or may get. Such a stream has only the table `stream_NAME`.
const TAKEN = new RegExp("^((stream|sqlite|pragma|jsonb?|history|log)_.*|samples|series|latest|gaps|" +
  "anchors|anchored_spans|boot_spans|conflicts|forks|logs|meta|nodes|orphans|quarantine|" +
  "revocations|segments|streams)$", "i");

const inSql = (name: string) => (/^[a-z_]\w*$/i.test(name) ? name : quoted(name));

// Shows rows, with the controls that choose their form, save them and pin their query.
class Result {
  private readonly controls = h("div", { class: "row spread" });
  private readonly rows = new SqlResult("Result");
  readonly element = h("section", {}, this.controls, this.rows.element);
  private asChart = false;

  clear() {
    fill(this.controls);
    this.rows.clear();
  }

  // Without a `query`, as after RETURNING, there is nothing to pin.
  show(query: string, result: Rows) {
    const choice = (name: string, asChart: boolean) => toggle(name, this.asChart === asChart, () => {
      this.asChart = asChart;
      this.show(query, result);
    });
    fill(this.controls,
      h("div", { class: "joined" }, choice("Table", false), choice("Chart", true)),
      h("div", { class: "row" },
        query && session.may_write && isGateway() &&
          button("Pin", () => pin({ kind: this.asChart ? "sql-chart" : "sql", title: "", query })),
        button("Download CSV", () =>
          download(result.truncated ? "query-incomplete" : "query", [result.columns, ...result.rows]))));
    this.rows.show(result, this.asChart);
  }
}

export function query(page: Page) {
  const editor = h("textarea",
    { rows: 6, spellcheck: "false", autocapitalize: "off", "aria-label": "SQL statement" });
  const names = h("aside", { class: "card names", "aria-label": "Names" });
  const outcome = h("span", { class: "muted", role: "status" }), result = new Result();
  let running = false, listed = false;

  // A write runs dry first, so that the user can confirm what it changes.
  async function write(text: string) {
    const preview = /^\s*consensus\b/i.test(text) ? undefined
      : await send<Written>("POST", "v1/sql?dry_run=true", { sql: text });
    if (page.signal.aborted) return;
    update(outcome);
    ask({
      title: "Run this statement?", action: "Run the statement", danger: true,
      body: preview ? effectOf(preview) : h("p", {}, "This statement has no dry run."),
      async submit() {
        const written = await send<Written>("POST", "v1/sql", { sql: text });
        update(outcome, `${changesOf(written)} changed`);
        if (written.columns?.length) result.show("", written as Rows);
      },
    });
  }

  async function read(text: string) {
    const began = performance.now();
    const answer = await anySql(text, [], { signal: page.signal, readOnly: true });
    if (page.signal.aborted) return;
    const took = `${number(Math.round(performance.now() - began))} ms`;
    update(outcome, `${count(answer.rows.length, "row")} in ${took}`,
      answer.truncated && ". Further rows are left out; narrow the query",
      answer.completeness?.note && `. ${withLocalTimes(answer.completeness.note)}`);
    result.show(text, answer);
  }

  async function run() {
    if (running) return;
    running = true;
    const text = editor.value;
    page.remember([["q", text]]);
    result.clear();
    update(outcome, "Running…");
    await read(text)
      .catch((error: Refusal) => (error.reason === "writes" ? write(text) : Promise.reject(error)))
      .catch(error => update(outcome, h("span", { class: "error" }, error.message)));
    running = false;
  }

  const insert = (name: string) => button(name, () => {
    editor.setRangeText(inSql(name), editor.selectionStart, editor.selectionEnd, "end");
    editor.focus();
  });
  const entry = (name: string, columns: { name: string }[]) =>
    h("p", {}, h("b", {}, insert(name)), columns.map(column => insert(column.name)));

  const catalog = page.task(async () => {
    const allStreams = [...await streams()], allTables = [...await tables()];
    const shared = new Set(allTables.map(([name]) => name.toLowerCase()));
    const tableOf = (name: string) =>
      (TAKEN.test(name) || shared.has(name.toLowerCase()) ? `stream_${name}` : name);
    const first = allStreams[0] && inSql(tableOf(allStreams[0][0]));
    // A user who is in the editor may be about to type, and would append to the example.
    if (!listed && document.activeElement !== editor) {
      editor.value ||= first ? `SELECT * FROM ${first}('latest')` : "SELECT node, name FROM nodes";
    }
    listed = true;
    update(names,
      h("h2", {}, "Streams"), !allStreams.length && muted("None yet"),
      allStreams.map(([name, fields]) => entry(tableOf(name),
        [{ name: "time" }, { name: "device" }, ...fields.map(columnOf(tableOf(name)))])),
      allTables.length > 0 && h("h2", {}, "Tables"),
      allTables.map(([name, columns]) => entry(name, BUILT_IN.includes(name) ? [] : columns)),
      h("h2", {}, "Examples"),
      ["air('latest')", "air('1h')", "time >= '2026-03-01'", "time > now() - days(7)"]
        .map(text => h("code", {}, text)));
  }, 10 * SECOND);

  // Put SQL from the URL into the editor, but never run it unasked: a link could delete rows.
  editor.value = page.params.get("q") ?? localStorage.getItem("sql") ?? "";
  editor.oninput = () => localStorage.setItem("sql", editor.value);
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
  page.signal.addEventListener("abort", () => result.clear());
}
