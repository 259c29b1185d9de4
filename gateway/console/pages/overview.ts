// The Overview page: the overall health, what needs attention, and a card for each sensor.
import { isLimited } from "../api";
import { Child, fill, h, icon, muted, placeholder, update } from "../dom";
import { CONDITIONS, Condition, isAlone, isInFleet, members, nameOf, status } from "../fleet";
import { SECOND, count, number } from "../format";
import { Page } from "../page";
import { ProblemSummary } from "../problems";
import { Tally, sensorCards } from "../sensors";
import { takesOrders } from "./device_data";
import { addDeviceLink, addSensorLink } from "./membership";
import "./overview.css";

const SIGNS =
  { ok: "M6 12.5l4 4 8-9", notice: "M6 12h.1M12 12h.1M18 12h.1", trouble: "M12 6v7M12 18h.1" };

function devicesByState() {
  const amounts = new Map<Condition, number>();
  for (const { id, condition } of members.values()) {
    // The headline counts only devices, and a gateway without sensors is none.
    if (id === status.self && condition === "ok" && members.size > status.devices) continue;
    amounts.set(condition, (amounts.get(condition) ?? 0) + 1);
  }
  return amounts;
}

// `tally` is absent while the sensors load.
function headline(tally?: Tally) {
  const { devices, reporting, attention, problems, problems_total } = status;
  const { all = 0, firing = 0, silent = 0 } = tally ?? {};
  if (isAlone() || isLimited() || (!devices && all > 0)) {
    if (!tally) return "Overview";
    const others = problems.filter(({ code }) => !(firing && code === "rule_firing")).length;
    const troubles = [firing && count(firing, "alarm"), silent && `${number(silent)} silent`,
      others && count(others, "problem")].filter(Boolean).join(", ");
    if (!all) return troubles ? `No readings yet; ${troubles}` : "No readings yet";
    return `${count(all, "sensor")}; ${troubles || (tally.checking ? "checking…" : "all is well")}`;
  }
  const reports = !devices ? "No devices yet" : reporting < devices
    ? `${number(reporting)} of ${count(devices, "device reports", "devices report")}`
    : count(reporting, "device reports", "devices report");
  if (firing) return `${reports}; ${count(firing, "alarm")}`;
  if (attention) return `${reports}; ${count(attention, "needs", "need")} attention`;
  if (silent) return `${reports}; ${count(silent, "sensor is", "sensors are")} silent`;
  if (problems_total) return `${reports}; ${count(problems_total, "note")}`;
  return devices && tally && !tally.checking ? `${reports}; all is well` : reports;
}

function fleetLine(): Child {
  const amounts = devicesByState();
  return members.size > 1 && !isLimited() && [
    (Object.keys(CONDITIONS) as Condition[]).filter(state => amounts.has(state)).map(state =>
      h("a", { class: state, href: `#/devices?state=${state}` },
        `${CONDITIONS[state]} `, h("b", {}, number(amounts.get(state)!)))),
    h("span", {}, `Seen from ${nameOf(status.self)}`)];
}

function welcome() {
  if (isLimited()) return placeholder("No sensor reports yet", "Each of your sensors gets a card here.");
  const waits = !isInFleet() || status.devices > 0;
  const agents = [...members.values()].filter(takesOrders);
  const owner = !isInFleet() ? status.self : agents.length === 1 && agents[0].id;
  return h("div", { class: "card placeholder overview-welcome" },
    icon("M2 13h4l3-8 5 15 3-7h5"),
    h("strong", {}, waits ? "Waiting for the first reading" : "Waiting for the first device"),
    muted("Each sensor gets a card here as soon as it reports.",
      agents.length > 1 && [" To add one, open its device under ",
        h("a", { href: "#/devices" }, "Devices"), "."]),
    h("div", { class: "row" }, owner && addSensorLink(owner), addDeviceLink(!owner)));
}

export function overview(page: Page) {
  const title = h("h1", { "aria-live": "polite" }), about = h("p", { class: "muted" });
  const sign = h("i"), problems = new ProblemSummary();
  const actions = h("div", { class: "overview-actions" });
  let tally: Tally | undefined;

  function show() {
    const calm = tally?.silent ? "warning"
      : tally && (tally.all || status.devices) ? "ok" : "notice";
    const state = tally?.firing ? "critical" : status.attention ? status.problems[0].severity : calm;
    sign.className = state;
    update(sign, icon(SIGNS[state === "ok" || state === "notice" ? state : "trouble"]));
    update(title, headline(tally));
    update(about, fleetLine());
    const isOnly = isAlone() || (!isLimited() && members.size === 1);
    update(actions, isOnly && Boolean(tally?.all) && addSensorLink(status.self, false));
    problems.show();
  }

  show();
  fill(page.root, h("div", { class: "overview-head" }, sign, h("div", {}, title, about), actions),
    problems.element, sensorCards(page, { empty: welcome, counted: fresh => {
      tally = fresh;
      show();
    } }));
  page.on("nodes", show);
  page.every(30 * SECOND, show);
}
