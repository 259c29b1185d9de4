// The table of all nodes. It paints from the status at once, and adds the other columns later.
import { hasCells } from "../device_groups";
import { Child, badge, button, fill, h, heading, muted, placeholder, toggle, update } from "../dom";
import {
  CONDITIONS, Condition, Member, isAlone, isInFleet, linkTo, members, nameOf, status,
} from "../fleet";
import { SECOND, number } from "../format";
import { Page } from "../page";
import { inOrder } from "../tags";
import { resultsPanel, runCommand } from "./device_commands";
import {
  Device, addressesOf, diskOf, labelsOf, lagText, lastSeen, linkText, loadDevices, mayOrder, size,
  takesOrders,
} from "./device_data";
import { changeLabels, labelLinks } from "./device_labels";
import { changeSetting } from "./device_settings";
import "./devices.css";
import { addInput } from "./input_dialog";
import { addDeviceLink, refusedDevices } from "./membership";

const PAGE_ROWS = 50;
const URGENCY: Condition[] = ["offline", "trouble", "behind", "remote", "ok", "revoked"];

// Pads numbers, so that "a2" sorts before "a10". A collator is too slow for 10,000 names.
const natural = (text?: string | null) =>
  text?.toLowerCase().replace(/\d+/g, digits => digits.padStart(20, "0")) || undefined;

type Key = string | number | undefined;
interface Column {
  title: string;
  show: (member: Member, device?: Device) => Child;
  key: (member: Member, device?: Device) => Key;  // rows without a key come last
  descending?: boolean;  // the first click puts the largest value first
  fleetOnly?: boolean;
  numeric?: boolean;
}

const COLUMNS = new Map(Object.entries<Column>({
  name: { title: "Name", key: ({ name }) => natural(name),
    show: ({ id, role }, device) => [linkTo(id), isAlone() ? id === status.self && muted(" this machine")
      : role !== "agent" && muted(` (${role})`), labelLinks(labelsOf(device)),
    device?.addresses && h("div", { class: "muted" }, addressesOf(device).join(", "))] },
  state: { title: "State", key: ({ condition }) => URGENCY.indexOf(condition),
    show: ({ condition }) => badge(condition, CONDITIONS[condition]) },
  cell: { title: "Cell", fleetOnly: true, key: ({ cell }) => natural(cell),
    show: ({ cell }) => cell },
  seen: { title: "Last seen", fleetOnly: true, key: (_, device) => device?.last_seen_us,
    show: (_, device) => device && lastSeen(device) },
  lag: { title: "Lag", fleetOnly: true, descending: true, key: ({ lag }) => lag,
    show: (member, device) => (!member.lag ? muted(lagText(member, device).replace(/ (s|min|h)\w+$/, " $1"))
      : h("span", { title: lagText(member, device) }, lagText(member))) },
  version: { title: "Version", key: (_, device) => natural(device?.version),
    show: (_, device) => device?.version && h("span", { title: device.version }, device.version) },
  used: { title: "Disk used", numeric: true, descending: true,
    key: (_, device) => diskOf(device)?.used,
    show: (_, device) => diskOf(device) && size(diskOf(device)!.used) },
  free: { title: "Disk free", numeric: true, key: (_, device) => diskOf(device)?.free,
    show: (_, device) => diskOf(device) && size(diskOf(device)!.free) },
  link: { title: "Link usage", fleetOnly: true, numeric: true, descending: true,
    key: (_, device) => device?.link_forecast_bytes ?? device?.link_bytes ?? undefined,
    show: (_, device) => device && linkText(device) },
}));

function compare(a: Key, b: Key, sign: number) {
  if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
  return a < b ? -sign : a > b ? sign : 0;
}

