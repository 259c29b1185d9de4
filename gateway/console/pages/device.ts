// A device: its problems and facts, and tabs for its sensors, settings and commands.
import { request, session } from "../api";
import { hasCells, hasClasses, loadGroups } from "../device_groups";
import { ask, confirmingPost, field, hyphenate, notify } from "../dialog";
import { Child, badge, button, fill, h, muted, pencil, placeholder, update } from "../dom";
import { CONDITIONS, Status, isAlone, members, nameOf, status } from "../fleet";
import { SECOND, count, duration, moment, number } from "../format";
import { Page } from "../page";
import { problemList } from "../problems";
import { sensorCards } from "../sensors";
import { commandsTab } from "./device_commands";
import { wholeConfiguration } from "./device_configuration";
import {
  Device, diskOf, isMicro, labelsOf, lastSeen, linkText, loadDevices, mayOrder, size, takesOrders,
} from "./device_data";
import { inputList } from "./device_inputs";
import { changeLabels, labelLinks } from "./device_labels";
import { settingList } from "./device_settings";
import { SystemWatch } from "./device_system";
import "./devices.css";
import { membershipActions } from "./membership";

interface Log { missing_entries: number; unacked_entries: number; lost_readings: number }
// A node of GET /v1/nodes.
interface Report {
  node: string; logs: Log[]; certified_until_us: number; protocol: string | null;
  clock_synchronised: boolean | null; clock_skew_seconds: number | null;
  lag_seconds: number; staleness_seconds: number;
}

const PROBLEMS_AT_FIRST = 3;
// A problem with one of these codes marks the tab that explains it.
const TAB_OF_PROBLEM = new Map([["input_failing", "sensors"], ["settings_refused", "settings"]]);

const total = (report: Report, key: keyof Log) =>
  report.logs.reduce((sum, log) => sum + Number(log[key]), 0);

// Shows how many log entries still wait to be replicated. `peak` is the highest such number since
// the backlog began.
function backlog(report: Report, peak: number): Child {
  const entries = (amount: number) => count(amount, "entry", "entries");
  const { role, condition } = members.get(report.node)!;
  const missing = total(report, "missing_entries");
  if (report.node === status.self) {
    return role === "agent" && !isAlone() &&
      `${entries(total(report, "unacked_entries"))} not yet confirmed by a gateway`;
  }
  const age = (seconds: number) => duration(Math.ceil(seconds) * SECOND);
  if (!missing && report.staleness_seconds) return `up to ${age(report.staleness_seconds)}`;
  if (!missing) return condition === "offline" ? "unknown while offline" : "none";
  return [`${entries(missing)} missing, ${age(report.lag_seconds)} old`,
    h("progress", { max: peak, value: peak - missing, "aria-label": "Backlog received" })];
}

function clock({ clock_synchronised: synchronised, clock_skew_seconds: skew }: Report) {
  // A node also trusts a clock that a person or a battery has set, so do not suggest NTP.
  if (!synchronised) return synchronised === false && "not set";
  if (!skew || Math.abs(skew) < 1) return "set";
  return `${duration(Math.round(Math.abs(skew)) * SECOND)} ${skew > 0 ? "ahead" : "behind"}`;
}

// Leaves out what the node has not reported.
function facts(device: Device, report: Report, peak: number, system: SystemWatch) {
  const until = report.certified_until_us, lost = total(report, "lost_readings");
  const disk = diskOf(device);
  return Object.entries<Child>({
    "Last seen": device.node !== status.self && lastSeen(device),
    "Lag": backlog(report, peak),
    "Losses": lost > 0 && count(lost, "reading"),
    "Version": device.version &&
      h("span", { title: `Protocol ${report.protocol}` }, device.version),
    "Flash": disk && isMicro(device) && size(disk.used),
    "Disk": disk && !isMicro(device) && `${size(disk.used)} used, ${size(disk.free)} free`,
    "Link usage": linkText(device),
    "Clock": clock(report),
    "Certificate": until > 0 && `until ${moment(until / 1000).slice(0, 10)}`,
    ...system.facts(),
    "Id": h("code", { title: report.node }, report.node.slice(0, 8)),
  }).map(([name, value]) => value && h("div", {}, h("dt", {}, name), h("dd", {}, value)));
}

// Returns the tabs by name. Each function gets the visit of its tab, and returns the contents.
function tabsOf(id: string, known: () => Device, system: SystemWatch) {
  const obeys = () => mayOrder() && takesOrders(members.get(id)!) && known().managed !== 0;
  const micro = () => isMicro(known()) && placeholder("This device is a microcontroller",
    "It does not support inputs, settings, commands, tables or updates. Its firmware decides.");
  const deaf = () => micro() || known().managed === 0 && placeholder(
    "This device ignores settings and commands",
    "It runs no `dunlin-agent`, or its configuration disables `[manage]`.");
  const restarted = () => notify("The restart is on its way. The tab Commands has its result.");
  const tabs = new Map<string, (visit: Page) => Child>([
    ["sensors", visit => [!isMicro(known()) && inputList(visit, known(), system, restarted),
      sensorCards(visit, { node: id, empty: () => placeholder("No readings yet") })]],
  ]);
  if (takesOrders(members.get(id)!)) {
    tabs.set("settings", visit => deaf() || [settingList(visit, id),
      wholeConfiguration(visit, id, visit.params.get("tab") === "configuration")]);
    tabs.set("commands", visit => deaf() || commandsTab(visit, known(), obeys()));
  }
  return tabs;
}

