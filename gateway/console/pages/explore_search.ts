// Finds fields, values of tags, devices and labels for the two text boxes of Explore.
import { Field, anySql, isTag } from "../api";
import { Catalog, Subject } from "../chart_query";
import { axisOf } from "../chart_sources";
import { Choice, Offer } from "../combobox";
import { allLabels, loadGroups } from "../device_groups";
import { byName, nameOf } from "../fleet";
import { symbol } from "../format";
import { describe, fieldLabel, loadMetadata, sensorLabel } from "../metadata";
import { Condition, DATABASE, Tags, conditionText, inOrder, parseTags } from "../tags";

const MATCHES_MAX = 3000, SERIES_MAX = 20_000, COMPARED_MAX = 48;

// The series with one value of a tag. They have a `label` if all agree on it, and `only` is the
// series if there is just one.
interface Tagged {
  stream: string; condition: Condition; fields: Set<string>; label: string; only?: [string, Tags];
}

// The values of tags and the devices that some streams have.
export class SeriesIndex {
  tags: Tagged[] = [];
  nodes: string[] = [];
  labels = new Map<string, string>();  // of each stream whose series agree on one
  note = "";
  private key = "";
  private loading = Promise.resolve();
  private freshUntil = 0;

  // The stream "*" stands for all. An answer serves for ten times as long as it took.
  load(streams: string[]) {
    const key = JSON.stringify(streams), began = performance.now();
    if (key !== this.key) Object.assign(this, { key, tags: [], nodes: [], freshUntil: 0 });
    if (began < this.freshUntil) return this.loading;
    this.freshUntil = Infinity;
    return (this.loading = this.request(streams)
      .finally(() => (this.freshUntil = began + 10 * (performance.now() - began))));
  }

  private async request(streams: string[]) {
    await Promise.all([loadMetadata(), loadGroups()]);
    const answers = await Promise.all(streams.map(stream => anySql<string[]>(
      "SELECT stream, node, tags, json_group_array(field) FROM latest(?, '*', 'stored')" +
      " GROUP BY 1, 2, 3",
      [stream], { limit: SERIES_MAX })));
    const rows = answers.flatMap(answer => answer.rows), found = new Map<string, Tagged>();
    this.labels.clear();
    for (const [stream, node, json, fields] of rows) {
      const tags = parseTags(json), label = sensorLabel(stream, node, tags);
      const agreed = (before = label) => (before === label ? label : "");
      this.labels.set(stream, agreed(this.labels.get(stream)));
      for (const condition of Object.entries(tags)) {
        const key = JSON.stringify([stream, condition]), known = found.get(key);
        found.set(key, { stream, condition, fields: known?.fields ?? new Set(),
          label: agreed(known?.label), only: known ? undefined : [node, tags] });
        for (const field of JSON.parse(fields)) found.get(key)!.fields.add(field);
      }
    }
    // The only database of a stream selects nothing.
    const databases = new Map<string, number>();
    for (const { stream, condition: [key] } of found.values()) {
      if (key === DATABASE) databases.set(stream, (databases.get(stream) ?? 0) + 1);
    }
    this.tags = [...found.values()]
      .filter(({ stream, condition: [key] }) => key !== DATABASE || databases.get(stream)! > 1)
      .sort((a, b) => inOrder(a.condition.join("="), b.condition.join("=")));
    this.nodes = [...new Set(rows.map(row => row[1]))].sort(byName);
    this.note = answers.some(answer => answer.truncated)
      ? "There are too many series to search all tags. Type KEY=VALUE into the filter." : "";
  }
}

const joined = (...parts: unknown[]) => parts.filter(Boolean).join(" · ");
const textOf = ({ label, detail }: Choice) => `${label} ${detail}`.toLowerCase();

// Returns the choices in which all words occur. Whole words count most, then their beginnings.
function matching(all: Iterable<Choice>, words: string[]) {
  const found: [Choice, number][] = [];
  for (const choice of all) {
    const text = textOf(choice);
    if (!words.every(word => text.includes(word))) continue;
    const parts = text.split(/[\s,]+/).flatMap(part => [part, ...part.split(/[=/]/)]);
    found.push([choice, words.reduce((score, word) =>
      score + (parts.includes(word) ? 2 : Number(parts.some(part => part.startsWith(word)))), 0)]);
    if (found.length === MATCHES_MAX) break;
  }
  return found.sort((a, b) => b[1] - a[1]).map(([choice]) => choice);
}

