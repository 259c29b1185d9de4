// The card of one sensor: its name, latest values, sparkline and state.
import { session } from "./api";
import { h, icon, svg, update } from "./dom";
import { ago, isGateway, members, now } from "./fleet";
import { DAY, HOUR, MINUTE, bytes, moment, number, symbol } from "./format";
import { renameSensor } from "./pages/corrections";
import { Trend } from "./sensor_history";
import { Latest, Sensor, isState } from "./sensor_list";

const VALUES_SHOWN = 4;
const WIDTH = 200, HEIGHT = 40;
// Sparklines of one kind of quantity share a colour. The patterns match "FIELD UNIT".
const HUES = Object.entries({
  water: /humid|moist|rain| (m3|m³|[lL])$/i, power: /power|energy|current| k?(Wh?|V|A)$/,
  air: /co2|voc|pressure| (ppm|ppb|hPa)$/i,
});

// Returns a value and its unit.
function textOf({ field, value }: Latest): [string, string] {
  if (field.type === "bool" && (value === 0 || value === 1)) return [value ? "on" : "off", ""];
  if (typeof value !== "number") return [String(value), ""];
  if (symbol(field.unit) === "B") return bytes(value).split(" ") as [string, string];
  if (symbol(field.unit) === "°C") return [value.toFixed(1), "°C"];
  return [number(Math.abs(value) < 1000 ? +value.toPrecision(4) : value), symbol(field.unit)];
}

// Draws a number as a line, a counter as bars of its increase, and a state as ticks at changes.
function sparkline(latest: Latest, { buckets, bucket, to, increases }: Trend) {
  const from = buckets[0].time, end = Math.max(to, latest.time, from + 1);
  const x = (time: number) => (WIDTH * (time - from) / (end - from)).toFixed(1);
  const path = (kind: string, d: string) => svg("path", { class: kind, d });
  const bar = (height: number, index: number) =>
    (height > 0 ? `M${x(buckets[index].time)} ${HEIGHT}v-${(HEIGHT * height).toFixed(1)}` : "");
  const bars = (heights: number[]) =>
    [path("base", `M0 ${HEIGHT}H${WIDTH}`), path("bars", heights.map(bar).join(""))];
  if (isState(latest)) {
    return bars(buckets.map(({ values: [first, last] }, index) =>
      (first !== last || (index > 0 && first !== buckets[index - 1].values[1]) ? 0.6 : 0)));
  }
  const steps = new Map(increases?.map(each => [each.time, Number(each.values[0])]));
  const highest = Math.max(...steps.values());
  if (highest > 0) return bars(buckets.map(({ time }) => (steps.get(time) ?? 0) / highest));
  const points = buckets.filter(each => each.values[0] !== null)
    .map(each => [each.time, Number(each.values[0])]);
  points.push([latest.time, Number(latest.value)]);
  const values = points.map(([, value]) => value);
  const low = Math.min(...values), high = Math.max(...values);
  const y = (value: number) =>
    (high > low ? 2 + (HEIGHT - 10) * (high - value) / (high - low) : HEIGHT / 2).toFixed(1);
  // The line breaks at pauses that are much longer than the usual one.
  const pauses = points.map(([time], index) => (index ? time - points[index - 1][0] : 0));
  const longest = 4 * Math.max(bucket, [...pauses].sort((a, b) => a - b)[pauses.length >> 1]);
  const runs: number[][][] = [];
  points.forEach((point, index) =>
    (index && pauses[index] <= longest ? runs[runs.length - 1].push(point) : runs.push([point])));
  const line = (run: number[][]) =>
    `M${run.map(([time, value]) => `${x(time)} ${y(value)}`).join(" ")}h0`;
  return [path("area", runs.map(run => `${line(run)}V${HEIGHT}H${x(run[0][0])}z`).join("")),
    path("line", runs.map(line).join(""))];
}

function spanText(span: number) {
  if (span < MINUTE) return `${Math.ceil(span / 1000)} s`;
  return span < 2 * HOUR ? `${Math.round(span / MINUTE)} min`
    : `${Math.min(24, Math.round(span / HOUR))} h`;
}