class DeviceTable {
  private readonly columns = [...COLUMNS].filter(([name, column]) =>
    (!column.fleetOnly || !isAlone()) && (name !== "cell" || hasCells()));
  private readonly selects = mayOrder() && isInFleet();
  private readonly search = h("input", { type: "search", placeholder: "Find a device",
    "aria-label": "Find a device", oninput: () => this.filter() });
  private readonly cell = h("select", { "aria-label": "Cell", onchange: () => this.filter() });
  private readonly order: HTMLSelectElement = h("select",
    { "aria-label": "Sort by", class: "devices-order",
      onchange: () => this.sortBy(this.order.value) });
  private readonly states = h("div", { class: "row", role: "group", "aria-label": "State" });
  private readonly all: HTMLInputElement = h("input", { type: "checkbox",
    "aria-label": "Select this page", onchange: () => this.select(this.shown, this.all.checked) });
  private readonly head = h("tr");
  private readonly body = h("tbody");
  private readonly card = h("div", { class: "card scroll devices-table" },
    h("table", { "aria-label": "Devices" }, h("thead", {}, this.head), this.body));
  private readonly empty = h("div");
  private readonly footer = h("div", { class: "row spread" });
  private readonly actions = h("div", { class: "card row spread devices-actions", hidden: true });

  private details?: Map<string, Device>;
  private state: string;
  private sort: string;  // the name of a column; "-" before it reverses the usual direction
  private first: number;  // the index of the first row on the page
  // Each row keeps the key that it had at the last sort, so live values do not move it.
  private keys = new Map<string, Key>();
  private sorted: string[] = [];
  private found: string[] = [];
  private shown: string[] = [];
  private rows = new Map<string, HTMLTableRowElement>();
  private readonly selected = new Set<string>();
  private readonly commands: string[];
  private readonly results;

  constructor(private readonly page: Page) {
    const { params } = page;
    this.search.value = params.get("q") ?? "";
    this.state = params.get("state") ?? "";
    const sort = params.get("sort") ?? "";
    this.sort = COLUMNS.has(sort.replace("-", "")) ? sort : "name";
    this.first = Math.max(0, (parseInt(params.get("page") ?? "") || 1) - 1) * PAGE_ROWS;
    this.commands = params.getAll("command");
    this.results = resultsPanel(page, this.commands, () => this.showResults([]));
    this.showCells(params.get("cell") ?? "");
    fill(this.head, this.selects && h("td", { class: "pick" }, this.all),
      this.columns.map(([name, { title, numeric }]) =>
        h("th", { scope: "col", class: numeric && "numeric", "data-column": name },
          button(title, () => this.sortBy(this.sort === name ? `-${name}` : name)))));
    fill(this.order, this.columns.flatMap(([name, { title }]) => [
      h("option", { value: name }, `By ${title.toLowerCase()}`),
      h("option", { value: `-${name}` }, `By ${title.toLowerCase()}, reversed`)]));
    fill(page.root,
      heading("Devices", addDeviceLink()), refusedDevices(page),
      this.results.element,
      h("section", {},
        h("div", { class: "row spread devices-filters" },
          h("div", { class: "row" }, this.search, this.cell, this.order), this.states),
        this.card, this.empty, this.footer, this.actions));
    this.arrange();

    const load = page.task(async () => {
      const first = !this.details;
      this.details = await loadDevices();
      if (!first) return this.follow();
      if (this.column !== COLUMNS.get("name")) this.keys.clear();
      this.arrange();
    }, 2 * SECOND);
    page.on("nodes", ({ nodes }) => {
      this.follow();
      if (nodes.length) load.soon();
    });
    page.on("tables", tables => tables.includes("fleet_labels") && load.soon());
    page.every(10 * SECOND, load.soon);
    this.card.onpointerleave = () => this.follow();
  }

  private get column() {
    return COLUMNS.get(this.sort.replace("-", ""))!;
  }

  private get sign() {
    return this.sort.startsWith("-") === Boolean(this.column.descending) ? 1 : -1;
  }

  private keyOf(id: string) {
    return this.column.key(members.get(id)!, this.details?.get(id));
  }

  private remember() {
    this.page.remember([["q", this.search.value], ["state", this.state], ["cell", this.cell.value],
      ["sort", this.sort === "name" ? "" : this.sort],
      ["page", this.first ? String(this.first / PAGE_ROWS + 1) : ""],
      ...this.commands.map(id => ["command", id])].filter(([, value]) => value));
  }

