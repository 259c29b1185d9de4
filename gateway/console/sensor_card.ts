// The card of one sensor: its name, latest values, sparkline and state.
import { h, svg, update } from "./dom";
import { sensorPage } from "./firing";
import { ago, members, now } from "./fleet";
import { DAY, HOUR, MINUTE, bytes, inCents, moment, number, symbol } from "./format";
import { compass, stateName } from "./metadata";
import { tint } from "./quantity";
import { Bucket, Trend, VALUES_SHOWN, subjectOf } from "./sensor_history";
import { Latest, Sensor, isDiagnostic, isState } from "./sensor_list";
import { Range } from "./series";
import { Course, sparkline } from "./sparkline";

// Returns a value and its unit.
function textOf({ field, value }: Latest): [string, string] {
  if (value === null) return ["–", ""];  // only rollups are left
  const name = stateName(value, field), unit = symbol(field.unit);
  if (name !== undefined || typeof value !== "number") return [name ?? String(value), ""];
  if (field.kind === "direction") return [compass(value), `${Math.round(value) % 360}°`];
  if (unit === "B") return bytes(value).split(" ") as [string, string];
  if (/^°[CF]$/.test(unit)) return [(+value.toFixed(1)).toFixed(1), unit];
  const digits = /^(%|k?Wh?|lx|ppm|.*\/[hs])$/.test(unit) ? 3 : 4;
  return [inCents(value, unit) || number(Math.abs(value) < 1000 ? +value.toPrecision(digits)
    : digits === 3 ? Math.round(value) : value), unit];
}

// Draws a compass, if the value is a direction.
const needle = ({ field, value }: Latest) => field.kind === "direction" &&
  typeof value === "number" &&
  svg("svg", { class: "compass", viewBox: "-12 -12 24 24", "aria-hidden": "true" },
    svg("circle", { r: 11 }), svg("path", { d: "M0-8l5 14-5-3-5 3z", transform: `rotate(${value})` }));

// A counter gets bars of its increase, and a state gets ticks at its changes.
function courseOf(latest: Latest, { buckets, bucket, to, increases = [] }: Trend): Course {
  const range: Range = [buckets[0].time, Math.max(to, latest.time)];
  if (isState(latest)) {
    return { form: "spans", range, bucket, marks: buckets.filter(({ values: [first, last] }, index) =>
      first !== last || (index > 0 && first !== buckets[index - 1].values[1])).map(({ time }) => [time, 0]) };
  }
  const marksOf = (all: Bucket[]) => all.filter(each => each.values[0] !== null)
    .map((each): [number, number] => [each.time, Number(each.values[0])]);
  const steps = marksOf(increases).filter(([, value]) => value > 0);
  if (steps.length) return { form: "bars", range, bucket, marks: steps };
  const marks = marksOf(buckets);
  if (latest.value !== null) marks.push([latest.time, Number(latest.value)]);
  return { form: latest.field.kind === "direction" ? "dots" : "line", range, bucket, marks };
}

function spanText(span: number) {
  if (span < MINUTE) return `${Math.ceil(span / 1000)} s`;
  return span < 2 * HOUR ? `${Math.round(span / MINUTE)} min`
    : `${Math.min(24, Math.round(span / HOUR))} h`;
}

function addressOf(sensor: Sensor, trend?: Trend) {
  const { time } = sensor, isShort = trend?.buckets.length && trend.to - trend.buckets[0].time < HOUR;
  const isRecent = time >= now() - DAY / 2 && time <= now() + MINUTE;
  return sensorPage(sensor, isShort ? HOUR : DAY, isRecent ? undefined : time + HOUR / 4);
}

// The parts of a card change separately, so that a new value does not disturb a click on a link.
export class SensorCard {
  private readonly link = h("a");
  private readonly about = h("p");
  private readonly head = h("header", {}, h("h3", {}, this.link), this.about);
  private readonly values = h("div", { class: "sensor-values" });
  private readonly trend = h("div", { class: "sensor-trend" });
  private readonly state = h("div", { class: "sensor-state" });
  private readonly age = h("time");
  readonly element =
    h("article", {}, this.head, this.values, this.trend, h("footer", {}, this.state, this.age));

  // The words after the name leave out what the heading of the card's `grouping` says.
  show(sensor: Sensor, grouping: string, trend?: Trend) {
    const { alerts, silent, sleeping, retired, time, named, words: [title, ...words] } = sensor;
    const rest = words.filter(({ from }) => from !== grouping &&
      !(named && (title.from === "given" ? from !== "tag.room" : from === "stream")));
    // A counter shows its increase of today. A rule tests its total, so an alert shows that.
    const today = trend?.today && now() < trend.today.ends && !alerts.length ? trend.today : null;
    const [main, ...others] = sensor.values.map(each => {
      const increase = each.field.kind === "counter" && today?.increases.get(each.field.name);
      if (!increase) return each;
      const period = increase.since ? `since ${moment(increase.since).slice(11, 16)}` : "today";
      return { ...each, value: increase.value, label: `${each.label} ${period}`.trim() };
    });
    const fullName = sensor.words.map(word => word.text).join(", ");
    this.element.className = `card sensor ${alerts.length ? "critical" : silent ? "warning" : ""}`;
    tint(this.element, main.field);
    Object.assign(this.link, { href: addressOf(sensor, trend), title: fullName });
    update(this.link, title.text);
    update(this.about, rest.map(word => word.text).join(" · "));

    // A field may be much older than the others, and must not pass for a present value.
    const label = (each: Latest) =>
      each.label + (each.time < time - DAY ? ` (${ago(each.time)})` : "");
    const [amount, unit] = textOf(main);
    const shown = others.slice(0, VALUES_SHOWN - 1).filter((each, index) => !index || !isDiagnostic(each));
    const isEvident = label(main) === title.text || /^(temperature °[CF]|power k?W)$/i
      .test(`${label(main)} ${unit}`) || (main.field.states && /^(contact|state)$/i.test(label(main)));
    update(this.values,
      h("p", { class: "sensor-main" },
        h("b", {}, needle(main), amount, unit && h("small", {}, ` ${unit}`)), " ",
        !isEvident && h("span", {}, label(main))),
      shown.length > 0 && h("ul", {}, shown.map(each => h("li", {}, h("span", {}, label(each)), " ",
        h("b", {}, needle(each), textOf(each).join(" ").trim())))));

    const drawn = trend?.subject === subjectOf(sensor) && trend.buckets.length > 1;
    const more = others.length - shown.length;
    update(this.trend, drawn && sparkline(courseOf(sensor.values[0], trend)));

    const offline = members.get(sensor.node)?.condition === "offline";
    update(this.state,
      [...new Set(alerts.map(alert => alert.rule))].map(rule => h("a",
        { class: "badge", href: `#/alerts?${new URLSearchParams({ rule })}` }, `${rule} fires`)),
      silent && h("span", { class: "badge warning" }, offline ? "Device offline" : "Silent"),
      sleeping && h("span", { class: "badge notice" }, "Sleeping"),
      retired && h("span", { class: "badge notice" }, "Retired"),
      !silent && !sleeping && !retired && !alerts.length && [drawn && spanText(trend.to - trend.buckets[0].time),
        more > 0 && `${number(more)} more`].filter(Boolean).join(" · "));
    this.age.dateTime = moment(time);
    update(this.age, ago(time));
  }
}
