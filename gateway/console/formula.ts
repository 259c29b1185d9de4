// Formulas, such as `solar.watts + grid.watts`, and the SQL that the gateway writes for them.
import { Refusal, send } from "./api";

// A value has `sql`, which uses :from and :to, and `view`, which does not. A test has `condition`.
export interface Translation { sql?: string; view?: string; condition?: string }
// A formula whose days begin at midnight in `timezone`. Without a zone, the gateway chooses.
export interface Formula { formula: string; timezone?: string }

export const localZone = () => Intl.DateTimeFormat().resolvedOptions().timeZone;
export const translate = (formula: Formula) => send<Translation>("POST", "v1/formula", formula);

// The comments and durations that may stand before the SELECT of a rule or a view.
const HEAD = /^(?:\s|--.*\n|(?:every|for)\s+\w+\s)*(?=(?:select|with)\s)/i;

export const isQuery = (condition: string) => HEAD.test(condition);
export const queryIn = (condition: string) => condition.replace(HEAD, "");

// Returns the first comment before a query, or "". The gateway puts the formula there.
export const commentOf = (text: string) => /--(.*)/.exec(HEAD.exec(text)?.[0] ?? "")?.[1].trim() ?? "";

// Returns one line that stands for a condition in a list.
export function conditionTitle(condition: string) {
  if (!isQuery(condition)) return condition;
  const text = commentOf(condition) || condition.replace(/\s+/g, " ");
  return text.length > 160 ? `${text.slice(0, 160)}…` : text;
}

// Returns the formula from which the gateway has written a view or condition. "Edit the SQL" removes
// that comment. The result has the stored `sql` if the formula now gives other SQL, or none.
export async function formulaOf(stored: string): Promise<Formula & { sql?: string } | undefined> {
  const formula = commentOf(stored);
  if (!formula.includes(".") || !/^(WITH a AS MATERIALIZED|SELECT a\.time)\b/.test(queryIn(stored))) {
    return undefined;
  }
  const timezone = stored.includes("'increase'")
    ? /', '([^']+)', '(?:increase|time_mean)'/.exec(stored)?.[1] : localZone();
  const { view, condition } = await translate({ formula, timezone }).catch((error: Refusal) => {
    if (error.status === 400 || error.status === 404) return {} as Translation;
    throw error;
  });
  const isSame = (view ?? condition)?.trim() === stored.trim();
  return { formula, timezone, sql: isSame ? undefined : stored };
}

// Returns whether a query wants a range of time. Texts and comments do not count.
export const usesRange = (sql: string) =>
  /:(from|to)\b/.test(sql.replace(/'[^']*'|"[^"]*"|--.*|\/\*[^]*?\*\//g, " "));

export const inQuotes = (text: string) => (text.includes("'") ? `"${text}"` : `'${text}'`);

// Quotes a name or a tag's value that a formula could take for arithmetic.
export const formulaWord = (text: string) => (/^[a-z_][\w.]*$/i.test(text) ? text : inQuotes(text));

// The source of a pattern for a number, or for STREAM.FIELD with an optional selector.
export const OPERAND = /(?:'[^']*'|"[^"]*"|[\w./-])+(?:\{(?:'[^']*'|"[^"]*"|[^'"}])*\})?/.source;

// Returns the calendar period of a formula whose values add up over time, or undefined.
export const periodOf = (formula: string) =>
  RegExp(`^increase\\(${OPERAND}, (1h|1d|1mo)\\)(?: \\* [\\d.]+)?$`).exec(formula)?.[1];
