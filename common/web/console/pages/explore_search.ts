// Finds fields, values of tags and devices for the two text boxes of Explore.
import { anySql, isTag } from "../api";
import { Catalog, Subject } from "../chart_query";
import { Choice, Offer } from "../combobox";
import { byName, nameOf } from "../fleet";
import { symbol } from "../format";
import { Condition, inOrder, parseTags } from "../tags";

const MATCHES_MAX = 3000, SERIES_MAX = 20_000, COMPARED_MAX = 24;

interface Tagged { stream: string; condition: Condition; fields: Set<string> }

// The values of tags and the devices that some streams have.
export class SeriesIndex {
  tags: Tagged[] = [];
  nodes: string[] = [];
  note = "";
  private key = "";

  // The stream "*" stands for all.
  async load(streams: string[]) {
    if (this.key !== JSON.stringify(streams)) {
      Object.assign(this, { key: JSON.stringify(streams), tags: [], nodes: [] });
    }
    const answers = await Promise.all(streams.map(stream => anySql<string[]>(
      "SELECT stream, node, tags, json_group_array(field) FROM latest(?, '*', 'stored')" +
      " GROUP BY 1, 2, 3",
      [stream], { limit: SERIES_MAX })));
    const rows = answers.flatMap(answer => answer.rows), found = new Map<string, Tagged>();
    for (const [stream, , tags, fields] of rows) {
      for (const condition of Object.entries(parseTags(tags))) {
        const key = JSON.stringify([stream, condition]);
        if (!found.has(key)) found.set(key, { stream, condition, fields: new Set() });
        for (const field of JSON.parse(fields)) found.get(key)!.fields.add(field);
      }
    }
    this.tags =
      [...found.values()].sort((a, b) => inOrder(a.condition.join("="), b.condition.join("=")));
    this.nodes = [...new Set(rows.map(row => row[1]))].sort(byName);
    this.note = answers.some(answer => answer.truncated)
      ? "There are too many series to search all tags. Type KEY=VALUE into the filter." : "";
  }
}

// Returns the choices in which all words occur. Whole words count most, then their beginnings.
function matching(all: Iterable<Choice>, words: string[]) {
  const found: [Choice, number][] = [];
  for (const choice of all) {
    const text = `${choice.label} ${choice.detail}`.toLowerCase();
    if (!words.every(word => text.includes(word))) continue;
    const parts = text.split(/[\s,]+/).flatMap(part => [part, ...part.split(/[=/]/)]);
    found.push([choice, words.reduce((score, word) =>
      score + (parts.includes(word) ? 2 : Number(parts.some(part => part.startsWith(word)))), 0)]);
    if (found.length === MATCHES_MAX) break;
  }
  return found.sort((a, b) => b[1] - a[1]).map(([choice]) => choice);
}

export function findFields(catalog: Catalog, index: SeriesIndex, words: string[],
  show: (subject: Subject, condition?: Condition) => void): Offer {
  function* all(): Iterable<Choice> {
    const having = new Map<string, string[]>();  // the streams with the same field and unit
    for (const [stream, fields] of catalog) {
      for (const { name: field, unit } of fields.filter(each => !isTag(each))) {
        const key = JSON.stringify([field, unit]);
        if (!having.has(key)) having.set(key, []);
        having.get(key)!.push(stream);
        yield { label: field, detail: [symbol(unit), stream].filter(Boolean).join(" · "),
          choose: () => show({ stream, field, others: [] }) };
      }
    }
    for (const [key, [stream, ...others]] of having) {
      const [field] = JSON.parse(key);
      if (!others.length || others.length >= COMPARED_MAX) continue;
      yield { label: field, detail: `compare ${others.length + 1} streams`,
        choose: () => show({ stream, field, others }) };
    }
    for (const { stream, condition, fields } of index.tags) {
      const tag = condition.join("=");
      if (!words.some(word => tag.toLowerCase().includes(word))) continue;
      for (const field of fields) {
        yield { label: `${field}, ${tag}`, detail: stream,
          choose: () => show({ stream, field, others: [] }, condition) };
      }
    }
  }
  return {
    choices: matching(all(), words),
    note: catalog.truncated ? "There are too many streams to search them all." : index.note,
  };
}

// `typed` is the text as the user wrote it.
export function findFilters(index: SeriesIndex, words: string[], typed: string,
  byTag: (condition: Condition) => void, byNode: (node: string) => void): Offer {
  const tags = new Map(index.tags.map(({ condition }) => [JSON.stringify(condition), condition]));
  const choices = matching([
    ...[...tags.values()]
      .map(each => ({ label: each.join("="), detail: "tag", choose: () => byTag(each) })),
    ...index.nodes.map(node =>
      ({ label: nameOf(node), detail: "device", choose: () => byNode(node) })),
  ], words);
  // The index lacks the series of which only summaries are left, and those without a tag.
  const [, key, value] = /^([^=]+)=(.*)$/.exec(typed.trim()) ?? [];
  if (key && !tags.has(JSON.stringify([key, value]))) {
    choices.push({ label: `${key}=${value || "(none)"}`, detail: "as typed",
      choose: () => byTag([key, value]) });
  }
  return { choices, note: index.note };
}
