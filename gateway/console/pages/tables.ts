// Tables: the rows of a replicated table, and its conflicts.
import { Column, quoted, session, sql, tables } from "../api";
import { button, fill, h, muted, placeholder, table, update } from "../dom";
import { linkTo } from "../fleet";
import { count, moment, number } from "../format";
import { Page } from "../page";
import { devicesWithoutTables } from "./devices_without_tables";
import { editRow, textOf } from "./row_editor";

const PAGE_ROWS = 50, CONFLICTS_SHOWN = 20;
// The built-in tables have pages of their own, so they get a tab only by a link.
export const BUILT_IN = ["alerts", "commands", "corrections", "dashboards", "labels", "metadata",
  "names", "replacements", "retention", "rollouts", "rules", "settings", "silences",
].map(name => `fleet_${name}`);

const show = (literal: string) => (literal === "NULL" ? muted("NULL") : textOf(literal));

async function conflictsOf(name: string) {
  type Side = [value: string, node: string, time: number];
  const { rows } = await sql<[number, string, string, ...Side, ...Side]>(`
    SELECT count(*) OVER (), row, "column", quote(kept), kept_node, kept_time / 1000,
      quote(lost), lost_node, lost_time / 1000
    FROM tables.conflicts WHERE "table" = ? ORDER BY id DESC LIMIT ${CONFLICTS_SHOWN}`, name);
  // Shows one of two conflicting values. In tables that resolve conflicts by version number, `time`
  // holds that small number, so it is not shown as a date.
  const side = (kind: string, [value, node, time]: Side) =>
    h("p", { class: `side ${kind}` }, h("b", {}, show(value)), " ",
      muted(linkTo(node), time > 1e9 && `, ${moment(time)}`));
  return rows.length > 0 && [
    h("h2", {}, "Conflicts ",
      muted(rows[0][0] > rows.length && `the newest ${rows.length} of `, number(rows[0][0]))),
    muted("Two devices changed these values without seeing each other's change."),
    table("Conflicts", ["Row", "Column", "Kept", "Lost"], rows.map(row => [row[1], row[2],
      side("kept", row.slice(3, 6) as Side), side("lost", row.slice(6) as Side)])),
  ];
}

// Returns one page of the rows that contain `text`, and the number of all such rows.
async function rowsOf(name: string, columns: Column[], text: string, offset: number) {
  const names = columns.map(column => quoted(column.name));
  const found = names.map(column => `instr(lower(${column}), lower(?1))`).join(" OR ");
  const from = `FROM tables.${quoted(name)} ${text && `WHERE ${found}`}`;
  const params = text ? [text] : [];
  const { rows } = await sql<string[]>(`SELECT ${names.map(column => `quote(${column})`)} ${from}
    ORDER BY ${names.filter((_, index) => columns[index].key)}
    LIMIT ${PAGE_ROWS} OFFSET ${offset}`, ...params);
  return { rows, total: (await sql<number[]>(`SELECT count(*) ${from}`, ...params)).rows[0][0] };
}

export function browse(page: Page) {
  const tabs = h("nav", { class: "row tabs", "aria-label": "Tables" });
  const search = h("input",
    { type: "search", placeholder: "Find rows", "aria-label": "Find rows" });
  const list = h("section"), conflicts = h("section", { class: "stacked" });
  let name = page.params.get("table") ?? "", columns: Column[] = [], offset = 0;
  // Edits of built-in tables would skip the checks of their own pages.
  const editable = session.may_write && !BUILT_IN.includes(name);
  const toolbar = h("div", { class: "row spread", hidden: true }, search,
    editable && button("Add row", () => editRow(name, columns), { class: "primary" }));

  function turnTo(row: number) {
    offset = row;
    load.now();
  }

  const load = page.task(async () => {
    const all = await tables();
    name ||= [...all.keys()][0] ?? "";
    columns = all.get(name) ?? [];
    toolbar.hidden = !columns.length;
    const shown = [...all.keys()].filter(each => each === name || !BUILT_IN.includes(each));
    update(tabs, shown.map(each =>
      h("a", { href: `#/tables?table=${each}`, "aria-current": each === name && "page" }, each)));
    if (!columns.length) {
      return update(list, all.size ? placeholder(`There is no table ${name}`)
        : placeholder("This device keeps no tables", "Add `[tables]` to its configuration."));
    }
    const { rows, total } = await rowsOf(name, columns, search.value, offset);
    if (!rows.length && offset) return turnTo(0);
    const edit = (row: string[]) => button("Edit", () => editRow(name, columns, row),
      { "aria-label": `Edit ${row.filter((_, index) => columns[index].key).map(textOf)}` });
    update(list,
      table(name, [...columns.map(column => column.name), ...(editable ? ["Action"] : [])],
        rows.map(row => [...row.map(show), ...(editable ? [edit(row)] : [])])),
      h("div", { class: "row" },
        total > PAGE_ROWS && [
          button("Previous", () => turnTo(Math.max(0, offset - PAGE_ROWS)), { disabled: !offset }),
          button("Next", () => turnTo(offset + PAGE_ROWS),
            { disabled: offset + PAGE_ROWS >= total })],
        muted(total > PAGE_ROWS && `${number(offset + 1)} to ${number(offset + rows.length)} of `,
          count(total, "row"))),
      !total && !search.value && shown.length === 1 && name === "kv" &&
        placeholder("Tables hold what is not a reading", "They keep limits, places or notes, " +
          "which queries and rules can use. `CREATE TABLE` on the page SQL makes another one."));
    update(conflicts, await conflictsOf(name));
  });

  search.oninput = () => turnTo(0);
  fill(page.root, h("h1", {}, "Tables"), devicesWithoutTables(page).element, tabs, toolbar, list, conflicts);
  page.on("tables", load.soon);
}