function addressOf({ stream, node, tags, values, time }: Sensor, trend?: Trend) {
  const isShort = trend?.buckets.length && trend.to - trend.buckets[0].time < HOUR;
  return "#/explore?" + new URLSearchParams([
    ["stream", stream], ...values.slice(0, VALUES_SHOWN).map(each => ["field", each.field.name]),
    ["node", node], ...Object.entries(tags).map(([key, value]) => [`tag.${key}`, value]),
    ["span", String(isShort ? HOUR : DAY)],
    ...time < now() - DAY / 2 || time > now() + MINUTE
      ? [["end", String(Math.ceil(time + HOUR / 4))]] : []]);
}

// The parts of a card change separately, so that a new value does not disturb a click on a link.
export class SensorCard {
  private readonly link = h("a");
  private readonly about = h("p");
  private readonly rename =
    h("button", { type: "button", title: "Rename" }, icon("M4 20h4L19 9l-4-4L4 16zM13 7l4 4"));
  private readonly head = h("header", {}, h("h3", {}, this.link), this.about,
    session.may_manage && isGateway() && this.rename);
  private readonly values = h("div", { class: "sensor-values" });
  private readonly trend = h("div", { class: "sensor-trend" });
  private readonly state = h("div", { class: "sensor-state" });
  private readonly age = h("time");
  readonly element =
    h("article", {}, this.head, this.values, this.trend, h("footer", {}, this.state, this.age));

  // Calls `renamed` after a rename, and after its undo.
  constructor(private readonly renamed: () => unknown) {}

  // The name leaves out what the heading of the card's `grouping` says.
  show(sensor: Sensor, grouping: string, trend?: Trend) {
    const { alerts, silent, time, values: [main, ...others] } = sensor;
    const words = sensor.words.filter(word => word.from !== grouping);
    const [title, ...rest] = words.length ? words : sensor.words;
    const fullName = sensor.words.map(word => word.text).join(", ");
    const key = sensor.words.find(word => word.from.startsWith("tag."))?.from.slice("tag.".length);
    this.element.className = `card sensor ${alerts.length ? "critical" : silent ? "warning" : ""}`;
    this.element.dataset.hue =
      HUES.find(([, pattern]) => pattern.test(`${main.label} ${main.field.unit}`))?.[0] ?? "";
    Object.assign(this.link, { href: addressOf(sensor, trend), title: fullName });
    update(this.link, title.text);
    update(this.about, rest.map(word => word.text).join(" · "));
    this.rename.setAttribute("aria-label", `Rename ${fullName}`);
    this.rename.onclick = () => renameSensor({ ...sensor, key }, this.renamed);

    // A field may be much older than the others, and must not pass for a present value.
    const label = (each: Latest) =>
      each.label + (each.time < time - DAY ? ` (${ago(each.time)})` : "");
    const [amount, unit] = textOf(main), more = others.length - (VALUES_SHOWN - 1);
    update(this.values,
      h("p", { class: "sensor-main" }, h("b", {}, amount, unit && h("small", {}, ` ${unit}`)), " ",
        ![title.text, unit === "°C" && "temperature"].includes(label(main)) &&
          h("span", {}, label(main))),
      others.length > 0 && h("ul", {}, others.slice(0, VALUES_SHOWN - 1).map(each =>
        h("li", {}, h("span", {}, label(each)), " ", h("b", {}, textOf(each).join(" ").trim()))),
      more > 0 && h("li", {}, h("span", {}, `${number(more)} more`))));

    const drawn = trend?.field === main.field.name && trend.buckets.length > 1;
    update(this.trend, drawn && svg("svg",
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      ...sparkline(main, trend)));

    const offline = members.get(sensor.node)?.condition === "offline";
    update(this.state,
      [...new Set(alerts.map(alert => alert.rule))].map(rule => h("a",
        { class: "badge", href: `#/alerts?${new URLSearchParams({ rule })}` }, `${rule} fires`)),
      silent && h("span", { class: "badge warning" }, offline ? "Device offline" : "Silent"),
      drawn && !silent && !alerts.length && spanText(trend.to - trend.buckets[0].time));
    this.age.dateTime = moment(time);
    update(this.age, ago(time));
  }
}
