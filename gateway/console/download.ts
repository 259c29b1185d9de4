// Downloads a table that the gateway writes (docs/reference/http.md, "Export").
import { send } from "./api";
import { ask, field, notify, select } from "./dialog";
import { saveAs } from "./dom";
import { withLocalTimes } from "./format";
import { localZone } from "./formula";

// Asks how the user's spreadsheet reads numbers. `question` has the other members of the export.
export function downloadCsv(name: string, question: object) {
  const decimal = select(
    [[".", "Commas, and numbers like 21.5"], [",", "Semicolons, and numbers like 21,5"]],
    (1.5).toLocaleString().includes(",") ? "," : ".");
  ask({
    title: "Download CSV", action: "Download", body: field("Format", decimal),
    async submit() {
      const page = await send<string>("POST", "v1/export",
        { ...question, timezone: localZone(), decimal: decimal.value });
      const end = page.indexOf("\n"), { warnings }: { warnings: string[] } = JSON.parse(page.slice(0, end));
      saveAs(`${name}.csv`, new Blob([page.slice(end + 1)], { type: "text/csv" }));
      if (warnings.length) notify(withLocalTimes(warnings.join(" ")));
    },
  });
}
