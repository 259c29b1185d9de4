// The Home page: the overall health of the fleet, its open problems, and a map of all nodes.
import { button, fill, h, muted, placeholder, prose, update } from "../dom";
import { Problem, Sink, ago, linkTo, members, nameOf, status } from "../fleet";
import { SECOND, count, duration, number } from "../format";
import { Page } from "../page";
import { nodeMap } from "./node_map";

const SEVERITIES = { critical: "Urgent", warning: "Warning", notice: "Note" };
const SHOWN_AT_FIRST = 5;

export function problemList(problems: Problem[]) {
  return problems.length > 0 && h("ul", { class: "card problems" }, problems.map(problem =>
    h("li", {},
      h("span", { class: `badge ${problem.severity}` }, SEVERITIES[problem.severity]),
      h("p", {}, linkTo(problem.node), " ", problem.cause,
        problem.since_us > 0 && ` It was last heard ${ago(problem.since_us / 1000)}.`,
        muted(prose(problem.advice),
          problem.code === "quarantine" && [" ", h("a", { href: "#/events" }, "Open Events")])))));
}

function sinkLine({ name, type, up, lag_seconds, replay_entries }: Sink) {
  const behind = lag_seconds > (up ? 15 : 0);  // some sinks gather readings for ten seconds
  return h("li", {},
    h("span", { class: `badge ${up ? "notice" : "warning"}` }, up ? "Up" : "Down"),
    h("p", {}, h("b", {}, name), ` (${type}) `,
      behind ? `is ${duration(lag_seconds * SECOND)} behind.` : "is up to date.",
      replay_entries > 0 && ` A replay has ${count(replay_entries, "entry", "entries")} left.`));
}

function headline(remote: number) {
  const { devices, reporting, attention } = status;
  const reports = devices ? count(reporting, "device reports", "devices report")
    : status.has_broker ? "No devices yet" : "No readings yet";
  if (attention) return `${reports}; ${count(attention, "needs", "need")} attention`;
  if (remote) return `${reports} here; ${number(remote)} elsewhere`;
  if (status.problems_total) return `${reports}; ${count(status.problems_total, "note")}`;
  return devices ? `${reports}; all is well` : reports;
}

export function home(page: Page) {
  const title = h("h1", { "aria-live": "polite" }), about = h("p", { class: "muted" });
  const sign = h("i"), attention = h("section"), sinks = h("section");
  let expanded = false;

  function show() {
    const { problems, problems_total, devices, self } = status;
    const all = [...members.values()];
    const remote = all.filter(member => member.condition === "remote").length;
    const shown = expanded ? problems : problems.slice(0, SHOWN_AT_FIRST);
    const hidden = problems_total - shown.length;
    sign.className = `sign ${status.attention ? problems[0].severity : devices ? "ok" : "notice"}`;
    update(title, headline(remote));
    update(about, "Seen from ", h("b", {}, nameOf(self)), ".",
      remote > 0 && " Only their own gateways know whether nodes of other cells are online.",
      devices > 0 && [" ", h("a", { href: "#/readings" }, "See the readings")]);
    update(sinks, status.sinks.length > 0 &&
      [h("h2", {}, "Sinks"), h("ul", { class: "card problems" }, status.sinks.map(sinkLine))]);
    update(attention,
      shown.length > 0 && h("h2", {}, status.attention ? "Needs attention" : "Worth knowing"),
      problemList(shown),
      hidden > 0 && (expanded ? muted(`${number(hidden)} more are less urgent.`)
        : button(`Show more (${number(hidden)})`, () => { expanded = true; show(); })),
      !devices && !status.has_broker && placeholder("Waiting for the first reading",
        `Run \`curl '${location.origin}/write?db=home' -d 'climate,room=kitchen temperature=21.5'\` ` +
        "on the gateway's machine, or point a program that writes to InfluxDB at this address."),
      !devices && status.has_broker && placeholder("Waiting for the first device",
        "Start `dunlin-agent run --config agent.toml`. The agent needs this gateway's broker, " +
        `and one of its cells, such as \`${members.get(self)?.cell}\`.`));
  }

  show();
  fill(page.root, h("div", { class: "headline" }, sign, h("div", {}, title, about)), attention,
    nodeMap(page), sinks);
  page.on("nodes", show);
  page.every(30 * SECOND, show);
}
