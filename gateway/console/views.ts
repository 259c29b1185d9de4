// Computed values: formulas, and the shared views with a column `time`. Charts and rules use them
// like streams.
import { Field, Kind, Rows, isLimited, records, request, sql as run } from "./api";
import { Catalog } from "./chart_query";
import { listen } from "./fleet";
import { DAY } from "./format";
import { changesMetadata, describe, describedStreams, loadMetadata } from "./metadata";

// A view has `sql`, the query after AS. `columns` has the numeric columns and the tags.
export interface View { name: string; sql?: string; formula?: string; columns: Field[] }
type Row = Record<"name" | "sql" | "fields" | "tags", string>;
export interface FormulaRow {
  name: string; formula: string | null; kind: Kind | null; period: string | null;
  tags: string; streams: string; problem: string | null; unit: string | null;
}

export const changesViews = (tables: string[]) =>
  changesMetadata(tables) || tables.includes("sqlite_schema") || tables.includes("fleet_settings");

let listed: Promise<Map<string, View>> | undefined;
listen("tables", tables => changesViews(tables) && (listed = undefined));

// Returns the streams with named sensors that a query mentions, also through the views in `all`.
export function streamsReadBy(sql: string, all: Pick<View, "name" | "sql">[]) {
  const queries = new Set([sql]);
  const mentions = (query: string, name: string) => RegExp("(?<![\\w.])(?:temp\\.|stream_)?" +
    `${name.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")}(?!\\w)`, "i").test(query);
  for (const query of queries) {
    for (const view of all) if (view.sql && mentions(query, view.name)) queries.add(view.sql);
  }
  return describedStreams().filter(stream => [...queries].some(query => mentions(query, stream)));
}

async function listViews() {
  const [ofFormulas, ofViews] = await Promise.all([request<Rows>("GET", "v1/formulas"),
    isLimited() ? undefined : request<Rows>("GET", "v1/views"), loadMetadata()]);
  const rows = ofViews ? records<Row>(ofViews) : [];
  const columns = (json: string, common: Omit<Field, "name" | "unit">, unit = "") => (JSON.parse(json) as string[])
    .map(name => describe(common.stream, "", {}, { ...common, name, unit, computed: true }));
  const all = records<FormulaRow>(ofFormulas).map(({ name, formula, kind, period, tags, streams, unit }): View => {
    const common = { stream: name, reads: JSON.parse(streams), period: period ?? undefined };
    // The gateway calls a sum of counters a measurement, too.
    const own = period || kind === "amount" ? kind ?? "measurement" : "";
    return { name, formula: formula ?? "", columns: [
      ...columns('["value"]', { ...common, type: "double", kind: own }, unit ?? ""),
      ...columns(tags, { ...common, type: "tag" })] };
  }).concat(rows.map(({ name, sql, fields, tags }) => {
    const common = { stream: name, ofView: true, reads: streamsReadBy(sql, rows) };
    return { name, sql, columns: [...columns(fields, { ...common, type: "double" }),
      ...columns(tags, { ...common, type: "tag" })] };
  }));
  return new Map(all.map(each => [each.name, each]));
}

// Returns the views by name. It asks the gateway only after a change, or with `anew`.
export function views(anew = false) {
  if (anew || !listed) (listed = listViews()).catch(() => (listed = undefined));
  return listed;
}

const USERS_NAMED = 5;

// Says what fails without a view or a formula, or returns "". `name` has only letters, digits and _.
export async function usersOf(name: string) {
  // A function or a field may have the same name.
  const word = RegExp(`(?<!(?<!temp)\\.)\\b${name}\\b(?!\\s*\\()`, "i");
  const { rows } = await run<string[]>(`SELECT 'rule', ifnull(condition, ''), name FROM tables.fleet_rules
    UNION ALL SELECT 'dashboard', ifnull(query, ''), dashboard FROM tables.fleet_dashboards`);
  const others = [...(await views()).values()].filter(each => each.name !== name);
  const users = [...rows, ...others.map(each => ["computed value", each.sql ?? each.formula!, each.name])]
    .filter(([, text]) => word.test(text));
  const listed = [...new Set(users.map(([kind, , own]) => `the ${kind} ${own}`))];
  const more = listed.length > USERS_NAMED ? ` and ${listed.length - USERS_NAMED} more` : "";
  return !listed.length ? "" : `These use ${name}, and will fail: ${listed.slice(0, USERS_NAMED).join(", ")}${more}.` +
    (users.some(([kind]) => kind === "rule") ? " An alert that fires stays until you change or delete its rule." : "");
}

// Returns what the gateway says about a formula that need not be saved.
export const describeFormula = async (formula: string, signal?: AbortSignal) => records<FormulaRow>(
  await request<Rows>("GET", `v1/formulas?${new URLSearchParams({ formula })}`, undefined, signal))[0];

// Returns a catalog that has the views after the streams.
export async function withViews(streams: Promise<Catalog>, anew = false): Promise<Catalog> {
  const [known, all] = await Promise.all([streams, views(anew)]);
  const added = [...all.values()].map(({ name, columns }) => [name, columns] as const);
  return Object.assign(new Map([...known, ...added]), { truncated: known.truncated });
}

// Returns a span of time that shows several values of this period.
export const spanFor = (period?: string) =>
  (period === "1mo" ? 365 * DAY : period === "1d" ? 30 * DAY : DAY);
