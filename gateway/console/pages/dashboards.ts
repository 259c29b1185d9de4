// Dashboards: named pages of pinned charts, values and results of queries.
import { session } from "../api";
import { mayBeCorrected } from "../chart_query";
import { allLabels, changesLabels, loadGroups } from "../device_groups";
import { button, fill, h, muted, placeholder, toggle, update } from "../dom";
import { now } from "../fleet";
import { DAY, SECOND, moment } from "../format";
import { usesRange } from "../formula";
import { Page } from "../page";
import { editDashboard, editPanel, move, remove } from "./dashboard_edits";
import { Size, arrange, arrangeOnWall } from "./dashboard_layout";
import { panelOf } from "./dashboard_panels";
import { Pinned, addressOf, allPinned, namesOf } from "./pin";
import { TimeWindow } from "./time_window";
import "./dashboards.css";

const PANELS_SHOWN = 48;
const COLUMN_WIDTH_MIN = 225;  // in pixels, with the gap; phones get two narrower columns
const WALL_COLUMN_WIDTH_MIN = 145;

// Returns whether a label can select the devices of a panel. A query decides for itself, and so
// does a panel that names devices or labels.
const followsLabel = ({ kind, query }: Pinned) =>
  !kind.startsWith("sql") && !["node", "label"].some(name => new URLSearchParams(query).has(name));

const forLabel = (panel: Pinned, label: string) => (label && followsLabel(panel)
  ? { ...panel, query: `${panel.query}&${new URLSearchParams({ label })}` } : panel);

// A panel on the page. It tells its `suggested` title and its `series` once it has loaded.
interface Cell { element: HTMLElement; tools: HTMLElement; life: Page; suggested: string; series: number }

function sizeOf({ kind, wide }: Pinned, { series }: Cell): Size {
  const isTile = kind === "value", width = !isTile ? 2 : series < 2 ? 1 : series < 10 ? 2 : 5;
  return { width: width * (wide ? 2 : 1), tall: !isTile || series > 3 };
}

