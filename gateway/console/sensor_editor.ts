// The dialogs in which people name and retire a sensor, and describe its fields.
import { Field, States, send } from "./api";
import { isStale, unlessChanged } from "./conflict";
import { ask, field as labelled, notify, select } from "./dialog";
import { h } from "./dom";
import { symbol } from "./format";
import { inputUnitChoice } from "./input_unit";
import {
  Entry, allEntries, fieldLabel, knownRooms, loadMetadata, retirementsOf, sensorLabel, sensorRoom,
} from "./metadata";
import { Sensor, keyOf, titleOf } from "./sensor_list";
import { meets, tagsId } from "./tags";

// One sensor, or a whole stream.
type Scope = Pick<Entry, "stream" | "device" | "tags">;

const KINDS: [string, string][] = [["measurement", "Measurement"], ["counter", "Counter"],
  ["amount", "Amount, such as the rain of each interval"], ["direction", "Direction"], ["state", "State"]];
const NOTHING = { label: null, unit: null, kind: null, states: null, position: null };
const MEMBERS: Record<string, string> =
  { label: "Name", unit: "Unit", kind: "Kind", states: "States", position: "First on the card", room: "Room" };
const same = (a: unknown, b: unknown) => JSON.stringify(a) === JSON.stringify(b);

const sameScope = (a: Scope, b: Scope) =>
  a.stream === b.stream && a.device === b.device && tagsId(a.tags) === tagsId(b.tags);
const rowsOf = (scope: Scope, all = allEntries()) => all.filter(entry => sameScope(entry, scope));
function membersOf(scope: Scope, field: string, names: string[], all?: Entry[]) {
  const row = rowsOf(scope, all).find(entry => entry.field === field);
  return Object.fromEntries(names.map(name => [name, row?.[name as keyof Entry] ?? null]));
}
const save = (scope: Scope, field: string, members: object) =>
  send("POST", "v1/metadata", { ...scope, field, ...members });

// The list of rows also has the name that a source gives its sensor. Such a name must not become a
// fixed one, so a sensor's name is stored only if it does not return by itself.
async function restore(scope: Scope, field: string, members: { label?: unknown }) {
  if (!field && members.label) {
    await save(scope, field, { ...members, label: null });
    await loadMetadata(true);
    if (membersOf(scope, field, ["label"]).label === members.label) return;
  }
  await save(scope, field, members);
  await loadMetadata(true);
}

const showMembers = (members: object) => Object.entries(members).map(([name, value]) =>
  h("p", {}, `${MEMBERS[name]}: `, name === "position" ? (value === null ? "no" : "yes")
    : (name === "states" ? statesText(value) : value) || "none"));

// The changes that one dialog makes, which its notice can undo.
class Edit {
  private readonly steps: { scope: Scope; field: string; before: object; after: object }[] = [];
  private readonly seen = allEntries();

  // `what` is a text such as "the field power". Call it when the dialog opens.
  constructor(private readonly what: string) {}

  // Saves only the members that the user has changed, and asks if somebody else has changed them, too.
  async save(scope: Scope, field: string, wanted: object) {
    const known = Object.assign(membersOf(scope, field, Object.keys(wanted), this.seen),
      ...this.steps.filter(step => step.field === field && sameScope(step.scope, scope)).map(step => step.after));
    const changes = Object.entries(wanted).filter(([name, value]) => !same(value, known[name]));
    if (!changes.length) return;
    const after = Object.fromEntries(changes);
    const seen: Record<string, unknown> = Object.fromEntries(changes.map(([name]) => [name, known[name]]));
    await unlessChanged({ what: this.what, seen, show: showMembers }, async before => {
      await save(scope, field, { ...after, expected: before }).catch(error => {
        // The name that a source gives its sensor is not stored.
        if (field || !isStale(error) || !same(error.present, { ...before, label: null })) throw error;
        return save(scope, field, { ...after, expected: error.present });
      });
      this.steps.push({ scope, field, before: before!, after });
    });
  }

