// Simple controls that write the condition of a rule, and follow its text where they can.
import { Field, anySql, isNumeric, isTag } from "../api";
import { isState } from "../chart_sources";
import { databasesOf } from "../databases";
import { field, select } from "../dialog";
import { button, fill, h, muted } from "../dom";
import { undisputed } from "../firing";
import { isAlone, members } from "../fleet";
import { DAY, HOUR, MINUTE, duration, symbol } from "../format";
import { inQuotes, localZone } from "../formula";
import { describe, fieldLabel, sensorLabel, stateName, tagLabels } from "../metadata";
import { ambiguityOf, numeral } from "../numbers";
import { usualSilence } from "../sensor_history";
import { Condition, DATABASE, inOrder, keyText, parseTags } from "../tags";
import { SIGNS } from "./formula_form";

// One comparison. `test` is a sign or "missing", and `hold` is a duration such as "10m" or "".
export interface Comparison {
  stream: string; field: string; test: string; limit: string; hold: string; tags: Condition[];
  hours?: Hours;
}
// Times such as "22:00", days such as "Mon-Fri", and the name of a zone. "" sets no limit, so one
// time alone has midnight as its partner.
interface Hours { from: string; to: string; days: string; zone: string }
type Catalog = Map<string, Field[]>;

const TESTS: [string, string][] = [...SIGNS, ["==", "is"], ["!=", "is not"], ["missing", "is silent"]];
const HOLDS = Object.entries({
  "": 0, "30s": MINUTE / 2, "1m": MINUTE, "2m": 2 * MINUTE, "5m": 5 * MINUTE, "10m": 10 * MINUTE,
  "30m": 30 * MINUTE, "1h": HOUR, "3h": 3 * HOUR, "6h": 6 * HOUR, "1d": DAY, "3d": 3 * DAY,
  "14d": 14 * DAY,
});
const DAYS: [string, string][] =
  [["", "Every day"], ["Mon-Fri", "Monday to Friday"], ["Sat-Sun", "Saturday and Sunday"]];
const ANY = "*", MIDNIGHT = "00:00";

