import { anySql } from "../api";
import { h, muted, toggle, update } from "../dom";
import { Source, idOf } from "../series";
import { Condition, inOrder, meets, namingKeys, parseTags, tagsText } from "../tags";

export interface Named extends Source { label: string }  // the label names the tags
interface Listed extends Named { fields: string[] }

// Lets the user filter and group the series of some streams by their tags.
export class TagPicker {
  readonly filters = h("div", { class: "row", role: "group", "aria-label": "Filter" });
  readonly groups = h("div", { class: "row", role: "group", "aria-label": "Group by" });
  truncated = false;  // a stream has more series than we can list
  private where: Condition[];
  private group: string[];
  private streams = new Map<string, { keys: string[]; series: Listed[] }>();  // those with tags

  constructor(params: URLSearchParams, private onChange: () => void) {
    this.where = [...params].filter(([name]) => name.startsWith("tag."))
      .map(([name, value]) => [name.slice("tag.".length), value]);
    this.group = params.getAll("group");
  }

  get params() {
    return [...this.where.map(([key, value]) => [`tag.${key}`, value]),
      ...this.group.map(key => ["group", key])];
  }

  get keys() {
    return [...new Set([...this.streams.values()].flatMap(({ keys }) => keys))].sort();
  }

  reset() {
    this.where = [];
    this.group = [];
  }

  // Lists the series of streams. `tagged` has the keys that each stream declares now.
  async load(tagged: [stream: string, keys: string[]][]) {
    const streams: typeof this.streams = new Map();
    let cut = false;
    for (const [stream, declared] of tagged) {
      const { rows, truncated } = await anySql<string[]>(
        "SELECT node, tags, json_group_array(field) FROM latest(?) GROUP BY 1, 2", [stream]);
      const all = rows.map(row => parseTags(row[1])), naming = namingKeys(all);
      const series = rows.map(([node, , fields], index) => (
        { node, tags: all[index], label: tagsText(all[index], naming), fields: JSON.parse(fields) }));
      streams.set(stream, { keys: [...new Set([...declared, ...all.flatMap(Object.keys)])], series });
      cut ||= truncated;
    }
    this.streams = streams;
    this.truncated = cut;
    this.show();
  }

  // Returns the filter and the grouping for a stream, and the lines that they give. Returns nothing
  // for a stream without tags.
  select(stream: string, fields: string[], nodes: string[]) {
    const known = this.streams.get(stream);
    if (!known) return undefined;
    const where = this.where.filter(([key]) => known.keys.includes(key));
    const group = this.group.filter(key => known.keys.includes(key));
    const lines = new Map<string, Named>();
    for (const series of known.series) {
      if (nodes.length && !nodes.includes(series.node)) continue;
      if (!meets(series.tags, where) || !series.fields.some(name => fields.includes(name))) continue;
      const shared = Object.entries(series.tags).filter(([key]) => group.includes(key));
      const tags = Object.assign(parseTags("{}"), Object.fromEntries(shared));
      const line = group.length ? { node: "", tags, label: tagsText(tags) } : series;
      lines.set(idOf(line), line);
    }
    const sorted = [...lines.values()].sort((a, b) => inOrder(a.label, b.label));
    return { where, group, keys: group.length ? group : known.keys, lines: sorted };
  }

  private change(where: Condition[], group: string[]) {
    this.where = where;
    this.group = group;
    this.show();
    this.onChange();
  }

  private menu(key: string) {
    const all = [...this.streams.values()].flatMap(({ series }) => series);
    const values = [...new Set(all.map(({ tags }) => tags[key] ?? ""))].sort(inOrder)
      .filter(value => !this.where.some(each => each[0] === key && each[1] === value));
    const onchange = ({ target }: { target: HTMLSelectElement }) =>
      this.change([...this.where, [key, target.value]], this.group);
    return h("select", { "aria-label": `Filter by ${key}`, onchange },
      h("option", { disabled: true, selected: true }, key),
      values.map(value => h("option", { value }, value || "(none)")));
  }

  private show() {
    const without = (key: string, value: string) =>
      this.where.filter(each => each[0] !== key || each[1] !== value);
    const { keys } = this;
    update(this.filters, keys.map(key => this.menu(key)),
      this.where.filter(([key]) => keys.includes(key)).map(([key, value]) =>
        toggle(`${key}=${value || "(none)"}`, true, () => this.change(without(key, value), this.group))),
      this.truncated && muted("The stream has too many series to list them all. SQL finds the others."));
    update(this.groups, keys.map(key => toggle(key, this.group.includes(key), () =>
      this.change(this.where, this.group.includes(key)
        ? this.group.filter(other => other !== key) : [...this.group, key]))));
  }
}