  // The next dialog must see the change, even if its event has not arrived yet.
  async finish(text: string, changed?: () => unknown) {
    await loadMetadata(true);
    changed?.();
    const present = () => JSON.stringify(this.steps.map(({ scope, field, after }) =>
      membersOf(scope, field, Object.keys(after))));
    const saved = present();
    if (!this.steps.length) return;
    notify(text, async () => {
      await loadMetadata(true);
      if (present() !== saved) throw new Error("Somebody has changed it again meanwhile.");
      for (const step of [...this.steps].reverse()) await restore(step.scope, step.field, step.before);
      changed?.();
    });
  }
}

const statesText = (states?: States | null) =>
  Object.entries(states ?? {}).map(pair => pair.join(" = ")).join("\n");

function statesFrom(text: string) {
  const pairs = text.split("\n").filter(line => line.trim()).map(line => {
    const parts = /^(.+?)\s*=\s*(.+)$/.exec(line.trim());
    if (!parts) throw new Error(`“${line}” is not like \`true = Closed\`.`);
    return parts.slice(1);
  });
  return pairs.length ? Object.fromEntries(pairs) as States : null;
}

// Returns the controls for one field. An empty control inherits, and shows what applies now.
// Without a `sensor`, the form describes the whole stream.
function fieldForm(field: Field, sensor?: Scope) {
  const whole: Scope = { stream: field.stream, device: "", tags: {} };
  const rowOf = (scope: Scope) => rowsOf(scope).find(entry => entry.field === field.name);
  const origin = sensor && (rowOf(sensor) || !rowOf(whole)) ? sensor : whole;
  const row = rowOf(origin) ?? NOTHING;
  const label = h("input", { value: row.label ?? "", placeholder: fieldLabel(field) });
  const unit = h("input",
    { value: row.unit ?? "", placeholder: symbol(field.unit), autocapitalize: "none" });
  const kind = select([["", field.kind && !row.kind ? `(${field.kind})` : "(default)"], ...KINDS],
    row.kind ?? "");
  const states = h("textarea", { rows: 3, autocapitalize: "none", placeholder:
    statesText(field.states) ||
      (field.type === "bool" ? "true = on\nfalse = off" : "1 = …"),
  }, statesText(row.states));
  const first = h("input", { type: "checkbox", checked: row.position !== null });
  const scopes = select([["sensor", "This sensor"], ["stream", `All of ${field.stream}`]],
    origin === whole ? "stream" : "sensor");
  scopes.disabled = !sensor;
  const names = labelled("Names of the states", states, "One on each line, such as true = Closed");
  const showNames = () => (names.hidden = !states.value && (kind.value || field.kind) !== "state" &&
    !["bool", "text"].includes(field.type));
  kind.addEventListener("input", showNames);
  showNames();
  const ofInput = inputUnitChoice(unit, field.name, sensor);
  const element = h("div", { class: "field-form" },
    labelled("Name", label),
    labelled("Unit", unit, "Values stay as they are. Of the sinks, only Home Assistant gets it."),
    labelled("Kind", kind), labelled("Applies to", scopes), names, ofInput.element,
    h("label", { class: "row" }, first, "Show first on the card"));
  const edit = new Edit(`the field ${fieldLabel(field)}`);

  async function saveRows() {
    const scope = scopes.value === "sensor" ? sensor! : whole;
    const widens = scope === whole && origin !== whole;
    const members = Object.entries({
      label: label.value.trim() || null, unit: unit.value.trim() || null, kind: kind.value || null,
      states: statesFrom(states.value),
      // The choice for one sensor goes before that for its stream.
      position: !first.checked ? null : (scope === origin ? row.position : null) ?? Number(scope === whole),
    });
    await edit.save(scope, field.name,
      Object.fromEntries(members.filter(([, value]) => !widens || value !== null)));
    if (widens && rowOf(origin)) await edit.save(origin, field.name, NOTHING);
    if (!first.checked || (row.position !== null && scope === origin)) return;
    for (const each of new Set([scope, sensor ?? scope])) {
      for (const { field: name, position } of rowsOf(each)) {
        if (position !== null && name !== field.name) await edit.save(each, name, { position: null });
      }
    }
  }

  async function submit() {
    await saveRows();
    const all = ofInput.chosen();
    for (const each of all) await edit.save(each, field.name, { unit: unit.value.trim() || null });
    await edit.finish(all.length ? `The field is saved, and all ${all.length} sensors have its unit.` : "The field is saved.");
  }
  return { element, submit };
}

