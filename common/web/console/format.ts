// Formats values for people. All times in the console are milliseconds; the API has microseconds.

export const SECOND = 1000, MINUTE = 60 * SECOND, HOUR = 60 * MINUTE, DAY = 24 * HOUR;

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 6 });

export function number(value: number) {
  const size = Math.abs(value);
  if (size >= 1e18 || (size > 0 && size < 1e-9)) return (+value.toPrecision(6)).toExponential();
  return (size < 1e5 ? precise : whole).format(value);
}

export function count(amount: number, one: string, many = one + "s") {
  return `${number(amount)} ${amount === 1 ? one : many}`;
}

export function bytes(amount: number) {
  const power = Math.min(4, Math.floor(Math.log10(Math.max(1, Math.abs(amount))) / 3));
  return `${+(amount / 1000 ** power).toPrecision(4)} ${["B", "kB", "MB", "GB", "TB"][power]}`;
}

// Symbols for the units of SenML and UCUM whose codes are hard to read.
const SYMBOLS = new Map([["Cel", "°C"], ["%RH", "%"], ["1", ""], ["/", ""], ["By", "B"],
  ["m3", "m³"]]);

export const symbol = (unit: string) => SYMBOLS.get(unit) ?? unit;

export function measured(value: number, unit: string) {
  return symbol(unit) === "B" ? bytes(value) : `${number(value)} ${symbol(unit)}`.trim();
}

export function duration(length: number) {
  for (const [size, name] of [[DAY, "day"], [HOUR, "hour"], [MINUTE, "minute"],
    [SECOND, "second"]] as const) {
    if (length >= size) return count(Math.floor(length / size), name);
  }
  return `${Math.round(length)} ms`;
}

// Returns the local time, such as "2026-11-22 10:30:00".
export function moment(time: number, milliseconds = false) {
  const local = new Date(time - new Date(time).getTimezoneOffset() * MINUTE);
  if (isNaN(+local)) return String(time);
  return local.toISOString().slice(0, milliseconds ? -1 : -5).replace("T", " ");
}

// Shows the times in a node's text, which are in UTC, as local times.
export const withLocalTimes = (text = "") =>
  text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, time => moment(Date.parse(time)));
