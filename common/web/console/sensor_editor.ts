// The dialogs in which people label a sensor and describe its fields.
import { Field, States, Value, send } from "./api";
import { ask, field as labelled, notify, select } from "./dialog";
import { button, fill, h } from "./dom";
import { nameOf } from "./fleet";
import { symbol } from "./format";
import { Entry, entriesOfStream, fieldLabel, loadMetadata, sensorLabel } from "./metadata";
import { renameSensor } from "./pages/corrections";
import { Sensor } from "./sensor_list";
import { tagsId } from "./tags";

// One sensor, or a whole stream.
type Scope = Pick<Entry, "stream" | "device" | "tags">;

const KINDS: [string, string][] = [["measurement", "Measurement"], ["counter", "Counter"],
  ["direction", "Direction"], ["state", "State"]];
const NOTHING = { label: null, unit: null, kind: null, states: null, position: null };

const rowsOf = ({ stream, device, tags }: Scope) => entriesOfStream(stream)
  .filter(entry => entry.device === device && tagsId(entry.tags) === tagsId(tags));
const save = (scope: Scope, field: string, members: Partial<Entry>) =>
  send("POST", "v1/metadata", { ...scope, field, ...members });
// The next dialog must see the change, even if its event has not arrived yet.
const finish = () => loadMetadata(true).then(() => notify("Saved."));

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
function fieldForm(field: Field, sensor?: Scope, latest?: Value) {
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
      (field.type === "bool" ? "true = on\nfalse = off" : `${latest ?? 1} = …`),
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
  let changed = false;
  const element = h("div", { class: "field-form", oninput: () => (changed = true) },
    labelled("Label", label),
    labelled("Unit", unit, "Values stay as they are. Of the sinks, only Home Assistant gets it."),
    labelled("Kind", kind), labelled("Applies to", scopes), names,
    h("label", { class: "row" }, first, "Show first on the card"));

  async function submit() {
    if (!changed) return;
    const scope = scopes.value === "sensor" ? sensor! : whole;
    const widens = scope === whole && origin !== whole;
    const members = Object.entries({
      label: label.value.trim() || null, unit: unit.value.trim() || null, kind: kind.value || null,
      states: statesFrom(states.value),
      // The choice for one sensor goes before that for its stream.
      position: first.checked ? Number(scope === whole) : null,
    });
    await save(scope, field.name,
      Object.fromEntries(members.filter(([, value]) => !widens || value !== null)));
    if (widens && rowOf(origin)) await save(origin, field.name, NOTHING);
    if (!first.checked || (row.position !== null && scope === origin)) return;
    for (const each of new Set([scope, sensor ?? scope])) {
      for (const { field: name, position } of rowsOf(each)) {
        if (position !== null && name !== field.name) await save(each, name, { position: null });
      }
    }
  }
  return { element, first, submit };
}

// Edits a field for one sensor, or for all of its stream. Call loadMetadata() before.
export function editField(field: Field, sensor?: Scope) {
  const { element, submit } = fieldForm(field, sensor);
  ask({ title: `Edit ${fieldLabel(field)}`, action: "Save", subject: [field, sensor],
    body: element, submit: () => submit().then(finish) });
}

// Calls `renamed` if the user goes on to rename the sensor in its readings.
export function editSensor(sensor: Sensor, renamed: () => unknown) {
  const { stream, node, tags, words } = sensor, values = [...sensor.values, ...sensor.attributes];
  const scope = { stream, device: nameOf(node),
    tags: Object.fromEntries(Object.entries(tags).filter(([, value]) => value)) };
  const label = sensorLabel(stream, node, tags);
  const name = h("input", { value: label, placeholder: words[label ? 1 : 0].text });
  const fields = select(values.map(({ field }) =>
    [field.name, field.label ? `${field.label} (${field.name})` : field.name]));
  const forms = new Map<string, ReturnType<typeof fieldForm>>(), place = h("div");
  function showField() {
    const { field, value } = values[Math.max(0, fields.selectedIndex)];
    const form = forms.get(field.name) ?? fieldForm(field, scope, value);
    form.first.oninput = () => forms.forEach(each => each === form || (each.first.checked = false));
    forms.set(field.name, form);
    fill(place, form.element);
  }
  fields.addEventListener("input", showField);
  showField();
  const key = words.find(word => word.from.startsWith("tag."))?.from.slice("tag.".length);
  const { close } = ask({
    title: `Edit ${words[0].text}`, action: "Save", subject: sensor.id,
    body: [labelled("Name of the sensor", name), labelled("Field", fields), place],
    aside: button("Rename in the data", () => {
      close();
      renameSensor({ ...sensor, key }, renamed);
    }),
    async submit() {
      for (const form of forms.values()) await form.submit();
      if (name.value.trim() !== label) await save(scope, "", { label: name.value.trim() || null });
      await finish();
    },
  });
}
