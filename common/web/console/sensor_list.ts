// Loads the latest values of all sensors, and names and groups them. A sensor is one series.
import { Field, Rows, Value, isTag, request } from "./api";
import { Catalog, catalog } from "./chart_query";
import { Alert } from "./firing";
import { nameOf, status } from "./fleet";
import { DAY, SECOND } from "./format";
import { Tags, parseTags, tagsId } from "./tags";

// The newest value of a field. `label` is empty if the sensor's name says it all.
export interface Latest { field: Field; label: string; value: Value; time: number }
// A part of a sensor's name. `from` is the grouping that would repeat it, such as "tag.room".
export interface Word { from: string; text: string }
export interface Sensor {
  id: string; stream: string; node: string;
  tags: Tags;  // has every tag of the stream; "" where this series lacks it
  kind: string;  // mostly the stream
  words: Word[];  // the most telling one first
  values: Latest[];  // the most telling one first
  time: number;  // of the newest reading, in milliseconds
  alerts: Alert[];
  silent: boolean;
}

export const sensorId = (stream: string, node: string, tags: Tags) => node + tagsId(tags) + stream;
export const isState = ({ field, value }: Latest) =>
  field.type === "bool" || typeof value === "string";

const VALUES_MAX = 150_000;
const NAME_KEYS = ["friendly_name", "name", "sensor", "label", "entity_id"];
const PLACE_KEYS = ["room", "area", "location", "place", "zone", "site", "building", "floor"];
const MAIN_FIELDS = [/^(contact|occupancy|water_leak|smoke)$/, /^(co2|power)$/, /^temp/i,
  /^(value|state)$/, /^(usage_user|used_percent|load_?1)$/, /^humid/i];
const MINOR_FIELDS =
  [/^batt/i, /^(linkquality|rssi|snr|voltage|device_temp|last_seen|update|uptime)/i];

function rankOf({ field, value, time }: Latest, newest: number) {
  if (time < newest - DAY) return 300;
  const main = MAIN_FIELDS.findIndex(pattern => pattern.test(field.name));
  const minor = MINOR_FIELDS.findIndex(pattern => pattern.test(field.name));
  return main >= 0 ? main : minor >= 0 ? 200 + minor : typeof value === "string" ? 101 : 100;
}

// Home Assistant writes an entity's state as `value` or `state`, and its attributes as further
// fields. It names the stream after the unit, or after the entity if that has no unit.
function describeEntity(sensor: Sensor) {
  const { stream, tags, values } = sensor;
  const find = (name: string) => values.find(each => each.field.name === name);
  const [state, value] = [find("state"), find("value")];
  const main = state && (!value || state.time >= value.time) ? state : value;
  if (!main) return;
  const ownStream = stream === `${tags.domain}.${tags.entity_id}`;
  const unit = ownStream || stream === "state" || main === state ? "" : stream;
  const name = find("friendly_name_str")?.value;
  if (name && !tags.friendly_name) sensor.words.unshift({ from: "name", text: String(name) });
  if (ownStream) sensor.kind = tags.domain;
  sensor.words = sensor.words.filter(word => word.from !== "stream" && word.from !== "tag.domain");
  sensor.values = [{ ...main, field: { ...main.field, unit: main.field.unit || unit },
    label: String(find("device_class_str")?.value ?? "") }];
}

// A short number says nothing without its key, as in "floor 2".
function tagText({ tags }: Sensor, key: string) {
  return /^[\d.-]{1,4}$/.test(tags[key]) ? `${key} ${tags[key]}` : tags[key] ?? "";
}

// Names the sensors of one stream. Tags that tell them apart come before the stream's name.
function nameAll(sensors: Sensor[], keys: string[], manyNodes: boolean) {
  const variety =
    new Map(keys.map(key => [key, new Set(sensors.map(each => each.tags[key])).size]));
  const weight = (key: string) => {
    if (NAME_KEYS.includes(key)) return 1e9 - NAME_KEYS.indexOf(key);
    if (["host", "domain", "_db"].includes(key)) return 0;
    return variety.get(key)! - (PLACE_KEYS.includes(key) ? 0.5 : 1);
  };
  const shown = keys.filter(key => key !== "_db").sort((a, b) => weight(b) - weight(a));
  const needsDb = variety.get("_db")! > 1 &&
    new Set(sensors.map(each => each.node + tagsId(each.tags, shown))).size < sensors.length;
  const before = shown.filter(key => weight(key) > 0);
  const after = [...shown.filter(key => weight(key) <= 0), ...needsDb ? ["_db"] : []];
  const spread = sensors.some(each => each.node !== sensors[0].node);
  for (const sensor of sensors) {
    const words = (some: string[]) => some.filter(key => sensor.tags[key])
      .map(key => ({ from: `tag.${key}`, text: tagText(sensor, key) }));
    const needsDevice = spread || (manyNodes && sensor.node !== status.self);
    const device = needsDevice ? [{ from: "device", text: nameOf(sensor.node) }] : [];
    const first = words(before), byDevice = spread && !first.length;
    sensor.words = [...byDevice ? device : first, { from: "stream", text: sensor.stream },
      ...words(after), ...byDevice ? [] : device];
    sensor.values.sort((a, b) => rankOf(a, sensor.time) - rankOf(b, sensor.time));
    if (sensor.tags.entity_id) describeEntity(sensor);
  }
}

