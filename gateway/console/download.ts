// Downloads a table that the gateway writes (docs/reference/http.md, "Export").
import { send } from "./api";
import { ask, field, notify, select } from "./dialog";
import { saveAs } from "./dom";
import { localZone } from "./formula";
import { IN_SQL, Warned, noteOf } from "./notes";
import { Panel } from "./panel";

// The members of an export, and what the user should know of its file.
interface Prepared { question: object; notes: string[] }

// Asks how the user's spreadsheet reads numbers. Saves a whole file, or shows why there is none.
function download(name: string, ifEmpty: string, prepare: () => Promise<Prepared>) {
  const decimal = select(
    [[".", "Commas, and numbers like 21.5"], [",", "Semicolons, and numbers like 21,5"]],
    (1.5).toLocaleString().includes(",") ? "," : ".");
  const { form } = ask({
    title: "Download CSV", action: "Download", body: field("Format", decimal),
    async submit() {
      const { question, notes } = await prepare();
      const page = await send<string>("POST", "v1/export",
        { ...question, timezone: localZone(), decimal: decimal.value });
      if (!form.isConnected) return;  // the user has cancelled
      const end = page.indexOf("\n"), head: Warned & { rows: number } = JSON.parse(page.slice(0, end));
      const note = noteOf(head, "sql" in question ? IN_SQL : {});
      if (!head.rows) throw new Error(`${ifEmpty} ${note}`.trim());
      saveAs(`${name}.csv`, new Blob([page.slice(end + 1)], { type: "text/csv" }));
      if (note || notes.length) notify([...notes, note].join(" ").trim());
    },
  });
}

// `question` has the member `sql`.
export const downloadCsv = (name: string, question: object) =>
  download(name, "The query has no rows.", async () => ({ question, notes: [] }));

// Downloads what some charts show, once they have loaded. One chart that fails stops the download.
export const downloadCharts = (name: string, present: () => Iterable<Panel>) =>
  download(name, "There are no readings in this range of time.", async () => {
    const panels = [...present()];
    const columns = await Promise.all(panels.map(panel => panel.columns().catch((error: Error) => {
      throw panels.length > 1 ? new Error(`${panel.title}: ${error.message}`) : error;
    })));
    return {
      question: { format: "wide", columns: columns.flat() },
      notes: panels.filter(panel => !panel.lines.length)
        .map(({ title }) => `The file has no column for ${title}, which has no readings in this time.`),
    };
  });
