// Shows how far each sink lags behind, and compares its output with the stored readings.
import "./sinks.css";
import { Rows, records, request } from "../api";
import { select } from "../dialog";
import {
  Child, badge, button, fill, h, heading, muted, placeholder, prose, table, update,
} from "../dom";
import { isAlone, linkTo, localWords, now } from "../fleet";
import { DAY, HOUR, MINUTE, SECOND, count, duration, moment, number } from "../format";
import { Page } from "../page";
import { sentence } from "./rule_preview";
import { shortLists } from "./short_list";

interface Sink {
  sink: string; type: string; state: "starting" | "up" | "down"; gateways: number;
  lag_seconds: number; waiting_entries: number; replay_entries: number; skipped_entries: number;
  lost_entries: number; problem: string;
  refused_readings: number; refused_reason: string | null; refused_at: number | null;
}

const COUNTS = {
  delivered: "Delivered", waiting: "Waiting", skipped: "Skipped", missing: "Missing",
  surplus: "Surplus", refused: "Refused", lost_entries: "Lost entries",
};
type Count = keyof typeof COUNTS;
// `missing` and `surplus` are null if the output cannot count its rows.
type Checked = Record<Count, number | null> & { node: string };

const TYPES = new Map([
  ["postgresql", "PostgreSQL"], ["clickhouse", "ClickHouse"], ["prometheus", "Prometheus"],
  ["files", "Daily files"], ["home_assistant", "Home Assistant"],
]);
const PERIODS: [string, string][] = [
  ["", "All stored readings"], [`${7 * DAY}`, "The last week"], [`${DAY}`, "The last day"],
  [`${HOUR}`, "The last hour"],
];

function stateOf({ state, lag_seconds, problem, refused_readings }: Sink) {
  if (state === "down") return badge("critical", "Down");
  if (state === "starting") return badge("notice", "Starting");
  if (lag_seconds * SECOND > 10 * MINUTE) return badge("warning", "Behind");
  if (problem) return badge("warning", "Has a problem");
  return refused_readings ? badge("notice", "Lacks readings") : badge("ok", "Up");
}

function figures(sink: Sink) {
  const entries = (amount: number) => count(amount, "entry", "entries");
  const figure = (name: string, value: string, hint: string, kind = "") =>
    h("div", { class: kind }, h("dt", {}, name), h("dd", {}, h("strong", {}, value), muted(hint)));
  const refusal = sink.refused_reason;
  // A recent refusal is the sink's problem, too.
  const problem = refusal && sink.problem.endsWith(refusal) ? "" : sink.problem;
  return [
    h("div", { class: "row" }, h("h2", {}, sink.sink), stateOf(sink),
      muted(TYPES.get(sink.type) ?? sink.type,
        sink.gateways > 1 && ` · ${count(sink.gateways, "gateway")} share the work`)),
    problem && h("p", { class: sink.state === "down" ? "error" : "rule-warning" },
      prose(sentence(localWords(problem)))),
    refusal && h("p", { class: "rule-warning" },
      `Last refusal, at ${moment((sink.refused_at ?? 0) / 1000)}: `,
      prose(sentence(localWords(refusal)))),
    h("dl", {},
      figure("Lag", sink.lag_seconds ? duration(sink.lag_seconds * SECOND) : "None",
        "the longest wait"),
      figure("Waiting", entries(sink.waiting_entries), "yet to be sent"),
      figure("Replaying", entries(sink.replay_entries), "older ones to be sent"),
      figure("Skipped", entries(sink.skipped_entries), "from before the sink"),
      figure("Lost", entries(sink.lost_entries), "deleted before delivery",
        sink.lost_entries ? "critical" : ""),
      figure("Refused", count(sink.refused_readings, "reading"), "not taken by the output",
        sink.refused_readings ? "critical" : "")),
  ];
}

const faults = (row: Checked) =>
  (row.missing ?? 0) + (row.surplus ?? 0) + (row.refused ?? 0) + (row.lost_entries ?? 0);

