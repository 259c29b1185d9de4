import { Field, isNumeric, isTag, sql, streams } from "../api";
import { LINES_MAX } from "../chart";
import { h, muted, toggle, update } from "../dom";
import { byName, nameOf } from "../fleet";
import { number } from "../format";
import { Selection } from "../series";
import { Condition, parseTags } from "../tags";
import { Named, TagPicker } from "./tag_picker";

// What to load of one stream, and the lines to draw. `total` also counts the lines that do not fit.
export interface Choice { selection: Selection; lines: Named[]; total: number }

const FIELDS_MAX = 12, FIELDS_AT_FIRST = 4, DEVICES_AT_FIRST = 6, DEVICES_OFFERED = 14;

// Adds or removes an item. The list keeps `min` items; when it is full, its first item goes.
function toggled(list: string[], item: string, min: number, max: number) {
  if (!list.includes(item)) return [...list, item].slice(-max);
  return list.length > min ? list.filter(other => other !== item) : list;
}

// Lets the user choose streams, and some of their fields, devices and series.
export class Picker {
  readonly element: HTMLElement;
  private wanted: Selection;  // the user's choice; a member is empty if nothing was chosen
  private streams = new Map<string, Field[]>();
  private stream = "";  // the stream whose devices are currently listed
  private devices: string[] = [];
  private compared: string[];  // other streams to draw in the same charts, matched by field name
  private writers = new Map<string, string[]>();  // the devices of each chosen stream
  private readonly tags: TagPicker;
  private readonly tagRows: HTMLElement[];
  private readonly comparisons = h("div", { class: "row", role: "group", "aria-label": "Compare" });
  private readonly streamMenu = h("select", { "aria-label": "Stream" });
  private readonly fieldList = h("div", { class: "row", role: "group", "aria-label": "Fields" });
  private readonly deviceList = h("div", { class: "row", role: "group", "aria-label": "Devices" });
  private readonly search = h("input",
    { type: "search", placeholder: "Find a device", "aria-label": "Find a device", hidden: true });

  // `onStream` is called when the user chooses other streams, and must then call load().
  constructor(params: URLSearchParams, private onChange: () => void,
    private onStream: () => void) {
    this.tags = new TagPicker(params, onChange);
    this.tagRows = [muted("Tags"), this.tags.filters, muted("Group by"), this.tags.groups];
    this.compared = params.getAll("with").slice(0, LINES_MAX - 1);
    this.wanted = {
      stream: params.get("stream") ?? "",
      fields: params.getAll("field").slice(0, FIELDS_MAX),
      nodes: params.getAll("node").slice(0, LINES_MAX),
    };
    this.streamMenu.onchange = () => {
      this.wanted = { ...this.wanted, stream: this.streamMenu.value, fields: [] };
      this.compared = [];
      this.tags.reset();
      onStream();
    };
    this.search.oninput = () => this.show();
    this.element = h("div", { class: "card picker" },
      muted("Stream"), h("div", { class: "row" }, this.streamMenu, this.comparisons),
      muted("Fields"), this.fieldList,
      muted("Devices"), h("div", { class: "row" }, this.search, this.deviceList));
  }

  // Returns the chosen fields, in the order of the stream.
  get fields() {
    const all = this.streams.get(this.stream) ?? [];
    const chosen = all.filter(field => this.wanted.fields.includes(field.name));
    return chosen.length ? chosen : all.slice(0, FIELDS_AT_FIRST);
  }

  private get tagged() {
    return this.tags.keys.length > 0;
  }

  // Series with tags come from all devices, unless the user chooses some.
  get selection(): Selection {
    const chosen = this.wanted.nodes.filter(node => this.devices.includes(node));
    return {
      stream: this.stream,
      fields: this.fields.map(field => field.name),
      nodes: chosen.length || this.tagged ? chosen : this.devices.slice(0, DEVICES_AT_FIRST),
    };
  }

