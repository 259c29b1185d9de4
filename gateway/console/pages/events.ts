// The Events page: one timeline of who changed what and what happened.
import { Rows, records, request, session } from "../api";
import { catalog } from "../chart_query";
import { ask, confirmingPost, field, notify, select, unlessUndone } from "../dialog";
import { button, fill, h, heading, muted, placeholder, update } from "../dom";
import { isAlone, members, nameOf } from "../fleet";
import { SECOND, count, number } from "../format";
import { loadMetadata } from "../metadata";
import { Page } from "../page";
import { withViews } from "../views";
import "./events.css";
import { evidence } from "./evidence";
import { Entry, detailOf, timeline } from "./timeline";

const STEP = 100, SHOWN_MAX = 1000;

const FILTERS: [name: string, label: string, kinds: string[]][] = [
  ["", "All events", []],
  ["alerts", "Alerts", ["alert"]],
  ["problems", "Problems", ["problem"]],
  ["devices", "Devices", ["device", "member", "label", "replacement", "revocation"]],
  ["access", "Access", ["user", "token", "join_token"]],
  ["settings", "Settings", ["setting"]],
  ["rules", "Rules and silences", ["rule", "silence", "channel"]],
  ["formulas", "Computed values", ["formula"]],
  ["commands", "Commands", ["command"]],
  ["updates", "Rollouts", ["rollout", "update"]],
  ["corrections", "Corrections", ["correction"]],
  ["retention", "Retention", ["retention"]],
  ["starts", "Starts", ["program"]],
];
const ONLY_IN_FLEETS = ["devices", "settings", "commands", "updates"];

interface Correction { id: string; state: string; readings: number | null }

function askToUndo(entry: Entry, { id, readings }: Correction, onChange: () => unknown) {
  const reason = h("input", { maxlength: 250 });
  ask({
    title: "Undo this correction?", action: "Undo the correction", subject: id,
    body: [h("p", {}, detailOf(entry)),
      readings !== null &&
        h("p", {}, `It affected ${count(readings, "reading")} when it was made.`),
      field("Reason (optional)", reason)],
    submit: async () => {
      await confirmingPost("v1/corrections/undo")({ id, reason: reason.value }).catch(unlessUndone);
      notify("The correction is undone.");
      onChange();
    },
  });
}

// Returns a field that suggests the names of devices. `onChange` gets an id, or "" for all.
function devicePicker(node: string, onChange: (node: string) => unknown) {
  const suggestions = h("datalist", { id: "event-devices" });
  const input = h("input", { type: "search", list: "event-devices", placeholder: "Any device",
    "aria-label": "Device", value: node && nameOf(node) });
  const suggest = () => {
    const typed = input.value.toLowerCase();
    const found = [...members.values()].filter(({ name }) => name.toLowerCase().includes(typed));
    update(suggestions, found.slice(0, 50).map(({ name }) => h("option", { value: name })));
    return found;
  };
  input.onfocus = suggest;
  input.oninput = () => {
    const chosen = suggest().find(({ name }) => name === input.value)?.id ?? "";
    input.setAttribute("aria-invalid", String(input.value !== "" && !chosen));
    if (chosen !== node) onChange(node = chosen);
  };
  return [input, suggestions];
}

export function events(page: Page) {
  const parts = h("div", { class: "page stacked" }), list = h("div", { class: "page" });
  const inspect: ReturnType<Page["task"]> =
    page.task(async () => update(parts, await evidence(() => inspect.now())), 2 * SECOND);
  page.on("nodes", inspect.soon);
  // Poll as well, because the node sends no event when it refuses the same segment again.
  page.every(5 * SECOND, inspect.soon);

  const wanted = page.params.get("kind") ?? "";
  const offered = FILTERS.filter(([name]) =>
    name === wanted || !isAlone() || !ONLY_IN_FLEETS.includes(name));
  const kind = select(offered.map(([name, label]) => [name, label]), wanted);
  kind.setAttribute("aria-label", "Kind");
  const text = h("input", { type: "search", placeholder: "Search", "aria-label": "Search",
    value: page.params.get("text") ?? "" });
  let node = page.params.get("node") ?? "", before = page.params.get("before") ?? "", limit = STEP;
  const opened = new Set<string>();

  function refilter(from = "") {
    before = from;
    limit = STEP;
    page.remember([["kind", kind.value], ["node", node], ["text", text.value], ["before", before]]
      .filter(([, value]) => value));
    load.now();
  }
  // The page reads all that it shows again, because an entry may arrive late with an old time.
  function showOlder(last: Entry) {
    if (limit >= SHOWN_MAX) {
      scrollTo(0, 0);
      return refilter(last.cursor);
    }
    limit += limit === STEP ? 2 * STEP : SHOWN_MAX - limit;
    load.now();
  }

  const footer = h("div", { class: "row" });
  let entries: Entry[] = [], corrections: Correction[] = [];
  const undo = (entry: Entry) =>
    askToUndo(entry, corrections.find(({ id }) => id === entry.subject)!, load.now);
  const load = page.task(async () => {
    const kinds = FILTERS.find(([name]) => name === kind.value)![2].map(each => ["kind", each]);
    const filters = [...kinds, ["node", node], ["text", text.value.trim()], ["before", before]]
      .filter(([, value]) => value);
    const answer = await request<Rows & { problem?: string; poll_interval_seconds: number }>(
      "GET", `v1/timeline?${new URLSearchParams([...filters, ["limit", String(limit)]])}`);
    const found = records<Entry>(answer);
    if (session.may_manage && found.some(entry => entry.kind === "correction")) {
      corrections = records(await request<Rows>("GET", "v1/corrections"));
    }
    const [streams] = found.some(entry => entry.kind === "metadata")
      ? await Promise.all([withViews(catalog()), loadMetadata()]) : [];
    entries = found;
    const undoable =
      new Set(corrections.filter(each => ["active", "broken"].includes(each.state)).map(each => each.id));
    update(list,
      answer.problem &&
        h("p", { class: "error" }, `New events are not recorded: ${answer.problem}`),
      answer.poll_interval_seconds > 5 && h("p", { class: "muted timeline-coarse" },
        "In a fleet of this size, outages and problems below " +
        `${2 * answer.poll_interval_seconds} s may be absent here. ` +
        "A rule for missing readings finds such outages."),
      timeline(entries, { opened, undoable, undo, streams, hasOlder: answer.truncated }),
      entries.length === 0 && (filters.length > 0
        ? placeholder("No event matches", "Choose another kind, or search for something else.")
        : placeholder("Nothing has happened yet", "Changes, alerts and problems appear here.")));
    update(footer,
      answer.truncated && button("Show older", () => showOlder(entries[entries.length - 1])),
      before && button("Back to the newest", () => refilter()),
      entries.length > 0 && muted(answer.truncated ? `These are ${number(entries.length)} events.`
        : "There are no older events."));
  }, SECOND);

  kind.onchange = text.oninput = () => refilter();
  const picker = (!isAlone() || node !== "") && devicePicker(node, chosen => {
    node = chosen;
    refilter();
  });
  const controls = h("div", { class: "row timeline-filters" }, kind, picker, text);
  fill(page.root, heading("Events", controls), parts, list, footer);
  page.every(SECOND, load.soon);
}
