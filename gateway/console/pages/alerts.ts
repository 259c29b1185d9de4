// Shows what fires and what has fired, the silences, the rules and the channels.
import "./alerts.css";
import { Rows, isLimited, records, request, session } from "../api";
import { catalog } from "../chart_query";
import { Child, badge, button, fill, h, heading, muted, placeholder, prose, update } from "../dom";
import { Alert, chartOf, listAlerts } from "../firing";
import { ago, isAlone } from "../fleet";
import { count, duration, moment, number } from "../format";
import { conditionTitle, isQuery } from "../formula";
import { Page } from "../page";
import { tagsId, tagsText } from "../tags";
import { withViews } from "../views";
import {
  Channel, editChannel, listChannels, removeChannel, testChannel, typeText,
} from "./channels";
import { Operands, addressOfQuery, operandsOf } from "./operand";
import { channelsIn, deleteRule, editRule, scopeText } from "./rule_editor";
import { RulePreview } from "./rule_preview";
import { shortLists } from "./short_list";
import {
  Selection, Silence, acknowledge, endSilence, isInForce, selectionOf, selectionText, silence,
  storedSilences, wholeRule,
} from "./silences";

interface Rule {
  rule: string; condition: string; scope: string; notify: string; switch: string;
  state: "firing" | "ok" | "waiting" | "broken"; devices: number; problems: string;
}

const STATES = {
  broken: ["critical", "Broken"], firing: ["critical", "Firing"], waiting: ["notice", "No data"],
  ok: ["ok", "Quiet"],
};
const urgency = (rule: Rule) =>
  2 * Object.keys(STATES).indexOf(rule.state) + (rule.problems ? 0 : 1);

const minute = (time: number) => moment(time).slice(0, -3);
const ruleLink = (rule: string) =>
  h("a", { href: `#/alerts?${new URLSearchParams({ rule })}` }, rule);
const sensorLink = (alert: Alert, href: string) => h("a",
  { href, "data-key": alert.rule + alert.node + tagsId(alert.ruleTags) },
  alert.summary);
// The summary names the device only if the sensor has no name of its own.
const deviceOf = ({ device, summary }: Alert) => !isAlone() && !summary.startsWith(device) && device;
const when = (time: number) => h("span", { class: "muted", title: moment(time) }, ago(time));
const isHandled = (alert: Alert) => (alert.acknowledgedBy ?? alert.silencedBy) !== undefined;

