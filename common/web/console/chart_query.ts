// What one chart shows, and how the addresses of Explore name it.
import { streams } from "./api";
import { PERIODS } from "./counter";
import { listen } from "./fleet";
import { Condition } from "./tags";

// The values of the parameter `aggregate`, with their labels. Without it, the field decides.
export const AGGREGATES = new Map([
  ["mean", "Mean"], ["time_mean", "Time-weighted mean"], ["min", "Minimum"], ["max", "Maximum"],
  ["median", "Median"], ["percentile(5)", "5th percentile"], ["percentile(95)", "95th percentile"],
  ["percentile(99)", "99th percentile"], ["increase", "Increase"], ["rate", "Rate per second"],
  ["integral", "Integral over hours"], ["sum", "Sum"], ["count", "Number of readings"],
]);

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
  const among = (name: string, known: Map<string, string>) =>
    (known.has(params.get(name) ?? "") ? params.get(name)! : "");
  return {
    nodes: params.getAll("node"), group: params.getAll("group"),
    where: [...params].filter(([name]) => name.startsWith("tag."))
      .map(([name, value]) => [name.slice("tag.".length), value]),
    byDevice: params.get("by_device") === "true",
    aggregate: among("aggregate", AGGREGATES), period: among("period", PERIODS),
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
