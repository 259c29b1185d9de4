// The dialogs that add, change and remove a computed value. It is a formula or a shared view,
// whose name and unit are metadata.
import {
  Field, Refusal, Rows, anySql, isTag, quoted, request, send, session, sql, streams,
} from "../api";
import { isStale, unlessChanged } from "../conflict";
import { ask, field, notify } from "../dialog";
import { button, fill, h, muted, prose } from "../dom";
import { symbol } from "../format";
import { localZone } from "../formula";
import { describe, loadMetadata } from "../metadata";
import { View, describeFormula, spanFor, streamsReadBy, usersOf, views, withViews } from "../views";
import { FormulaForm, Start } from "./formula_form";
import { sentence } from "./rule_preview";
import { SqlResult, lackAsStream, queryRows } from "./sql_result";
import { TimeWindow } from "./time_window";

export const mayCompute = () => session.may_write && session.may_manage;

const valuesOf = (view?: View) => view?.columns.filter(each => !isTag(each)) ?? [];
const titleOf = (view: View) =>
  (valuesOf(view).length === 1 && valuesOf(view)[0].label) || view.name;
const bare = (query: string) => query.replace(/[\s;]+$/, "");
const describeAs = ({ stream, name }: Field, members: object) =>
  send("POST", "v1/metadata", { stream, field: name, ...members });

// Returns the unit that people have given a value, which replaces that of its formula.
const givenUnit = (value?: Field) => (value ? describe(value.stream, "", {}, { ...value, unit: "" }).unit : "");

// Returns a name that SQL takes and nothing has yet, such as "house_load".
async function freeName(title: string) {
  const like = title.normalize("NFKD").replace(/\p{M}/gu, "").replaceAll("ß", "ss");
  return (await request<Rows<[string]>>("GET", `v1/free-name?${new URLSearchParams({ like })}`)).rows[0][0];
}

async function freshView(name: string) {
  await loadMetadata(true);
  return (await views(true)).get(name);
}

// All that the editor shows of a saved value.
interface Saved extends Start { title: string; unit: string }
const savedOf = (view?: View): Saved | null => (view
  ? { formula: view.formula, sql: view.sql, title: titleOf(view), unit: givenUnit(valuesOf(view)[0]) } : null);

// Calls `write` with the value as it is now, and asks first if that is not what the user has seen.
// A value consists of several rows, so the console compares them, and the gateway only the formula.
function ifUnchanged(name: string, seen: Saved, write: (present: Saved | null) => Promise<unknown>,
  deletes = false) {
  const show = ({ title, unit, formula, sql: query }: Saved) =>
    [h("p", {}, h("b", {}, title), unit && ` in ${symbol(unit)}`), h("pre", {}, formula ?? query)];
  return unlessChanged({ what: seen.title, seen, show, deletes }, async expected => {
    const check = async () => {
      const present = savedOf(await freshView(name));
      if (JSON.stringify(present) === JSON.stringify(expected)) return;
      throw Object.assign(new Refusal(409, "stale", ""), { present });
    };
    await check();
    await write(expected).catch(async error => {
      if (isStale(error)) await check();
      throw new Error(error.message);
    });
  });
}

// A new or edited query gets local days. One that is saved already keeps the days that it has.
const zoneFor = (query: string, saved?: Start) => (bare(query) === bare(saved?.sql ?? "") ? "" : localZone());

// Saves a formula or a view in place of `former`. Without either, only removes that.
async function replace(name: string, former: Start | null, { formula, sql: query }: Start,
  timezone = localZone()) {
  const path = `v1/formulas/${name}`, drop = `DROP VIEW IF EXISTS ${quoted(name)};`;
  if (query) await anySql(`${drop} CREATE VIEW ${quoted(name)} AS\n${bare(query)}`, [], { zone: timezone });
  else if (former?.sql) await sql(drop);
  if (formula) {
    await send("PUT", path, { formula, timezone, expected: former?.formula ?? null }).catch(async error => {
      if (former?.sql) await replace(name, null, former, "");
      throw error;
    });
  } else if (former?.formula) {
    await send("DELETE", path, { expected: former.formula });
  }
}

