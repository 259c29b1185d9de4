// Computed values: the shared views with a column `time`. Charts and rules use them like streams.
import { Field, Rows, isLimited, records, request } from "./api";
import { Catalog } from "./chart_query";
import { listen } from "./fleet";
import { DAY } from "./format";
import { commentOf, periodOf } from "./formula";
import { changesMetadata, describe, describedStreams, loadMetadata } from "./metadata";

// `sql` is the query after AS. `columns` has its numeric columns and its tags.
export interface View { name: string; sql: string; columns: Field[] }
type Row = Record<"name" | "sql" | "fields" | "tags", string>;

export const changesViews = (tables: string[]) =>
  changesMetadata(tables) || tables.includes("sqlite_schema");

let listed: Promise<Map<string, View>> | undefined;
listen("tables", tables => changesViews(tables) && (listed = undefined));

// Returns the streams with named sensors that a query mentions, also through the views in `all`.
export function streamsReadBy(sql: string, all: Pick<View, "name" | "sql">[]) {
  const queries = new Set([sql]);
  const mentions = (query: string, name: string) => RegExp("(?<![\\w.])(?:temp\\.|stream_)?" +
    `${name.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")}(?!\\w)`, "i").test(query);
  for (const query of queries) {
    for (const view of all) if (mentions(query, view.name)) queries.add(view.sql);
  }
  return describedStreams().filter(stream => [...queries].some(query => mentions(query, stream)));
}

async function listViews() {
  if (isLimited()) return new Map<string, View>();
  const [answer] = await Promise.all([request<Rows>("GET", "v1/views"), loadMetadata()]);
  const rows = records<Row>(answer);
  return new Map(rows.map(({ name: stream, sql, fields, tags }): [string, View] => {
    const common = { stream, unit: "", computed: true, period: periodOf(commentOf(sql)),
      reads: streamsReadBy(sql, rows) };
    const columns = (json: string, type: string) => (JSON.parse(json) as string[])
      .map(name => describe(stream, "", {}, { ...common, name, type }));
    return [stream,
      { name: stream, sql, columns: [...columns(fields, "double"), ...columns(tags, "tag")] }];
  }));
}

// Returns the views by name. It asks the gateway only after a change, or with `anew`.
export function views(anew = false) {
  if (anew || !listed) (listed = listViews()).catch(() => (listed = undefined));
  return listed;
}

// Returns a catalog that has the views after the streams.
export async function withViews(streams: Promise<Catalog>, anew = false): Promise<Catalog> {
  const [known, all] = await Promise.all([streams, views(anew)]);
  const added = [...all.values()].map(({ name, columns }) => [name, columns] as const);
  return Object.assign(new Map([...known, ...added]), { truncated: known.truncated });
}

// Returns a span of time that shows several values of this period.
export const spanFor = (period?: string) =>
  (period === "1mo" ? 365 * DAY : period === "1d" ? 30 * DAY : DAY);
