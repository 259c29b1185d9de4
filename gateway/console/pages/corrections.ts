// The dialog that deletes values. It previews its effect, and offers an undo.
import { Field, Value, anySql, quoted, send, streams } from "../api";
import { ask, field, notify } from "../dialog";
import { h, muted, table, update } from "../dom";
import { isAlone, nameOf } from "../fleet";
import { count, moment, number } from "../format";
import { sensorLabel } from "../metadata";
import { Condition, parseTags } from "../tags";
import "./corrections.css";

interface Effect {
  id: string; readings: number; rolled_up_hours: number; counted_all: boolean;
  warning: string | null;
}

const EXAMPLES = 5;

const dryRun = (body: object) => send<Effect>("POST", "v1/corrections", { ...body, dry_run: true });
const isVoid = (effect: Effect) =>
  !effect.readings && !effect.rolled_up_hours && effect.counted_all;
const failure = (error: Error) => h("p", { class: "error" }, error.message);

function amount({ readings, rolled_up_hours: hours, counted_all }: Effect, noun: string) {
  return (counted_all ? "" : "at least ") + count(readings, noun) +
    (hours ? ` and the rollups of ${count(hours, "hour")}` : "");
}

// Corrections name their columns in SQL, which ignores case and has columns of its own. Throws if
// a name could select another column than the one that the user sees.
function checkColumn(columns: Field[], name: string, reserved: string[]) {
  const lower = name.toLowerCase();
  const alike = columns.filter(each => each.name.toLowerCase() === lower);
  if (alike.length < 2 && !reserved.includes(lower)) return;
  throw new Error(`In SQL, “${name}” also names another column of this stream, so the console ` +
    "cannot change it safely. Use the SQL page.");
}

// Makes a correction and shows a notice with Undo. Calls `changed` after each of the two.
async function correct(body: object, done: (effect: Effect) => string, changed?: () => unknown) {
  const effect = await send<Effect>("POST", "v1/corrections", body);
  changed?.();
  notify(done(effect) + (effect.warning ? ` ${effect.warning}` : ""), async () => {
    await send("POST", "v1/corrections/undo", { id: effect.id });
    changed?.();
  });
}

// Groups conditions by their key. Several values of one key mean any of them.
function byKey(tags: Condition[]) {
  const values = new Map<string, string[]>();
  for (const [key, value] of tags) values.set(key, [...values.get(key) ?? [], value]);
  return [...values];
}

// Some values of one field. Times are in milliseconds, and `to` is not part of the range. `low` and
// `high` are. No `nodes` means all devices. The tag value "" means that a series lacks the tag.
export interface Deletion {
  stream: string; field: string; nodes?: string[]; tags?: Condition[];
  from: number; to: number; low?: number; high?: number;
}

const micros = (time: number) => Math.round(time * 1000);

// Returns the first few values that a deletion selects.
async function examplesOf({ stream, field, nodes = [], tags = [], from, to, low, high }: Deletion) {
  const marks = (values: unknown[]) => values.map(() => "?").join();
  const conditions: [string, ...Value[]][] = [
    ["stream = ? AND field = ? AND value IS NOT NULL", stream, field],
    ["time >= ? AND time < ?", micros(from), micros(to)],
    ...byKey(tags).map(([key, values]): [string, ...Value[]] => [
      `ifnull((SELECT t.value FROM json_each(tags) t WHERE t.key = ?), '') IN (${marks(values)})`,
      key, ...values]),
  ];
  if (nodes.length) conditions.push([`node IN (${marks(nodes)})`, ...nodes]);
  if (low !== undefined) conditions.push(["value >= ?", low]);
  if (high !== undefined) conditions.push(["value <= ?", high]);
  const { rows } = await anySql<[number, Value, string, string]>(
    `SELECT time, value, node, tags FROM samples
     WHERE ${conditions.map(([text]) => text).join(" AND ")} LIMIT ${EXAMPLES}`,
    conditions.flatMap(([, ...params]) => params));
  return table("Some of these values", ["Time", "Value", "Sensor"],
    rows.sort((a, b) => a[0] - b[0]).map(([time, value, node, json]) => {
      const all = parseTags(json), { _db, ...named } = all;
      const sensor = sensorLabel(stream, node, all) || Object.values(named).join(", ") || stream;
      return [moment(time / 1000), typeof value === "number" ? number(value) : String(value),
        isAlone() ? sensor : `${sensor} on ${nameOf(node)}`];
    }));
}

// Asks whether to delete the values. The other fields of the readings stay. Needs
// `session.may_manage`. Calls `changed` after the deletion, and again after its undo.
export function deleteReadings(deletion: Deletion, changed?: () => unknown) {
  const { stream, field: name, nodes = [], tags = [], from, to, low, high } = deletion;
  const where = [`${quoted(name)} IS NOT NULL`, low !== undefined && `${quoted(name)} >= ${low}`,
    high !== undefined && `${quoted(name)} <= ${high}`].filter(Boolean).join(" AND ");
  const body = {
    action: "update", streams: [stream], from: micros(from), to: micros(to), where,
    set: { [name]: "NULL" }, ...nodes.length ? { devices: nodes } : {},
    ...tags.length ? { tags: Object.fromEntries(byKey(tags)) } : {},
  };
  const limits = [low !== undefined && `at least ${number(low)}`,
    high !== undefined && `at most ${number(high)}`].filter(Boolean).join(" and ");
  const preview =
    h("div", { class: "correction", role: "status" }, muted("Counting the values…"));
  const reason = h("input", { maxlength: 250, placeholder: "A spike after a power cut" });
  const { confirm } = ask({
    title: `Delete values of ${name}`, action: "Delete", danger: true, subject: deletion,
    body: [
      h("p", {}, `From ${moment(from)} to ${moment(to)}${limits && `, if they are ${limits}`}.`),
      preview, field("Reason (optional)", reason, "The other fields stay, and you can undo the deletion."),
    ],
    submit: () => correct({ ...body, reason: reason.value },
      effect => `Deleted ${amount(effect, "value")} of ${name}.`, changed),
  });
  confirm.disabled = true;
  streams().then(schema => {
    checkColumn(schema.get(stream) ?? [], name, ["time", "device"]);
    return dryRun(body);
  }).then(async effect => {
    if (isVoid(effect)) return update(preview, h("p", {}, "No stored value is in this selection."));
    const summary = h("p", {}, h("b", {}, `This deletes ${amount(effect, "value")}.`));
    update(preview, summary);
    update(confirm, `Delete ${amount(effect, "value")}`);
    confirm.disabled = false;
    if (!effect.readings) return;
    preview.append(await examplesOf(deletion).catch(failure));
    if (effect.readings > EXAMPLES) preview.append(muted(`These are ${EXAMPLES} of them.`));
  }, error => update(preview, failure(error)));
}