// Undoes an edit that has turned `former` into `saved`.
const restore = (name: string, saved: Saved, former: Saved) => ifUnchanged(name, saved, async present => {
  await replace(name, present, former, former.sql ? "" : undefined);
  const values = valuesOf(await freshView(name));
  if (values.length === 1) await describeAs(values[0], { label: former.title, unit: former.unit || null });
});

const valueIn = (form: FormulaForm): Start =>
  (form.kind === "sql" ? { sql: form.text() } : { formula: form.text() });

const windowOf = (period?: string) => new TimeWindow(new URLSearchParams({ span: String(spanFor(period)) }));

// Returns the recent rows of a query. CREATE VIEW accepts any query, so this is also its test.
async function recentOfQuery(query: string, zone: string, signal?: AbortSignal) {
  const window = windowOf();
  const rows = await queryRows(`SELECT * FROM (\n${bare(query)}\n) WHERE time BETWEEN :from AND :to`,
    true, window, signal, false, zone).catch((error: Refusal) => {
    const lacksTime = error.reason === "no_such_column" && error.missing === "time";
    throw lacksTime ? new Error("The query needs a column called time.") : error;
  });
  if (lackAsStream(rows)) throw new Error(lackAsStream(rows));
  if (rows.columns.length < 2) throw new Error("The query needs a column with numbers.");
  return { rows, window, reads: streamsReadBy(query, [...(await views()).values()]) };
}

async function recentOfFormula(formula: string, signal?: AbortSignal) {
  const { name, period, tags, streams: reads, problem, unit } = await describeFormula(formula, signal);
  if (problem) throw new Refusal(400, "invalid_argument", problem);
  const keys: string[] = JSON.parse(tags), window = windowOf(period ?? undefined);
  const rows = await anySql(`SELECT time, device, ${keys.map(key => `tags ->> ? AS ${quoted(key)}, `).join("")}
    value FROM series(?, 'value', ?, 'auto', ?) WHERE time BETWEEN :from AND :to`,
  [...keys.map(key => `$."${key}"`), name, period ?? "10m", localZone()],
  { signal, readOnly: true, limit: 100_000, range: window.range });
  return { rows: { ...rows, units: rows.columns.map(() => unit) }, window, reads: JSON.parse(reads) as string[] };
}

// Shows the recent values of a form as a chart, once the user has paused. The empty control
// `unit` shows the unit of the formula.
function previewOf(form: FormulaForm, unit: HTMLInputElement, edited?: Start) {
  const result = new SqlResult("Preview"), message = h("p", { role: "status" });
  const element = h("div", { class: "computed-preview" }, result.element, message);
  let test = new AbortController(), timer = 0;

  async function run({ signal }: AbortController) {
    try {
      const { formula, sql: query } = valueIn(form);
      const { rows, window, reads } = await (query
        ? recentOfQuery(query, zoneFor(query, edited), signal) : recentOfFormula(formula!, signal));
      if (signal.aborted) return;
      result.show(rows, true, window.range, reads);
      fill(message, muted(window.text));
      unit.placeholder = symbol((formula && rows.units![0]) || "");
    } catch (error) {
      if (signal.aborted) return;
      const text = sentence((error as Error).message);
      result.clear();
      unit.placeholder = "";
      fill(message, error instanceof Refusal ? h("span", { class: "error" }, text) : muted(text));
    }
    element.removeAttribute("aria-busy");
  }
  function stop() {
    clearTimeout(timer);
    test.abort();
  }
  function refresh() {
    stop();
    element.setAttribute("aria-busy", "true");
    timer = setTimeout(run, 250, (test = new AbortController()));
  }
  refresh();
  form.element.addEventListener("input", refresh);
  return { element, end: () => [stop(), result.clear()] };
}