// Offers one chart for the fields with the same name and axis, and one for those with the same unit.
function comparisons(fields: Field[], show: (subject: Subject) => void): Choice[] {
  const groups = new Map<string, Field[]>();
  for (const field of fields) {
    for (const name of symbol(field.unit) ? ["", field.name] : [field.name]) {
      const key = `${name}\0${axisOf(field)}`;
      if (!groups.get(key)?.push(field)) groups.set(key, [field]);
    }
  }
  return [...groups].flatMap(([key, [first, ...rest]]) => {
    const { stream, name: field, unit } = first, amount = rest.length + 1;
    const byUnit = key.startsWith("\0");
    if (amount < 2 || amount > COMPARED_MAX) return [];
    if (byUnit && rest.every(each => each.name === field)) return [];
    const others =
      rest.map(each => ({ stream: each.stream, field: each.name === field ? "" : each.name }));
    return { label: byUnit ? axisOf(first) : fieldLabel(first),
      detail: byUnit ? `compare ${amount} fields` : joined(symbol(unit), `compare ${amount} streams`),
      choose: () => show({ stream, field, others }) };
  });
}

export function findFields(catalog: Catalog, index: SeriesIndex, words: string[],
  show: (subject: Subject, condition?: Condition) => void): Offer {
  const choiceOf = (field: Field, sensor = "", condition?: Condition): Choice => ({
    label: fieldLabel(field) + (sensor && `, ${sensor}`),
    detail: joined(symbol(field.unit), field.computed && "computed", field.stream, condition && conditionText(condition),
      fieldLabel(field).toLowerCase() !== field.name.toLowerCase() && field.name),
    choose: () => show({ stream: field.stream, field: field.name, others: [] }, condition),
  });
  const whole = (field: Field) => choiceOf(field, index.labels.get(field.stream));
  const wanted = words.filter(word => word !== "compare");
  const fields = [...catalog.values()].flat().filter(field => {
    const text = !isTag(field) && textOf(whole(field));
    return text && wanted.every(word => text.includes(word));
  });
  function* all(): Iterable<Choice> {
    for (const field of fields) yield whole(field);
    for (const { stream, condition, fields: names, label, only } of index.tags) {
      const tag = `${conditionText(condition)} ${label}`.toLowerCase();
      if (!words.some(word => tag.includes(word))) continue;
      for (const field of catalog.get(stream) ?? []) {
        if (isTag(field) || !names.has(field.name)) continue;
        yield choiceOf(only ? describe(stream, ...only, field) : field, label || condition[1],
          condition);
      }
    }
  }
  // The first comparisons follow the best match, where a long list does not hide them.
  const single = matching(all(), words), compared = comparisons(fields, show);
  return {
    choices: [single.slice(0, 1), compared.slice(0, 3), single.slice(1), compared.slice(3)].flat(),
    note: catalog.truncated ? "There are too many streams to search them all." : index.note,
  };
}

// `typed` is the text as the user wrote it.
export function findFilters(index: SeriesIndex, words: string[], typed: string,
  byTag: (condition: Condition) => void, byNode: (node: string) => void,
  byLabel: (label: string) => void): Offer {
  const tags = new Map(index.tags.map(each => [conditionText(each.condition), each]));
  const choices = matching([
    ...allLabels(index.nodes).map(label => ({ label, detail: "label", choose: () => byLabel(label) })),
    ...[...tags.values()].map(({ condition, label }) =>
      ({ label: conditionText(condition), detail: label || "tag", choose: () => byTag(condition) })),
    ...index.nodes.map(node =>
      ({ label: nameOf(node), detail: "device", choose: () => byNode(node) })),
  ], words);
  // The index lacks the series of which only summaries are left, and those without a tag.
  const [, key, value] = /^([^=]+)=(.*)$/.exec(typed.trim()) ?? [];
  if (key && !tags.has(conditionText([key, value]))) {
    choices.push({ label: conditionText([key, value]), detail: "as typed",
      choose: () => byTag([key, value]) });
  }
  return { choices, note: index.note };
}
