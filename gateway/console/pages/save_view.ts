// Saves a query as a shared view.
import { Rows, anySql, quoted, sql } from "../api";
import { ask, field, notify } from "../dialog";
import { h, prose } from "../dom";
import { localZone } from "../formula";
import { sentence } from "./rule_preview";
import { lackAsStream } from "./sql_result";

const definitionOf = async (name: string) =>
  (await sql<[string]>("SELECT sql FROM temp.sqlite_schema WHERE name = ?", name)).rows[0]?.[0];

async function dropUnlessChanged(name: string, saved?: string) {
  const present = await definitionOf(name);
  if (present && present !== saved) throw new Error(`somebody has changed the view ${name} meanwhile`);
  await sql(`DROP VIEW IF EXISTS ${quoted(name)}`);
}

export function saveView(query: string, result: Rows) {
  const input = h("input", { required: true, pattern: "[A-Za-z_]\\w*", maxlength: 64,
    title: "Letters, digits and _", placeholder: "daily_rain", autocapitalize: "none", autocomplete: "off" });
  input.oninput = () => {
    const caret = input.selectionStart;
    input.value = input.value.replaceAll(" ", "_");
    input.setSelectionRange(caret, caret);
  };
  ask({
    title: "Save as a view", action: "Save", subject: query,
    body: field("Name", input, "Queries read a view like a table. " +
      (lackAsStream(result) || "Its numbers also work in Explore and in rules.")),
    async submit() {
      const name = input.value.toLowerCase();
      // The node writes the zone into the view, so it has the days of the result for everybody.
      const { entry } = await anySql(`CREATE VIEW ${quoted(name)} AS\n${query}`, [], { zone: localZone() })
        .catch(error => Promise.reject(new Error(sentence(error.message))));
      const saved = await definitionOf(name);
      // Without an entry, the very same view was there before.
      notify(prose(`The view \`${name}\` is saved.`), entry ? () => dropUnlessChanged(name, saved) : undefined);
    },
  });
}