export function alerts(page: Page) {
  const only = page.params.get("rule") ?? undefined;
  const search = h("input", {
    type: "search", placeholder: "Find an alert", "aria-label": "Find an alert",
    value: page.params.get("q") ?? "",
  });
  const [firingPart, silencePart, rulePart, channelPart, endedPart] =
    ["Firing now", "Silences", "Rules", "Channels", "Ended"]
      .map(name => h("section", { "aria-label": name }));
  const pastPart = h("section"), past = new RulePreview(20);
  const short = shortLists(show);
  let rules: Rule[] | undefined, silences: Silence[] = [], tested = "", ruleProblems = "";
  let firing = Object.assign([] as Alert[], { truncated: false }), ended = firing;
  let channels: Channel[] = [], allRules: Rule[] = [], operands: Operands = new Map();

  const matches = (...texts: string[]) => search.value.toLowerCase().split(" ")
    .every(word => texts.some(text => text.toLowerCase().includes(word)));
  const found = (all: Alert[]) =>
    (search.value ? all.filter(alert =>
      matches(alert.rule, alert.summary, alert.device, alert.stream, tagsText(alert.tags))) : all);
  const actions = (...buttons: Child[]) =>
    session.may_manage && h("div", { class: "row alert-actions" }, buttons);
  // The key lets a live update keep the focus on the same button.
  const action = (label: string, key: unknown, work: () => unknown) =>
    button(label, work, { "data-key": JSON.stringify([label, key]) });
  const quieten = (selection: Selection, suffix: string, all: Alert[]) => actions(
    all.some(alert => alert.acknowledgedBy === undefined) &&
      action(`Acknowledge${suffix}`, selection, () => acknowledge(selection, firing)),
    action(`Silence${suffix}`, selection, () => silence(selection, firing)));

  const conditionOf = (name: string) => rules!.find(each => each.rule === name)?.condition ?? "";
  const linkOf = (alert: Alert) => sensorLink(alert,
    alert.stream ? chartOf(alert) : addressOfQuery(alert, conditionOf(alert.rule), operands));

  function firingRow(alert: Alert) {
    const { since, acknowledgedBy, silencedBy, silencedUntil } = alert;
    return h("li", {},
      h("div", { class: "alert-name" }, linkOf(alert), deviceOf(alert) && muted(alert.device),
        acknowledgedBy !== undefined && muted(`Acknowledged by ${acknowledgedBy}`),
        silencedBy !== undefined &&
          muted(`Silenced by ${silencedBy} until ${minute(silencedUntil!)}`)),
      muted("began ", since === undefined ? "at an unknown time" : when(since)),
      quieten(selectionOf(alert), "", [alert]));
  }

  function firingGroup([name, all]: [string, Alert[]]) {
    const condition = conditionTitle(conditionOf(name));
    return h("div", { class: `card alert-group ${all.every(isHandled) ? "notice" : "critical"}` },
      h("div", { class: "row spread" },
        h("div", { class: "row" }, h("h3", {}, ruleLink(name)), condition && h("code", {}, condition),
          all.length > 1 && badge("", count(all.length, "sensor"))),
        all.length > 1 && !search.value && quieten(wholeRule(name), " all", all)),
      short(`firing ${name}`, all, only ? 20 : 5,
        shown => h("ul", { class: "alert-list" }, shown.map(firingRow))));
  }

  function firingList() {
    const groups = new Map<string, Alert[]>();
    for (const alert of [...found(firing)].sort((a, b) => +isHandled(a) - +isHandled(b))) {
      if (!groups.has(alert.rule)) groups.set(alert.rule, []);
      groups.get(alert.rule)!.push(alert);
    }
    return [
      h("h2", {}, "Firing now ", firing.length > 0 && muted(number(firing.length))),
      firing.truncated && h("p", { class: "rule-warning" },
        `This page has only the newest ${count(firing.length, "alert")}, and counts only these.`),
      !groups.size && h("p", { class: "card alert-calm" },
        firing.length ? "No alert matches your search." : "No rule is firing."),
      short("groups", [...groups], 10, shown => shown.map(firingGroup)),
    ];
  }

  function silenceRow(each: Silence) {
    const { kind, by, expires, reason, rule, device, tags } = each;
    return h("li", {},
      h("div", { class: "alert-name" }, h("span", {},
        `${kind === "silence" ? "Silence" : "Acknowledgement"} of ${selectionText(each)}`),
      muted([by, reason].filter(Boolean).join(": "))),
      muted(kind === "silence" ? `until ${minute(expires)}` : "until the alerts end"),
      actions(action("End", [kind, rule, device, tags], () => endSilence(each, silences))));
  }

  function remove(name: string) {
    const { devices, switch: output } = rules!.find(each => each.rule === name)!;
    const withdrawn = firing.filter(alert => alert.rule === name).length;
    deleteRule(name, [
      isAlone() ? "The rule stops watching the readings."
        : `The rule stops watching ${count(devices, "device")}.`,
      withdrawn > 0 && `This withdraws ${count(withdrawn, "firing alert")}.`,
      output && `The output ${output} goes off, unless another rule switches it.`,
    ].filter(Boolean).join(" "));
  }

  function ruleRow(row: Rule) {
    const { rule: name, problems } = row, notified = channelsIn(row.notify).join(", ");
    return h("li", {},
      badge(...STATES[row.state] as [string, string]),
      h("div", { class: "alert-name" },
        h("div", { class: "row" }, h("strong", {}, ruleLink(name)),
          h("code", {}, conditionTitle(row.condition))),
        muted([
          !isAlone() && `Watches ${count(row.devices, "device")}` +
            (row.scope === "fleet" ? "" : ` (${scopeText(row.scope)})`),
          notified ? `Notifies ${notified}` : "Notifies nobody",
          row.switch && `Switches ${row.switch}`,
        ].filter(Boolean).join(" · ")),
        problems && problems.split("\n").map(problem =>
          h("p", { class: "alert-problem" }, "Problem: ", prose(problem)))),
      actions(action("Edit", name, () => editRule({ name })),
        action("Silence rule", name, () => silence(wholeRule(name), firing)),
        action("Delete", name, () => remove(name))));
  }

  function channelRow(row: Channel) {
    const { channel: name, source, problem } = row, key = [source, name];
    const users = allRules.filter(each => channelsIn(each.notify).includes(name)).map(each => each.rule);
    return h("li", {},
      h("div", { class: "alert-name" }, h("strong", {}, name),
        muted([typeText(row.type), source === "file" && "From a configuration file",
          source === "peer" && "On another gateway",
          users.length ? `Used by ${count(users.length, "rule")}` : "No rule uses it yet",
        ].filter(Boolean).join(" · ")),
        problem && h("p", { class: "alert-problem" }, `Unused: ${problem}`)),
      session.may_admin && h("div", { class: "row alert-actions" },
        source === "peer" ? session.may_manage && action("Add here", key, () => editChannel(load.now, row))
          : !problem && action("Test", key, () => testChannel(name)),
        source === "console" && [action("Change", key, () => editChannel(load.now, row)),
          action("Remove", key, () => removeChannel(name, users, load.now))]));
  }

  const endedRow = (alert: Alert) => h("li", {},
    h("div", { class: "alert-name" }, linkOf(alert),
      muted([alert.rule, deviceOf(alert)].filter(Boolean).join(" · "))),
    muted(alert.since && alert.until ? `lasted ${duration(alert.until - alert.since)}` : ""),
    alert.until ? muted("ended ", when(alert.until)) : muted("ended"));

  const part = <Item>(title: string, items: Item[], first: number, row: (item: Item) => Child) =>
    items.length > 0 && [h("h2", {}, title), short(title, items, first,
      shown => h("ul", { class: "card alert-list" }, shown.map(row)))];

  function show() {
    if (!rules) return;
    search.hidden = !search.value && firing.length + ended.length + rules.length <= 10;
    update(firingPart, rules.length || isLimited() ? firingList()
      : only ? placeholder(`No rule is called ${only}`, "Somebody may have deleted it.")
        : placeholder("There are no rules yet", "A rule tells you when a value passes a limit, " +
          "or when a sensor falls silent. " + (session.may_manage
          ? "Add one here, or from a chart in Explore." : "An operator can add one.")));
    update(silencePart, part("Silences", silences.filter(each =>
      (!only || [only, "*"].includes(each.rule)) && matches(selectionText(each))), 5, silenceRow));
    update(rulePart, part(only ? "Rule" : "Rules",
      rules.filter(each => only || matches(each.rule, each.condition)), 20, ruleRow));
    update(channelPart, !only &&
      part("Channels", channels.filter(each => matches(each.channel)), 10, channelRow));
    update(endedPart, part("Ended", found(ended), 10, endedRow), found(ended).length > 0 &&
      muted(ended.truncated ? `These are the newest ${count(ended.length, "alert")}. ` : "",
        "Each sensor shows only its last alert.", !isLimited() && " Open a rule to see its past month."));
  }

  // Replays the readings only when the rule has changed, because that can take seconds.
  function showPast(rule?: Rule) {
    if (rule && isQuery(rule.condition)) rule = undefined;  // a query has no past to replay
    const wanted = rule ? `${rule.scope} ${rule.condition}` : "";
    if (wanted === tested) return;
    tested = wanted;
    fill(pastPart, rule && [h("h2", {}, "Past month"), past.root]);
    if (rule) past.show(rule);
  }

  const load = page.task(async () => {
    if (isLimited()) {
      [firing, ended] = await Promise.all([listAlerts("firing", only), listAlerts("ended", only)]);
      rules = [];
      return show();
    }
    // This request makes the gateway read its rules again, so it comes first.
    allRules = records<Rule>(await request<Rows>("GET", "v1/rules"));
    [firing, ended, silences, channels] = await Promise.all(
      [listAlerts("firing", only), listAlerts("ended", only), storedSilences(), listChannels()]);
    if (allRules.some(each => isQuery(each.condition))) operands = operandsOf(await withViews(catalog()));
    silences = silences.filter(each => isInForce(each, firing));
    rules = allRules.filter(each => !only || each.rule === only)
      .sort((a, b) => urgency(a) - urgency(b));
    show();
    if (only && !page.signal.aborted) showPast(rules[0]);
  }, 1000);

  search.hidden = true;
  search.oninput = () => {
    page.remember([["rule", only ?? ""], ["q", search.value]].filter(([, value]) => value));
    show();
  };
  // Listing the rules is work for the gateway, so other changes of the status do not cause it.
  page.on("nodes", ({ problems }) => {
    const present = JSON.stringify(problems.filter(each => each.code.startsWith("rule_")));
    if (present !== ruleProblems) load.soon();
    ruleProblems = present;
  });
  page.on("tables", names => {
    if (names.some(name => /^fleet_(rules|silences|metadata)$/.test(name))) load.now();
  });
  page.every(5000, load.soon);
  page.signal.addEventListener("abort", () => past.stop());
  page.root.classList.add("alerts");
  fill(page.root,
    heading(only ? [h("a", { href: "#/alerts" }, "Alerts"), ` / ${only}`] : "Alerts", search,
      session.may_manage && session.may_admin && !only &&
        button("Add channel", () => editChannel(load.now)),
      session.may_manage && button("New rule", () => editRule(), { class: "primary" })),
    firingPart, silencePart, rulePart, channelPart, pastPart, endedPart);
}
