// Knows the units of counters, and divides time into the local periods for which they get bars.
import { Field } from "./api";
import { DAY, HOUR, MINUTE, moment } from "./format";
import { Range } from "./series";

const UNITS = /^([kMG]?(W\.?h|VAh|varh|J)|m?Ah|m3|m³|[lL]|gal|ft3|count)$/;
const NAMES = /energy|total|count|consum|meter|pulses|rain|(^|_)k?wh$/i;

// Returns whether the unit of a field fits a counter. Without a unit, the name decides.
export const mayCount = ({ name, unit }: Field) =>
  UNITS.test(unit) || /_total$/.test(name) || (["", "1", "mm"].includes(unit) && NAMES.test(name));

export const PERIODS = new Map([
  ["1h", "hour"], ["1d", "day"], ["1w", "week"], ["1mo", "month"], ["1y", "year"]]);

// Returns the period of bars that suits a span of time, or "" if hours are too long. The period
// is never shorter than `least`.
export function periodFor(span: number, least = "") {
  const fitting = span < 6 * HOUR ? "" : span < 3 * DAY ? "1h" : span <= 100 * DAY ? "1d"
    : span <= 6 * 365 * DAY ? "1mo" : "1y";
  const order = [...PERIODS.keys()];
  return order.indexOf(fitting) < order.indexOf(least) ? least : fitting;
}

// Returns the bucket of this length that contains a time, as the node divides time: by the local clock.
// When the clocks change, buckets of up to an hour keep their length, and longer ones their clock times.
export function bucketAround(time: number, length: number): Range {
  const ahead = -new Date(time).getTimezoneOffset() * MINUTE;
  const clock = Math.floor((time + ahead) / length) * length;
  if (length <= HOUR) return [clock - ahead, clock - ahead + length];
  // A text without a zone is a local time.
  const start = (later: number) => +new Date(new Date(clock + later * length).toISOString().slice(0, -1));
  return [start(0), start(1)];
}

// Returns the local period that contains a time. A day may have 23 or 25 hours.
export function periodAround(time: number, period: string): Range {
  if (period === "1h") return bucketAround(time, HOUR);
  const date = new Date(time), year = date.getFullYear(), month = date.getMonth();
  const day = date.getDate(), monday = day - (date.getDay() + 6) % 7;
  const start = (later: number) => +(period === "1d" ? new Date(year, month, day + later)
    : period === "1w" ? new Date(year, month, monday + 7 * later)
    : period === "1mo" ? new Date(year, month + later) : new Date(year + later, 0));
  return [start(0), start(1)];
}

// Names the period that contains a time, such as "2026-11" for a month.
export function periodText(time: number, period: string) {
  const text = moment(periodAround(time, period)[0]);
  const length = { "1h": 16, "1mo": 7, "1y": 4 }[period] ?? 10;
  return (period === "1w" ? "Week of " : "") + text.slice(0, length);
}

// Returns a label for the middle of each period in a range. Hours get none, because a time of day
// names the edge of a bar.
export function periodLabels([from, to]: Range, period: string) {
  if (!period || period === "1h") return undefined;
  const { format } = new Intl.DateTimeFormat("en-GB", period === "1y" ? { year: "numeric" }
    : { month: "short", [period === "1mo" ? "year" : "day"]: "numeric" });
  const labels: [time: number, label: string][] = [];
  while (from < to) {
    const [start, end] = periodAround(from, period);
    labels.push([(start + end) / 2, format(start)]);
    from = end;
  }
  return labels;
}
