// Readings: a chart for each chosen field, with a line for each chosen device.
import { sql } from "../api";
import { Chart } from "../chart";
import { button, download, fill, h, placeholder, update } from "../dom";
import { nameOf, now } from "../fleet";
import { HOUR, SECOND, duration, moment } from "../format";
import { Page } from "../page";
import { Selection, Series, bucketFor } from "../series";
import { Picker } from "./picker";
import { TimeWindow } from "./time_window";

function downloadCsv(series: Series, { stream, fields, nodes }: Selection) {
  download(stream, [["time", "device", "field", "count", "mean", "min", "max"],
    ...fields.flatMap(field => nodes.flatMap(node =>
      series.points(field, node).map(({ time, count, mean, min, max }) =>
        [new Date(time).toISOString(), nameOf(node), field, count, mean, min, max])))]);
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
  const series = new Series();
  const window = new TimeWindow(page.params, changed);
  const picker = new Picker(page.params, changed, () => { streamChosen = true; choices.now(); });
  const controls = h("div", { class: "row" }), area = h("div", { class: "charts" });
  const caption = h("p", { class: "muted" }), copied = h("span", { role: "status" });
  let charts: Chart[] = [], chartsKey = "", drawnAt = 0, preview = 0;
  let windowChosen = page.params.has("span"), streamChosen = false, fittedStream = "";

  const remember = () => page.remember([...picker.params, ...window.params]);

  // Requests the points for a new view. If they take a while, stretches the present ones meanwhile.
  function changed() {
    windowChosen = true;
    update(copied);
    data.now();
    preview ||= setTimeout(draw, 80);
    remember();
  }

  function makeCharts() {
    charts.forEach(chart => chart.destroy());
    charts = picker.fields.map(({ name, unit }) =>
      new Chart(name, unit, ([from, to]) => window.show(to - from, to)));
    fill(area, charts.map(chart => chart.element), !charts.length && placeholder("No readings yet",
      "Add an `[[input]]` to an agent's configuration. Every number becomes a chart here."));
    toolbar.hidden = caption.hidden = !charts.length;
  }

  function draw() {
    clearTimeout(preview);
    preview = 0;
    if (page.signal.aborted) return;
    const { fields, nodes } = picker.selection, { range } = window;
    if (chartsKey !== JSON.stringify(picker.fields)) makeCharts();
    chartsKey = JSON.stringify(picker.fields);
    charts.forEach((chart, index) => chart.draw(
      nodes.map(node => ({ name: nameOf(node), points: series.points(fields[index], node) })),
      range));
    drawnAt = Date.now();
    update(controls, window.controls());
    update(caption,
      window.live ? "" : `From ${moment(range[0])} to ${moment(range[1])}. `,
      `Each point is the mean of ${duration(series.bucket)}. Drag across a chart to zoom in.`);
  }

  const data = page.task(async () => {
    const { selection } = picker;
    if (!selection.fields.length) return;
    const bucket = bucketFor(window.span, innerWidth < 700 ? 400 : 1000, selection);
    await series.load(selection, window.range, bucket).finally(draw);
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
      button("Download CSV", () => downloadCsv(series, picker.selection)), copied));
  fill(page.root, h("h1", {}, "Readings"), picker.element, toolbar, area, caption);
  page.on("readings", event => {
    if (series.outdate(event, picker.selection.nodes)) data.soon();
    if (charts.length) choices.soon();
    else choices.now();
  });
  // Moves a live window while no readings arrive.
  page.every(SECOND, () =>
    window.live && Date.now() - drawnAt > Math.max(SECOND, series.bucket) && data.soon());
  page.signal.addEventListener("abort", () => charts.forEach(chart => chart.destroy()));
}
