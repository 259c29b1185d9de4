// Dialogs that delete values and rename a sensor. Each previews its effect, and offers an undo.
import { Field, Value, anySql, isTag, quoted, send, streams } from "../api";
import { ask, field, notify, select } from "../dialog";
import { Child, h, muted, table, update } from "../dom";
import { nameOf } from "../fleet";
import { count, moment, number } from "../format";
import { Condition, Tags, parseTags, tagsId } from "../tags";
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
function checkColumn(columns: Field[], name: string, reserved: string[] = []) {
  const lower = name.toLowerCase();
  const alike = columns.filter(each => each.name.toLowerCase() === lower);
  if (alike.length < 2 && !reserved.includes(lower)) return;
  throw new Error(`In SQL, “${name}” also names another column of this stream, so the console ` +
    "cannot change it safely. Use the SQL page.");
}

// Makes a correction and shows a notice with Undo. Calls `changed` after each of the two.
async function correct(body: object, done: (effect: Effect) => string,
  changed?: (undone: boolean) => unknown) {
  const effect = await send<Effect>("POST", "v1/corrections", body);
  changed?.(false);
  notify(done(effect) + (effect.warning ? ` ${effect.warning}` : ""), async () => {
    await send("POST", "v1/corrections/undo", { id: effect.id, reason: "undone in the console" });
    changed?.(true);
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
      const { _db, ...named } = parseTags(json);
      return [moment(time / 1000), typeof value === "number" ? number(value) : String(value),
        Object.values(named).join(", ") || nameOf(node)];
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

// The tag `key` has changed its value. Without a key, a stream has changed its name.
export interface Renamed { key?: string; from: string; to: string }

// Asks for a new value of one of a sensor's tags, or for a new name of a stream without tags.
// `tags` are all tags of the series, and `key` is the one to offer first. Needs
// `session.may_manage`. Calls `changed` after the rename, and again after its undo.
export function renameSensor(
  { stream, node, tags, key }: { stream: string; node: string; tags: Tags; key?: string },
  changed?: (renamed: Renamed) => unknown,
) {
  const keys = Object.keys(tags).filter(each => each !== "_db" && tags[each]);
  const tag = select(keys.map(each => [each, `${each} (${tags[each]})`]), key);
  const scope = select([["one", "Only this sensor"], ["all", "Every sensor with this value"]]);
  const oldName = () => (keys.length ? tags[tag.value] : stream);
  const name = h("input", { required: true, value: oldName(), autocomplete: "off" });
  const newName = () => name.value.trim();
  const reason = h("input", { maxlength: 250 });
  const preview = h("div", { class: "correction", role: "status" });
  const schema = streams();

  async function request() {
    if (!keys.length) return { action: "rename_stream", streams: [stream], new_name: newName() };
    for (const [each, columns] of await schema) {
      if (each === stream || scope.value === "all") checkColumn(columns, tag.value);
    }
    const rename =
      { action: "rename_tag", set: { [tag.value]: `'${newName().replaceAll("'", "''")}'` } };
    if (scope.value === "all") {
      return { ...rename, streams: ["*"], tags: { [tag.value]: [oldName()] } };
    }
    // Name the tags that this series lacks too, or series with further tags would match.
    const all = ((await schema).get(stream) ?? []).filter(isTag).map(each => each.name);
    return { ...rename, streams: [stream], devices: [node], tags: Object.fromEntries(
      [...all, ...Object.keys(tags)].map(each => [each, [tags[each] ?? ""]])) };
  }

  // Returns whether a renamed series would get the name of one that exists.
  async function joins() {
    if (!keys.length) return (await schema).has(newName());
    const everywhere = scope.value === "all";
    const { rows } = await anySql<string[]>(
      "SELECT DISTINCT stream, node, tags FROM latest(?, '*', 'stored')",
      [everywhere ? "*" : stream], { limit: 100_000 });
    const all = rows.map(([stream, node, json]) => ({ stream, node, tags: parseTags(json) }));
    const present = new Set(all.map(each => each.node + tagsId(each.tags) + each.stream));
    return (everywhere ? all : [{ stream, node, tags }]).some(each =>
      each.tags[tag.value] === oldName() &&
      present.has(each.node + tagsId({ ...each.tags, [tag.value]: newName() }) + each.stream));
  }

  async function effectOfRename(): Promise<Child> {
    const [effect, joined] = await Promise.all([request().then(dryRun), joins()]);
    return [
      h("p", {}, h("b", {}, `This renames ${amount(effect, "reading")}`),
        keys.length ? "." : ", those of all devices in this stream."),
      joined && h("p", { class: "warning joins" },
        `“${newName()}” exists already. Both histories become one.`),
    ];
  }

  let timer = 0, turn = 0;
  function showPreview() {
    const mine = ++turn, differs = newName() !== "" && newName() !== oldName();
    clearTimeout(timer);
    confirm.disabled = true;
    update(preview, muted(differs ? "Counting the readings…" : "Enter the new name."));
    if (!differs) return;
    timer = setTimeout(() => effectOfRename().then(effect => {
      if (mine !== turn) return;
      update(preview, effect);
      confirm.disabled = false;
    }, error => mine === turn && update(preview, failure(error))), 200);
  }

  tag.addEventListener("input", () => (name.value = oldName()));
  const { confirm } = ask({
    title: keys.length ? "Rename a sensor" : "Rename a stream", action: "Rename",
    subject: [stream, node, tagsId(tags)],
    body: [
      keys.length > 1 && field("Tag", tag),
      field("New name", name, "The sensor may go on sending the old name; its readings get the " +
        "new one. Change rules and dashboards that use the old name yourself."),
      keys.length > 0 && field("Applies to", scope), field("Reason (optional)", reason), preview,
    ],
    submit: async () => {
      const done = `Renamed “${oldName()}” to “${newName()}”.`;
      const key = keys.length ? tag.value : undefined, from = oldName(), to = newName();
      await correct({ ...await request(), reason: reason.value }, () => done,
        undone => changed?.(undone ? { key, from: to, to: from } : { key, from, to }));
    },
  });
  for (const control of [tag, name, scope]) control.addEventListener("input", showPreview);
  showPreview();
  name.focus();
  name.select();
}
