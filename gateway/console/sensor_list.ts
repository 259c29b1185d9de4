// Loads the latest values of all sensors, and names and groups them. A sensor is one series.
import { Field, Rows, Value, anySql, isLimited, isTag, request } from "./api";
import { Catalog, catalog } from "./chart_query";
import { labelsOfNode, loadGroups } from "./device_groups";
import { Alert } from "./firing";
import { nameOf, status } from "./fleet";
import { DAY, SECOND } from "./format";
import { describe, fieldLabel, loadMetadata, retirementsOf, sensorLabel, sensorRoom } from "./metadata";
import { quantityOf } from "./quantity";
import { DATABASE, NAME_KEYS, Tags, keyText, parseTags, tagsId } from "./tags";

// The newest value of a field. `label` is empty if the sensor's name says it all.
export interface Latest { field: Field; label: string; value: Value; time: number }
// A part of a sensor's name. `from` is the grouping that would repeat it, such as "tag.room".
export interface Word { from: string; text: string }
export interface Sensor {
  id: string; stream: string; node: string;
  tags: Tags;  // has every tag of the stream; "" where this series lacks it
  json: string;  // the tags as SQL gives them
  kind: string;  // mostly the stream
  type: string;  // what it measures, such as "Energy"; may be empty
  room: string;  // as people gave it, or else the tag `room`
  retired: boolean;
  named: boolean;  // its first word is a name that no other sensor has
  words: Word[];  // the most telling one first
  values: Latest[];  // the most telling one first
  attributes: Latest[];  // further values, which its card leaves out
  time: number;  // of the newest reading, in milliseconds
  alerts: Alert[];
  silent: boolean;
  sleeping: boolean;  // would be silent, but its input sleeps
}

export const sensorId = (stream: string, node: string, tags: Tags) => node + tagsId(tags) + stream;
export const titleOf = ({ words }: Sensor) => words[0].text;
export const fieldsOf = ({ values, attributes }: Sensor) => [...values, ...attributes];

// Returns a sensor as /v1/metadata and /v1/sensors/attach name it.
export const keyOf = ({ stream, node, tags }: Pick<Sensor, "stream" | "node" | "tags">) => ({
  stream, device: nameOf(node),
  tags: Object.fromEntries(Object.entries(tags).filter(([, value]) => value)),
});

export const isState = ({ field, value }: Pick<Latest, "field" | "value">) =>
  typeof value === "string" || (field.kind ? field.kind === "state" : field.type === "bool");

const VALUES_MAX = 150_000;
const PLACE_KEYS = ["room", "area", "location", "place", "zone", "site", "building", "floor"];
// These patterns match the name or the label of a field.
const MAIN_FIELDS = [/^(contact|occupancy|presence|motion|water.leak|smoke)$/i,
  /^(co[2₂]|(active.)?power|soil.moisture)$/i, /^(local.)?temperature$/i, /^temp/i,
  /^(value|state|switch)$/i, /^(usage_user|used_percent|load_?1)$/, /^humid/i,
  /^wind.?(speed|dir)/i, /^rain$/i];
const MINOR_FIELDS = [/^batt(ery)?(_level|_low)?$/i,
  new RegExp("^(link.?quality|rssi|snr|signal|wi-?fi|(battery.)?voltage|" +
    "device.temp|last.seen|update|uptime|tamper|child.lock|power.o)", "i")];

function rankOf({ field, value, time }: Latest, newest: number) {
  if (field.position !== undefined) return field.position - 1e9;
  if (time < newest - DAY) return 300;
  const fits = (pattern: RegExp) => pattern.test(field.name) || pattern.test(field.label ?? "");
  const main = MAIN_FIELDS.findIndex(fits), minor = MINOR_FIELDS.findIndex(fits);
  if (minor >= 0) return 200 + minor;
  // A plug may report both its watts and its switch as "power".
  if (main >= 0) return main + (isState({ field, value }) && main > 0 ? 60 : 0);
  return field.kind === "counter" ? 50 : field.unit ? 99 : typeof value === "string" ? 101 : 100;
}