async function askToRemove(view: View, seen: Saved, onRemoved: () => void) {
  const { name } = view, title = titleOf(view), users = await usersOf(name);
  ask({
    title: `Remove ${title}?`, action: "Remove the value", danger: true,
    body: h("p", {}, "The readings stay.", users && ` ${users}`),
    async submit() {
      let removed = view;
      await ifUnchanged(name, seen, async present => {
        removed = (await views()).get(name) ?? view;
        await replace(name, present, {});
      }, true);
      const values = valuesOf(removed).map(each => ({ ...each, unit: givenUnit(each) }));
      for (const each of values) await describeAs(each, { label: null, unit: null, kind: null });
      onRemoved();
      notify(`${title} is removed.`, async () => {
        if (await freshView(name)) throw new Error("Another computed value has this name now.");
        await replace(name, null, removed, removed.sql ? "" : undefined);
        for (const each of values) {
          const { label = null, unit, kind = null } = each;
          await describeAs(each, { label, unit: unit || null, kind: removed.sql ? kind : null });
        }
      });
    },
  });
}

interface Callbacks { onSaved?: (value: Field) => void; onRemoved?: () => void }

async function openEditor(viewName: string, { onSaved, onRemoved }: Callbacks) {
  await loadMetadata(true);
  const catalog = await withViews(streams(), true), edited = (await views()).get(viewName);
  if (viewName && !edited) throw new Error("Somebody has removed this value.");
  catalog.delete(viewName);
  // The usual forms have no control for the zone, so it stays as it is.
  const [, formula = edited?.formula, zone] = /^(.*) in (\S+)$/.exec(edited?.formula ?? "") ?? [];
  const form = new FormulaForm(catalog, { formula, sql: edited?.sql });
  const isOneValue = valuesOf(edited).length < 2;
  const title = h("input", { value: edited && titleOf(edited), required: true, pattern: ".*\\S.*",
    maxlength: 64, placeholder: "House load", autocomplete: "off" });
  // If a save fails halfway, the next one must replace what it has saved.
  let name = viewName, seen = savedOf(edited);
  const unit = h("input",
    { value: symbol(seen?.unit ?? ""), maxlength: 20, autocapitalize: "none", autocomplete: "off" });
  const preview = previewOf(form, unit, edited);

  async function submit() {
    const label = title.value.trim(), value = valueIn(form);
    if ([...(await views()).values()].some(each => each.name !== name && titleOf(each) === label)) {
      throw new Error("Another computed value has this name.");
    }
    const timezone = value.sql ? zoneFor(value.sql, edited) : zone;
    if (value.sql) await recentOfQuery(value.sql, timezone);
    const chosen = name || await freeName(label);
    let former: Saved | null = null;
    async function write(present: Saved | null) {
      former = present;
      await replace(chosen, present, value, timezone);
      const view = await freshView(chosen), values = valuesOf(view);
      [name, seen] = [chosen, savedOf(view)];
      // Several values keep the names of their columns.
      for (const each of isOneValue ? values : []) {
        await describeAs(each,
          { label: values.length === 1 ? label : null, unit: unit.value.trim() || null });
      }
    }
    await (seen ? ifUnchanged(name, seen, write) : write(null));
    const view = await freshView(name), [first] = valuesOf(view), replaced = former;
    notify(prose(`${label} is saved. In SQL, it is \`${name}\`.`),
      replaced ? () => restore(name, savedOf(view)!, replaced) : undefined);
    if (first) onSaved?.(first);
  }

  const remove = () => askToRemove(edited!, seen!, () => {
    dialog.close();
    onRemoved?.();
  }).catch(error => notify(error.message));
  const dialog = ask({
    title: edited ? `Change ${titleOf(edited)}` : "Add a computed value", action: "Save", wide: true,
    submit, aside: edited && button("Remove", remove, { class: "danger" }),
    body: h("div", { class: "computed-editor" }, form.element, preview.element,
      h("div", { class: "formula-row", hidden: !isOneValue },
        field("Name", title), field("Unit", unit))),
  });
  dialog.form.parentElement!.addEventListener("close", preview.end);
}

// Opens the editor for the view `name`, or for a new value with "". It needs mayCompute(), and
// shows its own errors.
export const editComputed = (name: string, callbacks: Callbacks) =>
  openEditor(name, callbacks).catch(error => notify(`The form cannot open: ${error.message}`));
