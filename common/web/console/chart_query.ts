// What one chart shows, and how the addresses of Explore name it.
import { Rows, request, streams } from "./api";
import { PERIODS } from "./counter";
import { listen } from "./fleet";
import { Condition } from "./tags";

// An aggregate `holds` if each value counts until the next reading.
export type Aggregates = Map<string, { title: string; holds: boolean }>;
let listed: Promise<Aggregates> | undefined;

// Returns the aggregates for the menu of charts, by name. An address may name any other one, too.
export function aggregates() {
  listed ??= request<Rows<[string, string, number]>>("GET", "v1/aggregates").then(({ rows }) => {
    const found: Aggregates = new Map();
    for (const [name, title, holds] of rows) {
      if (title) found.set(name, { title, holds: holds > 0 });
      for (const rank of name.startsWith("percentile(") ? [5, 95, 99] : []) {
        found.set(`percentile(${rank})`, { title: `${rank}th percentile`, holds: false });
      }
    }
    return found;
  });
  listed.catch(() => (listed = undefined));
  return listed;
}

// A field of a stream. The same field of the `others` shares its chart.
export interface Subject { stream: string; field: string; others: string[] }
// What all charts of Explore share. Selection in series.ts describes the first four members.
export interface Options {
  nodes: string[]; where: Condition[]; group: string[]; byDevice: boolean;
  aggregate: string; period: string;
}

// Each `field` and `with` belongs to the `stream` before it. Missing names are "".
export function subjectsOf(params: URLSearchParams): Subject[] {
  const groups = [{ stream: "", fields: [] as string[], others: [] as string[] }];
  for (const [name, value] of params) {
    const last = groups[groups.length - 1];
    if (name === "field") last.fields.push(value);
    else if (name === "with") last.others.push(value);
    else if (name === "stream" && !last.stream) last.stream = value;
    else if (name === "stream") groups.push({ stream: value, fields: [], others: [] });
  }
  return groups.flatMap(({ stream, fields, others }) =>
    (fields.length ? fields : [""]).map(field => ({ stream, field, others })));
}

export function optionsOf(params: URLSearchParams): Options {
  const period = params.get("period") ?? "";
  return {
    nodes: params.getAll("node"), group: params.getAll("group"),
    where: [...params].filter(([name]) => name.startsWith("tag."))
      .map(([name, value]) => [name.slice("tag.".length), value]),
    byDevice: params.get("by_device") === "true",
    aggregate: params.get("aggregate") ?? "", period: PERIODS.has(period) ? period : "",
  };
}

export function paramsOf(subjects: Subject[], options: Options): string[][] {
  const { nodes, where, group, byDevice, aggregate, period } = options;
  const head = ({ stream, others }: Subject) =>
    [["stream", stream], ...others.map(name => ["with", name])];
  const continues = (index: number) =>
    index > 0 &&
      JSON.stringify(head(subjects[index])) === JSON.stringify(head(subjects[index - 1]));
  return [
    ...subjects.flatMap((each, index) =>
      [...(continues(index) ? [] : head(each)), ["field", each.field]]),
    ...nodes.map(node => ["node", node]), ...where.map(([key, value]) => [`tag.${key}`, value]),
    ...group.map(key => ["group", key]),
    ...[["by_device", byDevice ? "true" : ""], ["aggregate", aggregate], ["period", period]]
      .filter(([, value]) => value)];
}

// An empty list of changed tables means that events were lost.
export const mayBeCorrected = (tables: string[]) =>
  !tables.length || tables.includes("fleet_corrections");

export type Catalog = Awaited<ReturnType<typeof streams>>;
let cached: { at: number; answer: Promise<Catalog> } | undefined;
listen("tables", tables => mayBeCorrected(tables) && (cached = undefined));

// Returns the fields of all streams. Callers share an answer of up to `age` milliseconds.
export function catalog(age = 60_000) {
  if (!cached || performance.now() - cached.at > age) {
    cached = { at: performance.now(), answer: streams() };
    cached.answer.catch(() => (cached = undefined));
  }
  return cached.answer;
}