  private turnTo(first: number) {
    this.first = first;
    this.arrange();
    this.remember();
  }

  private filter() {
    this.turnTo(0);
  }

  private sortBy(sort: string) {
    this.sort = sort;
    this.keys.clear();
    this.turnTo(0);
  }

  // Follows a change in the fleet. No row comes or goes while the user points at the table.
  private follow() {
    const held = matchMedia("(hover: hover)").matches && this.card.matches(":hover");
    if (held && this.found.every(id => members.has(id))) this.draw();
    else this.arrange();
  }

  // Decides which rows the page has, and in which order.
  private arrange() {
    if (this.keys.size !== members.size || this.sorted.some(id => !members.has(id))) {
      const before = this.keys, { sign } = this;
      this.keys = new Map([...members.keys()].map(id => [id, before.get(id) ?? this.keyOf(id)]));
      this.sorted = [...this.keys].map(([id, key]) => ({ id, key, name: natural(nameOf(id)) }))
        .sort((a, b) => compare(a.key, b.key, sign) || compare(a.name, b.name, 1))
        .map(({ id }) => id);
      this.showCells(this.cell.value);
    }
    const words = this.search.value.toLowerCase().split(" ").filter(Boolean);
    const cell = this.cell.value;
    const matching = !cell && !words.length ? this.sorted : this.sorted.filter(id => {
      const member = members.get(id)!, device = this.details?.get(id);
      const text = `${member.name} ${device?.class ?? ""} ${device?.version ?? ""}`.toLowerCase();
      const labels = labelsOf(device).map(label => label.toLowerCase());
      return (!cell || member.cell === cell) && words.every(word => text.includes(word) ||
        labels.includes(word.replace(/^label:/, "")) || (word.length >= 8 && id.startsWith(word)));
    });
    this.showStates(matching);
    this.found = matching.filter(id => !this.state || members.get(id)!.condition === this.state);
    const pages = Math.max(1, Math.ceil(this.found.length / PAGE_ROWS));
    this.first = Math.min(this.first, (pages - 1) * PAGE_ROWS);
    const shown = this.found.slice(this.first, this.first + PAGE_ROWS);
    if (shown.join() !== this.shown.join()) {
      this.shown = shown;
      this.rows = new Map(shown.map(id => [id, this.rows.get(id) ?? this.newRow(id)]));
      fill(this.body, [...this.rows.values()]);
    }
    this.draw();
  }

  private showCells(chosen: string) {
    const cells = new Set([chosen, ...[...members.values()].map(({ cell }) => cell)]);
    cells.delete("");
    this.cell.hidden = isAlone() || (cells.size < 2 && !chosen);
    update(this.cell, !this.cell.hidden && ["", ...[...cells].sort(inOrder)]
      .map(cell => h("option", { value: cell }, cell || "All cells")));
    this.cell.value = chosen;
  }

  private showStates(ids: string[]) {
    const counts = new Map<string, number>();
    for (const id of ids) {
      const { condition } = members.get(id)!;
      counts.set(condition, (counts.get(condition) ?? 0) + 1);
    }
    const choice = (state: string, label: string, amount = 0) =>
      toggle([label, " ", muted(number(amount))], this.state === state, () => {
        this.state = this.state === state ? "" : state;
        this.filter();
      });
    update(this.states, members.size > 1 && [choice("", "All", ids.length),
      URGENCY.filter(state => counts.has(state) || state === this.state)
        .map(state => choice(state, CONDITIONS[state], counts.get(state)))]);
  }

  private newRow(id: string) {
    const member = members.get(id)!;
    return h("tr", {},
      this.selects && h("td", { class: "pick" }, takesOrders(member) && h("input", {
        type: "checkbox", "aria-label": `Select ${member.name}`,
        onchange: () => this.select([id], !this.selected.has(id)),
      })),
      this.columns.map(([name, { title, numeric }]) =>
        h("td", { class: numeric && "numeric", "data-column": name, "data-label": title })));
  }

