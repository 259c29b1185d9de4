// Edits one row of a table in a dialog. Values are SQL literals, as SQLite's quote() writes them,
// because JSON would round large integers and could not tell blobs from text.
import { Column, quoted, sql } from "../api";
import { ask, field } from "../dialog";
import { button, h, muted } from "../dom";
import { withoutNoise } from "../format";
import { ambiguityOf, numberProblem, numeral } from "../numbers";
import { sentence } from "./rule_preview";

// Converts an SQL literal to the text that the editor shows. NULL becomes an empty text.
export function textOf(literal: string) {
  if (literal === "NULL") return "";
  if (literal.startsWith("'")) return literal.slice(1, -1).replaceAll("''", "'");
  return /^-?\d+\.\d{2,}/.test(literal) ? String(withoutNoise(Number(literal))) : literal;
}

const inQuotes = (text: string) => `'${text.replaceAll("'", "''")}'`;

// Returns the literal for a text that the user typed in place of the literal `before`.
function literalOf(text: string, { type }: Column, before: string) {
  if (text === "") return "NULL";
  if (type === "TEXT" || (type === "ANY" && before.startsWith("'"))) return inQuotes(text);
  if (/^x'([\da-f]{2})*'$/i.test(text.trim())) return text.trim();
  const whole = type.startsWith("INT"), numeric = whole || type === "REAL";
  // A column that was declared as BOOLEAN has the type INTEGER.
  if (whole && /^\s*(true|false)\s*$/i.test(text)) return /true/i.test(text) ? "1" : "0";
  const problem = ambiguityOf(text, whole) || (numeric && numberProblem(text));
  if (problem) throw new Error(problem);
  // Where texts fit, a code such as 007 keeps its zeros.
  return ((numeric || !/^[-+]?0\d/.test(text.trim())) && numeral(text)) || inQuotes(text);
}

// Opens the dialog. Without `row`, it adds a new row.
export function editRow(table: string, columns: Column[], row?: string[]) {
  const fields = columns.map((column, index) => {
    const before = row?.[index] ?? "NULL";
    const input = h(before.includes("\n") ? "textarea" : "input", { disabled: row && column.key });
    input.value = textOf(before);
    return { column, name: quoted(column.name), before, input, shown: input.value };
  });
  const where = fields.filter(each => each.column.key)
    .map(each => `${each.name} = ${each.before}`).join(" AND ");

  async function write(statement: string) {
    const { changed } = await sql(statement).catch(error => Promise.reject(new Error(sentence(error.message))));
    if (changed) return;
    throw new Error("Nothing was saved. Somebody has changed the row meanwhile, or the way " +
      "in which the column merges keeps the old value. Open the row again.");
  }

  // Writes only the edited columns, and only if nobody else has changed them meanwhile. So a number
  // that shows rounded keeps all its digits.
  async function submit() {
    const edited = fields.filter(each => each.input.value !== each.shown);
    if (!edited.length) return;
    const names = edited.map(each => each.name);
    const values = edited.map(each => literalOf(each.input.value, each.column, each.before));
    const same = edited.map(each => ` AND quote(${each.name}) = ${inQuotes(each.before)}`);
    await write(row
      ? `UPDATE ${quoted(table)} SET (${names}) = (${values}) WHERE ${where}${same.join("")}`
      : `INSERT INTO ${quoted(table)}(${names}) VALUES (${values})`);
  }

  const remove = (): unknown => ask({
    title: "Delete this row?", action: "Delete the row", danger: true,
    body: h("p", {}, `The row leaves every copy of ${table}. You cannot undo this.`),
    submit: () => write(`DELETE FROM ${quoted(table)} WHERE ${where}`).then(editor.close),
  });
  const editor = ask({
    title: `${row ? "Edit a row of" : "Add a row to"} ${table}`, action: "Save", submit,
    body: [
      fields.map(({ column, input }) =>
        field(column.name, input, [column.type.toLowerCase(), column.key && ", key"])),
      muted(row ? "A field that you empty becomes NULL." : "An empty field gets its default."),
    ],
    aside: row && button("Delete", remove, { class: "danger" }),
  });
}
