// Reads the past of sensors: their sparklines, and the rhythm that tells when one is silent.
import { Rows, Value, anySql, isLimited, request, sql } from "./api";
import { periodAround } from "./counter";
import { seemsCounter } from "./counter_guess";
import { members, now } from "./fleet";
import { DAY, HOUR, MINUTE, SECOND } from "./format";
import { loadInputs } from "./pages/device_data";
import { Sensor, isState, sensorId } from "./sensor_list";
import { Condition, meets, parseTags } from "./tags";

// `values` follow the aggregates of the request.
export interface Bucket { time: number; count: number; values: Value[] }
// `since` is the minute of a counter's first reading, if that came today.
interface Increase { value: number; since?: number }
export interface Trend {
  subject: string; buckets: Bucket[]; bucket: number; to: number; loaded: number;
  increases?: Bucket[];  // only of a counter
  today?: { ends: number; increases: Map<string, Increase> };  // of the card's counters, by field
}

export const VALUES_SHOWN = 5;
// Returns what a trend must be about to fit the card of a sensor.
export const subjectOf = ({ values: [{ field }] }: Sensor) => `${field.kind} ${field.name}`;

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

interface Question<Item> {
  fieldOf: (sensor: Item) => string; from: number; to: number; values: string[];
  bucket: number | "1d";  // milliseconds, or local days
}

