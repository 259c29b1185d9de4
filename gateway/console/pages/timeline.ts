// Turns the rows of GET /v1/timeline into sentences, by day.
import { session } from "../api";
import { Catalog } from "../chart_query";
import { hasCells } from "../device_groups";
import { Child, button, h, icon, muted, prose } from "../dom";
import { isAlone, members, nameOf, now } from "../fleet";
import { DAY, count, moment, withLocalTimes, withoutNoisyNumbers } from "../format";
import { describe, describedStreams, fieldLabel, sensorLabel } from "../metadata";
import { Tags } from "../tags";

export interface Entry {
  time: number; cursor: string; kind: string; action: string; severity: string; node: string;
  device: string; scope: string; subject: string; detail: string; requested_by: string;
}

const KEY_ICON = "M11 12a4 4 0 10-8 0 4 4 0 008 0h10v4M17 12v3";
const ICONS = new Map([
  ["user", "M16 8a4 4 0 10-8 0 4 4 0 008 0M4 21a8 6 0 0116 0"],
  ["token", KEY_ICON],
  ["join_token", KEY_ICON],
  ["label", "M4 4h8l9 9-8 8-9-9zM8 8v.1"],
  ["metadata", "M4 4h8l9 9-8 8-9-9zM8 8v.1"],
  ["setting", "M4 7h8M16 7h4M4 17h4M12 17h8M14 4v6M10 14v6"],
  ["rule", "M4 20l1-5L16 4l4 4L9 19z"],
  ["formula", "M18 7V4H6l7 8-7 8h12v-3"],
  ["silence", "M4 17h16l-2-3v-4a6 6 0 00-12 0v4zM4 3l16 18"],
  ["alert", "M4 17h16l-2-3v-4a6 6 0 00-12 0v4zM10 21h4"],
  ["channel", "M3 6h18v12H3zM3 6l9 7 9-7"],
  ["command", "M5 7l5 5-5 5M13 18h6"],
  ["rollout", "M12 16V4M7 9l5-5 5 5M4 15v5h16v-5"],
  ["update", "M12 16V4M7 9l5-5 5 5M4 15v5h16v-5"],
  ["correction", "M9 20l-5-5L15 4l6 6-10 10zM9 10l6 6M9 20h11"],
  ["retention", "M4 4h16v5H4zM6 9v11h12V9M10 13h4"],
  ["problem", "M12 4l9 16H3zM12 10v4M12 17v.1"],
  ["program", "M12 3v9M7 6a8 8 0 1010 0"],
]);
const DEVICE_ICON =
  "M6 6h12v12H6zM9 3v3M15 3v3M9 18v3M15 18v3M3 9h3M3 15h3M18 9h3M18 15h3";
const GOOD_NEWS =
  ["alert ended", "problem ended", "device online", "device appeared", "update kept"];

// This many similar entries in a row show as one line, which opens.
const RUN_MIN = 4;

function deviceLink(id: string, name = "", tab = "") {
  if (!members.has(id)) return h("b", {}, name || id.slice(0, 8));
  return h("a", { href: `#/device?id=${id}${tab && `&tab=${tab}`}` }, nameOf(id));
}

function scopeText({ scope, node, device }: Entry, tab: string): Child {
  if (node) return deviceLink(node, device, tab);
  const [type, ...rest] = scope.split(":"), name = rest.join(":");
  if (type === "fleet") return isAlone() ? "this machine" : "the whole fleet";
  if (type !== "device") return [`the ${type} `, h("b", {}, name)];
  const named = [...members.values()].filter(member => member.name === name);
  return named.length === 1 ? deviceLink(named[0].id, name, tab) : h("b", {}, name);
}

