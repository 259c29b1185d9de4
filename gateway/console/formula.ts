// The spelling of formulas, such as `solar.watts + grid.watts`, and of rules that are queries.
export const localZone = () => Intl.DateTimeFormat().resolvedOptions().timeZone;

// The comments and durations that may stand before the SELECT of a rule or a view.
const HEAD = /^(?:\s|--.*\n|(?:every|for)\s+\w+\s)*(?=(?:select|with)\s)/i;

// Returns the formula of a saved rule, or undefined for another condition.
export const formulaIn = (condition: string) => /^= *(.*)$/.exec(condition)?.[1];
// Returns whether only gateways run a rule.
export const isQuery = (condition: string) => condition.startsWith("=") || HEAD.test(condition);
export const queryIn = (condition: string) => condition.replace(HEAD, "");

// Returns one line that stands for a condition in a list. That of a query is its first comment.
export function conditionTitle(condition: string) {
  if (!HEAD.test(condition)) return formulaIn(condition) ?? condition;
  const text = /--(.*)/.exec(HEAD.exec(condition)![0])?.[1].trim() || condition.replace(/\s+/g, " ");
  return text.length > 160 ? `${text.slice(0, 160)}…` : text;
}

// Returns whether a query wants a range of time. Texts and comments do not count.
export const usesRange = (sql: string) =>
  /:(from|to)\b/.test(sql.replace(/'[^']*'|"[^"]*"|--.*|\/\*[^]*?\*\//g, " "));

export const inQuotes = (text: string) => (text.includes("'") ? `"${text}"` : `'${text}'`);

// Quotes a name or a tag's value that a formula could take for arithmetic.
export const formulaWord = (text: string) => (/^[a-z_][\w.]*$/i.test(text) ? text : inQuotes(text));

// The source of a pattern for a number, or for STREAM.FIELD with an optional selector.
export const OPERAND = /(?:'[^']*'|"[^"]*"|[\w./-])+(?:\{(?:'[^']*'|"[^"]*"|[^'"}])*\})?/.source;