// Returns whether a value tells about the device itself, as the strength of its signal does.
export const isDiagnostic = (latest: Latest) => rankOf(latest, 0) > 200;
export const isMinor = (latest: Latest) => rankOf(latest, 0) >= 200;  // also true for its battery

const typeOf = (main: Latest) =>
  quantityOf({ ...main.field, label: main.label, ...isState(main) && { kind: "state" } }).type;

// Home Assistant writes an entity's state as `value` or `state`, and its attributes as further
// fields. It names the stream after the unit, or after the entity if that has no unit.
function describeEntity(sensor: Sensor) {
  const { stream, tags, values } = sensor;
  const find = (name: string) => values.find(each => each.field.name === name);
  const [state, value] = [find("state"), find("value")];
  const main = state && (!value || state.time >= value.time) ? state : value;
  if (!main) return;
  const ownStream = stream === `${tags.domain}.${tags.entity_id}`;
  const unit = main === state ? "" : String(find("unit_of_measurement_str")?.value ??
    (ownStream || stream === "state" ? "" : stream));
  const name = find("friendly_name_str")?.value;
  if (name && !tags.friendly_name) sensor.words.unshift({ from: "name", text: String(name) });
  if (ownStream) sensor.kind = tags.domain;
  sensor.words = sensor.words.filter(word => word.from !== "stream" && word.from !== "tag.domain");
  main.field = { ...main.field, unit: main.field.unit || unit };
  main.label = main.field.label || String(find("device_class_str")?.value ?? "");
  sensor.values = values.filter(each => each === main || each.field.position !== undefined);
  sensor.attributes = values.filter(each => !sensor.values.includes(each));
}

// A short number says nothing without its key, as in "floor 2".
function tagText({ tags }: Sensor, key: string) {
  return /^[\d.-]{1,4}$/.test(tags[key]) ? `${keyText(key)} ${tags[key]}` : tags[key] ?? "";
}

// Names the sensors of one stream. Tags that tell them apart come before the stream's name.
function nameAll(sensors: Sensor[], keys: string[], manyNodes: boolean) {
  const variety =
    new Map(keys.map(key => [key, new Set(sensors.map(each => each.tags[key])).size]));
  const weight = (key: string) => {
    if (NAME_KEYS.includes(key)) return 1e9 - NAME_KEYS.indexOf(key);
    if (["host", "domain", DATABASE].includes(key)) return 0;
    return variety.get(key)! - (PLACE_KEYS.includes(key) ? 0.5 : 1);
  };
  const shown = keys.filter(key => key !== DATABASE).sort((a, b) => weight(b) - weight(a));
  const needsDb = variety.get(DATABASE)! > 1 &&
    new Set(sensors.map(each => each.node + tagsId(each.tags, shown))).size < sensors.length;
  const before = shown.filter(key => weight(key) > 0);
  const after = [...shown.filter(key => weight(key) <= 0), ...needsDb ? [DATABASE] : []];
  const spread = sensors.some(each => each.node !== sensors[0].node);
  for (const sensor of sensors) {
    const words = (some: string[]) => some.filter(key => sensor.tags[key])
      .map(key => ({ from: `tag.${key}`, text: tagText(sensor, key) }));
    const needsDevice = spread || (manyNodes && sensor.node !== status.self);
    const device = needsDevice ? [{ from: "device", text: nameOf(sensor.node) }] : [];
    const first = words(before), byDevice = spread && !first.length;
    sensor.words = [...byDevice ? device : first, { from: "stream", text: sensor.stream },
      ...words(after), ...byDevice ? [] : device];
    const ranks = new Map(sensor.values.map(each => [each, rankOf(each, sensor.time)]));
    sensor.values.sort((a, b) => ranks.get(a)! - ranks.get(b)!);
    if (sensor.tags.entity_id) describeEntity(sensor);
    sensor.type = typeOf(sensor.values[0]);
    const label = sensorLabel(sensor.stream, sensor.node, sensor.tags);
    if (label) sensor.words.unshift({ from: "given", text: label });
    const room = sensorRoom(sensor.stream, sensor.node, sensor.tags);
    sensor.room = room || tagText(sensor, "room");
    if (room && room !== titleOf(sensor)) {
      const [title, ...rest] = sensor.words;
      sensor.words = [title, { from: "tag.room", text: room },
        ...rest.filter(word => word.from !== "tag.room")];
    }
    sensor.retired = retirementsOf(sensor.stream, sensor.node, sensor.tags).length > 0;
  }
}

