// Readings: a chart for each chosen field, with a line for each chosen series.
import { sql } from "../api";
import { Chart, LINES_MAX } from "../chart";
import { button, download, fill, h, placeholder, update } from "../dom";
import { nameOf, now } from "../fleet";
import { HOUR, SECOND, moment, number } from "../format";
import { Page } from "../page";
import { Point, Selection, Series, bucketFor, idOf } from "../series";
import { tagsText } from "../tags";
import { AggregatePicker } from "./aggregate_picker";
import { Choice, Picker } from "./picker";
import { TimeWindow } from "./time_window";

interface Drawn { name: string; points: (field: string) => Point[] }

// Returns a line for each chosen series or group, and the number of lines that do not fit.
function linesOf(choices: Choice[], series: Map<string, Series>) {
  let omitted = 0;
  const all = choices.flatMap(({ selection: { stream }, lines, total }) => {
    omitted += total - lines.length;
    // The answer may have further series, such as old ones that only the summaries still know.
    const further = total > lines.length ? [] : (series.get(stream)?.sources ?? [])
      .filter(source => !lines.some(line => idOf(line) === idOf(source)))
      .map(source => ({ ...source, label: tagsText(source.tags) }));
    return [...lines, ...further].map(line => ({ ...line, stream }));
  });
  const devices = new Set(all.map(line => line.node)).size;
  const drawn = all.slice(0, LINES_MAX).map((line): Drawn => ({
    name: [line.node && (devices > 1 || (choices.length === 1 && !line.label)) && nameOf(line.node),
      choices.length > 1 && line.stream, line.label].filter(Boolean).join(": ") || "(none)",
    points: field => series.get(line.stream)?.points(field, line) ?? [],
  }));
  return { drawn, omitted: omitted + all.length - drawn.length };
}

function downloadCsv({ stream, fields }: Selection, lines: Drawn[], aggregate?: string) {
  const names = aggregate ? [aggregate] : ["mean", "min", "max"];
  download(stream, [["time", "source", "field", "count", ...names],
    ...fields.flatMap(field => lines.flatMap(({ name, points }) =>
      points(field).map(({ time, count, mean, min, max }) =>
        [new Date(time).toISOString(), name, field, count, mean, ...(aggregate ? [] : [min, max])])))]);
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
  let series = new Map<string, Series>(), loaded: Choice[] = [], bucket = 0;
  const window = new TimeWindow(page.params, changed);
  const shown = new AggregatePicker(page.params, changed);
  const picker = new Picker(page.params, changed, () => { streamChosen = true; choices.now(); });
  const controls = h("div", { class: "row" }), area = h("div", { class: "charts" });
  const note = h("p", { hidden: true });
  const caption = h("p", { class: "muted" }), copied = h("span", { role: "status" });
  let charts: Chart[] = [], chartsKey = "", drawnAt = 0, preview = 0;
  let windowChosen = page.params.has("span"), streamChosen = false, fittedStream = "";

  const remember = () => page.remember([...picker.params, ...window.params, ...shown.params]);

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
    const { drawn, omitted } = linesOf(loaded, series);
    charts.forEach((chart, index) =>
      chart.draw(drawn.map(({ name, points }) => ({ name, points: points(fields[index]) })), range));
    const changesFrom = Math.min(...[...series.values()].map(each => each.changesFrom));
    charts.forEach(chart => chart.shade(changesFrom));
    drawnAt = Date.now();
    update(controls, window.controls());
    const incomplete = [...series.values()].find(each => each.incomplete)?.incomplete;
    const missing = [...series.values()].find(each => each.note)?.note;
    update(note, missing && `${missing} `,
      incomplete && h("b", {}, `Note: ${incomplete}. `), omitted > 0 && h("b", {},
      `The charts show ${drawn.length} of ${number(drawn.length + omitted)} lines. ` +
      "Narrow the choice above to see the others."));
    note.hidden = !missing && !incomplete && !omitted;
    const group = loaded.find(({ selection }) => selection.group?.length)?.selection.group;
    update(caption, group && `A line ${shown.view.aggregate ? "joins" : "averages"} all series ` +
      `with the same ${group.join(" and ")}. `,
      window.live ? "" : `From ${moment(range[0])} to ${moment(range[1])}. `,
      `${shown.describe(bucket)} Drag across a chart to zoom in.`);
  }

  const data = page.task(async () => {
    const { selection } = picker;
    if (!selection.fields.length) return;
    const { choices: chosen } = picker, { range } = window;
    const lines = Math.max(1, ...chosen.map(each => each.lines.length));
    const length = bucketFor(window.span, innerWidth < 700 ? 400 : 1000, lines * selection.fields.length);
    const selections = chosen.filter(each => each.lines.length || !each.total).map(each => each.selection);
    series = new Map(selections.map(({ stream }) => [stream, series.get(stream) ?? new Series()]));
    try {
      for (const each of selections)
        await series.get(each.stream)!.load(each, range, length, shown.view);
      bucket = length;
      loaded = chosen;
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

  const toolbar = h("div", { class: "row spread", hidden: true }, controls, shown.element,
    h("div", { class: "row" }, button("Copy link", copyLink),
      button("Download CSV",
        () => downloadCsv(picker.selection, linesOf(loaded, series).drawn, shown.view.aggregate)),
      copied));
  fill(page.root, h("h1", {}, "Readings"), picker.element, toolbar, note, area, caption);
  // A device that leaves or returns changes what the charts shade.
  const recheck = () => {
    series.forEach(each => each.recheck());
    data.soon();
  };
  page.on("nodes", recheck);
  page.every(10 * SECOND, () => [...series.values()].some(each => each.note) && recheck());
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
