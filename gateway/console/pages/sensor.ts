// A sensor: its name and room, its alerts, its charts with their limits, its fields and its input.
import { Refusal, Rows, isLimited, records, request } from "../api";
import { CHARTS_MAX, mayBeCorrected, optionsOf } from "../chart_query";
import { labelsOfNode } from "../device_groups";
import { Child, badge, button, fill, h, muted, pencil, placeholder, table, update } from "../dom";
import { downloadCharts } from "../download";
import { Alert, listAlerts } from "../firing";
import { ago, isAlone, linkTo, members, nameOf, now, status } from "../fleet";
import { DAY, HOUR, MINUTE, SECOND } from "../format";
import { kindOf } from "../input_kinds";
import { valueText } from "../metadata";
import { Page } from "../page";
import { Panel } from "../panel";
import { bringBack, editField, editSensor, retireSensor } from "../sensor_editor";
import { VALUES_SHOWN, judge, learnRhythms, learnSleepers } from "../sensor_history";
import { inputsOf } from "../sensor_inputs";
import { Sensor, fieldsOf, isDiagnostic, isMinor, keyOf, loadSensors, sensorId, titleOf } from "../sensor_list";
import { loadInputs, mayOrder, stateBadge, takesOrders } from "./device_data";
import { labelLinks } from "./device_labels";
import { chartWithActions } from "./explore_actions";
import { editInput, loadDefinitions } from "./input_dialog";
import { attachHistory } from "./sensor_attach";
import { TimeWindow } from "./time_window";
import "./sensor.css";

// A row of GET /v1/limits.
interface RuleLimit { rule: string; field: string; sign: string; value: number }

// Returns the numbers above or below which rules fire for a sensor.
async function loadLimits(params: string[][]) {
  try {
    return records<RuleLimit>(await request<Rows>("GET", `v1/limits?${new URLSearchParams(params)}`))
      .filter(({ sign }) => /[<>]/.test(sign));
  } catch (error) {
    if ((error as Refusal).status === 404) return [];
    throw error;
  }
}

function stateOf({ retired, silent, sleeping, node }: Sensor) {
  if (retired) return badge("notice", "Retired");
  if (!silent) return sleeping && badge("notice", "Sleeping");
  return badge("warning", members.get(node)?.condition === "offline" ? "Device offline" : "Silent");
}

function alertRow({ rule, summary, since, until }: Alert, firing: boolean) {
  const time = firing ? since : until;
  return h("li", {}, firing ? badge("critical", "Firing") : badge("notice", "Ended"),
    h("p", {}, summary),
    muted(h("a", { href: `#/alerts?${new URLSearchParams({ rule })}` }, rule),
      time !== undefined && `, ${firing ? "began" : "ended"} ${ago(time)}`));
}

// Returns the section that names the sensor's input.
function inputSection(page: Page, node: string, present: () => Sensor | undefined) {
  const section = h("section", { "aria-label": "Input" });
  const load = page.task(async () => {
    const sensor = present(), member = members.get(node);
    if (!sensor || !member || isLimited()) return;
    if (member.role === "agent" ? !takesOrders(member) : member.id !== status.self) return;
    const states = await loadInputs(node);
    if (!states) return;
    const definitions = await loadDefinitions(`device:${node}`);
    const { inputs, certain } = inputsOf(sensor, definitions.inputs);
    const edit = (name: string) => page.attempt("edit", async () => {
      const fresh = (await loadDefinitions(`device:${node}`)).inputs.find(each => each.name === name);
      if (fresh) await editInput(node, fresh, load.now);
    });
    update(section, h("h2", {}, "Input"), h("ul", { class: "card sensor-rows" },
      inputs.map(({ name, input, scope }) => {
        const { state = "waiting", error } = states.find(each => each.input === name) ?? {};
        return h("li", {}, stateBadge(state),
          h("p", {}, h("b", {}, name), " ", muted(kindOf(input).title,
            !certain && ". It may be the one that reads this sensor.", state === "failing" && ` ${error}`)),
          mayOrder() && (scope !== null || definitions.complete) &&
            button("Edit", () => edit(name), { "aria-label": `Edit the input ${name}` }));
      }),
      !inputs.length && h("li", {}, muted(definitions.complete
        ? "No input reads this sensor. Its readings come from a program, an import or a former input."
        : "The device has not listed its inputs yet."))));
  }, 5 * SECOND);
  page.on("tables", load.soon);
  page.every(10 * SECOND, load.soon);
  return { section, load };
}