// Names the subject of a change of metadata, which is like "air.temperature{room=hall}". `step` is
// the time of a counter's marked step.
function described({ subject, scope, node }: Entry, streams?: Catalog) {
  const [, path, list = ""] = /^(.*?)(?:\{(.*)\})?$/s.exec(subject)!;
  const all: Tags = Object.fromEntries(list.split(", ").filter(Boolean).map(tag => tag.split(/=(.*)/s)));
  const { "@exchange": step, ...tags } = all, { _db, ...shown } = tags;
  const stream = [...streams?.keys() ?? [], ...describedStreams()]
    .filter(each => `${path}.`.startsWith(`${each}.`)).sort().pop() ?? path;
  const name = path.slice(stream.length + 1), values = Object.values(shown).join(", ");
  const device = node || [...members.keys()].find(id => `device:${nameOf(id)}` === scope) || "";
  const sensor = sensorLabel(stream, device, tags) || (values ? `${stream} (${values})` : stream);
  const field = streams?.get(stream)?.find(each => each.name === name);
  const label = field ? fieldLabel(describe(stream, device, tags, field)) : name;
  if (field?.computed && field.label) return { name: h("b", {}, label) };
  return { name: [label && [h("b", {}, label), " of "], h("b", {}, sensor)],
    step: step ? parseInt(step.split("/")[1]) / 1000 : undefined };
}

