// What people have said about sensors and fields: names, rooms, units, kinds and the names of states.
import { Field, Kind, Rows, States, Value, parseStates, records, request } from "./api";
import { listen, nameOf } from "./fleet";
import { measured } from "./format";
import { NAME_KEYS, Tags, parseTags } from "./tags";

// A row of GET /v1/metadata. Null inherits from a less specific row, or from the source.
export interface Entry {
  stream: string; device: string; tags: Tags; field: string; label: string | null;
  unit: string | null; kind: Kind | null; states: States | null; position: number | null;
  room: string | null; retired: number | null;
}
type Row = Omit<Entry, "tags" | "states"> & { tags: string; states: string | null };

let entries = new Map<string, Entry[]>();  // by stream and field; the most specific one comes last
let loading: Promise<void> | undefined;
const keyOf = (stream: string, field: string) => `${stream}\0${field}`;
const specificity = ({ device, tags }: Entry) => 2 * Object.keys(tags).length + (device ? 1 : 0);

// An empty list of changed tables means that events were lost. A rename moves rows.
export const changesMetadata = (tables: string[]) =>
  !tables.length || tables.includes("fleet_metadata") || tables.includes("fleet_corrections");
listen("tables", tables => changesMetadata(tables) && (loading = undefined));

// Brings the functions below up to date. It asks the node only after a change, or with `anew`.
export function loadMetadata(anew = false) {
  if (loading && !anew) return loading;
  const mine: Promise<void> = request<Rows>("GET", "v1/metadata").then(answer => {
    if (loading !== mine) return loadMetadata();
    entries = new Map();
    const all = records<Row>(answer).map(row =>
      ({ ...row, tags: parseTags(row.tags || "{}"), states: parseStates(row.states) ?? null }));
    for (const entry of all.sort((a, b) => specificity(a) - specificity(b))) {
      const key = keyOf(entry.stream, entry.field);
      if (!entries.get(key)?.push(entry)) entries.set(key, [entry]);
    }
  });
  mine.catch(() => (loading = undefined));
  return (loading = mine);
}

export const allEntries = () => [...entries.values()].flat();

// Returns the rows that apply to a field of a sensor, the most specific one last.
const entriesOf = (stream: string, node: string, tags: Tags, field: string) =>
  (entries.get(keyOf(stream, field)) ?? []).filter(entry =>
    (!entry.device || entry.device === nameOf(node)) &&
      Object.keys(entry.tags).every(key => entry.tags[key] === (tags[key] ?? "")));

// Returns a field as it is for one sensor. `node` is an id, or "" for a group of series.
export const describe = (stream: string, node: string, tags: Tags, field: Field) =>
  entriesOf(stream, node, tags, field.name).reduce((known: Field, entry) => ({
    ...known, label: entry.label ?? known.label, unit: entry.unit ?? known.unit,
    kind: entry.kind ?? known.kind, states: entry.states ?? known.states,
    position: entry.position ?? known.position,
  }), field);

// Returns whether some sensors have their own unit or kind for a field.
export const variesBySensor = (stream: string, field: string) =>
  (entries.get(keyOf(stream, field)) ?? []).some(({ device, tags, unit, kind }) =>
    (device || Object.keys(tags).length) && (unit ?? kind) !== null);

// Returns the name that people gave a sensor, or "".
export const sensorLabel = (stream: string, node: string, tags: Tags) =>
  entriesOf(stream, node, tags, "").reduce((known, entry) => entry.label ?? known, "");

// Returns the room that people gave a sensor, or "".
export const sensorRoom = (stream: string, node: string, tags: Tags) =>
  entriesOf(stream, node, tags, "").reduce((known, entry) => entry.room ?? known, "");

// Returns the name of the sensor behind a computed series, such as "Climate (Living room)". Returns
// "" unless the sensors with this device and these tags in `streams` have exactly one name.
export function sourceName(streams: string[], node: string, tags: Tags) {
  const names = new Set(streams.map(stream => {
    const label = sensorLabel(stream, node, tags), room = sensorRoom(stream, node, tags);
    return label && room ? `${label} (${room})` : label || room;
  }).filter(Boolean));
  return names.size === 1 ? [...names][0] : "";
}

export const describedStreams = () =>
  [...entries.values()].flatMap(([{ stream, field }]) => (field ? [] : stream));

export const knownRooms = () =>
  [...new Set(allEntries().flatMap(entry => entry.room ?? []))].sort();

// Returns the rows that retire a sensor. There are none for a sensor in service.
export function retirementsOf(stream: string, node: string, tags: Tags) {
  const rows = entriesOf(stream, node, tags, "").filter(entry => typeof entry.retired === "number");
  return rows[rows.length - 1]?.retired ? rows.filter(entry => entry.retired) : [];
}

// Returns the labels of the sensors that a tag names, by its value. Where they disagree, it is "".
export function tagLabels(streams: string[], key: string) {
  const labels = new Map<string, string>();
  for (const { tags, label } of streams.flatMap(stream => entries.get(keyOf(stream, "")) ?? [])) {
    const names = NAME_KEYS.includes(key) ||
      Object.keys(tags).filter(each => each !== "_db").join() === key;
    if (!label || !tags[key] || !names) continue;
    labels.set(tags[key], (labels.get(tags[key]) ?? label) === label ? label : "");
  }
  return labels;
}

export const fieldLabel = (field: Field) => field.label || field.name;

// Returns the name of a state, if it has one. SQL gives true and false as 1 and 0.
export function stateName(value: Value, { type, states }: Field): string | undefined {
  const text = String(value), truth = ["0", "1", "false", "true"].indexOf(text) % 2;
  if (truth < 0) return states?.[text];
  return states?.[text] ?? states?.[String(truth > 0)] ?? states?.[truth] ??
    (type === "bool" ? ["off", "on"][truth] : undefined);
}

const POINTS = "N NNE NE ENE E ESE SE SSE S SSW SW WSW W WNW NW NNW".split(" ");
export const compass = (degrees: number) => POINTS[Math.round(degrees / 22.5) & 15];

// Returns a value as people say it, such as "21.5 °C", "Closed" or "SW 225°".
export function valueText(value: Value, field: Field) {
  if (value === null) return "–";
  const name = stateName(value, field);
  if (name !== undefined || typeof value !== "number") return name ?? String(value);
  return field.kind === "direction" ? `${compass(value)} ${Math.round(value) % 360}°`
    : measured(value, field.unit);
}
