// SQL: an editor with the names of streams and tables beside it, and the result.
import { Refusal, Rows, quoted, send, session, sql, streams, tables } from "../api";
import { ask } from "../dialog";
import { button, fill, h, muted, table, toggle, update } from "../dom";
import { downloadCsv } from "../download";
import { DAY, SECOND, count, number, withLocalTimes } from "../format";
import { localZone, usesRange } from "../formula";
import { IN_SQL, noteOf } from "../notes";
import { Page } from "../page";
import { Range } from "../series";
import { usersOf, views } from "../views";
import { devicesWithoutTables } from "./devices_without_tables";
import { pin } from "./pin";
import { sentence } from "./rule_preview";
import { saveView } from "./save_view";
import { SqlResult, queryRows } from "./sql_result";
import { BUILT_IN } from "./tables";
import { TimeWindow } from "./time_window";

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
      rows.slice(0, CHANGES_SHOWN).map(row => row.map(String).map(text => (correction ? withLocalTimes(text) : text)))),
    rows.length > CHANGES_SHOWN && muted(`These are the first ${CHANGES_SHOWN} changes.`),
  ];
}

// Returns the views that statements drop, and do not create again.
function droppedViews(text: string) {
  const verbs = [...text.matchAll(/\b(drop|create)\s+view\s+(?:if\s+(?:not\s+)?exists\s+)?["`[]?(\w+)/gi)];
  const last = new Map(verbs.map(([, verb, name]) => [name.toLowerCase(), verb.toLowerCase()]));
  return [...last.keys()].filter(name => last.get(name) === "drop");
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

// The keywords that SQLite takes for a name only in quotes.
const RESERVED = new RegExp("^(add|all|alter|and|as|autoincrement|between|case|cast|check|collate|commit|" +
  "constraint|create|default|deferrable|delete|distinct|drop|else|escape|except|exists|foreign|from|" +
  "group|having|in|index|insert|intersect|into|is|isnull|join|limit|not|nothing|notnull|null|on|or|" +
  "order|primary|raise|references|returning|select|set|table|then|to|transaction|union|unique|update|" +
  "using|values|when|where)$", "i");

const inSql = (name: string) => (/^[a-z_]\w*$/i.test(name) && !RESERVED.test(name) ? name : quoted(name));

// Shows rows, with the controls that choose their form, save them and pin their query.
class Result {
  private readonly controls = h("div", { class: "row spread" });
  private readonly rows: SqlResult;
  readonly element: HTMLElement;

  constructor(window: TimeWindow, public asChart: boolean) {
    this.rows = new SqlResult("Result", window);
    this.element = h("section", {}, this.controls, this.rows.element);
  }

  clear() {
    fill(this.controls);
    this.rows.clear();
  }

  // Without a `query`, as after RETURNING, there is nothing to pin, save or download.
  show(query: string, result: Rows, range?: Range) {
    const choice = (name: string, asChart: boolean) => toggle(name, this.asChart === asChart, () => {
      this.asChart = asChart;
      this.show(query, result, range);
    });
    fill(this.controls,
      h("div", { class: "joined" }, choice("Table", false), choice("Chart", true)),
      h("div", { class: "row" },
        query && session.may_write &&
          button("Pin", () => pin({ kind: this.asChart ? "sql-chart" : "sql", title: "", query })),
        query && session.may_write && button("Save as a view", () => saveView(query, result)),
        query && button("Download CSV", () => downloadCsv("query", { sql: query,
          ...range && { from: Math.round(range[0]) * 1000, to: Math.round(range[1]) * 1000 } }))));
    this.rows.show(result, this.asChart, range);
  }
}

export function query(page: Page) {
  const editor = h("textarea",
    { rows: 6, spellcheck: "false", autocapitalize: "off", "aria-label": "SQL statement" });
  const names = h("aside", { class: "card names", "aria-label": "Names" });
  const outcome = h("span", { class: "muted", role: "status" });
  const times = h("div", { class: "row" });
  let running = false, listed = false;
  let shown = "", reading = new AbortController();  // the query of the result, and its request

  // A new range repeats the query of the result, and never a statement that is only in the editor.
  const window = new TimeWindow(new URLSearchParams([...page.params, ["span", String(DAY)]]), () => {
    showTimes();
    if (usesRange(shown)) read(shown).catch(fail);
  });
  const result = new Result(window, page.params.has("chart"));
  let madeTable = false;
  const lacking = devicesWithoutTables(page, () => madeTable);

  function showTimes() {
    times.hidden = !usesRange(editor.value) && !usesRange(shown);
    update(times, !times.hidden && window.controls());
  }

  function fail(error: Error) {
    result.clear();
    update(outcome, h("span", { class: "error" }, sentence(error.message)));
  }

  // A write runs dry first, so that the user can confirm what it changes.
  async function write(text: string) {
    const body = { sql: text, timezone: localZone() };
    const preview = /^\s*consensus\b/i.test(text) ? undefined
      : await send<Written>("POST", "v1/sql?dry_run=true", body);
    const users = await Promise.all(droppedViews(text).map(usersOf));
    if (page.signal.aborted) return;
    update(outcome);
    ask({
      title: "Run this statement?", action: "Run the statement", danger: true,
      body: [preview ? effectOf(preview) : h("p", {}, "This statement has no dry run."),
        users.filter(Boolean).map(each => h("p", {}, each))],
      async submit() {
        // The dialog has shown the warning of a rename that may change alerts.
        const path = preview?.correction?.warning ? "v1/sql?confirm=true" : "v1/sql";
        const before = await tables();
        const written = await send<Written>("POST", path, body);
        page.attempt("tables", async () => {
          madeTable ||= [...(await tables()).keys()].some(name => !before.has(name));
          lacking.refresh();
        });
        update(outcome, `${changesOf(written)} changed`);
        if (written.columns?.length) result.show("", written as Rows);
      },
    });
  }

  async function read(text: string) {
    reading.abort();
    const began = performance.now(), { signal } = (reading = new AbortController());
    const range = usesRange(text) ? window.range : undefined;
    page.remember([["q", text], ...(range ? window.params : []), ...(result.asChart ? [["chart", ""]] : [])]);
    const answer = await queryRows(text, Boolean(range), window, signal)
      .catch(error => (signal.aborted ? undefined : Promise.reject(error)));
    if (!answer || signal.aborted) return;
    shown = text;
    const took = `${number(Math.round(performance.now() - began))} ms`;
    const note = noteOf(answer.completeness, IN_SQL);
    update(outcome, `${count(answer.rows.length, "row")} in ${took}`,
      answer.truncated && ". Further rows are left out; narrow the query",
      note && `. ${note}`);
    result.show(text, answer, range);
  }

  async function run() {
    if (running) return;
    running = true;
    const text = editor.value;
    shown = "";
    showTimes();
    result.clear();
    update(outcome, "Running…");
    await read(text)
      .catch((error: Refusal) => (error.reason === "writes" ? write(text) : Promise.reject(error)))
      .catch(fail);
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
    const computed = await views(), allViews = [...computed.values()];
    const { rows: saved } = await sql<[string]>(
      "SELECT name FROM temp.sqlite_schema WHERE type = 'view' AND name NOT IN ('nodes', 'orphans') ORDER BY name");
    const otherViews = saved.flat().filter(name => !computed.has(name));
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
      allViews.length > 0 && h("h2", {}, "Computed values"),
      allViews.map(({ name, columns }) => entry(name, [{ name: "time" }, ...columns])),
      otherViews.length > 0 && h("h2", {}, "Views"),
      otherViews.map(name => entry(name, [])),
      allTables.length > 0 && h("h2", {}, "Tables"),
      allTables.map(([name, columns]) => entry(name, BUILT_IN.includes(name) ? [] : columns)),
      h("h2", {}, "Examples"),
      ["air('latest')", "air('1h')", "time >= '2026-03-01'", "time > now() - days(7)",
        "time BETWEEN :from AND :to"]
        .map(text => h("code", {}, text)));
  }, 10 * SECOND);

  // Put SQL from the URL into the editor, but never run it unasked: a link could delete rows.
  editor.value = page.params.get("q") ?? localStorage.getItem("sql") ?? "";
  editor.oninput = () => {
    localStorage.setItem("sql", editor.value);
    showTimes();
  };
  showTimes();
  editor.onkeydown = event => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) run();
  };
  fill(page.root, h("h1", {}, "SQL"), h("div", { class: "workbench" },
    h("section", {}, editor, times,
      h("div", { class: "row" },
        button("Run", run, { class: "primary", title: "Ctrl+Enter" }), outcome),
      lacking.element, result.element),
    names));
  page.on("readings", catalog.soon);
  page.on("tables", changed => changed.includes("sqlite_schema") && catalog.now());
  page.signal.addEventListener("abort", () => {
    reading.abort();
    result.clear();
  });
}
