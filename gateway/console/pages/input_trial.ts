// Shows what an input has read in a test.
import { Child, foreignProse, h, muted } from "../dom";
import { localWords } from "../fleet";
import { withoutNoisyNumbers } from "../format";

// The answer of POST /v1/inputs/test.
export interface Trial {
  works: boolean; no_values: boolean; errors: string[]; hints: string[];
  messages: { source: string; raw: string; readings: string[]; errors: string[] }[];
}

const MESSAGES_IN_VIEW = 5;

// Leaves out the long name of the port that stands before a register.
export const errorText = (error: string) =>
  foreignProse(error.replace(/^\/dev\/serial\/\S*[^\s:] /, ""));

const errorsOf = (errors: string[]) => errors.map(error => h("p", { class: "error" }, errorText(error)));

// A long list begins with the messages that have readings or errors. A source shows when it changes.
function messageItems(messages: Trial["messages"]) {
  const tells = ({ readings, errors }: typeof messages[0]) => +(readings.length + errors.length > 0);
  const sorted = messages.length <= MESSAGES_IN_VIEW ? messages
    : [...messages].sort((a, b) => tells(b) - tells(a));
  return sorted.map(({ source, raw, readings, errors }, index) => h("li", {},
    (source || raw) && h("div", {}, source !== sorted[index - 1]?.source && muted(source),
      h("code", {}, raw)),
    h("div", {}, readings.map(reading => h("b", {}, h("code", {}, withoutNoisyNumbers(reading)))),
      errorsOf(errors))));
}

export const isSilent = ({ messages }: Trial) => !messages.length;

export function trialResult(trial: Trial, device: string): Child {
  const { works, messages, errors, hints } = trial;
  const readings = !trial.no_values && messages.some(each => each.readings.length > 0);
  const failed = errors.length > 0 || messages.some(each => each.errors.length > 0);
  // Without a reading, `works` only says that nothing is wrong.
  const delivers = works && readings, dropped = failed || trial.no_values;
  const verdict = delivers ? `It works on ${device}.`
    : works && dropped ? "Messages arrive, but these settings drop them all."
    : works ? "Nothing is wrong, but no reading has arrived yet."
    : readings ? "It works only in part."
    : failed ? "It does not work yet." : "No reading has arrived.";
  return [
    h("p", { class: `input-verdict ${delivers ? "ok" : "warning"}` }, h("b", {}, verdict),
      delivers ? " Check the values, and save."
        : works && !dropped && " Once saved, the input waits for the sensor's next message."),
    errorsOf(errors),
    hints.map(hint => h("p", { class: "caution" }, foreignProse(localWords(hint)))),
    messages.length > 0 && h("ul", { class: "card input-messages", tabindex: 0,
      "aria-label": "Messages and their readings" }, messageItems(messages)),
  ];
}