  // Writes the present values into the rows, and leaves the rows where they are.
  private draw() {
    for (const [id, row] of this.rows) {
      const cells = row.querySelectorAll("[data-column]");
      this.columns.forEach(([, { show }], index) =>
        update(cells[index], show(members.get(id)!, this.details?.get(id))));
    }
    for (const cell of this.head.querySelectorAll("th")) {
      if (COLUMNS.get(cell.dataset.column!) !== this.column) cell.removeAttribute("aria-sort");
      else cell.setAttribute("aria-sort", this.sign > 0 ? "ascending" : "descending");
    }
    this.order.value = this.sort;
    this.card.hidden = !this.found.length;
    update(this.empty,
      !this.found.length && placeholder("No device matches", "Change the text or the filters."));
    this.showFooter();
    this.showSelection();
  }

  private showFooter() {
    const { first, found, shown, sign } = this;
    const keys = this.column === COLUMNS.get("name") ? [] : found.map(id => this.keyOf(id));
    const outdated = keys.some((key, at) => at > 0 && compare(keys[at - 1], key, sign) > 0);
    const turn = (label: string, step: number, disabled: boolean) =>
      button(label, () => {
        this.turnTo(this.first + step * PAGE_ROWS);
        this.card.scrollIntoView({ block: "nearest" });
      }, { disabled });
    update(this.footer,
      h("div", { class: "row" },
        found.length > PAGE_ROWS && muted(
          `${number(first + 1)} to ${number(first + shown.length)} of ${number(found.length)}`),
        outdated && button("Sort again", () => this.sortBy(this.sort))),
      found.length > PAGE_ROWS && h("div", { class: "joined" },
        turn("Previous", -1, !first), turn("Next", 1, first + PAGE_ROWS >= found.length)));
  }

  private selectable(ids: string[]) {
    return ids.filter(id => takesOrders(members.get(id)!));
  }

  private select(ids: string[], on: boolean) {
    for (const id of on ? this.selectable(ids) : ids) this.selected[on ? "add" : "delete"](id);
    this.showSelection();
  }

  private showSelection() {
    const { selected, page } = this;
    for (const id of selected) {
      if (!members.has(id) || !takesOrders(members.get(id)!)) selected.delete(id);
    }
    for (const [id, row] of this.rows) {
      const box = row.querySelector("input");
      if (box) box.checked = selected.has(id);
      row.classList.toggle("selected", selected.has(id));
    }
    const onPage = this.selectable(this.shown), matching = this.selectable(this.found);
    this.all.checked = onPage.length > 0 && onPage.every(id => selected.has(id));
    this.all.indeterminate = !this.all.checked && onPage.some(id => selected.has(id));
    const inFilter = matching.filter(id => selected.has(id)).length;
    this.actions.hidden = !selected.size;
    update(this.actions, selected.size > 0 && [
      h("div", { class: "row" }, h("b", {}, `${number(selected.size)} selected`),
        inFilter < selected.size && muted(`${number(selected.size - inFilter)} outside the filter`),
        inFilter < matching.length && button(`Select all ${number(matching.length)} that match`,
          () => this.select(this.found, true)),
        button("×", () => this.select([...selected], false),
          { "aria-label": "Clear the selection" })),
      h("div", { class: "row" },
        button("Labels", () => page.attempt("action", () => changeLabels([...selected]))),
        button("Add a sensor", () => page.attempt("action", () => addInput([...selected]))),
        button("Change a setting",
          () => page.attempt("action", () => changeSetting([...selected]))),
        button("Run a command", () => page.attempt("action", () => this.run()),
          { class: "primary" })),
    ]);
  }

  private run() {
    const ids: string[] = [];
    return runCommand([...this.selected], id => {
      ids.push(id);
      this.showResults(ids);
      scrollTo(0, 0);
    });
  }

  private showResults(ids: string[]) {
    this.commands.splice(0, Infinity, ...ids);
    this.results.show();
    this.remember();
  }
}

export function devices(page: Page) {
  new DeviceTable(page);
}