// Edits a field for one sensor, or for all of its stream. Call loadMetadata() before.
export function editField(field: Field, sensor?: Scope) {
  const { element, submit } = fieldForm(field, sensor);
  ask({ title: `Edit ${fieldLabel(field)}`, action: "Save", subject: [field, sensor],
    body: element, submit });
}

// Asks for the name and the room of a sensor, and calls `changed` when they are saved.
export function editSensor(sensor: Sensor, changed: () => unknown) {
  const { stream, node, tags, words } = sensor;
  const given = sensorLabel(stream, node, tags), place = sensorRoom(stream, node, tags);
  const name = h("input", { value: given, maxlength: 64,
    placeholder: words.find(word => word.from !== "given" && word.text !== place)?.text });
  const room = h("input", { value: place, maxlength: 64, placeholder: tags.room, list: "known-rooms" });
  const edit = new Edit(`the sensor ${titleOf(sensor)}`);
  ask({
    title: `Edit ${titleOf(sensor)}`, action: "Save", subject: sensor.id,
    body: [labelled("Name", name), labelled("Room", room, "Cards, alerts and messages use both."),
      h("datalist", { id: "known-rooms" }, knownRooms().map(value => h("option", { value })))],
    async submit() {
      const label = name.value.trim();
      await edit.save(keyOf(sensor), "", { ...label !== given && { label: label || null },
        ...room.value.trim() !== place && { room: room.value.trim() || null } });
      await edit.finish(label && label !== given ? `${titleOf(sensor)} is now ${label}.` : "The sensor is saved.", changed);
    },
  });
}

// A row of metadata also applies to the series that have further tags, unless it names these as "".
function exactKeyOf(sensor: Sensor, siblings: Sensor[]) {
  const key = keyOf(sensor), where = Object.entries(key.tags);
  const further = siblings
    .filter(each => each.stream === sensor.stream && each.node === sensor.node && meets(each.tags, where))
    .flatMap(each => Object.keys(keyOf(each).tags));
  return { ...key, tags: { ...Object.fromEntries(further.map(name => [name, ""])), ...key.tags } };
}

// Retires sensors, or brings them back. The `siblings` stay in service.
export async function setRetired(sensors: Sensor[], retired: boolean, siblings: Sensor[] = []) {
  await loadMetadata();
  const scopes = retired ? sensors.map(each => exactKeyOf(each, siblings))
    : sensors.flatMap(({ stream, node, tags }) => retirementsOf(stream, node, tags));
  for (const { stream, device, tags } of scopes) {
    await save({ stream, device, tags }, "", { retired: retired || null });
  }
  await loadMetadata(true);
}

// `siblings` are the sensors of the same device and stream. Calls `changed` after the retirement,
// and again after its undo.
export function retireSensor(sensor: Sensor, siblings: Sensor[], changed: () => unknown) {
  const name = titleOf(sensor);
  ask({
    title: `Retire ${name}`, action: "Retire the sensor", subject: sensor.id,
    body: h("p", {}, "Its alerts end, and it leaves Overview. Its history stays. " +
      "You find it under Retired on Overview, and can bring it back."),
    async submit() {
      await setRetired([sensor], true, siblings);
      changed();
      notify(`${name} is retired.`, () => setRetired([sensor], false).then(changed));
    },
  });
}

export async function bringBack(sensor: Sensor, changed: () => unknown) {
  await setRetired([sensor], false);
  changed();
  notify(`${titleOf(sensor)} is back.`);
}
