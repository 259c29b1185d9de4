// Lists the problems of the status. Each links to the place of its cause.
import { isLimited } from "./api";
import { Child, button, foreignProse, h, muted, prose, update } from "./dom";
import { Problem, ago, isAlone, linkTo, members, nameOf, status } from "./fleet";
import { number, withLocalTimes } from "./format";
import "./problems.css";

const SEVERITIES = { critical: "Urgent", warning: "Warning", notice: "Note" };

// Returns the address and the name of the place that shows the cause of a problem.
function placeOf({ code, node }: Problem): [href: string, name: string] {
  const device = `#/device?id=${node}`;
  if (code === "input_failing") return [`${device}&tab=sensors`, "Sensors"];
  if (code === "quarantine") return ["#/events", "Events"];
  if (code === "cloned" || code === "forked") return [`#/events?node=${node}`, "Events"];
  if (["device_refused", "device_copied", "name_shared"].includes(code)) return ["#/devices", "Devices"];
  if (code === "settings_refused") return [`${device}&tab=settings`, "Settings"];
  if (code.startsWith("rule_")) return ["#/alerts", "Alerts"];
  if (code.startsWith("sink_")) return ["#/sinks", "Sinks"];
  if (code === "update_failed") return ["#/rollouts", "Rollouts"];
  return [device, isAlone() ? "Details" : "Device"];
}

const since = ({ code, since_us }: Problem) => since_us > 0 &&
  ` It ${code === "offline" ? "was last heard" : "began"} ${ago(since_us / 1000)}.`;
const level = ({ severity }: Problem) =>
  h("span", { class: `badge ${severity}` }, SEVERITIES[severity]);

const causeOf = ({ cause }: Problem) => foreignProse(withLocalTimes(cause));
// A gateway begins an alarm with its sensor, and with the device where that is needed.
const namesItsSource = ({ code }: Problem) =>
  code === "rule_firing" && members.get(status.self)?.role === "gateway";

// Returns the problems in full, with their advice. With `named`, each begins with its device.
export function problemList(problems: Problem[], named = !isAlone()) {
  return problems.length > 0 && h("ul", { class: "card problems" }, problems.map(problem => {
    const [href, place] = placeOf(problem);
    const isHere = isLimited() || location.hash.startsWith(href);
    return h("li", {}, level(problem),
      h("p", {}, named && !namesItsSource(problem) && [linkTo(problem.node), " "], causeOf(problem), since(problem),
        muted(prose(problem.advice))),
      !isHere && h("a", { class: "problem-place", href }, place));
  }));
}

const FOLD_FROM = 3;
const NAMES_SHOWN = 3;
const LINES_SHOWN = 3;
const ALARMS_SHOWN = 5;
const PLURALS = new Map([
  ["offline", "devices are offline"], ["input_failing", "inputs fail"],
  ["device_refused", "devices are refused"], ["device_copied", "cards were copied"],
  ["rule_firing", "alarms"], ["settings_refused", "devices have refused their settings"],
  ["update_failed", "updates have failed"], ["behind", "devices are behind"],
  ["disk_low", "disks are nearly full"], ["clock_skew", "clocks are wrong"],
  ["certificate_expiring", "certificates expire soon"],
  ["certificate_expired", "certificates have expired"]]);

// Returns one line for a problem, or for several with the same code.
function lineOf(alike: Problem[], unfold: () => void) {
  const [first] = alike, [href, place] = placeOf(first);
  if (alike.length === 1) {
    return h("li", {}, level(first),
      h("p", {}, !isAlone() && !namesItsSource(first) && [h("b", {}, nameOf(first.node)), " "],
        causeOf(first), since(first)),
      !isLimited() && h("a", { class: "problem-place whole", href }, place));
  }
  // The status lists only the most urgent problems, but the state of every device.
  const { problems, problems_total } = status, offline = first.code === "offline";
  const isCut = !offline && problems_total > problems.length &&
    first.severity === problems[problems.length - 1].severity;
  const amount = offline ? [...members.values()].filter(each => each.condition === "offline").length
    : alike.length;
  const byNode = [...new Map(alike.map(each => [each.node, each])).values()];
  const names = byNode.slice(0, NAMES_SHOWN).map((each, index): Child =>
    [index ? ", " : ": ", h("a", { href: placeOf(each)[0] }, nameOf(each.node))]);
  const plural = PLURALS.get(first.code);
  return h("li", {}, level(first),
    h("p", {},
      h("b", {}, isCut && "At least ", `${number(amount)} ${plural ?? "similar problems"}`),
      !isAlone() && [names, byNode.length > NAMES_SHOWN && " and others"], ". ",
      (!plural || isAlone()) && causeOf(first)),
    offline ? h("a", { class: "problem-place", href: "#/devices?state=offline" }, "Devices")
      : button("Show all", unfold, { class: "problem-place" }));
}

function folded(problems: Problem[]) {
  const byCode = new Map<string, Problem[]>();
  for (const each of problems) {
    const key = each.severity + each.code;
    byCode.set(key, [...byCode.get(key) ?? [], each]);
  }
  return [...byCode.values()].flatMap(alike =>
    (alike.length >= FOLD_FROM && !isLimited() ? [alike] : alike.map(each => [each])));
}

// The most urgent problems of the status in a few lines. A button shows all, with their advice.
export class ProblemSummary {
  private readonly list = h("div");
  private readonly footer = h("div", { class: "row" });
  readonly element = h("section", { class: "problem-summary", "aria-label": "Problems" },
    this.list, this.footer);
  private open = false;

  show() {
    const { problems, problems_total: total } = status;
    const setOpen = (open: boolean) => () => {
      this.open = open;
      this.show();
      this.footer.querySelector("button")?.focus();
    };
    // What fires comes first, each in its own words.
    const alarms = problems.filter(each => each.code === "rule_firing").slice(0, ALARMS_SHOWN);
    const lines = [...alarms.map(each => [each]),
      ...folded(problems.filter(each => !alarms.includes(each))).slice(0, LINES_SHOWN)];
    const hidden = problems.length - lines.flat().length;
    this.element.hidden = total === 0;
    update(this.list, this.open ? problemList(problems) : lines.length > 0 &&
      h("ul", { class: "card problems brief" }, lines.map(alike => lineOf(alike, setOpen(true)))));
    update(this.footer, this.open ? [button("Show less", setOpen(false)),
      total > problems.length && muted(`${number(total - problems.length)} more are less urgent.`)]
      : hidden > 0 && button(`Show ${number(hidden)} more`, setOpen(true)));
  }
}