// The gateway keeps the name, so the device need not be online.
function rename(node: string) {
  const former = nameOf(node);
  const name = h("input", { value: former, required: true, autocapitalize: "none",
    autocomplete: "off", spellcheck: "false", oninput: hyphenate });
  ask({
    title: `Rename ${former}`, action: "Rename", subject: node,
    body: field("Name", name, "Its readings, settings, rules and panels stay with it. " +
      "No other device can get the former name."),
    async submit() {
      if (name.value === former) return;
      await confirmingPost("v1/names")({ node, name: name.value });
      notify(`${former} is now ${name.value}.`, async () => {
        if (![former, name.value].includes(nameOf(node))) throw new Error("Somebody has renamed it again meanwhile.");
        await confirmingPost("v1/names")({ node, name: former });
      });
    },
  });
  name.select();
}

export function device(page: Page) {
  const id = page.params.get("id") ?? "";
  if (!members.has(id)) {
    let waits = true;
    page.on("nodes", () => {
      if (!waits || !members.has(id)) return;
      waits = false;
      device(page);
    });
    return fill(page.root, h("h1", {}, "Unknown device"),
      placeholder("No device with this id is known here",
        isAlone() ? "" : "It may have been replaced, or report to another gateway."));
  }
  const title = h("div", { class: "row device-title" }), problems = h("section");
  const details = h("dl", { class: "device-facts" }), content = h("div");
  const links = h("nav", { class: "device-tabs", "aria-label": "About this device" });
  let known: Device | undefined, visit: Page | undefined;
  let peak = 0, expanded = false, marked: (string | undefined)[] = [];
  let report: Report | undefined;
  const system = new SystemWatch(page, id, () => known);
  const tabs = tabsOf(id, () => known!, system);
  // Old links may name the tabs "inputs" and "configuration".
  const named = page.params.get("tab")?.replace("configuration", "settings") ?? "";
  let tab = tabs.has(named) ? named : "sensors";
  const showFacts = () => report && update(details, facts(known!, report, peak, system));
  system.listeners.add(showFacts);

  function showLinks() {
    update(links, [...tabs.keys()].map(name => h("a", {
      href: `#/device?id=${id}&tab=${name}`, "aria-current": name === tab && "page",
      onclick: (event: MouseEvent) => {
        if (event.ctrlKey || event.metaKey || event.shiftKey) return;
        event.preventDefault();
        open(name);
        state.soon();  // problems link to the other tabs
      },
    }, name[0].toUpperCase() + name.slice(1),
    marked.includes(name) && h("i", { class: "dot", title: "Has a problem" }))));
  }

  // Each tab is a visit of its own, so that its timers end when the user opens another one.
  function open(name: string) {
    if (page.signal.aborted) return;
    if (name !== tab) page.remember([["id", id], ["tab", name]]);
    tab = name;
    showLinks();
    if (!known) return;
    visit?.leave();
    visit = new Page("/device", page.params);
    fill(visit.root, tabs.get(tab)!(visit));
    fill(content, visit.errors, visit.root);
  }

  const labels = h("span");

  function showTitle() {
    const { condition, role, cell } = members.get(id)!;
    const about = isAlone() ? [id === status.self && "this machine"]
      : [role !== "agent" && role, hasCells() && cell && `cell ${cell}`];
    document.title = `${nameOf(id)} · Dunlin`;
    update(title, h("h1", {}, nameOf(id)),
      session.may_admin && condition !== "revoked" &&
        pencil("Rename the device", () => rename(id)),
      badge(condition, CONDITIONS[condition]),
      muted([...about, hasClasses() && known?.class && `class ${known.class}`].filter(Boolean).join(", ")),
      labelLinks(labelsOf(known)));
    update(labels, mayOrder() && takesOrders(members.get(id)!) &&
      button("Labels", () => page.attempt("labels", () => changeLabels([id]))));
  }

  const state = page.task(async () => {
    const [rows, { nodes }, { problems: listed }] = await Promise.all([loadDevices(id),
      request<{ nodes: Report[] }>("GET", `v1/nodes?node=${id}`),
      status.problems.length === status.problems_total ? status
        : request<Status>("GET", `v1/status?node=${id}`), loadGroups()]);
    if (!rows.has(id) || !members.has(id)) throw new Error("This device is no longer in service.");
    const before = known;
    known = rows.get(id)!;
    [report] = nodes;
    if (!before) system.ask();
    const missing = total(report, "missing_entries");
    peak = missing && Math.max(peak, missing);
    showTitle();
    showFacts();
    const own = listed.filter(problem => problem.node === id);
    const shown = expanded ? own : own.slice(0, PROBLEMS_AT_FIRST);
    update(problems, problemList(shown, false), shown.length < own.length &&
      button(`Show more (${number(own.length - shown.length)})`, () => {
        expanded = true;
        state.now();
      }));
    marked = own.map(({ code }) => TAB_OF_PROBLEM.get(code));
    if (before?.managed !== known.managed) open(tab);
    else showLinks();
  }, SECOND);

  showTitle();
  fill(page.root,
    h("div", { class: "row spread heading" }, title,
      h("div", { class: "row" }, labels,
        h("a", { class: "button", href: `#/events?node=${id}` }, "Its events"),
        membershipActions(page, id))),
    problems, h("div", { class: "card device-about" }, details, system.element), links, content);
  page.signal.addEventListener("abort", () => visit?.leave());
  // A problem can change while the node's row stays the same, so every status counts.
  page.on("nodes", state.soon);
  page.on("tables", tables => tables.includes("fleet_labels") && state.soon());
  page.every(10 * SECOND, state.soon);
}
