// The dialogs that add, change and delete a rule.
import "./rule_editor.css";
import { Refusal, Rows, isNumeric, isTag, records, request, send, session, streams } from "../api";
import { asNew, unlessChanged } from "../conflict";
import { isOffered, loadGroups } from "../device_groups";
import { ask, field, hyphenate, notify, select } from "../dialog";
import { button, h, muted } from "../dom";
import { byName, isAlone, members, nameOf } from "../fleet";
import { count } from "../format";
import { formulaIn, isQuery, localZone } from "../formula";
import { loadMetadata } from "../metadata";
import { Condition } from "../tags";
import { withViews } from "../views";
import { editChannel, listChannels } from "./channels";
import { Comparison, comparisonIn, conditionBuilder, conditionText } from "./condition_builder";
import { loadDevices } from "./device_data";
import { scopesOf } from "./device_scopes";
import { FormulaForm } from "./formula_form";
import { KINDS } from "./formula_kinds";
import { RulePreview, sentence } from "./rule_preview";

// The answer of GET /v1/rules/NAME, and the body of its PUT.
interface Rule { condition: string; scope: string; notify: string; switch: string }

// With `name`, the editor changes that rule. The other members suggest a new one.
export interface Suggestion {
  name?: string; stream?: string; field?: string; tags?: Condition[]; nodes?: string[]; label?: string;
  threshold?: number;
}

const pathOf = (name: string) => `v1/rules/${encodeURIComponent(name)}`;
export const channelsIn = (list: string) =>
  list.split(",").map(each => each.trim()).filter(Boolean);

export function scopeText(scope: string) {
  const [, kind, name] = /^(\w+):(.*)$/.exec(scope) ?? [];
  if (!kind) return scope === "fleet" ? "all devices" : scope;
  return kind === "device" ? (members.has(name) ? nameOf(name) : name) : `${kind} ${name}`;
}

// Returns the channels that each rule notifies now. A default rule itself only says "*".
const channelsOfRules = async () => new Map(records<{ rule: string; notify: string }>(
  await request<Rows>("GET", "v1/rules")).map(each => [each.rule, channelsIn(each.notify)]));

const storedRule = (name: string) => request<Rule>("GET", pathOf(name)).catch((error: Refusal) => {
  throw error.code === "not_found" ? new Error(`Somebody has deleted the rule ${name}.`) : error;
});

const summaryOf = (rule: Rule) => [h("pre", {}, formulaIn(rule.condition) ?? rule.condition), muted([
  !isAlone() && `Applies to ${scopeText(rule.scope)}`,
  `Notifies ${rule.notify === "*" ? "the channels of the other rules" : channelsIn(rule.notify).join(", ") || "nobody"}`,
  rule.switch && `Switches ${rule.switch}`,
].filter(Boolean).join(" · "))];

// Returns the ids of the nodes in each scope.
async function scopes() {
  const found = new Map<string, string[]>();
  if (isAlone()) return found;
  await loadGroups();
  for (const [node, device] of [...await loadDevices()].sort(([a], [b]) => byName(a, b))) {
    const member = members.get(node);
    if (!member || member.condition === "revoked") continue;
    const own = member.role === "agent" ? scopesOf(device) : [`device:${node}`];
    for (const scope of [...own, `device:${member.name}`]) {
      if (!found.has(scope)) found.set(scope, []);
      found.get(scope)!.push(node);
    }
  }
  return found;
}

function scopePicker(nodesIn: Map<string, string[]>, chosen: string) {
  const groups = [...nodesIn.keys()].filter(scope => /^(cell|class|label):./.test(scope)).filter(each => isOffered(each)).sort();
  const singles = [...nodesIn.keys()].filter(scope => members.has(scope.replace("device:", "")));
  return select([...new Set(["fleet", ...groups, ...singles, chosen])].map(scope => {
    const devices = nodesIn.get(scope)?.length ?? 0;
    const single = scope.startsWith("device:") && devices === 1;
    const name = scope === "fleet" ? "whole fleet" : scopeText(scope);
    return [scope, single ? name : `${name} (${count(devices, "device")})`];
  }), chosen);
}

