// Tells what a field measures. Each quantity has one colour of chart.css, on all pages.
import { Field } from "./api";
import { isState } from "./chart_sources";
import { symbol } from "./format";

// A field, or what is known of a column of a query.
export type Measure = Pick<Field, "name"> & Partial<Field>;

// `type` is the group of cards under "By type".
interface Quantity { colour: number; type: string }

export const COLOURS = 12;  // --line-0 and so on
const WARM = [1, 4, 5, 8, 11];
const STATE: Quantity = { colour: 11, type: "States" }, UNKNOWN: Quantity = { colour: 7, type: "" };

// `words` matches the beginning of a word of the name. The first match counts.
const QUANTITIES = [
  { colour: 10, type: "", units: /\p{Sc}|^(EUR|USD|GBP|CHF|ct|kr)\b/u, words: "cost|price|tariff" },
  { colour: 1, type: "Climate", units: /^(°[CF]|K|deg[CF])$/, words: "temp|dew.?point" },
  { colour: 0, type: "Climate", units: /^g\/m[3³]$/, words: "humid|hum\\b|rh\\b" },
  { colour: 2, type: "Energy", units: /^[mkMG]?(Wh?|VAh?|varh?|V|Ah?|J)$/,
    words: "power|energy|current\\b|volt|watt|k?wh\\b|batt" },
  { colour: 4, type: "Air", units: /^([hkM]?Pa|m?bar|psi|(in|mm)Hg)$/, words: "pressure|baro" },
  { colour: 5, type: "", units: /^(k?lx|lux|lm|W\/m[2²])$/, words: "light|illumin|lux|irradi|uvi?\\b" },
  { colour: 3, type: "Air", units: /^(pp[mb]|[uµμ]g\/m[3³])$/, words: "e?co[2₂]|t?voc|pm[12]|aqi|wind(?!ow)|gust" },
  { colour: 6, type: "Water", units: /^(m[3³]|m?[lL]|gal)(\/(s|min|h))?$/,
    words: "water|moist|rain|precip|lit(re|er)" },
].map(each => ({ ...each, words: new RegExp(`\\b(${each.words})`, "i") }));

const byUnit = (unit = "") => QUANTITIES.find(({ units }) => units.test(symbol(unit)));

function byName(name = "") {
  const text = name.replace(/([a-z])([A-Z][a-z])/g, "$1 $2").replaceAll("_", " ");
  return QUANTITIES.find(({ words }) => words.test(text));
}

// The unit tells most. A formula and Home Assistant call their field `value`, and name the stream.
export function quantityOf({ name, label, unit, kind, type = "", stream }: Measure): Quantity {
  if (isState({ type, kind })) return STATE;
  return byUnit(unit) ?? byName(label) ?? byName(name) ??
    (name === "value" ? byUnit(stream) ?? byName(stream) : undefined) ?? UNKNOWN;
}

// Sets the variable --quantity of CSS, in which a card or a tile draws.
export const tint = (element: HTMLElement, field: Measure) =>
  element.style.setProperty("--quantity", `var(--line-${quantityOf(field).colour})`);

// Returns a colour for each series of a chart. The first series of a quantity gets its colour, and
// the others get the remaining ones. After COLOURS series, the colours repeat.
export function coloursOf(fields: (Measure | undefined)[]) {
  const own = fields.slice(0, COLOURS).map(field => (field ? quantityOf(field) : UNKNOWN).colour);
  // The second colour must differ clearly from the first.
  const free = [...WARM.includes(own[0]) ? [0, 1] : [1, 0], ...[...Array(COLOURS).keys()].slice(2)]
    .filter(colour => !own.includes(colour));
  const colours = own.map((colour, index) => (own.indexOf(colour) === index ? colour : free.shift()!));
  return fields.map((_, index) => colours[index % COLOURS]);
}
