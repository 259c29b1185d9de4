// Formats values for people. All times in the console are milliseconds; the API has microseconds.

export const SECOND = 1000, MINUTE = 60 * SECOND, HOUR = 60 * MINUTE, DAY = 24 * HOUR;

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 6 });

export function number(value: number) {
  const size = Math.abs(value);
  if (size >= 1e18 || (size > 0 && size < 1e-9)) return (+value.toPrecision(6)).toExponential();
  return (size < 1e5 ? precise : whole).format(value);
}

// Rounds off the digits that binary arithmetic leaves behind, as in 8.200000000000003. This is the
// gateway's without_noise(), digit for digit, so that a page and its download agree.
export function withoutNoise(value: number) {
  const rounded = (digits: number) => +value.toPrecision(digits);
  if (!(Math.abs(value) < 1e9) || rounded(12) === value) return value;
  return rounded(rounded(7) === rounded(11) ? 7 : 13);
}

// Does the same for the numbers in a node's text.
export const withoutNoisyNumbers = (text: string) =>
  text.replace(/\d+\.\d{10,}/g, digits => String(withoutNoise(+digits)));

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

const cents = new Intl.NumberFormat("en", { minimumFractionDigits: 2, maximumFractionDigits: 2 });

// Money has two decimals. A price per unit, such as €/kWh, and less than a cent keep their digits.
export const inCents = (value: number, unit: string) =>
  /^(\p{Sc}|EUR|USD|GBP|CHF|kr)$/u.test(unit) && (value === 0 || Math.abs(value) >= 0.01) && cents.format(value || 0);

export function measured(value: number, unit: string) {
  return symbol(unit) === "B" ? bytes(value) : `${inCents(value, unit) || number(value)} ${symbol(unit)}`.trim();
}

const exact = new Intl.NumberFormat("en", { maximumSignificantDigits: 15 });

// Noise of floating-point numbers is no difference: a float stores 21.4 as 21.399999618.
const differ = (a: number, b: number) => Math.abs(a - b) > Math.abs(a) * 1e-13 &&
  Math.fround(a) !== b && Math.fround(b) !== a;

// Formats values that people compare, such as 0.123, 21.44 and 1,013.3. A value gets more decimals
// if it would look like a different one, or if a change by `step` would not show. NaN becomes "–".
export function measuredAll(values: number[], unit: string, step = 0) {
  const power = (value: number) => Math.floor(Math.log10(Math.abs(value)));
  const sorted = [...new Set(values)].filter(isFinite).sort((a, b) => a - b);
  const texts = new Map(sorted.map((value, index) => {
    const size = power(value || 1);
    if (size < -9 || size > 14 || inCents(value, unit)) return [value, measured(value, unit)];
    const near = sorted.slice(Math.max(0, index - 2), index + 3).filter(each => differ(each, value));
    if (symbol(unit) === "B" && near.every(each => bytes(each) !== bytes(value))) {
      return [value, bytes(value)];
    }
    let decimals = Math.max(size < 2 ? 2 : 1, 2 - size, step && Math.min(-power(step), 9 - size));
    const round = (each: number) => +each.toFixed(decimals) || 0;
    while (near.some(each => round(each) === round(value))) decimals++;
    return [value, `${exact.format(round(value))} ${symbol(unit)}`.trim()];
  }));
  return values.map(value => texts.get(value) ?? "–");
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
