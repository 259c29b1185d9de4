// Shows the rows of a query as a table or as a chart.
import { Rows, Value } from "../api";
import { Chart, Line } from "../chart";
import { fill, h, muted, table, update } from "../dom";
import { moment, number } from "../format";
import { Point } from "../series";

const ROWS_SHOWN = 500;

// Tables may keep times in columns of integers, whose names tell.
const isTime = ({ columns, types }: Rows, at: number) =>
  types?.[at] === "time" || /(^|_)time$|^(min|max)\(time\)$/.test(columns[at]);

// Shows the start of a local bucket in its own zone, so that a day keeps its date in any browser.
function timeText(time: number, timeZone?: string | null) {
  try {
    if (timeZone) return `${new Date(time).toLocaleString("sv", { timeZone })} ${timeZone}`;
  } catch {
    // The browser does not know all of the node's zones.
  }
  return moment(time, true);
}

function cell(value: Value, result: Rows, at: number) {
  if (value === null) return muted("NULL");
  const time = isTime(result, at) && typeof value === "number" && value > 1e14;
  return time ? timeText(value / 1000, result.zones?.[at]) : String(value);
}

// Turns a query's result into chart lines: one for each numeric column and each distinct
// combination of values in the text columns.
function linesOf(result: Rows): Line[] {
  const { columns, rows } = result, at = columns.findIndex((_, index) => isTime(result, index));
  const skipped = ["epoch", "seq", "row", columns.includes("device") && "node"];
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

export class SqlResult {
  readonly element = h("div", { class: "sql-result" });
  private chart?: Chart;

  constructor(private readonly label: string) {}

  clear() {
    this.chart?.destroy();
    this.chart = undefined;
    fill(this.element);
  }

  // The element must be in the document.
  show(result: Rows, asChart: boolean) {
    const { columns, rows } = result, lines = asChart ? linesOf(result) : [];
    if (!lines.length) {
      if (this.chart) this.clear();
      return update(this.element,
        asChart && muted("A chart needs a column of times, and one with numbers."),
        table(this.label, columns, rows.slice(0, ROWS_SHOWN)
          .map(row => row.map((value, index) => cell(value, result, index)))),
        rows.length > ROWS_SHOWN &&
          muted(`These are the first ${ROWS_SHOWN} of ${number(rows.length)} rows.`));
    }
    if (!this.chart) {
      this.chart = new Chart({ name: this.label, type: "double", unit: "" });
      fill(this.element, this.chart.element);
    }
    const ends = lines.flatMap(({ points }) => [points[0].time, points[points.length - 1].time]);
    this.chart.draw(lines, [Math.min(...ends), Math.max(...ends) + 1]);
  }
}
