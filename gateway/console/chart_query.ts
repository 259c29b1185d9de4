// What one chart shows, and how the addresses of Explore name it.
import { Rows, request, streams } from "./api";
import { PERIODS } from "./counter";
import { listen } from "./fleet";
import { Condition } from "./tags";

export const CHARTS_MAX = 12;  // on one page of Explore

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

export interface Member { stream: string; field: string }  // the field "" is that of the subject
// How the user has arranged a chart's bars: "stacked" or "apart", and without the series in `hide`.
export interface Arrangement { bars?: string; hide?: string[] }
export const arrangementParams = ({ bars, hide = [] }: Arrangement) =>
  [...bars ? [["bars", bars]] : [], ...hide.map(id => ["hide", id])];
// A field of a stream. The `others` share its chart. If their series differ in unit or kind, the
// chart shows those of one `axis`.
export interface Subject extends Member, Arrangement { others: Member[]; axis?: string }
export const membersOf = (subject: Subject): Member[] => [subject, ...subject.others]
  .map(({ stream, field }) => ({ stream, field: field || subject.field }));
// What all charts of Explore share. Selection in series.ts describes the first five members.
export interface Options {
  nodes: string[]; labels: string[]; where: Condition[]; group: string[]; byDevice: boolean;
  aggregate: string; period: string;
}

// Each `field`, `with`, `axis`, `bars` and `hide` belongs to the `stream` before it. `with` names a
// further stream, and `with_field` its field, if that has another name. Missing names are "".
export function subjectsOf(params: URLSearchParams): Subject[] {
  const groups: (Omit<Subject, "field"> & { fields: string[] })[] =
    [{ stream: "", fields: [], others: [] }];
  for (const [name, value] of params) {
    const last = groups[groups.length - 1], other = last.others[last.others.length - 1];
    if (name === "field") last.fields.push(value);
    else if (name === "with") last.others.push({ stream: value, field: "" });
    else if (name === "with_field" && other) other.field = value;
    else if (name === "axis") last.axis = value;
    else if (name === "bars") last.bars = value;
    else if (name === "hide") (last.hide ??= []).push(value);
    else if (name === "stream" && !last.stream) last.stream = value;
    else if (name === "stream") groups.push({ stream: value, fields: [], others: [] });
  }
  return groups.flatMap(({ stream, fields, others, axis, bars, hide }) =>
    (fields.length ? fields : [""]).map(field => ({ stream, field, others, axis, bars, hide })));
}

export function optionsOf(params: URLSearchParams): Options {
  const period = params.get("period") ?? "";
  return {
    nodes: params.getAll("node"), labels: params.getAll("label"), group: params.getAll("group"),
    where: [...params].filter(([name]) => name.startsWith("tag."))
      .map(([name, value]) => [name.slice("tag.".length), value]),
    byDevice: params.get("by_device") === "true",
    aggregate: params.get("aggregate") ?? "", period: PERIODS.has(period) ? period : "",
  };
}

export function paramsOf(subjects: Subject[], options: Options): string[][] {
  const { nodes, labels, where, group, byDevice, aggregate, period } = options;
  const head = ({ stream, others, axis = "", ...rest }: Subject) => [
    ["stream", stream], ["axis", axis], ...arrangementParams(rest),
    ...others.flatMap(other => [["with", other.stream], ["with_field", other.field]]),
  ].filter(([, value]) => value);
  const continues = (index: number) =>
    index > 0 &&
      JSON.stringify(head(subjects[index])) === JSON.stringify(head(subjects[index - 1]));
  return [
    ...subjects.flatMap((each, index) =>
      [...(continues(index) ? [] : head(each)), ["field", each.field]]),
    ...nodes.map(node => ["node", node]), ...where.map(([key, value]) => [`tag.${key}`, value]),
    ...labels.map(label => ["label", label]), ...group.map(key => ["group", key]),
    ...[["by_device", byDevice ? "true" : ""], ["aggregate", aggregate], ["period", period]]
      .filter(([, value]) => value)];
}

// An empty list of changed tables means that events were lost.
export const mayBeCorrected = (tables: string[]) =>
  !tables.length || tables.includes("fleet_corrections") || tables.includes("fleet_metadata");

export type Catalog = Awaited<ReturnType<typeof streams>>;
// `cost` is how long the answer took. `former` stands in while a slow one is on its way.
interface Cached { at: number; cost: number; answer: Promise<Catalog>; former?: Promise<Catalog> }
const cache = new Map<string, Cached>();
listen("tables", tables => mayBeCorrected(tables) && cache.clear());

// Returns the fields of all streams, or of those of one node. Callers share an answer of up to
// `age` milliseconds, and a slow one for longer. The age 0 always asks the node.
export function catalog(age?: number, node = "") {
  const at = performance.now(), old = cache.get(node);
  if (!old || age === 0 || at - old.at > Math.max(age ?? 60_000, 10 * old.cost)) {
    const entry: Cached = { at, cost: Infinity, answer: streams(node),
      former: old && old.cost > 500 ? old.former ?? old.answer : undefined };
    cache.set(node, entry);
    entry.answer.then(() => Object.assign(entry, { cost: performance.now() - at, former: undefined }),
      () => cache.delete(node));
  }
  const { answer, former } = cache.get(node)!;
  return (age === undefined && former) || answer;
}
