// Saves a query as a shared view.
import { anySql, quoted, sql } from "../api";
import { ask, field, notify } from "../dialog";
import { h, prose } from "../dom";
import { localZone } from "../formula";
import { sentence } from "./rule_preview";

export function saveView(query: string) {
  const input = h("input", { required: true, pattern: "[A-Za-z_]\\w*", maxlength: 64,
    title: "Letters, digits and _", placeholder: "daily_rain", autocapitalize: "none", autocomplete: "off" });
  input.oninput = () => {
    const caret = input.selectionStart;
    input.value = input.value.replaceAll(" ", "_");
    input.setSelectionRange(caret, caret);
  };
  ask({
    title: "Save as a view", action: "Save", subject: query,
    body: field("Name", input, "Queries read a view like a table. With a column called time, " +
      "it also works in Explore and in rules."),
    async submit() {
      const name = input.value.toLowerCase();
      // The node writes the zone into the view, so it has the days of the result for everybody.
      const { entry } = await anySql(`CREATE VIEW ${quoted(name)} AS\n${query}`, [], { zone: localZone() })
        .catch(error => Promise.reject(new Error(sentence(error.message))));
      // Without an entry, the very same view was there before.
      notify(prose(`The view \`${name}\` is saved.`),
        entry ? () => sql(`DROP VIEW IF EXISTS ${quoted(name)}`) : undefined);
    },
  });
}