  // Returns a choice for the chosen stream, and one for each stream that is compared with it.
  get choices(): Choice[] {
    const { fields: chosen, nodes } = this.selection;
    let room = LINES_MAX;
    return [...this.writers].flatMap(([stream, writers]) => {
      const fields = chosen.filter(name => this.streams.get(stream)?.some(field => field.name === name));
      const devices = nodes.filter(node => writers.includes(node));
      if (!fields.length || (nodes.length && !devices.length)) return [];
      const { where, group, keys, lines: all } = this.tags.select(stream, fields, nodes) ?? {
        where: [], group: [], keys: [],
        lines: (nodes.length ? devices : writers).map(node => ({ node, tags: parseTags("{}"), label: "" })),
      };
      const lines = all.slice(0, room), selection = { stream, fields, nodes: devices, where, group };
      room -= lines.length;
      if (lines.length < all.length) {
        // Ask only for the tags and devices of the lines that fit.
        if (!group.length) selection.nodes = [...new Set(lines.map(line => line.node))];
        selection.where = [...where.filter(([key]) => !keys.includes(key)), ...keys.flatMap(key =>
          [...new Set(lines.map(line => line.tags[key] ?? ""))].map((value): Condition => [key, value]))];
      }
      return [{ selection, lines, total: all.length }];
    });
  }

  get params() {
    const { stream, fields, nodes } = this.selection;
    return [["stream", stream], ...fields.map(field => ["field", field]),
      ...nodes.map(node => ["node", node]), ...this.compared.map(name => ["with", name]),
      ...this.tags.params];
  }

  // Asks the node which streams exist, and which devices write the chosen ones.
  async load() {
    const all = await streams();
    const found = new Map([...all]
      .map(([name, fields]) => [name, fields.filter(isNumeric)] as const)
      .filter(([, fields]) => fields.length));
    const stream = (this.wanted.stream ||= [...found.keys()][0] ?? "");
    const writers = new Map<string, string[]>();
    for (const name of [stream, ...this.compared]) {
      const { rows } = await sql<string[]>(
        "SELECT DISTINCT present_node(lower(hex(node))) FROM streams" +
        " WHERE present_stream(node, epoch, id) = ?", name);
      writers.set(name, rows.flat());
    }
    await this.tags.load([...writers.keys()]
      .map((name): [string, string[]] => [name, all.get(name)?.filter(isTag).map(tag => tag.name) ?? []])
      .filter(([, keys]) => keys.length));
    this.streams = found;
    this.stream = stream;
    this.devices = [...new Set([...writers.values()].flat())].sort(byName);
    this.writers = writers;
    this.element.hidden = !found.size;
    update(this.streamMenu, [...found.keys()].map(name => h("option", { value: name }, name)),
      all.truncated && h("option", { disabled: true }, "(too many streams to list)"));
    this.streamMenu.value = this.wanted.stream;
    this.show();
  }

  private choose(part: "fields" | "nodes", item: string, max: number) {
    const min = part === "nodes" && this.tagged ? 0 : 1;
    this.wanted[part] = toggled(this.selection[part], item, min, max);
    this.show();
    this.onChange();
  }

  private compare(stream: string) {
    const others = this.compared.filter(name => name !== stream);
    this.compared = this.compared.includes(stream) ? others
      : [...others, stream].slice(1 - LINES_MAX);
    this.onStream();
  }

  private show() {
    const { fields, nodes } = this.selection;
    const text = this.search.value.trim().toLowerCase();
    const found = this.devices.filter(node => nameOf(node).toLowerCase().includes(text));
    const offered = [...new Set([...nodes, ...found.slice(0, DEVICES_OFFERED)])].sort(byName);
    this.search.hidden = this.devices.length <= DEVICES_OFFERED && !text;
    const similar = [...this.streams].filter(([name, its]) =>
      name !== this.stream && its.some(field => fields.includes(field.name)));
    update(this.comparisons, similar.length > 0 && muted("compare with"),
      similar.map(([name]) =>
        toggle(name, this.compared.includes(name), () => this.compare(name))));
    update(this.fieldList, this.streams.get(this.stream)?.map(({ name }) =>
      toggle(name, fields.includes(name), () => this.choose("fields", name, FIELDS_MAX))));
    if (!this.tagged) this.tagRows.forEach(row => row.remove());
    else if (!this.tags.groups.parentNode) this.element.append(...this.tagRows);
    update(this.deviceList, this.tagged && !nodes.length && muted("All, or only"),
      offered.map(node => Object.assign(
        toggle([nameOf(node)],
          nodes.includes(node), () => this.choose("nodes", node, LINES_MAX)), { value: node })),
      found.length > DEVICES_OFFERED && muted(`of ${number(found.length)}`));
  }
}
