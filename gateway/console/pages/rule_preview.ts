// Shows when a condition would have fired in the past month, from GET /v1/episodes. A query has no
// past, so its preview shows the rows that fire now.
import { Refusal, Rows, records, request } from "../api";
import { Child, fill, h, muted, svg } from "../dom";
import { nameOf, now } from "../fleet";
import { DAY, SECOND, count, duration, moment } from "../format";
import { Warned, noteOf } from "../notes";

interface Episode {
  time: number; state: string; summary: string; seconds: number | null; node: string; tags: string;
}

type Tested = { condition: string; rule?: string; timezone?: string };

const SPAN = 30 * DAY, SLOTS = 180;

export const sentence = (text: string) =>
  text.charAt(0).toUpperCase() + text.slice(1) + (/[.?!]$/.test(text) ? "" : ".");

// Returns a bar in which each slot of four hours is marked if any episode touches it.
function timeline(episodes: Episode[]) {
  const slotOf = (time: number) =>
    Math.max(0, Math.min(SLOTS - 1, Math.floor((1 - (now() - time) / SPAN) * SLOTS)));
  const marked = Array<boolean>(SLOTS).fill(false);
  for (const { time, seconds } of episodes) {
    marked.fill(true, slotOf(time / 1000), slotOf(time / 1000 + seconds! * SECOND) + 1);
  }
  const d = marked.map((is, slot) => (is ? `M${slot} 0h1v1h-1z` : "")).join("");
  return h("div", { class: "rule-timeline", "aria-hidden": "true" },
    svg("svg", { viewBox: `0 0 ${SLOTS} 1`, preserveAspectRatio: "none" }, svg("path", { d })),
    h("div", { class: "row spread" }, muted("30 days ago"), muted("now")));
}

function line({ time, state, seconds, summary: text }: Episode) {
  const length = state === "firing" ? "still firing"
    : seconds ? `for ${duration(seconds * SECOND)}` : "for a moment";
  return h("li", {}, h("span", {}, moment(time / 1000).slice(0, -3)),
    h("span", { title: text }, text), muted(length));
}

function summary(rows: Episode[], truncated: boolean, listed: number, note = ""): Child {
  const episodes = rows.filter(each => each.state !== "no limit").reverse();
  const series = new Set(episodes.map(each => each.node + each.tags)).size;
  const times = (truncated ? "at least " : "") + count(episodes.length, "time");
  const unlimited = rows.length - episodes.length, more = episodes.length - listed;
  return [
    h("p", { role: "status" }, h("strong", {}, episodes.length || truncated
      ? `It would have fired ${times} in the past 30 days` +
        (series > 1 ? `, for ${count(series, "sensor")}.` : ".")
      : "It would not have fired in the past 30 days.")),
    truncated && muted("The test keeps only the newest 10,000 alerts."),
    unlimited > 0 && muted(`The table has no limit for ${count(unlimited, "sensor")}.`),
    note !== "" && muted(note),
    timeline(episodes),
    episodes.length > 0 && h("ul", {}, episodes.slice(0, listed).map(line)),
    more > 0 && muted(`and ${count(more, "earlier alert")}`),
  ];
}

function rowsNow(rows: Episode[], truncated: boolean, listed: number, note = ""): Child {
  const more = rows.length - listed;
  return [
    h("p", { role: "status" }, h("strong", {}, rows.length
      ? `It would raise ${truncated ? "at least " : ""}${count(rows.length, "alert")} now.`
      : "It would raise no alert now.")),
    note !== "" && muted(note),
    rows.length > 0 && h("ul", {},
      rows.slice(0, listed).map(row => h("li", { class: "rule-row" }, row.summary))),
    more > 0 && muted(`and ${count(more, "further alert")}`),
  ];
}

export class RulePreview {
  readonly root = h("div", { class: "rule-preview" });
  private test = new AbortController();
  private timer = 0;

  // The list shows the newest `listed` alerts.
  constructor(private readonly listed: number) {}

  stop() {
    clearTimeout(this.timer);
    this.test.abort();
    this.root.removeAttribute("aria-busy");
  }

  explain(text: string, isError = false) {
    this.stop();
    fill(this.root, h("p", { role: "status", class: isError && "error" }, isError ? text : muted(text)));
  }

  // Tests a condition or a stored rule once the user has paused. With `nodes`, counts only
  // these devices.
  show(tested: Tested, nodes?: string[]) {
    this.stop();
    this.root.setAttribute("aria-busy", "true");
    if (!this.root.firstChild) fill(this.root, muted("Testing the stored readings…"));
    this.timer = setTimeout(() => this.run(tested, nodes), 250);
  }

  private async run(tested: Tested, nodes?: string[]) {
    this.test = new AbortController();
    const { signal } = this.test, { condition, rule, timezone = "" } = tested;
    const query = new URLSearchParams(rule ? { rule } : { condition, timezone });
    if (nodes?.length === 1) query.set("device", nameOf(nodes[0]));
    let result: Child;
    try {
      const answer = await request<Rows & { now?: boolean; completeness?: Warned }>(
        "GET", `v1/episodes?${query}`, undefined, signal);
      const wanted = nodes && new Set(nodes);
      const rows = records<Episode>(answer).filter(each => wanted?.has(each.node) ?? true);
      const show = answer.now ? rowsNow : summary;
      result = show(rows, answer.truncated, this.listed, noteOf(answer.completeness));
    } catch (error) {
      const { status, message } = error as Refusal;
      result = h("p", { role: "status", class: status === 400 ? "error" : "rule-warning" },
        sentence(message));
    }
    if (signal.aborted) return;
    this.root.removeAttribute("aria-busy");
    fill(this.root, result);
  }
}