// Returns a name such as "temperature-high". The field of a computed value is only called "value".
function nameFor({ stream, field, test }: Comparison) {
  const ending = test === "missing" ? "silent" : { ">": "high", "<": "low" }[test[0]];
  const subject = field && field !== "value" ? field : stream;
  return [subject.replace(/[^\w.-]+/g, "").slice(0, 48) || "sensor", ending].filter(Boolean).join("-");
}

// Adds a number to a name that a rule has.
function freeName(base: string, rules: Map<string, unknown>) {
  let name = base;
  for (let number = 2; rules.has(name); number++) name = `${base}-${number}`;
  return name;
}

async function openEditor(given: Suggestion) {
  const [catalog, rules, edited, nodesIn, known] = await Promise.all([withViews(streams(), true),
    channelsOfRules(), given.name ? storedRule(given.name) : undefined, scopes(), listChannels(),
    loadMetadata()]);
  const configured = known.filter(each => !each.problem).map(each => each.channel);
  const chosen = rules.get(given.name ?? "") ?? [];
  const stream = given.stream ?? [...catalog.keys()][0] ?? "*";
  const fields = (catalog.get(stream) ?? []).filter(each => !isTag(each));
  const watched = given.field ?? (fields.find(isNumeric) ?? fields[0])?.name ?? "";
  const isState = fields.some(each => each.name === watched &&
    (!isNumeric(each) || each.type === "bool" || each.kind === "state"));
  // A limit on a computed value is a formula, but has the controls of a comparison.
  const formula = formulaIn(edited?.condition ?? "");
  const sql = edited && isQuery(edited.condition) && !formula ? edited.condition : undefined;
  const simple = formula ? comparisonIn(catalog, formula) && formula : sql ? undefined : edited?.condition;
  const builder = conditionBuilder(catalog, simple || conditionText(catalog, {
    stream, field: watched, test: !watched ? "missing" : isState ? "==" : ">",
    limit: isState ? "" : String(given.threshold ?? ""),
    hold: watched ? "" : "1d", tags: given.tags ?? [],
  }));
  const form = new FormulaForm(catalog, simple ? {} : { formula, sql }, builder.body);
  const name = h("input", {
    value: given.name, required: true, readonly: Boolean(edited), maxlength: 64,
    pattern: "[\\w.\\-]+", title: "Use letters, digits, '_', '.' and '-'.", autocomplete: "off",
    oninput: hyphenate,
  });
  const only = given.nodes?.length === 1 && !isAlone() && `device:${given.nodes[0]}`;
  const scope = scopePicker(nodesIn, edited?.scope ?? (only || (given.label ? `label:${given.label}` : "fleet")));
  // A default rule that has no channel yet must still take the first one.
  const unticked = edited?.notify === "*" && !chosen.length ? "*" : "";
  const channelBox = (value: string, checked: boolean) =>
    h("label", {}, h("input", { type: "checkbox", value, checked }), value);
  const channels = h("span", {}, [...new Set([...chosen, ...configured])].map(each =>
    channelBox(each, edited ? chosen.includes(each) : configured.length === 1)));
  const boxes = () => [...channels.querySelectorAll("input")];
  const noChannel = h("p", { class: "muted", hidden: configured.length > 0 },
    "Without a channel, alerts show only here. A channel sends them to your phone, a chat or a " +
    "mailbox.", !session.may_admin && " An administrator can add one.");
  const addChannel = () => editChannel(added => {
    boxes().find(box => box.value === added)?.parentElement!.remove();
    channels.append(channelBox(added, true));
    noChannel.hidden = true;
  });
  const preview = new RulePreview(3);
  let suggested = "", tested = "", refreshes = 0;
  // Hours and days without a zone are the user's, but an unchanged query keeps its meaning.
  const inZone = (text: string) => ({ condition: text, timezone: text === sql?.trim() ? "" : localZone() });

  // Returns the condition to save, or rejects with a message for the user.
  async function condition() {
    if (form.kind !== "comparison") return form.text();
    const comparison = builder.comparison(), text = builder.text.value.trim();
    if (!text || (comparison && comparison.test !== "missing" && !comparison.limit)) {
      throw new Error("Enter a limit to see when this rule would have fired.");
    }
    if (builder.problem()) throw new Error(builder.problem());
    return text;
  }

  async function refresh() {
    const comparison = form.kind === "comparison" && builder.comparison();
    const base = comparison ? nameFor(comparison) : KINDS.get(form.kind)?.ruleName;
    if (base && name.value === suggested && document.activeElement !== name) {
      name.value = suggested = freeName(base, rules);
    }
    const mine = ++refreshes, text = await condition().catch((error: Error) => error);
    if (mine !== refreshes || tested === `${scope.value} ${text}`) return;
    tested = `${scope.value} ${text}`;
    if (text instanceof Error) return preview.explain(sentence(text.message), text instanceof Refusal);
    preview.show(inZone(text), scope.value === "fleet" ? undefined : nodesIn.get(scope.value) ?? []);
  }

  async function submit() {
    const saved = name.value, text = await condition();
    const ticked = boxes().filter(box => box.checked).map(box => box.value).join(",") || unticked;
    async function put(expected: Rule | null) {
      // The form has no control for the output.
      const rule = { scope: scope.value, notify: ticked, switch: (expected ?? edited)?.switch ?? "" };
      const answer = await send<{ condition: string }>("PUT", pathOf(saved),
        { ...rule, ...inZone(text), expected });
      const undo = { ...expected, expected: { ...rule, condition: answer.condition } };
      notify(["The rule ", h("a", { href: `#/alerts?rule=${saved}` }, saved), " is saved."],
        () => send(expected ? "PUT" : "DELETE", pathOf(saved), undo));
    }
    await (edited ? unlessChanged({ what: `the rule ${saved}`, seen: edited, show: summaryOf }, put)
      : asNew("rule", put));
  }

  refresh();
  const dialog = ask({
    title: edited ? `Edit the rule ${given.name}` : "New rule", wide: true, action: "Save rule",
    submit,
    body: h("div", { class: "rule-editor", oninput: refresh }, form.element, preview.root,
      h("div", { class: "rule-pair" }, field("Name", name),
        !isAlone() && field("Applies to", scope)),
      h("fieldset", { class: "rule-channels" }, h("legend", {}, "Notify"),
        noChannel, channels, session.may_admin && button("Add channel", addChannel)),
      edited && muted(edited.switch && `This rule also switches the output ${edited.switch}. `,
        "Saving ends its acknowledgements, and a new condition withdraws its alerts.")),
  });
  dialog.form.parentElement!.addEventListener("close", () => preview.stop());
}

// Opens the editor. It needs a gateway and `session.may_manage`, and shows its own errors.
export const editRule = (given: Suggestion = {}) =>
  openEditor(given).catch(error => notify(`The rule editor cannot open: ${error.message}`));

// Asks before it deletes a rule. `effect` says what else the user will notice.
export const deleteRule = (name: string, effect: string) => storedRule(name).then(seen => ask({
  title: `Delete the rule ${name}?`, body: h("p", {}, effect), action: "Delete rule", danger: true,
  async submit() {
    const { removed } = await unlessChanged({ what: `the rule ${name}`, seen, show: summaryOf, deletes: true },
      expected => send<{ removed: Rule }>("DELETE", pathOf(name), { expected }));
    notify(`The rule ${name} is deleted.`, () => send("PUT", pathOf(name), { ...removed, expected: null }));
  },
}), error => notify(error.message));
