// Edits one row of a table in a dialog. Values are SQL literals, as SQLite's quote() writes them,
// because JSON would round large integers and could not tell blobs from text.
import { Column, quoted, sql } from "../api";
import { button, h, muted, update } from "../dom";

// Converts an SQL literal to the text that the editor shows. NULL becomes an empty text.
export function textOf(literal: string) {
  if (literal === "NULL") return "";
  if (literal.startsWith("'")) return literal.slice(1, -1).replaceAll("''", "'");
  return /^-?\d\.\d{16,}e/.test(literal) ? String(Number(literal)) : literal;
}

const inQuotes = (text: string) => `'${text.replaceAll("'", "''")}'`;

// Returns the literal for a text that the user typed in place of the literal `before`.
function literalOf(text: string, { type }: Column, before: string) {
  if (text === "") return "NULL";
  const isText = type === "TEXT" || (type === "ANY" && before.startsWith("'"));
  const plain = /^([-+]?(?!0\d)(\d+\.?\d*|\.\d+)(e[-+]?\d+)?|x'([\da-f]{2})*')$/i
    .test(text.trim());
  return plain && !isText ? text.trim() : inQuotes(text);
}

// Opens the dialog. Without `row`, it adds a new row.
export function editRow(parent: Element, table: string, columns: Column[], row?: string[]) {
  const fields = columns.map((column, index) => {
    const before = row?.[index] ?? "NULL";
    const input = h(before.includes("\n") ? "textarea" : "input", { disabled: row && column.key });
    input.value = textOf(before);
    return { column, name: quoted(column.name), before, input, shown: input.value };
  });
  const where = fields.filter(field => field.column.key)
    .map(field => `${field.name} = ${field.before}`).join(" AND ");
  const message = h("div", { role: "alert" });
  let writing = false;

  async function write(statement: string) {
    if (writing) return;
    writing = true;
    try {
      if ((await sql(statement)).changed) return dialog.close();
      throw new Error("Nothing was saved. Somebody has changed the row meanwhile, or its merge " +
        "rule keeps the old value. Open the row again.");
    } catch (error) {
      update(message, h("p", { class: "error" }, (error as Error).message));
    }
    writing = false;
  }

  // Writes only the edited columns, and only if nobody else has changed them meanwhile.
  function save(event: Event) {
    event.preventDefault();
    const edited = fields.filter(field => field.input.value !== field.shown);
    if (!edited.length) return dialog.close();
    const names = edited.map(field => field.name);
    const values = edited.map(field => literalOf(field.input.value, field.column, field.before));
    const same = edited.map(field => ` AND quote(${field.name}) = ${inQuotes(field.before)}`);
    write(row
      ? `UPDATE ${quoted(table)} SET (${names}) = (${values}) WHERE ${where}${same.join("")}`
      : `INSERT INTO ${quoted(table)}(${names}) VALUES (${values})`);
  }

  const remove = () => confirm("Delete this row on every node?") &&
    write(`DELETE FROM ${quoted(table)} WHERE ${where}`);
  const title = `${row ? "Edit a row of" : "Add a row to"} ${table}`;
  const dialog: HTMLDialogElement = h("dialog",
    { class: "card", "aria-label": title, onclose: () => dialog.remove() },
    h("form", { onsubmit: save }, h("h2", {}, title),
      fields.map(({ column, input }) => h("label", {},
        h("span", {}, column.name, " ", muted(column.type.toLowerCase(), column.key && ", key")),
        input)),
      muted(row ? "A field that you empty becomes NULL." : "An empty field gets its default."),
      message,
      h("div", { class: "row spread" },
        h("div", { class: "row" },
          h("button", { class: "primary" }, "Save"), button("Cancel", () => dialog.close())),
        row && button("Delete", remove, { class: "danger" }))));
  parent.append(dialog);
  dialog.showModal();
}