// Returns what an entry says. `many` replaces the device or scope, for a run of entries.
function sentence(entry: Entry, streams?: Catalog, many?: string): Child {
  const { kind, action, subject, detail } = entry;
  const [, input, password] = kind === "setting" && /^input\.([^.]+)(\.password)?$/.exec(subject) || [];
  const tab = input ? "sensors" : kind === "setting" ? "settings" : kind === "command" ? "commands" : "";
  const device = many ? h("b", {}, many) : deviceLink(entry.node,
    entry.device || (["member", "revocation"].includes(kind) ? subject : ""), tab);
  const scope = (word: string) =>
    entry.scope !== "" && [` ${word} `, many ? device : scopeText(entry, tab)];
  const user = h("b", {}, entry.requested_by || "Somebody");
  const code = (text: string) => h("code", {}, text);
  const rule = subject === "*" ? "all rules" : ["the rule ",
    h("a", { href: `#/alerts?${new URLSearchParams({ rule: subject })}` }, subject)];
  const rollout = (text: string) =>
    h("a", { href: `#/rollouts?${new URLSearchParams({ id: subject })}` }, text);
  const former = h("b", {}, members.has(subject) ? nameOf(subject) : subject.slice(0, 8));

  if (input && ["set", "removed"].includes(action)) {
    return [user, action === "removed" || detail === "false" ? " removed " : " saved ",
      password && "the password of ", "the input ", h("b", {}, input), scope("for")];
  }
  if (kind === "setting" && subject === "tables.enabled" && action === "set") {
    return [user, ` turned ${detail === "true" ? "on" : "off"} the tables`, scope("for")];
  }
  if (kind === "setting" && subject === "grant of the shared tables") {
    return [user, action === "set" ? " granted the tables" : " ended the grant of the tables",
      scope(action === "set" ? "to" : "for")];
  }
  if (kind === "metadata") {
    const { name, step } = described(entry, streams), place = !isAlone() && scope("on");
    if (!step) return [user, action === "set" ? " described " : " reset the description of ", name, place];
    return [user, action === "set" ? " marked" : " took back the mark of", " the step of ", name, place,
      ` at ${moment(step)}`,
      action === "set" && (detail === "consumption" ? " as consumption" : " as the exchange of a meter")];
  }
  const on = entry.node !== "" && [" on ", device];  // the row of a query may name no device
  const kept = subject === "*" ? "all readings" : h("b", {}, subject);
  switch (`${kind} ${action}`) {
    case "setting set": return [user, " set ", code(subject), " to ", code(detail), scope("for")];
    case "setting removed": return [user, " removed the setting ", code(subject), scope("for")];
    case "setting refused": case "setting reverted": return [device, ` ${action} new settings`];
    case "rule set": return [user, " saved ", rule, !isAlone() && scope("for")];
    case "rule removed": return [user, " deleted the rule ", h("b", {}, subject)];
    case "silence ended": return [user, " ended a silence of ", rule, scope("on")];
    case "silence silenced": case "silence acknowledged":
      return [user, ` ${action} `, rule, scope("on")];
    case "command sent": return [user, " sent ", code(detail), scope("to")];
    case "command removed": return [user, " deleted a command", scope("to")];
    case "command failed": case "command expired": return [`A command ${action} on `, device];
    case "command interrupted": return ["A command was interrupted on ", device];
    case "update kept": return [device, " kept ", rollout("an update")];
    case "update failed": return [rollout("An update"), " failed on ", device];
    case "replacement made": return [user, " replaced the board ", former, " with ", device];
    case "replacement undone": return [user, " took back the replacement by ", device];
    case "correction made": return [user, " corrected readings"];
    case "correction undone": return [user, " undid a correction"];
    case "correction purged": return [user, " purged deleted readings"];
    case "retention set": return [user, " set the retention of ", kept];
    case "retention removed": return [user, " removed the retention policy for ", kept];
    case "revocation revoked":
      return [entry.requested_by ? user : "The fleet's authority", " revoked ", device];
    case "label added": return [user, " gave the label ", code(subject), " to ", device];
    case "label removed": return [user, " took the label ", code(subject), " from ", device];
    case "member joined": return [device, " joined", entry.requested_by && [" with a join code of ", user]];
    case "member replaced": return [user, " began to replace ", device];
    case "member renamed": return [user, " renamed a device to ", h("b", {}, subject)];
    case "member approved": return [user, " approved ", device];
    case "member dismissed": return [user, " dismissed a copy of ", device];
    case "member readmitted": return [user, " let ", device, " in again"];
    case "alert fired": return ["An alert of ", rule, " fired", on];
    case "alert ended": return ["An alert of ", rule, " ended", on];
    case "alert withdrawn": return ["An alert of ", rule, " was withdrawn", on];
    case "device appeared": return [device, " appeared for the first time"];
    case "device offline": return [device, " went offline"];
    case "device online": return [device, " came back"];
    case "device crashed": return ["Dunlin had crashed on ", device];
    case "device stopped": return ["Dunlin had been stopped on ", device];
    case "device rebooted": return [device, " has rebooted"];
    case "device unclean_shutdown": return [device, " had lost power, or hung"];
    case "device misconfigured": return [device, " had a bad configuration"];
    case "device start_failed": return ["Dunlin could not start on ", device];
    case "device disconnected": return [device, " had no connection"];
    case "problem began":
      return [entry.severity === "notice" ? "A note about " : "A problem began on ", device];
    case "problem ended": return ["A problem ended on ", device];
    case "program started": return ["Dunlin started on ", device];
    case "program reloaded": return ["Dunlin reloaded its configuration on ", device];
  }
  if (kind === "formula") return [user, ` ${action} the computed value `, h("b", {}, subject)];
  if (kind === "channel") return [user, ` ${action} the channel `, h("b", {}, subject)];
  if (kind === "user") return [user, ` ${action} the user `, h("b", {}, subject)];
  if (kind === "token") return [user, ` ${action} the token `, h("b", {}, subject)];
  if (kind === "join_token") return [user, ` ${action} a join code`];
  if (kind !== "rollout") return [`${kind} ${action} ${subject}`];
  if (action === "stopped" && !entry.requested_by) return [rollout("A rollout"), " stopped"];
  return [user, ` ${action} `, rollout("a rollout"), scope("to")];
}

// Returns the second line of an entry.
export function detailOf({ kind, action, subject, detail }: Entry): Child {
  const told = ["setting set", "command sent", "replacement made", "member joined"];
  if (told.includes(`${kind} ${action}`) || kind === "metadata" && subject.includes("@exchange=")) return "";
  if (kind === "device" && action === "appeared") return detail && hasCells() && `in the cell ${detail}`;
  const text = withLocalTimes(detail)
    .replace(/\b[\da-f]{32}\b/g, id => (members.has(id) ? nameOf(id) : id));
  return kind === "problem" ? prose(text) : kind === "alert" ? withoutNoisyNumbers(text) : text;
}

