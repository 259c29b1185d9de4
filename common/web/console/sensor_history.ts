// Reads the past of sensors: their sparklines, and the rhythm that tells when one is silent.
import { Rows, Value, request } from "./api";
import { mayCount, onlyRises } from "./counter";
import { members, now } from "./fleet";
import { DAY, HOUR, MINUTE, SECOND } from "./format";
import { Sensor, isState, sensorId } from "./sensor_list";
import { parseTags } from "./tags";

// `values` follow the aggregates of the request.
export interface Bucket { time: number; count: number; values: Value[] }
export interface Trend {
  field: string; buckets: Bucket[]; bucket: number; to: number; loaded: number;
  increases?: Bucket[];  // only of a counter
}

// Splits sensors into batches with the same key, which one request can cover.
function batchesOf(sensors: Sensor[], keyOf: (sensor: Sensor) => unknown) {
  const open = new Map<string, Sensor[]>(), batches: Sensor[][] = [];
  for (const sensor of sensors) {
    const key = `${keyOf(sensor)} ${sensor.stream}`;
    let batch = open.get(key);
    if (!batch || batch.length === 50) {
      batch = [];
      open.set(key, batch);
      batches.push(batch);
    }
    batch.push(sensor);
  }
  return batches;
}

interface Question {
  fieldOf: (sensor: Sensor) => string; from: number; to: number; bucket: number; values: string[];
}

// Returns the buckets of one field for each sensor of a batch, by the sensor's id.
async function bucketsOf(batch: Sensor[], question: Question, signal: AbortSignal) {
  const { fieldOf, from, to, bucket, values } = question, { stream } = batch[0];
  const distinct = (pick: (sensor: Sensor) => string) => [...new Set(batch.map(pick))];
  // Choose the fields now, because an alert may reorder the values of a sensor during the request.
  const wanted = new Map(batch.map(sensor => [sensor.id, fieldOf(sensor)]));
  const fields = distinct(fieldOf);
  const query = new URLSearchParams([
    ["stream", stream], ["values", ["count", ...values].join()], ["bucket", `${bucket}ms`],
    // The list of fields cannot hold names with commas or surrounding blanks.
    ["fields", fields.some(name => /,|^\s|\s$/.test(name)) ? "*" : fields.join()],
    ["from", String(Math.max(0, Math.floor(from)) * 1000)], ["to", `${Math.ceil(to) + 1}000`],
    ...distinct(sensor => sensor.node).map(node => ["node", node]),
  ]);
  // Each condition only narrows the answer, so we leave out those that make the address too long.
  for (const key of Object.keys(batch[0].tags)) {
    const more = distinct(sensor => sensor.tags[key] ?? "").map(value => [`tag.${key}`, value]);
    if (`${query}${new URLSearchParams(more)}`.length > 7000) continue;
    for (const [name, value] of more) query.append(name, value);
  }
  const { rows } = await request<Rows>("GET", `v1/series?${query}`, undefined, signal);
  const found = new Map(batch.map(sensor => [sensor.id, [] as Bucket[]]));
  for (const [time, node, , field, count, ...rest] of rows) {
    const id = sensorId(stream, String(node), parseTags(String(rest.pop())));
    if (!count || wanted.get(id) !== field) continue;
    found.get(id)!.push({ time: Number(time) / 1000, count: Number(count), values: rest });
  }
  return found;
}

const POINTS = 72;
const READINGS_MAX = 300_000;  // for more readings, a sparkline stays with the hourly summaries

// Loads the last day of a batch. Zooms in while the readings fill only a part of that time.
async function loadTrend(batch: Sensor[], trends: Map<string, Trend>, signal: AbortSignal) {
  const leading = new Map(batch.map(sensor => [sensor, sensor.values[0].field.name]));
  const fieldOf = (sensor: Sensor) => leading.get(sensor)!;
  const ofStates = isState(batch[0].values[0]);
  const candidates = ofStates ? [] : batch.filter(sensor => mayCount(sensor.values[0].field));
  const values =
    ofStates ? ["first", "last"] : candidates.length ? ["mean", "min", "max"] : ["mean"];
  const newest = Math.max(...batch.map(sensor => sensor.time));
  const to = newest < now() - DAY / 2 ? newest : Math.max(newest, now());
  for (let from = to - DAY, bucket = HOUR; ;) {
    const found = await bucketsOf(batch, { fieldOf, from, to, bucket, values }, signal);
    const all = [...found.values()].flat();
    from = all.reduce((first, each) => Math.min(first, each.time), to);
    const finer = Math.ceil((to - from + 1) / POINTS / SECOND) * SECOND;
    if (all.length && 2 * finer <= bucket &&
        all.reduce((sum, each) => sum + each.count, 0) <= READINGS_MAX) {
      bucket = finer;
      continue;
    }
    const counters = candidates.filter(({ id }) => found.get(id)!.length > 12 && onlyRises([
      found.get(id)!.map(({ values: [, min, max] }) => ({ min: Number(min), max: Number(max) }))]));
    const increases = counters.length
      ? await bucketsOf(counters, { fieldOf, from, to, bucket, values: ["increase"] }, signal)
      : undefined;
    for (const sensor of batch) {
      trends.set(sensor.id, { field: fieldOf(sensor), buckets: found.get(sensor.id)!, bucket, to,
        loaded: now(), increases: increases?.get(sensor.id) });
    }
    return;
  }
}

