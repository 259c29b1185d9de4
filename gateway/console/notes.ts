// Words the warnings of an answer. The node's advice names commands and syntax that a page may
// lack, so the console has its own for each code (docs/reference/http.md, "Warnings").
import { withLocalTimes } from "./format";

// With `advice`, `finding` is the text without the node's advice.
export interface Warning { text: string; finding?: string; advice?: string }
export interface Warned { coded_warnings: Warning[] }
type Advice = Record<string, string>;

const MARK = "press “Mark the exchange of a meter” on the chart of that counter.";
const ANYWHERE: Advice = {
  exchange: `If its meter was exchanged, ${MARK}`,
  consumption: `If it is consumption, ${MARK}`,
  fetch: "The sensor's chart can fetch the raw readings that a device still has.",
  status: "Overview lists the problem.",
};
export const IN_CHART: Advice = { fetch: "" };  // a button follows
export const IN_SQL: Advice = {
  buckets: "Ask for buckets, with the argument '1h' after the name of the stream.",
  stored: "The argument 'stored' after the name of the stream shows the words.",
};

// `own` has the advice that fits only the place where the note stands.
export function noteOf(answer?: Warned, own: Advice = {}) {
  const words = { ...ANYWHERE, ...own };
  return withLocalTimes(answer?.coded_warnings
    .flatMap(({ text, finding = text, advice = "" }) => [finding, words[advice]]).filter(Boolean).join(" "));
}
