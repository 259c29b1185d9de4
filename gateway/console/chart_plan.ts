// Decides what a chart shows: its series, their aggregate and its title. A tile shows the same.
import { Field } from "./api";
import { Options, Subject } from "./chart_query";
import {
  Described, Filter, axisOf, fieldByNode, fieldsOf, givenName, isState, narrowed, survey,
} from "./chart_sources";
import { seemsCounter } from "./counter_guess";
import { isAlone, nameOf } from "./fleet";
import { symbol } from "./format";
import { describe, fieldLabel, tagLabels } from "./metadata";
import { Range, Selection, Series, Source } from "./series";
import { DATABASE, NAME_KEYS, inOrder, tagsText } from "./tags";

// A field that has series on the chart's axis. `sample` is that field as one of these has it.
export interface Part {
  field: Field; own: (node: string) => Field; sample: Field; filter: Filter; series: Series;
  member: number;  // its place in the subject, which outlasts the renaming of a stream
}
// `field` has the unit and the kind of all `parts`. `axes` are those of all series. The `usual`
// aggregate applies unless the user chooses one. It is "" for the rows of a view.
export interface Plan { field: Field; usual: string; axes: string[]; parts: Part[]; unknown: Field[] }
export class Unjoinable extends Error {}

// The values of these aggregates add up over time. All others get lines.
export const AS_BARS = ["increase", "integral", "sum", "count"];
const BY_KIND: Record<string, string> =
  { measurement: "mean", counter: "increase", amount: "sum", direction: "circular_mean" };

// The gateway computes no increase of a view.
const usualAggregate = ({ kind = "", ofView }: Field) =>
  (ofView && kind === "counter" ? "" : BY_KIND[kind] ?? (ofView ? "" : "mean"));

export function unitOf(unit: string, aggregate: string) {
  if (aggregate === "count" || aggregate === "circular_mean") return "";
  if (/^duration\b/.test(aggregate)) return "s";
  if (aggregate === "rate") return `${symbol(unit)}/s`;
  if (aggregate !== "integral") return unit;
  // A bare "h" would pass an amount of something unknown off as a length of time.
  return /^[kMm]?[WA]$/.test(unit) ? `${unit}h` : symbol(unit) && `${symbol(unit)}·h`;
}

export const showsStates = (field: Field, chosen: string) =>
  (field.type === "text" ? chosen !== "count" : isState(field) && !chosen);

export const joins = ({ group, byDevice }: Options) => group.length > 0 || byDevice;

// Chooses the axis, by default the most common one, and finds the fields that have series on it.
// `caches` has one pair of caches for each field of the chart.
export async function planOf(subject: Subject, options: Options, range: Range,
  caches: [points: Series, survey: Series][]): Promise<Plan> {
  const fields = await fieldsOf(subject);
  const surveys = await Promise.all(fields.map((field, index) =>
    (field.type ? survey(field, options, range, caches[index][1]) : [])));
  const all = surveys.flat().map(each => axisOf(each.field));
  const amount = (axis: string) => all.filter(each => each === axis).length;
  const axes = [...new Set(all)].sort(inOrder);
  const axis = axes.find(each => each === subject.axis) ??
    [...axes].sort((a, b) => amount(b) - amount(a))[0];
  const owns = await Promise.all(fields.map((field, index) =>
    fieldByNode(field, surveys[index].map(each => each.node))));
  const parts = fields.flatMap((field, index): Part[] => {
    const sample = surveys[index].find(each => axisOf(each.field) === axis)?.field;
    if (!sample) return [];
    const filter = narrowed(options, surveys[index], axis);
    if (!filter && joins(options)) {
      throw new Unjoinable(`These series cannot be joined: ${axes.join(", ")}. Filter them first.`);
    }
    return [{ field, own: owns[index], sample, filter: filter ?? options,
      series: caches[index][0], member: index }];
  });
  const field = parts[0]?.sample ?? fields[0];
  const guesses = options.aggregate ? [] : await Promise.all(parts.map(part => seemsCounter(part.sample)));
  const usual = guesses.includes(true) && !guesses.includes(false) ? "increase" : usualAggregate(field);
  return { field, usual, axes, parts, unknown: fields.filter(each => !each.type) };
}

// Without `grouping`, each series stays by itself.
export function selectionOf({ field: { stream, name }, filter: { nodes, labels, where } }: Part,
  grouping?: Options): Selection {
  const { group = [], byDevice = false } = grouping ?? {};
  return { stream, fields: [name], nodes, labels, where, byDevice,
    group: byDevice && !group.length ? [""] : group };
}

// Returns the field of a part as one series has it, or a group of them.
export const fieldIn = ({ field, own, sample }: Part, { node, tags }: Source, joined: boolean) =>
  (joined ? { ...sample, label: field.label } : describe(field.stream, node, tags, own(node)));

// Names a series within its subject, as `hide` does.
export const lineId = ({ member }: Part, { node, tags }: Source) => [member, node, tagsText(tags)].join(":");

// Names the first fields of some series.
export function labelsOf(lines: { field: Field }[]) {
  const labels = [...new Set(lines.map(line => fieldLabel(line.field)))];
  return labels.slice(0, 2).join(", ") + (labels.length > 2 ? ", …" : "");
}

// Returns the title of a panel that nobody has given one, such as "Temperature, Freezer".
// `field` stands in while there are no lines.
export function suggestedTitle(lines: Described[], field: Field, { nodes, labels, where }: Filter) {
  const node = nodes.length === 1 ? nodes[0] : "", tags = Object.fromEntries(where);
  const shown = lines.length ? lines : [{ node, tags, field: describe(field.stream, node, tags, field) }];
  const given = shown.length === 1 && givenName(shown[0]);
  const streams = [field.stream, ...field.reads ?? []];
  const selected = where.filter(([key, value]) => key !== DATABASE && value)
    .map(([key, value]) => tagLabels(streams, key).get(value) || value);
  // A sensor that nothing else names has the name of its card. A formula's label is its name.
  const [{ tags: own, field: { stream, computed, label } }] = shown;
  const ofCard = shown.length > 1 || selected.length || (computed && label) ? ""
    : [...NAME_KEYS, "room"].map(key => own[key]).find(Boolean) ?? stream;
  const names = given ? [given] : [...selected, ofCard, ...isAlone() ? [] : nodes.map(nameOf), ...labels];
  return [...new Set([computed && !label && labelsOf(shown) === "value" ? stream : labelsOf(shown), ...names])].filter(Boolean).join(", ");
}
