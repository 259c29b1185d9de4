// Shows what an input has read in a test.
import { Child, foreignProse, h, muted } from "../dom";
import { localWords } from "../fleet";

// The answer of POST /v1/inputs/test.
export interface Trial {
  works: boolean; errors: string[]; hints: string[];
  messages: { source: string; raw: string; readings: string[]; errors: string[] }[];
}

const errorsOf = (errors: string[]) =>
  errors.map(error => h("p", { class: "error" }, foreignProse(error)));

export const isSilent = ({ works, messages }: Trial) => !works && !messages.length;

export function trialResult(trial: Trial, device: string): Child {
  const { works, messages, errors, hints } = trial;
  const readings = messages.some(each => each.readings.length > 0);
  const failed = errors.length > 0 || messages.some(each => each.errors.length > 0);
  const verdict = works ? `It works on ${device}.`
    : readings ? "It works only in part."
    : failed ? "It does not work yet." : "No reading has arrived.";
  return [
    h("p", { class: `input-verdict ${works ? "ok" : "warning"}` }, h("b", {}, verdict),
      works && " Check the values, and save."),
    errorsOf(errors),
    hints.map(hint => h("p", { class: "caution" }, foreignProse(localWords(hint)))),
    messages.length > 0 && h("ul", { class: "card input-messages", tabindex: 0,
      "aria-label": "Messages and their readings" }, messages.map(each => h("li", {},
      (each.source || each.raw) && h("div", {}, muted(each.source), h("code", {}, each.raw)),
      h("div", {}, each.readings.map(reading => h("b", {}, h("code", {}, reading))),
        errorsOf(each.errors))))),
  ];
}
