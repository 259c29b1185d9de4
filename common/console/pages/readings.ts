// Readings: a chart for each chosen field, with a line for each chosen device.
import { sql } from "../api";
import { Chart, LINES_MAX, Line } from "../chart";
import { button, download, fill, h, placeholder, update } from "../dom";
import { nameOf, now } from "../fleet";
import { HOUR, SECOND, duration, moment } from "../format";
import { Page } from "../page";
import { Selection, Series, bucketFor } from "../series";
import { Picker } from "./picker";
import { TimeWindow } from "./time_window";

// Returns a field's lines: one for each stream and device.
function linesOf(field: string, picker: Picker, series: Map<string, Series>): Line[] {
  const { selections, selection: { nodes: all } } = picker;
  const label = (stream: string, node: string) => (selections.length === 1 ? nameOf(node)
    : all.length === 1 ? stream : `${nameOf(node)}: ${stream}`);
  return selections.flatMap(({ stream, nodes }) => nodes.map(node =>
    ({ name: label(stream, node), points: series.get(stream)?.points(field, node) ?? [] })));
}

function downloadCsv(picker: Picker, series: Map<string, Series>) {
  const { stream, fields } = picker.selection;
  download(stream, [["time", "source", "field", "count", "mean", "min", "max"],
    ...fields.flatMap(field => linesOf(field, picker, series).flatMap(({ name, points }) =>
      points.map(({ time, count, mean, min, max }) =>
        [new Date(time).toISOString(), name, field, count, mean, min, max])))]);
}

// Moves the window to where the selection has readings. Ignores readings from the future.
async function fit(window: TimeWindow, { stream, nodes }: Selection) {
  const { rows: [[first, last]] } = await sql<number[]>(
    "SELECT min(time), max(time) FROM samples WHERE stream = ?1 AND time < ?2" +
    (nodes.length === 1 ? " AND node = ?3" : ""),
    stream, Math.round(now() + HOUR) * 1000, ...(nodes.length === 1 ? nodes : []));
  if (last) window.fit(Number(first) / 1000, Number(last) / 1000);
}

export function readings(page: Page) {
  let series = new Map<string, Series>(), bucket = 0;
  const window = new TimeWindow(page.params, changed);
  const picker = new Picker(page.params, changed, () => { streamChosen = true; choices.now(); });
  const controls = h("div", { class: "row" }), area = h("div", { class: "charts" });
  const note = h("p", { hidden: true });
  const caption = h("p", { class: "muted" }), copied = h("span", { role: "status" });
  let charts: Chart[] = [], chartsKey = "", drawnAt = 0, preview = 0;
  let windowChosen = page.params.has("span"), streamChosen = false, fittedStream = "";

  const remember = () => page.remember([...picker.params, ...window.params]);

  // Loads the data after the user has changed the view. If loading is slow, the charts meanwhile
  // show the old data, rescaled.
  function changed() {
    windowChosen = true;
    update(copied);
    data.now();
    preview ||= setTimeout(draw, 80);
    remember();
  }

  function makeCharts() {
    charts.forEach(chart => chart.destroy());
    charts = picker.fields.map(field =>
      new Chart(field, ([from, to]) => window.show(to - from, to)));
    fill(area, charts.map(chart => chart.element), !charts.length && placeholder("No readings yet",
      "Add an `[[input]]` to an agent's configuration. Every number becomes a chart here."));
    toolbar.hidden = caption.hidden = !charts.length;
  }

  function draw() {
    clearTimeout(preview);
    preview = 0;
    if (page.signal.aborted) return;
    const { fields } = picker.selection, { range } = window;
    if (chartsKey !== JSON.stringify(picker.fields)) makeCharts();
    chartsKey = JSON.stringify(picker.fields);
    const lines = fields.map(field => linesOf(field, picker, series));
    charts.forEach((chart, index) => chart.draw(lines[index].slice(0, LINES_MAX), range));
    drawnAt = Date.now();
    update(controls, window.controls());
    const incomplete = [...series.values()].find(each => each.incomplete)?.incomplete;
    update(note, incomplete && h("b", {}, `Note: ${incomplete}.`));
    note.hidden = !incomplete;
    update(caption, lines[0]?.length > LINES_MAX && `Only ${LINES_MAX} lines fit a chart. `,
      window.live ? "" : `From ${moment(range[0])} to ${moment(range[1])}. `,
      `Each point is the mean of ${duration(bucket)}. Drag across a chart to zoom in.`);
  }

  const data = page.task(async () => {
    const { selection } = picker;
    if (!selection.fields.length) return;
    const length = bucketFor(window.span, innerWidth < 700 ? 400 : 1000, selection);
    const { selections } = picker, { range } = window;
    series = new Map(selections.map(({ stream }) => [stream, series.get(stream) ?? new Series()]));
    try {
      for (const each of selections) await series.get(each.stream)!.load(each, range, length);
      bucket = length;
    } finally {
      draw();
    }
  });
  const choices = page.task(async () => {
    await picker.load();
    const { selection } = picker;
    if (!selection.fields.length) return draw();
    if (!windowChosen && fittedStream !== selection.stream) await fit(window, selection);
    fittedStream = selection.stream;
    if (streamChosen) remember();
    data.now();
  }, 10 * SECOND);

  async function copyLink() {
    remember();
    const done = await navigator.clipboard?.writeText(location.href).then(() => true, () => false);
    update(copied, done ? "Copied." : "Copy the link from the address bar.");
  }

  const toolbar = h("div", { class: "row spread", hidden: true }, controls,
    h("div", { class: "row" }, button("Copy link", copyLink),
      button("Download CSV", () => downloadCsv(picker, series)), copied));
  fill(page.root, h("h1", {}, "Readings"), picker.element, toolbar, note, area, caption);
  page.on("readings", event => {
    const { nodes } = picker.selection;
    if ([...series.values()].filter(each => each.outdate(event, nodes)).length) data.soon();
    if (charts.length) choices.soon();
    else choices.now();
  });
  // Keep a chart that ends at the current time moving, even while no readings arrive.
  page.every(SECOND, () =>
    window.live && Date.now() - drawnAt > Math.max(SECOND, bucket) && data.soon());
  page.signal.addEventListener("abort", () => charts.forEach(chart => chart.destroy()));
}