export function dashboards(page: Page) {
  const title = h("h1"), tabs = h("nav", { class: "row tabs", "aria-label": "Dashboards" });
  const actions = h("div", { class: "row" }), times = h("div", { class: "row dashboard-times" });
  const grid = h("div", { class: "dashboard" }), rest = h("section");
  const cells = new Map<string, Cell>();
  let name = page.params.get("name") ?? "", all: Pinned[] = [];
  let label = page.params.get("label") ?? "";
  const labels: HTMLSelectElement = h("select", { "aria-label": "Label", hidden: true, onchange() {
    label = labels.value;
    remember();
    show();
  } });
  let editing = false, wall = page.params.has("wall");
  let awake: Promise<{ release(): void } | undefined> | undefined;

  const window = new TimeWindow(new URLSearchParams(
    [...page.params, ["span", localStorage.getItem("dashboard span") ?? String(DAY)]]), () => {
    if (window.live) localStorage.setItem("dashboard span", String(window.span));
    remember();
    show();
  });
  const remember = () => page.remember([["name", name], ...label ? [["label", label]] : [],
    ...window.params, ...(wall ? [["wall", ""]] : [])]);
  const change = (work: () => Promise<unknown>) => () =>
    page.attempt("change", () => work().finally(load.now));
  const panels = () => all.filter(each => each.dashboard === name);

  // Browsers may refuse a full screen or a wake lock. The wall works without them.
  function showWall(on: boolean) {
    wall = on;
    document.body.classList.toggle("wall", on);
    awake?.then(lock => lock?.release());
    awake = on ? (navigator as any).wakeLock?.request("screen").catch(() => {}) : undefined;
    if (!on && document.fullscreenElement) document.exitFullscreen();
  }

  function setWall(on: boolean) {
    editing = false;
    showWall(on);
    if (on) document.documentElement.requestFullscreen?.().catch(() => {});
    remember();
    show();
    actions.querySelector<HTMLElement>("button:last-child")?.focus();
  }

  function toolsOf({ id, title: caption }: Pinned, { suggested }: Cell) {
    const named = caption || suggested, label = named || "the panel";
    const present = () => all.find(each => each.id === id)!;
    const neighbour = (step: number): Pinned | undefined => panels()[panels().indexOf(present()) + step];
    const mover = (sign: string, word: string, step: number) =>
      button(sign, change(async () => neighbour(step) && move(present(), neighbour(step)!, step)),
        { "aria-label": `Move ${label} ${word}`, "aria-disabled": !neighbour(step) && "true" });
    return [mover("←", "earlier", -1), mover("→", "later", 1),
      button("Edit", () => editPanel(present(), all, suggested), { "aria-label": `Edit ${label}` }),
      button("Remove", change(() => remove([present()], named || "The panel")),
        { class: "danger", "aria-label": `Remove ${label}` })];
  }

  function cellOf(panel: Pinned) {
    const life = new Page("", page.params), tools = h("div", { class: "row dashboard-tools" });
    const cell: Cell = { life, tools, suggested: "", series: 0,
      element: h("div", {}, tools, panelOf(life, panel, window, (suggested, series) => {
        if (suggested === cell.suggested && series === cell.series) return;
        Object.assign(cell, { suggested, series });
        show();
      })) };
    return cell;
  }

  function place(shown: Cell[], sizes: Size[]) {
    const columns = Math.max(2, Math.floor(grid.clientWidth / (wall ? WALL_COLUMN_WIDTH_MIN : COLUMN_WIDTH_MIN)));
    const places = wall ? arrangeOnWall(sizes, innerWidth / innerHeight, columns)
      : arrange(sizes, Math.min(5, columns));
    places.forEach(({ row, rows, left, width }, index) => Object.assign(shown[index].element.style,
      { gridRow: `${row + 1} / span ${rows}`, marginLeft: `${100 * left}%`, width: `${100 * width}%` }));
  }

  // Keeps the panels that have not changed, so that they need not load again.
  function showPanels(shown: Pinned[]) {
    const keyOf = ({ id, kind, title: caption, query }: Pinned) => JSON.stringify([id, kind, caption, query]);
    const focused = document.activeElement as HTMLElement, keys = shown.map(keyOf);
    for (const [key, { element, life }] of cells) {
      if (keys.includes(key)) continue;
      life.leave();
      element.remove();
      cells.delete(key);
    }
    shown.forEach((panel, index) => {
      if (!cells.has(keys[index])) cells.set(keys[index], cellOf(panel));
      const cell = cells.get(keys[index])!, { element, tools } = cell;
      if (grid.children[index] !== element) grid.insertBefore(element, grid.children[index] ?? null);
      if (element.contains(focused)) focused.focus();  // moving an element takes its focus
      update(tools,
        label && !followsLabel(all.find(each => each.id === panel.id)!) &&
          muted(`This panel does not follow the label ${label}.`),
        editing && toolsOf(panel, cell));
    });
    const ordered = keys.map(key => cells.get(key)!);
    place(ordered, shown.map((panel, index) => sizeOf(panel, ordered[index])));
  }

  function show() {
    const own = panels(), names = namesOf(all);
    update(title, own.length ? [name, label && muted(` label ${label}`)] : "Dashboards");
    const offered = new Set(["", ...allLabels(), label]);
    labels.hidden = wall || offered.size < 2 || !own.some(followsLabel);
    update(labels, [...offered].map(value =>
      h("option", { value }, value ? `Label ${value}` : "All devices")));
    labels.value = label;
    tabs.hidden = names.length < (own.length ? 2 : 1);
    update(tabs, names.map(each =>
      h("a", { href: addressOf(each), "aria-current": each === name && "page" }, each)));
    const follows = ({ kind, query }: Pinned) =>
      (kind.startsWith("sql") ? usesRange(query)
        : kind === "chart" && !new URLSearchParams(query).has("span"));
    update(times, own.some(follows) && window.controls());
    update(actions, wall ? [h("time", { class: "wall-clock" }, moment(now()).slice(0, -3)), button("Leave", () => setWall(false))]
      : own.length > 0 && [
        editing && button("Rename or delete", () => editDashboard(name, all)),
        session.may_write && toggle("Arrange", editing, () => {
          editing = !editing;
          show();
        }),
        button("Wall screen", () => setWall(true))]);
    showPanels(own.slice(0, PANELS_SHOWN)
      .map(panel => forLabel({ ...panel, query: panel.present ?? panel.query }, label)));
    update(rest, own.length > PANELS_SHOWN &&
      placeholder(`A dashboard shows ${PANELS_SHOWN} panels`, `This one has ${own.length}.`),
    !own.length && placeholder(name ? `There is no dashboard ${name}` : "No dashboards yet",
      `${session.may_write ? "Press" : "An operator can press"} Pin on a chart in Explore, ` +
      "or on a result in SQL."));
  }

  const load = page.task(async () => {
    const former = panels().map(each => each.id);
    [all] = await Promise.all([allPinned(), loadGroups()]);
    if (page.signal.aborted) return;
    // If somebody renames the dashboard, a wall screen must not go blank.
    const moved = !panels().length && all.find(each => former.includes(each.id));
    if (moved) {
      name = moved.dashboard;
      remember();
    }
    const last = localStorage.getItem("dashboard") ?? "";
    name ||= namesOf(all).includes(last) ? last : all[0]?.dashboard ?? "";
    if (panels().length) localStorage.setItem("dashboard", name);
    show();
  });

  fill(page.root, h("div", { class: "row spread" }, title, h("div", { class: "row" }, labels, actions)),
    tabs, times, grid, rest);
  update(title, name || "Dashboards");
  showWall(wall);
  const { signal } = page;
  addEventListener("keydown", event => wall && event.key === "Escape" && setWall(false), { signal });
  addEventListener("resize", show, { signal });
  page.every(10 * SECOND, () => wall && show());
  page.on("tables", tables =>
    (mayBeCorrected(tables) || changesLabels(tables) || tables.includes("fleet_dashboards")) &&
      load.soon());
  signal.addEventListener("abort", () => {
    showWall(false);
    showPanels([]);
  });
}