export function sensor(page: Page) {
  const stream = page.params.get("stream") ?? "", { nodes: [node = ""], where } = optionsOf(page.params);
  const id = sensorId(stream, node, Object.fromEntries(where));
  const address =
    [["stream", stream], ["node", node], ...where.map(([key, value]) => [`tag.${key}`, value])];
  const title = h("div", { class: "sensor-title" }), actions = h("div", { class: "row" });
  const alertPart = h("section", { "aria-label": "Alerts" }), fieldPart = h("section");
  const times = h("div", { class: "row" }), charts = h("div", { class: "explore-charts" });
  let known: Sensor | undefined, siblings: Sensor[] = [], ruleLimits: RuleLimit[] = [];
  let firing: Alert[] = [], ended: Alert[] = [], panels = new Map<string, Panel>();
  let placed = page.params.has("span");
  const input = inputSection(page, node, () => known);
  const window = new TimeWindow(page.params, () => {
    page.remember([...address, ...window.params]);
    update(times, window.controls());
  });

  function attached(first?: number) {
    if (first) window.show(1.02 * (now() - first));
    panels.forEach(panel => panel.reload());
    latest.now();
  }

  function showHead(shown: Sensor) {
    const { room, words, time, retired } = shown, name = titleOf(shown);
    const about: Child[] = [room !== name && room,
      ...words.slice(1).filter(({ from }) => !["device", "tag.room"].includes(from)).map(({ text }) => text),
      !isAlone() && [isLimited() ? nameOf(node) : [linkTo(node), labelLinks(labelsOfNode(node))]],
      `last reading ${ago(time)}`];
    document.title = `${name} · Dunlin`;
    update(title,
      h("div", { class: "row" }, h("h1", {}, name),
        mayOrder() && pencil("Edit the name and room", () => editSensor(known!, latest.now)),
        stateOf(shown)),
      muted(about.filter(Boolean).map((part, index) => [index > 0 && " · ", part])));
    const download = () => downloadCharts(titleOf(known!), () => panels.values());
    update(actions, button("Download CSV", download), mayOrder() && [
      button("Attach a history", () =>
        page.attempt("change", () => attachHistory(known!, page.signal, attached))),
      retired ? button("Bring back", () => page.attempt("change", () => bringBack(known!, latest.now)))
        : button("Retire", () => retireSensor(known!, siblings, latest.now))]);
  }

  // Fields with limits come first, except a battery or the like that has no alert.
  // A chart stays in place while its limits stay the same.
  function showCharts(shown: Sensor) {
    const former = panels, watched = (name: string) => firing.some(each => each.fields.includes(name));
    const wanted = fieldsOf(shown).map((each, index) => {
      const { name } = each.field, limits = ruleLimits.filter(({ field }) => field === name)
        .map(({ rule, sign, value }) => ({ name: rule, value, above: sign.startsWith(">") }));
      return { name, limits, first: (limits.length > 0 && !isMinor(each)) || watched(name),
        usual: limits.length > 0 ||
          (shown.values.includes(each) && (index < VALUES_SHOWN || !isDiagnostic(each))) };
    }).filter(each => each.first || each.usual).sort((a, b) => +b.first - +a.first);
    panels = new Map(wanted.slice(0, CHARTS_MAX).map(({ name, limits }) => {
      const params = new URLSearchParams([["stream", stream], ["field", name], ["node", node],
        ...Object.entries(shown.tags).map(([key, value]) => [`tag.${key}`, value])]);
      const key = JSON.stringify([`${params}`, limits]);
      return [key, former.get(key) ?? chartWithActions(page, params, window, { limits })];
    }));
    former.forEach((panel, key) => panels.has(key) || panel.destroy());
    if ([...former.keys()].join() === [...panels.keys()].join()) return;
    fill(charts, [...panels.values()].map(panel => panel.element));
  }

  function showFields(shown: Sensor) {
    const edit = (name: string) => editField(
      fieldsOf(known!).find(each => each.field.name === name)!.field, keyOf(known!));
    update(fieldPart, h("h2", {}, "Fields"),
      table("Fields", ["Field", "Last value", "Time", ...mayOrder() ? ["Action"] : []],
        fieldsOf(shown).map(({ field, value, time }) => [
          [field.label || field.name, field.label && field.label !== field.name && muted(` ${field.name}`)],
          valueText(value, field), ago(time),
          ...mayOrder() ? [button("Edit", () => edit(field.name),
            { "aria-label": `Edit the field ${field.name}` })] : []])));
  }

  function show() {
    if (!known || page.signal.aborted) return;
    judge(known);
    showHead(known);
    update(alertPart, firing.length + ended.length > 0 && h("ul", { class: "card sensor-rows" },
      firing.map(each => alertRow(each, true)), ended.map(each => alertRow(each, false))));
    update(times, window.controls());
    showCharts(known);
    showFields(known);
  }

  async function loadAlerts() {
    const own = async (state: "firing" | "ended") => (await listAlerts(state))
      .filter(alert => sensorId(alert.stream, alert.node, alert.tags) === id);
    [firing, ended, ruleLimits] = await Promise.all([own("firing"), own("ended"), loadLimits(address)]);
  }

  const alerts = page.task(() => loadAlerts().then(show), 5 * SECOND);
  const latest = page.task(async () => {
    siblings = await loadSensors({ node, stream }, page.signal);
    const isFirst = !known;
    known = siblings.find(each => each.id === id);
    for (const part of [actions, alertPart, times, charts, fieldPart, input.section]) part.hidden = !known;
    if (!known) {
      return update(title, h("h1", {}, "Unknown sensor"), placeholder("No reading of this sensor is here",
        "Its history may have been attached to another sensor, or deleted."));
    }
    if (!placed) {
      const { time } = known, isRecent = time > now() - DAY / 2 && time < now() + MINUTE;
      window.read(new URLSearchParams({ span: `${DAY}`, end: isRecent ? "" : `${time + HOUR / 4}` }));
      placed = true;
    }
    if (isFirst) input.load.now();
    show();
    await learnRhythms([known], page.signal);
    await learnSleepers([known]);
    show();
  }, SECOND);

  page.root.classList.add("explore", "sensor-page");
  update(title, h("h1", {}, "Sensor"));
  fill(page.root, h("div", { class: "row spread heading" }, title, actions), alertPart, times, charts,
    h("div", { class: "sensor-details" }, fieldPart, input.section));
  page.on("readings", nodes => (node in nodes || "*" in nodes) && latest.soon());
  page.on("tables", tables => {
    if (mayBeCorrected(tables)) latest.now();
    if (mayBeCorrected(tables) || tables.includes("fleet_rules")) alerts.now();
  });
  page.on("nodes", alerts.soon);
  page.every(15 * SECOND, () => [latest, alerts].forEach(task => task.soon()));
}
