// Names the series of a chart, and finds those that may share an axis.
import { Field, isTag } from "./api";
import { Options, Subject, catalog, membersOf } from "./chart_query";
import { isAlone, nameOf } from "./fleet";
import { DAY, SECOND, symbol } from "./format";
import {
  describe, fieldLabel, loadMetadata, sensorLabel, sourceName, variesBySensor,
} from "./metadata";
import { Range, Series, Source } from "./series";
import { Condition, inOrder, namingKeys, tagsText } from "./tags";
import { views } from "./views";

// One field of one series, with the metadata of that sensor.
export interface Described extends Source { field: Field }
export type Filter = Pick<Options, "nodes" | "labels" | "where">;

const NODES_MAX = 32;  // fieldByNode() makes a request for each
const LISTED_MAX = 100;  // a request names at most this many values of a tag

// Returns the fields of a subject, and loads the metadata. An unknown field has no type.
export async function fieldsOf(subject: Subject): Promise<Field[]> {
  const find = async (age?: number) => {
    const [known] = await Promise.all([catalog(age), loadMetadata()]);
    return Promise.all(membersOf(subject).map(async ({ stream, field: name }) => {
      const view = known.has(stream) ? undefined : (await views(age !== undefined)).get(stream);
      // A view that fails has no columns. Its chart should ask anyway, and show the error.
      return (known.get(stream) ?? view?.columns)?.find(each => each.name === name && !isTag(each)) ??
        { stream, name, type: view ? "double" : "", unit: "", computed: Boolean(view), ofView: Boolean(view) };
    }));
  };
  const fields = await find();
  return fields.every(field => field.type) ? fields : find(SECOND);
}

export const isState = ({ type, kind }: Pick<Field, "type" | "kind">) =>
  type === "text" || kind === "state" || (type === "bool" && !kind);

// Names the axis that a field needs, such as "°C" or "kWh counter".
export const axisOf = (field: Field) => (isState(field) ? "state"
  : [symbol(field.unit), field.kind !== "measurement" && field.kind].filter(Boolean).join(" ") ||
    "no unit");

// Returns a function that gives a field as one of these nodes describes it. The field stays
// `disputed` if there are too many nodes to ask, or if the writers of one node disagree.
export async function fieldByNode(field: Field, nodes: string[]) {
  const asked = field.disputed ? [...new Set(nodes)] : [];
  const own = await Promise.all((asked.length > NODES_MAX ? [] : asked).map(async node =>
    (await catalog(undefined, node)).get(field.stream)
      ?.find(each => each.name === field.name && !isTag(each))));
  return (node: string) => own[own.length && asked.indexOf(node)] ?? field;
}

export const disputeWarning = (field: Field) => (field.mixed ? `Writers disagree about the unit ` +
  `or the meaning of ${field.name}, so its values may not be comparable.` : "");

// Returns the name that people gave the sensor of a series, or "".
export const givenName = ({ field: { stream, reads = [] }, node, tags }: Described) =>
  sensorLabel(stream, node, tags) || sourceName(reads, node, tags);

// Adds a short and distinct name to each series, and sorts by it.
export function withNames<Item extends Described>(all: Item[]) {
  const several = (part: (item: Item) => unknown, items = all) =>
    items.some(item => part(item) !== part(items[0]));
  const stream = ({ field }: Item) => field.stream, label = ({ field }: Item) => fieldLabel(field);
  const device = ({ node }: Item) => node && nameOf(node);
  const devices = several(device), streams = several(stream);
  const keys = new Map([...new Set(all.map(stream))].map(name => {
    const tags = all.filter(item => stream(item) === name).map(item => item.tags);
    return [name, (tags.length > 1 ? namingKeys(tags) : Object.keys(tags[0]))
      .filter(key => key !== "_db" || tags.some(each => each._db !== tags[0]._db))];
  }));
  const named = all.map(item => {
    const { tags } = item;
    // A bare number would look like a reading, so it keeps its key: "floor 2".
    const values = keys.get(stream(item))!.filter(key => tags[key])
      .map(key => (/^[-\d.]+$/.test(tags[key]) ? `${key} ${tags[key]}` : tags[key])).join(" · ");
    return { ...item, name: givenName(item) ||
      [devices && device(item), values || (streams && stream(item))].filter(Boolean).join(" · ") };
  });
  for (const part of [stream, label, device, ({ tags }: Item) => tagsText(tags),
    ({ field }: Item) => field.name]) {
    const groups = new Map<string, typeof named>();
    for (const item of named) groups.get(item.name)?.push(item) ?? groups.set(item.name, [item]);
    for (const item of [...groups.values()].filter(items => several(part, items)).flat()) {
      item.name = [item.name, part(item)].filter(Boolean).join(" · ");
    }
  }
  for (const item of named) {
    if (item.field.computed && all.length === 1) item.name = label(item);
    else if (item.node) item.name ||= isAlone() ? stream(item) : device(item);
    else item.name ||= all.length > 1 ? "(none)" : "All series";
  }
  return named.sort((a, b) => inOrder(a.name, b.name));
}

// Returns the series of a field if their units or kinds may differ. Otherwise one item without a
// node and tags stands for all. `cache` keeps the answer.
export async function survey(field: Field, { nodes, labels, where }: Filter, [from, to]: Range,
  cache: Series): Promise<Described[]> {
  const { stream, name } = field, year = 365 * DAY;
  if (!field.disputed && !variesBySensor(stream, name)) return [{ node: "", tags: {}, field }];
  // A state may hold since long before the range.
  await cache.load({ stream, fields: [name], nodes, labels, where },
    [Math.floor(from / DAY) * DAY - year, Math.ceil(to / DAY) * DAY], year,
    { aggregate: "count" });
  const own = await fieldByNode(field, cache.sources.map(source => source.node));
  return cache.sources.map(({ node, tags }) =>
    ({ node, tags, field: describe(stream, node, tags, own(node)) }));
}

// Narrows a filter to the series on one axis. Returns undefined if no filter can select just those.
export function narrowed({ nodes, labels, where }: Filter, all: Described[],
  axis: string): Filter | undefined {
  const wanted = all.filter(each => axisOf(each.field) === axis);
  const rest = all.filter(each => axisOf(each.field) !== axis);
  if (!rest.length) return { nodes, labels, where };
  const separating = (part: (source: Source) => string) => {
    const values = new Set(wanted.map(part));
    return values.size <= LISTED_MAX && !rest.some(each => values.has(part(each))) && [...values];
  };
  for (const key of new Set(all.flatMap(each => Object.keys(each.tags)))) {
    const values = separating(({ tags }) => tags[key] ?? "");
    if (!values) continue;
    return { nodes, labels, where: [...where.filter(([other]) => other !== key),
      ...values.map((value): Condition => [key, value])] };
  }
  const devices = separating(({ node }) => node);
  return devices ? { nodes: devices, labels, where } : undefined;
}