// Says in words what a check has found, and what helps.
function findings(name: string, rows: Checked[]): Child {
  const sum = (key: Count) => rows.reduce((all, row) => all + (row[key] ?? 0), 0);
  const readings = (key: Count) => count(sum(key), "reading");
  const say = (text: string, kind = "") => h("p", { class: kind }, prose(text));
  const replay = `dunlin sink replay ${name} --from TIME`;
  const counted = rows.some(row => row.missing !== null), differs = sum("missing") + sum("surplus");
  if (!rows.some(row => row.delivered || row.waiting || row.skipped || faults(row))) {
    return say("No stored reading of that time passes the sink's filter.");
  }
  return [
    !counted && say(`The sink has delivered ${readings("delivered")}. This output cannot count ` +
      "its rows, so the check cannot tell whether they are still there."),
    counted && !differs &&
      say(`The output has all ${count(sum("delivered"), "delivered reading")}.`),
    sum("waiting") > 0 && say(`The sink has yet to send ${readings("waiting")}.`),
    sum("skipped") > 0 && say(`The sink skipped ${readings("skipped")} from before its start. ` +
      `\`${replay}\` sends older readings.`),
    sum("missing") > 0 && say(`The output lacks ${readings("missing")}.`, "error"),
    sum("surplus") > 0 && say(`The output has ${count(sum("surplus"), "row")} too many.`, "error"),
    sum("refused") > 0 && say(`The output refused ${readings("refused")}, or some of their ` +
      "values.", "error"),
    sum("lost_entries") > 0 && say(`${count(sum("lost_entries"), "entry was", "entries were")} ` +
      "deleted before delivery.", "error"),
    differs + sum("refused") > 0 && say(`\`${replay} --again\` sends readings anew.`),
  ];
}

// Returns the card of a sink, and a function that shows the sink's present state in it.
function card(name: string, signal: AbortSignal) {
  const state = h("div"), result = h("div", { role: "status" }), details = h("div");
  const period = select(PERIODS), start = button("Check", check), short = shortLists(showRows);
  const controls = h("div", { class: "row" }, start, period);
  let rows: Checked[] = [];

  function showRows() {
    const keys =
      (Object.keys(COUNTS) as Count[]).filter(key => rows.some(row => row[key] !== null));
    fill(details, rows.length > 1 && short("devices", rows, 10, shown => table(`Check of ${name}`,
      ["Device", ...keys.map(key => COUNTS[key])],
      shown.map(row => [linkTo(row.node), ...keys.map(key => number(row[key] ?? 0))]))));
  }

  async function check() {
    if (start.hasAttribute("aria-busy")) return;
    const query = new URLSearchParams({ name }), label = period.selectedOptions[0].text;
    if (period.value) query.set("from", new Date(now() - Number(period.value)).toISOString());
    start.setAttribute("aria-busy", "true");
    fill(result, muted("Counting the readings. This can take a minute."));
    rows = [];
    showRows();
    try {
      const answer = await request<Rows>("GET", `v1/sinks/check?${query}`, undefined, signal);
      rows = records<Checked>(answer).sort((a, b) => faults(b) - faults(a));
      fill(result, muted(`${label}, checked at ${moment(now())}`), findings(name, rows));
      showRows();
    } catch (error) {
      fill(result, h("p", { class: "error" }, sentence(localWords((error as Error).message))));
    }
    start.removeAttribute("aria-busy");
  }

  period.setAttribute("aria-label", "Readings to check");
  return {
    root: h("section", { class: "card sink", "aria-label": name },
      state, controls, result, details),
    show(sink: Sink) {
      update(state, figures(sink));
      controls.hidden = sink.state === "down";
    },
  };
}

export function sinks(page: Page) {
  const list = h("div", { class: "page" }), cards = new Map<string, ReturnType<typeof card>>();
  fill(page.root, heading("Sinks"), list);
  let shown: string | undefined;
  const load = page.task(async () => {
    const all = records<Sink>(await request<Rows>("GET", "v1/sinks"));
    for (const sink of all) {
      if (!cards.has(sink.sink)) cards.set(sink.sink, card(sink.sink, page.signal));
      cards.get(sink.sink)!.show(sink);
    }
    const names = all.map(sink => sink.sink);
    if (shown === names.join()) return;
    shown = names.join();
    fill(list, names.map(name => cards.get(name)!.root), names.length
      ? muted("An entry holds the readings that were written together.")
      : placeholder("There is no sink", "A sink copies readings to PostgreSQL, ClickHouse, " +
        "Prometheus, Home Assistant or files. Add a `[[sink]]` to the configuration of this " +
        (isAlone() ? "machine." : "gateway.")));
  });
  page.every(2000, load.soon);
}