const word = (text: string) => (/^[\w./-]+$/.test(text) ? text : inQuotes(text));
const unquoted = (text: string) => text.replace(/^(['"])(.*)\1$/, "$2");
const subjectOf = (stream: string, name: string) =>
  (stream === ANY ? ANY : word(stream)) + (name && `.${word(name)}`);

function fieldsOf(catalog: Catalog, stream: string) {
  const all = stream === ANY ? [...catalog.values()].flat().filter(each => !each.computed)
    : catalog.get(stream) ?? [];
  return all.filter(each => !isTag(each) && each.name !== "_ns");
}

function hoursText({ from, to, days, zone }: Hours) {
  const words = [(from || to) && `between ${from || MIDNIGHT} and ${to || MIDNIGHT}`, days && `on ${days}`];
  return [...words, words.some(Boolean) && zone && `in ${zone}`];
}

// Says what the hours mean, because an empty time and a night are not obvious.
function hoursNote({ from, to, days, zone }: Hours) {
  if (!from && !to) return "";
  const named = (time: string) => (!time || time === MIDNIGHT ? "midnight" : time);
  const overnight = named(to) !== "midnight" && to <= from;
  return `From ${named(from)} until ${named(to)}${overnight ? " of the next day" : ""}, in the zone ${zone}.` +
    (overnight && days ? " The day on which the hours begin counts." : "");
}

export function conditionText(catalog: Catalog, parts: Comparison) {
  const { stream, test, limit, hold, tags } = parts;
  const known = fieldsOf(catalog, stream).find(each => each.name === parts.field);
  const selector = tags.map(([key, value]) => `${key}=${word(value)}`).join(", ");
  const isText = known && !isNumeric(known) && !/^(?!(true|false|for)$)[a-z]\w*$|^$/i.test(limit);
  return [
    subjectOf(stream, parts.field) + (selector && `{${selector}}`), test,
    test !== "missing" && (isText ? inQuotes(limit) : limit), hold && `for ${hold}`,
    ...parts.hours ? hoursText(parts.hours) : [],
  ].filter(Boolean).join(" ");
}

// Reverses conditionText(). Returns nothing for any text that the controls would not write.
export function comparisonIn(catalog: Catalog, text: string): Comparison | undefined {
  const [, start, from = "", to = "", days = "", zone = ""] =
    /^([^]*?)(?: between (\d\d:\d\d) and (\d\d:\d\d))?(?: on ([\w,-]+))?(?: in ([\w/+:-]+))?$/
      .exec(text)!;
  const match =
    /^(.+?)(?:\{(.*)\})? (missing|[<>]=?|[=!]=)(?: (?!for )('.*'|".*"|\S+))?(?: for (\w+))?$/
      .exec(start);
  if (!match) return undefined;
  const [, subject, selector = "", test, limit = "", hold = ""] = match;
  const tags = [...selector.matchAll(/([^=]+)=('[^']*'|"[^"]*"|[^,]+)(?:, |$)/g)]
    .map(([, key, value]) => [key, unquoted(value)] as Condition);
  for (const stream of [ANY, ...catalog.keys()]) {
    if (!subject.startsWith(subjectOf(stream, ""))) continue;
    const names = ["", ...fieldsOf(catalog, stream).map(each => each.name)];
    const name = names.find(each => subjectOf(stream, each) === subject);
    if (name === undefined || (!name && test !== "missing")) continue;
    const parts = { stream, field: name, test, limit: unquoted(limit), hold, tags,
      hours: { from, to, days, zone } };
    const hasControls = new Map(tags).size === tags.length && tags.every(([, value]) => value);
    if (hasControls && conditionText(catalog, parts) === text) return parts;
  }
  return undefined;
}

// Returns the control for one tag. It shows a sensor with a label as "Freezer (0x01)", and accepts
// the label alone unless that could mean another sensor.
function tagControl(stream: string, key: string, initial: string, id: string) {
  const labels = tagLabels([stream], key), known = new Set([initial, "", ...labels.keys()]);
  const textOf = (value: string) => (labels.get(value) ? `${labels.get(value)} (${value})` : value);
  const input = h("input", { value: textOf(initial), placeholder: "any", autocomplete: "off" });
  const list = h("datalist", { id });
  const suggest = async () => {
    const { rows } = await anySql<string[]>(
      "SELECT tag.value, iif(count(DISTINCT l.node || l.tags) = 1, l.node, ''), l.tags" +
      " FROM latest(?, '*', 'stored') l, json_each(l.tags) tag WHERE tag.key = ?" +
      " GROUP BY 1 ORDER BY 1", [stream, key], { limit: 20_000 });
    for (const [value] of rows) known.add(value);
    fill(list, rows.slice(0, 200).map(([value, node, all]) => h("option", { value: textOf(value) },
      node && !labels.get(value) && sensorLabel(stream, node, parseTags(all)))));
  };
  input.setAttribute("list", id);
  // The suggestions are optional, and the preview shows whether a value matches.
  input.addEventListener("focus", () => suggest().catch(() => {}), { once: true });
  function read(): Condition {
    const meant = [...labels].filter(([value, label]) => [label, textOf(value)].includes(input.value));
    return [key, meant.length === 1 && !known.has(input.value) ? meant[0][0] : input.value];
  }
  const element = h("div", { hidden: key === DATABASE && !initial }, field(`Only ${keyText(key)}`, input), list);
  if (element.hidden) databasesOf([stream]).then(all => (element.hidden = all.length < 2), () => {});
  return { read, element };
}

// Returns the controls, and the input `text` that they write. `comparison` returns what the
// controls say, or nothing while the text has more than they can show.
export function conditionBuilder(catalog: Catalog, initial: string) {
  const text = h("textarea", {
    rows: 1, required: true, spellcheck: "false", autocapitalize: "off", maxlength: 512,
  });
  const names = [...catalog.keys()].sort(inOrder);
  const stream = select([...names.map(name => [name, name] as Condition), [ANY, "Any stream"]]);
  const name = select([]), test = select(TESTS);
  const hold =
    select(HOLDS.map(([value, length]) => [value, length ? duration(length) : "one reading"]));
  const limit = h("input", { autocomplete: "off" });
  const state = select([]), unit = h("span");
  const limitField = field("Limit", limit, unit), stateField = field("State", state);
  const tagFields = h("div", { class: "rule-tags" });
  const from = h("input", { type: "time" }), to = h("input", { type: "time" }), days = select(DAYS);
  const hoursHint = h("p", { class: "muted", hidden: true });
  let zone = "";
  const controls = h("fieldset", { class: "rule-builder", "aria-label": "Comparison" },
    h("div", { class: "rule-comparison" }, field("Stream", stream), field("Field", name),
      field("Test", test), limitField, stateField, field("For", hold)),
    tagFields,
    h("div", { class: "rule-tags" }, field("Only from", from), field("Until", to), field("Days", days)),
    hoursHint);
  const note = h("div", { class: "row rule-note" });
  let tags: ReturnType<typeof tagControl>[] = [];
  let suggestion = 0;  // the timer of the latest suggestSilence(), or 0 if the user has set `hold`

  const takesNumber = () => test.value !== "missing" &&
    fieldsOf(catalog, stream.value).some(each => each.name === name.value && isNumeric(each));
  const read = (): Comparison => ({
    stream: stream.value, field: name.value, test: test.value,
    limit: (takesNumber() && numeral(limit.value)) || limit.value.trim(),
    hold: hold.value,
    hours: { from: from.value, to: to.value, days: days.value, zone: zone || localZone() },
    tags: tags.map(tag => tag.read()).filter(([, value]) => value),
  });

  // Returns why the text would not say what the controls show, or "".
  function problem() {
    if (controls.disabled) return "";
    const half = [from, to].findIndex(each => each.validity.badInput);
    if (half >= 0) return `Complete the time under “${half ? "Until" : "Only from"}”, or empty it.`;
    if (from.value && from.value === to.value && from.value !== MIDNIGHT && !days.value) {
      return "“Only from” and “Until” are the same time. Change one, or empty both for the whole day.";
    }
    return takesNumber() ? ambiguityOf(limit.value) : "";
  }

  function showHours() {
    fill(hoursHint, !problem() && hoursNote(read().hours!));
    hoursHint.hidden = !hoursHint.firstChild;
  }

  function showStream(chosen: Pick<Comparison, "field" | "tags">) {
    const fields = [...new Set(fieldsOf(catalog, stream.value).map(each => each.name))];
    fill(name, fields.map(each => h("option", { value: each }, each)),
      h("option", { value: "" }, "Any field"));
    if (!chosen.field || fields.includes(chosen.field)) name.value = chosen.field;
    const values = new Map(chosen.tags);
    const declared = (catalog.get(stream.value) ?? []).filter(isTag).map(each => each.name);
    tags = [...new Set([...values.keys(), ...declared])].map((key, index) =>
      tagControl(stream.value, key, values.get(key) ?? "", `rule-tag-${index}`));
    fill(tagFields, tags.map(tag => tag.element));
  }

  // Shows the labels, the unit and the states that the fields have for the chosen sensors.
  function showLimit() {
    const chosen = Object.fromEntries(read().tags), node = isAlone() ? [...members.keys()][0] : "";
    const all = fieldsOf(catalog, stream.value)
      .map(each => describe(each.stream, node, chosen, undisputed(each)));
    const labels = new Map(all.map(each => [each.name, fieldLabel(each)]));
    if (stream.value !== ANY) {
      for (const option of name.options) option.text = labels.get(option.value) ?? option.text;
    }
    const fields = all.filter(each => each.name === name.value), [first] = fields;
    const units = new Set(fields.map(each => symbol(each.unit)));
    fill(unit, units.size === 1 && [...units][0]);
    limit.disabled = test.value === "missing";
    const states = fields.length !== 1 ? []
      : first.type === "bool" ? ["true", "false"] : Object.keys(first.states ?? {});
    limitField.hidden = states.length > 0 && ["==", "!="].includes(test.value);
    stateField.hidden = !limitField.hidden;
    fill(state, limitField.hidden && [...new Set([...states, limit.value])].map(value =>
      h("option", { value, selected: value === limit.value }, stateName(value, first) ?? value)));
    return states;
  }

  // Fits the duration to the rhythm of the chosen sensors. It is a day while that is unknown.
  function suggestSilence() {
    const { stream, field, tags } = read();
    const ofState = fieldsOf(catalog, stream).some(each => each.name === field && isState(each));
    hold.value = "1d";
    const mine = suggestion = setTimeout(async () => {
      if (suggestion !== mine || stream === ANY) return;
      const least = await usualSilence(stream, field, tags, ofState).catch(() => DAY);
      if (suggestion !== mine) return;
      [hold.value] = HOLDS.find(([, length]) => length >= least) ?? HOLDS[HOLDS.length - 1];
      controls.dispatchEvent(new Event("input", { bubbles: true }));
    }, 200);
  }

  function write(changed?: EventTarget | null) {
    if (changed === stream) showStream({ field: name.value, tags: [] });
    if (changed === state) limit.value = state.value;
    if ((changed === stream || changed === name) && test.value !== "missing") {
      const hadStates = limitField.hidden, hasStates = showLimit().length > 0;
      if (hadStates || hasStates) [test.value, limit.value] = [hasStates ? "==" : ">", ""];
    }
    // Only a silence can be about a whole stream, and it needs a duration.
    if (!name.value && changed === test && test.value !== "missing") name.selectedIndex = 0;
    if (!name.value) test.value = "missing";
    if (changed === hold) suggestion = 0;
    if (test.value !== "missing") {
      if (suggestion) [hold.value, suggestion] = ["", 0];
    } else if (!hold.value || changed === test || (suggestion && changed !== controls)) {
      suggestSilence();
    }
    text.value = conditionText(catalog, read());
    showLimit();
    showHours();
  }

  function useControls() {
    write();
    text.dispatchEvent(new Event("input", { bubbles: true }));
    stream.focus();
  }

  function follow() {
    suggestion = 0;
    text.value = text.value.replaceAll("\n", " ");
    const parts = comparisonIn(catalog, text.value.trim());
    controls.disabled = !parts;
    fill(note, parts ? muted("You may edit this text, and add ", h("code", {}, "and"), ", ",
      h("code", {}, "or"), " or ", h("code", {}, "until"), ".")
      : [muted("The controls cannot show this text."), button("Use the controls", useControls)]);
    if (!parts) return;
    stream.value = parts.stream;
    showStream(parts);
    test.value = parts.test;
    limit.value = parts.limit;
    if (![...hold.options].some(option => option.value === parts.hold)) {
      hold.length = HOLDS.length;
      hold.append(h("option", {}, parts.hold));
    }
    hold.value = parts.hold;
    const hours = parts.hours!;
    if (![...days.options].some(option => option.value === hours.days)) {
      days.length = DAYS.length;
      days.append(h("option", {}, hours.days));
    }
    [from.value, to.value, days.value, zone] = [hours.from, hours.to, hours.days, hours.zone];
    showLimit();
    showHours();
  }

  controls.oninput = event => write(event.target);
  // A time sends no event while it is half typed.
  from.onkeyup = to.onkeyup = ({ target }) => target!.dispatchEvent(new Event("input", { bubbles: true }));
  text.oninput = follow;
  text.onkeydown = event => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    text.form!.requestSubmit();
  };
  text.value = initial;
  showStream({ field: fieldsOf(catalog, stream.value)[0]?.name ?? "", tags: [] });
  follow();
  return {
    text, problem, comparison: () => (controls.disabled ? undefined : read()),
    body: [controls, h("div", { class: "field" }, field("Condition", text), note)],
  };
}