type Row = [stream: string, node: string, tags: string, field: string, value: Value, time: number];

// The gateway lists such a value among the metadata, as the name of its sensor.
const isName = (field: string, value: Value) => field === "friendly_name" && typeof value === "string";
const namesSeen = new Map<string, Value>();

// Loads the metadata again if a source has renamed a sensor, because no table changes then.
async function followNames(rows: Row[]) {
  let changed = false;
  for (const [stream, node, tags, field, value] of rows) {
    if (!isName(field, value) || namesSeen.get(node + tags + stream) === value) continue;
    namesSeen.set(node + tags + stream, value);
    changed = true;
  }
  if (changed) await loadMetadata(true);
}

// Indexes the fields by name, because a stream may have a thousand.
const indexOf = (known: Catalog) => new Map([...known].map(([stream, all]) => [stream, {
  keys: all.filter(isTag).map(each => each.name),
  fields: new Map(all.filter(each => !isTag(each)).map(each => [each.name, each])),
}]));

type Index = ReturnType<typeof indexOf>;

const CATALOGS_MAX = 32;
let alike: { known: Catalog; groups: string[][] } | undefined;

// Groups the nodes that have equal definitions of streams. The largest group comes first.
async function nodesAlike() {
  const known = await catalog();
  if (alike?.known !== known) {
    const { rows } = await anySql<[string]>(`
      SELECT group_concat(id) FROM (
        SELECT present_node(lower(hex(node))) AS id, group_concat(hex(definition)) AS defined
        FROM (SELECT node, definition, max(version) FROM streams WHERE name NOT GLOB '@*'
          GROUP BY node, name) GROUP BY 1)
      GROUP BY defined ORDER BY count(*) DESC LIMIT 1000`);
    alike = { known, groups: rows.map(([ids]) => ids.split(",")) };
  }
  return alike.groups;
}

// Returns the own fields of the nodes that disagree about a field. In a large fleet, one node
// stands for all that are like it, and the smallest groups are left out.
async function ownFields(rows: Row[], known: Index) {
  const nodes = new Set(rows.filter(([stream, , , name]) =>
    known.get(stream)?.fields.get(name)?.disputed).map(([, node]) => node));
  const groups = nodes.size <= CATALOGS_MAX || isLimited() ? [...nodes].map(node => [node])
    : (await nodesAlike()).filter(group => group.some(node => nodes.has(node)));
  const own = new Map<string, Index>();
  await Promise.all(groups.slice(0, CATALOGS_MAX).map(async group => {
    const index = indexOf(await catalog(undefined, group[0]));
    for (const node of group) own.set(node, index);
  }));
  return own;
}

