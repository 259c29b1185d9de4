// Reads the numbers that people type. Every form uses this, and none uses <input type=number>,
// which drops or misreads a comma in some languages of the browser.
import { h } from "./dom";

// The console itself shows 1840 as "1,840".
const AMBIGUOUS = /^[-+]?[1-9]\d{0,2},\d{3}$/;
// Where only whole numbers fit, the point of 12.000 is as likely to separate thousands.
const AMBIGUOUS_IF_WHOLE = /^[-+]?[1-9]\d{0,2}[.,]\d{3}$/;
// A separator of thousands is clear only before another decimal sign, as in 1,840.5 or 1.840,5.
const GROUPED = /^[-+]?[1-9]\d{0,2}([.,])\d{3}(?:\1\d{3})*(?!\1)[.,]\d+$/;

const tidy = (typed: string) => typed.trim().replace(/[−–]/g, "-");

// Returns a number as programs write it, such as "-21.5" for "−21,5". It stays a text, so that it
// loses no digit. Returns undefined for a text that is no number, or that could be two.
export function numeral(typed: string) {
  const text = tidy(typed), [, thousands] = GROUPED.exec(text) ?? [];
  const parts = /^(?:\+|(-))?(?=[.,]?\d)(\d*)(?:[.,](\d*))?(e[-+]?\d+)?$/i
    .exec(thousands ? text.replaceAll(thousands, "") : text);
  if (!parts || AMBIGUOUS.test(text)) return undefined;
  const [, sign = "", whole, fraction, exponent = ""] = parts;
  const plain = `${sign}${whole || 0}${fraction ? `.${fraction}` : ""}${exponent}`;
  return isFinite(Number(plain)) ? plain : undefined;
}

// Returns a message that names both readings of a text such as "1,840", and "" for any other.
export function ambiguityOf(typed: string, whole = false) {
  const text = tidy(typed);
  if (!(whole ? AMBIGUOUS_IF_WHOLE : AMBIGUOUS).test(text)) return "";
  const [large, small] = ["", "."].map(sign => Number(text.replace(/[.,]/, sign)));
  return `“${text}” can mean ${large} or ${small}. Write one of these.`;
}

// Says why numeral() refuses a text. Returns "" for a number and for an empty text.
export const numberProblem = (typed: string) => (!typed.trim() || numeral(typed) ? ""
  : ambiguityOf(typed) || `“${typed.trim()}” is not a number. Write it like 21.5, 21,5 or 1840.`);

// Returns an input whose form refuses anything but a number. Read it with numeral(). It asks for no
// keyboard of digits, because that of an iPhone has no minus.
export function numberInput(attributes: Parameters<typeof h>[1] = {}) {
  const input: HTMLInputElement = h("input", { autocomplete: "off", ...attributes });
  input.addEventListener("input", () => input.setCustomValidity(numberProblem(input.value)));
  return input;
}