// Loads the trends of these sensors that are missing or outdated, and calls `show` after each part.
export async function loadTrends(
  sensors: Sensor[], trends: Map<string, Trend>, signal: AbortSignal, show: () => void,
) {
  const due = sensors.filter(({ id, values, time }) => {
    const trend = trends.get(id);
    if (trend?.field !== values[0].field.name) return true;
    const rest =
      time > trend.to ? Math.min(Math.max(trend.bucket, 3 * SECOND), MINUTE) : 5 * MINUTE;
    return now() - trend.loaded > rest;
  });
  // A batch shares its range of time, which a wrong clock must not move for the other sensors.
  const batches = batchesOf(due, ({ values, time }) => [isState(values[0]),
    (time < now() - DAY / 2 || time > now() + MINUTE) && Math.floor(time / HOUR)]);
  const work = async () => {
    for (let batch; (batch = batches.shift());) {
      await loadTrend(batch, trends, signal);
      show();
    }
  };
  await Promise.all([work(), work()]);
}

const SILENCE_MIN = 10 * MINUTE;
// The longest usual pause of each sensor, and when we have learned it. Visits of pages share it.
const rhythms = new Map<string, { pause: number | undefined; learned: number }>();

// Returns the longest usual pause between readings, or nothing if there are too few of them.
function usualPause(buckets: Bucket[], length: number) {
  if (buckets.reduce((sum, each) => sum + each.count, 0) < 3) return undefined;
  const gaps = buckets.slice(1).map((each, index) => each.time - buckets[index].time)
    .sort((a, b) => b - a);
  const counts = buckets.map(each => each.count).sort((a, b) => a - b);
  // The longest gap may have been an outage, so it does not count.
  return gaps[1] > length ? gaps[1] : length / counts[counts.length >> 1];
}

// A sensor is silent after three of its usual pauses, or after a day if it has no known rhythm. A
// state, such as that of a door, may rest for a day in any case.
export function isSilent(sensor: Sensor) {
  const pause = rhythms.get(sensor.id)?.pause;
  const least = isState(sensor.values[0]) ? DAY : SILENCE_MIN;
  // The newest summary of a device with a schedule may begin a whole period before its last send.
  const late = 2 * (members.get(sensor.node)?.silence ?? 0);
  return now() - late - sensor.time > (pause === undefined ? DAY : Math.max(3 * pause, least));
}

// Returns the sensors that may be silent, and whose rhythm we have yet to learn.
export const unjudged = (sensors: Sensor[]) => sensors.filter(({ id, time }) =>
  now() - time > SILENCE_MIN && !rhythms.has(id));

// Learns some of the rhythms that isSilent() needs. Returns whether it has learned any.
export async function learnRhythms(sensors: Sensor[], signal: AbortSignal) {
  const outdated = sensors.filter(({ id, time }) => {
    const learned = rhythms.get(id)?.learned ?? Infinity;
    return now() - time > SILENCE_MIN && time > learned && now() - learned > HOUR;
  });
  const lengthOf = ({ time }: Sensor) =>
    (now() - time < DAY ? HOUR : Math.ceil((now() - time) / (30 * DAY)) * DAY);
  const due = [...unjudged(sensors).sort((a, b) => a.time - b.time), ...outdated];
  const batches = batchesOf(due, lengthOf).slice(0, 20);
  for (const batch of batches) {
    const oldest = Math.min(...batch.map(sensor => sensor.time)), bucket = lengthOf(batch[0]);
    const found = await bucketsOf(batch, {
      fieldOf: ({ values }) => values.reduce((a, b) => (b.time > a.time ? b : a)).field.name,
      from: oldest - Math.max(3 * DAY, 4 * (now() - oldest)), to: now(), bucket, values: [],
    }, signal);
    for (const [id, buckets] of found) {
      rhythms.set(id, { pause: usualPause(buckets, bucket), learned: now() });
    }
  }
  return batches.length > 0;
}