function sensorsOf(rows: Row[], known: Index, own: Map<string, Index>) {
  const byStream = new Map<string, Sensor[]>();
  let sensor: Sensor | undefined, json = "";
  for (const [stream, node, tags, name, value, micros] of rows) {
    const schema = known.get(stream), time = Number(micros) / 1000;
    // The rows of a series follow each other.
    if (!sensor || sensor.stream !== stream || sensor.node !== node || json !== tags) {
      json = tags;
      const all = parseTags(tags), id = sensorId(stream, node, all);
      for (const key of schema?.keys ?? []) all[key] ??= "";
      sensor = { id, stream, node, tags: all, json, kind: stream, words: [], values: [], time,
        type: "", room: "", retired: false, named: false, attributes: [], alerts: [], silent: false,
        sleeping: false };
      if (!byStream.has(stream)) byStream.set(stream, []);
      byStream.get(stream)!.push(sensor);
    }
    const shared = schema?.fields.get(name) ?? { stream, name, type: "", unit: "" };
    // One device must not choose the kind or the names of states for the others.
    const field = describe(stream, node, sensor.tags, !shared.disputed ? shared
      : own.get(node)?.get(stream)?.fields.get(name) ??
        { stream, name, type: shared.type, unit: "" });
    sensor.values.push({ field, label: fieldLabel(field), value, time });
    sensor.time = Math.max(sensor.time, time);
  }
  const manyNodes = rows.some(row => row[1] !== rows[0][1]);
  for (const sensors of byStream.values()) {
    nameAll(sensors, [...new Set(sensors.flatMap(each => Object.keys(each.tags)))], manyNodes);
  }
  const sensors = [...byStream.values()].flat(), uses = new Map<string, number>();
  for (const { words: [{ text }] } of sensors) uses.set(text, (uses.get(text) ?? 0) + 1);
  for (const each of sensors) {
    const [{ from, text }] = each.words;
    each.named = uses.get(text) === 1 && ["given", ...NAME_KEYS].includes(from.replace("tag.", ""));
  }
  return sensors;
}

// Returns all sensors, or those of one device or stream. It includes the retired ones. The caller
// must tell the user if the list is `truncated`.
export async function loadSensors({ node, stream = "*" }: { node?: string; stream?: string },
  signal: AbortSignal) {
  const sql = `
    SELECT stream, node, tags, field,
      iif(typeof(value) = 'text', substr(value, 1, 200), value), time
    FROM latest(?, '*', 'stored') ${node ? "WHERE node = ?" : ""} LIMIT ${VALUES_MAX}`;
  const body = JSON.stringify({ sql, params: node ? [stream, node] : [stream] });
  const [{ rows: all }, known] = await Promise.all(
    [request<Rows<Row>>("POST", "v1/sql", body, signal), catalog(), loadMetadata(), loadGroups()]);
  await followNames(all);
  const rows = all.filter(([, , , field, value]) => !isName(field, value));
  let fields = indexOf(known);
  if (rows.some(([stream, , , name]) => !fields.get(stream)?.fields.has(name))) {
    fields = indexOf(await catalog(known.truncated ? 60 * SECOND : 0));
  }
  return Object.assign(sensorsOf(rows, fields, await ownFields(rows, fields)),
    { truncated: all.length === VALUES_MAX });
}

// A grouping is "none", "type", "stream", "device", "label" or "tag.KEY". Returns "" for no group.
// A device with several labels is in the group of that combination, so each sensor has one card.
export function groupOf(sensor: Sensor, grouping: string) {
  if (grouping === "type") return sensor.type;
  if (grouping === "stream") return sensor.kind;
  if (grouping === "device") return nameOf(sensor.node);
  if (grouping === "label") return labelsOfNode(sensor.node).join(", ");
  if (grouping === "tag.room") return sensor.room;
  return grouping.startsWith("tag.") ? tagText(sensor, grouping.slice("tag.".length)) : "";
}

// Returns the keys of the tags that these sensors have.
export function tagKeys(sensors: Sensor[]) {
  const keys = new Set<string>();
  for (const { tags } of sensors) for (const key in tags) if (tags[key]) keys.add(key);
  if (sensors.some(each => each.room)) keys.add("room");
  if (new Set(sensors.map(each => each.tags[DATABASE]).filter(Boolean)).size < 2) keys.delete(DATABASE);
  return [...keys].sort();
}

// Chooses the labels if they differ. Otherwise chooses what forms groups of several sensors, and
// prefers a place.
export function defaultGrouping(sensors: Sensor[]) {
  if (new Set(sensors.map(each => groupOf(each, "label"))).size > 1) return "label";
  const places = [...PLACE_KEYS, "host"].map(key => `tag.${key}`);
  return [...places, "device", "type", "stream"].find(grouping => {
    const titles = sensors.map(each => groupOf(each, grouping)).filter(Boolean);
    const { size } = new Set(titles);
    return size > 1 && 1.5 * size <= titles.length && 2 * titles.length > sensors.length;
  }) ?? "none";
}