type Row = [stream: string, node: string, tags: string, field: string, value: Value, time: number];

function sensorsOf(rows: Row[], known: Catalog) {
  const byStream = new Map<string, Sensor[]>();
  let sensor: Sensor | undefined, json = "";
  for (const [stream, node, tags, name, value, micros] of rows) {
    const fields = known.get(stream) ?? [], time = Number(micros) / 1000;
    // The rows of a series follow each other.
    if (!sensor || sensor.stream !== stream || sensor.node !== node || json !== tags) {
      json = tags;
      const all = parseTags(tags), id = sensorId(stream, node, all);
      for (const field of fields) if (isTag(field)) all[field.name] ??= "";
      sensor = { id, stream, node, tags: all, kind: stream, words: [], values: [], time,
        alerts: [], silent: false };
      if (!byStream.has(stream)) byStream.set(stream, []);
      byStream.get(stream)!.push(sensor);
    }
    const field = fields.find(each => each.name === name && !isTag(each)) ??
      { stream, name, type: "", unit: "" };
    sensor.values.push({ field, label: name, value, time });
    sensor.time = Math.max(sensor.time, time);
  }
  const manyNodes = rows.some(row => row[1] !== rows[0][1]);
  for (const sensors of byStream.values()) {
    nameAll(sensors, [...new Set(sensors.flatMap(each => Object.keys(each.tags)))], manyNodes);
  }
  return [...byStream.values()].flat();
}

// Returns the sensors of all devices, or of one. The caller must tell the user if the list is
// `truncated`.
export async function loadSensors(node: string | undefined, signal: AbortSignal) {
  const sql = `
    SELECT stream, node, tags, field,
      iif(typeof(value) = 'text', substr(value, 1, 200), value), time
    FROM latest('*', '*', 'stored') ${node ? "WHERE node = ?" : ""} LIMIT ${VALUES_MAX}`;
  const body = JSON.stringify({ sql, params: node ? [node] : [] });
  const [{ rows }, known] =
    await Promise.all([request<Rows<Row>>("POST", "v1/sql", body, signal), catalog()]);
  const isNew = ([stream, , , name]: Row) => !known.get(stream)?.some(each => each.name === name);
  const fields = rows.some(isNew) ? await catalog(known.truncated ? 60 * SECOND : 0) : known;
  return Object.assign(sensorsOf(rows, fields), { truncated: rows.length === VALUES_MAX });
}

// A grouping is "none", "stream", "device" or "tag.KEY". Returns "" for a sensor without that tag.
export function groupOf(sensor: Sensor, grouping: string) {
  if (grouping === "stream") return sensor.kind;
  if (grouping === "device") return nameOf(sensor.node);
  return grouping.startsWith("tag.") ? tagText(sensor, grouping.slice("tag.".length)) : "";
}

// Returns the keys of the tags that these sensors have.
export function tagKeys(sensors: Sensor[]) {
  const keys = new Set<string>();
  for (const { tags } of sensors) for (const key in tags) if (tags[key]) keys.add(key);
  if (new Set(sensors.map(each => each.tags._db || "")).size < 2) keys.delete("_db");
  return [...keys].sort();
}

// Chooses a place if many sensors name one. Else chooses what forms groups of several sensors.
export function defaultGrouping(sensors: Sensor[]) {
  const place = PLACE_KEYS.find(key =>
    3 * sensors.filter(each => each.tags[key]).length > sensors.length);
  if (place) return `tag.${place}`;
  return ["tag.host", "device", "stream"].find(grouping => {
    const titles = sensors.map(each => groupOf(each, grouping)).filter(Boolean);
    const { size } = new Set(titles);
    return size > 1 && 2 * size <= titles.length && 2 * titles.length > sensors.length;
  }) ?? "none";
}