// Returns the buckets of one field for each sensor of a batch, by the sensor's id.
async function bucketsOf<Item extends Pick<Sensor, "id" | "stream" | "node" | "tags">>(
  batch: Item[], question: Question<Item>, signal?: AbortSignal,
) {
  const { fieldOf, from, to, bucket, values } = question, { stream } = batch[0];
  const distinct = (pick: (sensor: Item) => string) => [...new Set(batch.map(pick))];
  // Choose the fields now, because an alert may reorder the values of a sensor during the request.
  const wanted = new Map(batch.map(sensor => [sensor.id, fieldOf(sensor)]));
  const fields = distinct(fieldOf);
  const query = new URLSearchParams([
    ["stream", stream], ["values", ["count", ...values].join()],
    ...bucket !== "1d" ? [["bucket", `${bucket}ms`]]
      : [["bucket", bucket], ["timezone", Intl.DateTimeFormat().resolvedOptions().timeZone]],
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
  const mayHold = values[0] === "auto";  // a bucket without readings may have a value
  const found = new Map(batch.map(sensor => [sensor.id, [] as Bucket[]]));
  for (const [time, node, , field, count, ...rest] of rows) {
    const id = sensorId(stream, String(node), parseTags(String(rest.splice(values.length)[0])));
    if (!(count || (mayHold && rest[0] !== null)) || wanted.get(id) !== field) continue;
    found.get(id)!.push({ time: Number(time) / 1000, count: Number(count), values: rest });
  }
  return found;
}

const POINTS = 72;
const READINGS_MAX = 300_000;  // for more readings, a sparkline stays with the hourly rollups

// Returns the increase since local midnight of the counters on each card, by the sensor's id.
async function loadToday(batch: Sensor[], signal: AbortSignal) {
  const to = now(), [from, ends] = periodAround(to, "1d");
  const found = new Map(batch.map(({ id }) => [id, { ends, increases: new Map<string, Increase>() }]));
  const counters = new Map(batch.map(sensor => [sensor, sensor.values.slice(0, VALUES_SHOWN)
    .filter(each => each.field.kind === "counter" && !isState(each)).map(each => each.field.name)]));
  for (const name of new Set([...counters.values()].flat())) {
    let open = batch.filter(sensor => counters.get(sensor)!.includes(name));
    const ask = async (question: Omit<Question<Sensor>, "fieldOf">) => (open.length
      ? bucketsOf(open, { ...question, fieldOf: () => name }, signal) : new Map<string, Bucket[]>());
    const days = await ask({ from, to, bucket: "1d", values: ["increase"] });
    // Without an earlier reading, the increase covers only a part of the day. Most counters have
    // one from yesterday, which saves the longer search.
    for (const start of [from - DAY, from - 1000 * DAY]) {
      const earlier = await ask({ from: start, to: from - SECOND, bucket: "1d", values: [] });
      open = open.filter(({ id }) => days.get(id)!.length && !earlier.get(id)!.length);
    }
    const minutes = await ask({ from, to, bucket: MINUTE, values: [] });
    for (const [id, [day]] of days) {
      const value = day?.values[0], since = minutes.get(id)?.[0]?.time;
      if (typeof value === "number") found.get(id)!.increases.set(name, { value, since });
    }
  }
  return found;
}

// Loads the last day of a batch. Zooms in while the readings fill only a part of that time.
async function loadTrend(batch: Sensor[], trends: Map<string, Trend>, signal: AbortSignal) {
  const leading = new Map(batch.map(sensor => [sensor, sensor.values[0].field.name]));
  const fieldOf = (sensor: Sensor) => leading.get(sensor)!;
  const ofStates = isState(batch[0].values[0]);
  const subjects = batch.map(subjectOf), { kind } = batch[0].values[0].field;
  const values = ofStates ? ["first", "last"] : kind === "direction" ? ["circular_mean"]
    : kind === "counter" ? ["last"] : [kind === "amount" ? "mean" : "auto"];
  const guesses = await Promise.all(batch.map(each => seemsCounter(each.values[0].field)));
  const counters = batch.filter((_, index) => !ofStates && (kind === "counter" || guesses[index]));
  const today = await loadToday(batch, signal);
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
    const increases = counters.length
      ? await bucketsOf(counters, { fieldOf, from, to, bucket, values: ["increase"] }, signal)
      : undefined;
    batch.forEach(({ id }, index) => trends.set(id, { subject: subjects[index], bucket, to,
      buckets: found.get(id)!, loaded: now(), increases: increases?.get(id), today: today.get(id) }));
    return;
  }
}

// Loads the trends of these sensors that are missing or outdated, and calls `show` after each part.
export async function loadTrends(
  sensors: Sensor[], trends: Map<string, Trend>, signal: AbortSignal, show: () => void,
) {
  const due = sensors.filter(sensor => {
    const { id, time } = sensor, trend = trends.get(id);
    if (trend?.subject !== subjectOf(sensor)) return true;
    const rest =
      time > trend.to ? Math.min(Math.max(trend.bucket, 3 * SECOND), MINUTE) : 5 * MINUTE;
    return now() - trend.loaded > rest;
  });
  // A batch shares its range of time, which a wrong clock must not move for the other sensors.
  const batches = batchesOf(due, ({ values, time }) => [isState(values[0]), values[0].field.kind,
    (time < now() - DAY / 2 || time > now() + MINUTE) && Math.floor(time / HOUR)]);
  const work = async () => {
    for (let batch; (batch = batches.shift());) {
      await loadTrend(batch, trends, signal);
      show();
    }
  };
  await Promise.all([work(), work()]);
}

export const SILENCE_MIN = 10 * MINUTE;
// The longest usual pause of each sensor, and when we have learned it. Visits of pages share it.
const rhythms = new Map<string, { pause: number | undefined; learned: number }>();

// Whether the reading of each sensor at `time` came from an import.
const origins = new Map<string, { time: number; imported: boolean }>();
const hasOrigin = ({ id, time }: Sensor) => origins.get(id)?.time === time;

// Returns whether a sensor ends with imported history. Nobody waits for its next reading.
export const isImported = (sensor: Sensor) => hasOrigin(sensor) && origins.get(sensor.id)!.imported;

// An imported reading shares its log entry with a mark. If the reading has expired, the times and
// the stream of the marks decide.
const IMPORTED = `
  WITH marks AS MATERIALIZED (SELECT node, epoch, seq, stream, time, last FROM "stream_@imports"),
    asked AS MATERIALIZED (SELECT key, value ->> 0 AS stream, value ->> 1 AS node,
      value ->> 2 AS tags, value ->> 3 AS time FROM json_each(?))
  SELECT key FROM asked a WHERE coalesce(
    (SELECT min(EXISTS (SELECT 1 FROM marks m WHERE m.seq = s.seq AND m.epoch = s.epoch
        AND s.time BETWEEN m.time AND m.last))
      FROM samples('stored') s
      WHERE s.stream = a.stream AND s.node = a.node AND s.time = a.time AND s.tags = a.tags),
    EXISTS (SELECT 1 FROM marks m WHERE m.stream = a.stream AND m.node = a.node
      AND a.time BETWEEN m.time AND m.last))`;

async function learnOrigins(sensors: Sensor[]) {
  const { rows } = isLimited() ? { rows: [] }
    : await sql("SELECT 1 FROM streams WHERE name = '@imports' LIMIT 1");
  const ends = new Map(rows.length ? (await sql<[string, number]>(
    'SELECT node, max(last) / 1000 + 1 FROM "stream_@imports" GROUP BY node')).rows : []);
  const mayBe = ({ node, time }: Sensor) => time <= (ends.get(node) ?? -Infinity);
  const note = ({ id, time }: Sensor, imported: boolean) => origins.set(id, { time, imported });
  for (const sensor of sensors) if (!mayBe(sensor)) note(sensor, false);
  const asked = sensors.filter(mayBe).slice(0, 100);
  if (!asked.length) return;
  const found = (await sql(IMPORTED, JSON.stringify(asked.map(({ stream, node, json, time }) =>
    [stream, node, json, Math.round(time * 1000)])))).rows.flat();
  asked.forEach((sensor, index) => note(sensor, found.includes(index)));
}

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
const silenceAfter = (pause: number | undefined, ofState: boolean, node: string) =>
  (pause === undefined ? DAY : Math.max(3 * pause, ofState ? DAY : SILENCE_MIN)) +
    // The newest summary of a device with a schedule may begin a whole period before its last send.
    2 * (members.get(node)?.silence ?? 0);

function isSilent(sensor: Sensor) {
  if (!hasOrigin(sensor)) return false;
  const pause = rhythms.get(sensor.id)?.pause;
  return now() - sensor.time > silenceAfter(pause, isState(sensor.values[0]), sensor.node);
}

// The streams of each node's sleeping inputs, and when we have asked for them.
const sleepers = new Map<string, { streams: (string | null)[]; learned: number }>();

const isAsleep = ({ node, stream }: Sensor) =>
  sleepers.get(node)?.streams.includes(stream) ?? false;

// Marks a sensor as silent or sleeping, by what learnRhythms() and learnSleepers() have found.
export function judge(sensor: Sensor) {
  const offline = members.get(sensor.node)?.condition === "offline";
  const quiet = !sensor.retired && !isImported(sensor) && (offline || isSilent(sensor));
  sensor.sleeping = quiet && !offline && isAsleep(sensor);
  sensor.silent = quiet && !sensor.sleeping;
}

// Asks some of the nodes with silent sensors which inputs sleep. Returns whether that has changed.
export async function learnSleepers(sensors: Sensor[]) {
  if (isLimited()) return false;
  const learned = (node: string) => sleepers.get(node)?.learned ?? 0;
  const due = [...new Set(sensors.filter(isSilent).map(sensor => sensor.node))]
    .filter(node => members.get(node)?.condition !== "offline" && now() - learned(node) > MINUTE / 2)
    .sort((a, b) => learned(a) - learned(b)).slice(0, 20);
  const changes = await Promise.all(due.map(async node => {
    const before = sleepers.get(node)?.streams ?? [], inputs = await loadInputs(node) ?? [];
    const streams = inputs.filter(each => each.state === "sleeping").map(each => each.stream);
    sleepers.set(node, { streams, learned: now() });
    return streams.join() !== before.join();
  }));
  return changes.includes(true);
}

// Returns the milliseconds after which the slowest of some sensors is silent. It judges by two
// weeks of at most 50 of them. The field "" stands for the newest one of each sensor.
export async function usualSilence(stream: string, field: string, where: Condition[],
  ofState: boolean) {
  const to = now(), from = to - 14 * DAY;
  const { rows } = await anySql<string[]>(
    "SELECT node, tags, field, max(time) FROM latest(?1, '*', 'stored')" +
    " WHERE ?2 IN ('', field) AND time > ?3 GROUP BY 1, 2 ORDER BY 4",
    [stream, field, Math.round(from) * 1000], { limit: 20_000 });
  const batch = rows.map(([node, tags, name]) => ({ stream, node, name, tags: parseTags(tags) }))
    .filter(({ tags }) => meets(tags, where)).slice(0, 50)
    .map(each => ({ ...each, id: sensorId(stream, each.node, each.tags) }));
  if (!batch.length) return DAY;
  const found =
    await bucketsOf(batch, { fieldOf: each => each.name, from, to, bucket: HOUR, values: [] });
  return Math.max(...batch.map(({ id, node }) =>
    silenceAfter(usualPause(found.get(id)!, HOUR), ofState, node)));
}

// Returns the sensors that may be silent, and whose origin or rhythm we have yet to learn.
export const unjudged = (sensors: Sensor[]) => sensors.filter(sensor =>
  now() - sensor.time > SILENCE_MIN && !isImported(sensor) &&
    !(hasOrigin(sensor) && rhythms.has(sensor.id)));

async function pausesOf(batch: Sensor[], from: number, bucket: number, signal: AbortSignal) {
  const fieldOf = ({ values }: Sensor) => values.reduce((a, b) => (b.time > a.time ? b : a)).field.name;
  const found = await bucketsOf(batch, { fieldOf, from, to: now(), bucket, values: [] }, signal);
  return new Map([...found].map(([id, buckets]) => [id, usualPause(buckets, bucket)]));
}

// Learns some of the rhythms that isSilent() needs. Returns whether it has learned any.
export async function learnRhythms(sensors: Sensor[], signal: AbortSignal) {
  const unknown = unjudged(sensors).filter(sensor => !hasOrigin(sensor));
  if (unknown.length) await learnOrigins(unknown);
  const outdated = sensors.filter(({ id, time }) => {
    const learned = rhythms.get(id)?.learned ?? Infinity;
    return now() - time > SILENCE_MIN && time > learned && now() - learned > HOUR;
  });
  const lengthOf = ({ time }: Sensor) =>
    (now() - time < DAY ? HOUR : Math.ceil((now() - time) / (30 * DAY)) * DAY);
  const due = [...unjudged(sensors).filter(hasOrigin).sort((a, b) => a.time - b.time), ...outdated];
  const batches = batchesOf(due, lengthOf).slice(0, 20);
  for (const batch of batches) {
    const oldest = Math.min(...batch.map(sensor => sensor.time)), bucket = lengthOf(batch[0]);
    const pauses = await pausesOf(batch, oldest - Math.max(3 * DAY, 4 * (now() - oldest)), bucket, signal);
    // A meter may be read only once a week or month.
    const rare = batch.filter(({ id }) => pauses.get(id) === undefined);
    const longer = rare.length ? await pausesOf(rare, oldest - 400 * DAY, Math.max(bucket, DAY), signal) : [];
    for (const [id, pause] of [...pauses, ...longer]) rhythms.set(id, { pause, learned: now() });
  }
  return batches.length + unknown.length > 0;
}