function line(entry: Entry, text: Child, detail: Child, control?: Child) {
  const tone = entry.severity || (GOOD_NEWS.includes(`${entry.kind} ${entry.action}`) ? "ok"
    : entry.kind === "program" ? "notice" : "timeline-change");
  const time = moment(entry.time / 1000);
  return [
    h("time", { datetime: new Date(entry.time / 1000).toISOString(), title: time }, time.slice(11)),
    h("span", { class: `timeline-sign ${tone}` }, icon(ICONS.get(entry.kind) ?? DEVICE_ICON)),
    h("span", { class: "timeline-text" }, h("span", {}, text), detail && muted(detail)),
    control,
  ];
}

function dayTitle(time: number) {
  const day = (each: number) => moment(each).slice(0, 10);
  const noon = new Date(now()).setHours(12);
  if (day(time) === day(noon)) return "Today";
  if (day(time) === day(noon - DAY)) return "Yesterday";
  return new Date(time).toLocaleDateString("en-GB", { dateStyle: "full" });
}

// Splits a list into runs of neighbours with equal keys.
function runsOf(entries: Entry[], keyOf: (entry: Entry) => string) {
  const runs: Entry[][] = [];
  let last: string | undefined;
  for (const entry of entries) {
    const key = keyOf(entry);
    if (key !== last) runs.push([]);
    runs[runs.length - 1].push(entry);
    last = key;
  }
  return runs;
}

interface Options {
  opened: Set<string>;  // the cursors of the entries whose runs the user has opened
  undoable: Set<string>;  // the ids of the active corrections
  undo: (entry: Entry) => unknown;
  streams?: Catalog;  // needed for entries about metadata, as is loadMetadata()
  hasOlder: boolean;
}

// Returns a section for each day. `entries` has the newest first.
export function timeline(entries: Entry[], { opened, undoable, undo, streams, hasOlder }: Options) {
  const single = (entry: Entry) => {
    const mayUndo = session.may_manage && entry.kind === "correction" && entry.action === "made" &&
      undoable.has(entry.subject);
    return h("li", { class: "timeline-line", "data-cursor": entry.cursor },
      line(entry, sentence(entry, streams), detailOf(entry), mayUndo &&
        button("Undo", () => undo(entry), { "aria-label": `Undo: ${detailOf(entry)}` })));
  };
  const folded = (run: Entry[]) => {
    const devices = new Set(run.map(entry => entry.node || entry.scope)).size;
    const goesOn = hasOlder && run.includes(entries[entries.length - 1]);
    const least = goesOn ? "at least " : "";
    const ontoggle = ({ target }: Event) => run.forEach(({ cursor }) =>
      ((target as HTMLDetailsElement).open ? opened.add(cursor) : opened.delete(cursor)));
    // A summary is a button, so it must not contain links.
    const text = h("span", {},
      sentence(run[0], streams, devices > 1 ? least + count(devices, "device") : undefined)).textContent;
    const open = run.some(({ cursor }) => opened.has(cursor));
    return h("li", {}, h("details", { ontoggle, open },
      h("summary", { class: "timeline-line" },
        line(run[0], text?.replace(/^at least /, "At least ") ?? "", `${least}${run.length} events since ` +
          moment(run[run.length - 1].time / 1000).slice(11))),
      h("ul", {}, run.map(single))));
  };
  const similar = ({ kind, action, subject, detail, requested_by, severity }: Entry) =>
    JSON.stringify([kind, action, subject, requested_by, severity, requested_by && detail]);
  return runsOf(entries, entry => moment(entry.time / 1000).slice(0, 10)).map(day =>
    h("section", {}, h("h2", {}, dayTitle(day[0].time / 1000)),
      h("ul", { class: "card timeline" }, runsOf(day, similar).map(run =>
        (run.length < RUN_MIN ? run.map(single) : folded(run))))));
}
