// Dashboards: named pages of pinned charts, values and results of queries.
import { session, sql } from "../api";
import { mayBeCorrected } from "../chart_query";
import { allLabels, changesLabels, loadGroups } from "../device_groups";
import { ask, field, notify } from "../dialog";
import { button, fill, h, muted, placeholder, toggle, update } from "../dom";
import { now } from "../fleet";
import { DAY, SECOND, count, moment } from "../format";
import { usesRange } from "../formula";
import { Page } from "../page";
import { panelOf } from "./dashboard_panels";
import { Pinned, addressOf, allPinned, dashboardChoice, endOf, store, viewChoice } from "./pin";
import { TimeWindow } from "./time_window";
import "./dashboards.css";

const PANELS_SHOWN = 48;
const namesOf = (all: Pinned[]) => [...new Set(all.map(each => each.dashboard))];

async function remove(panels: Pinned[], what: string) {
  await sql("DELETE FROM fleet_dashboards WHERE id IN (SELECT value FROM json_each(?))",
    JSON.stringify(panels.map(each => each.id)));
  notify(`${what} is removed for everybody.`, () => store(panels));
}

// Moves a panel by one place. Numbering all panels anew also separates those of equal position.
function move(panels: Pinned[], id: string, step: number) {
  const ids = panels.map(each => each.id), from = ids.indexOf(id);
  ids.splice(Math.max(0, from + step), 0, ...ids.splice(from, 1));
  return sql(`UPDATE fleet_dashboards
    SET position = (SELECT key FROM json_each(?1) WHERE value = fleet_dashboards.id)
    WHERE id IN (SELECT value FROM json_each(?1))`, JSON.stringify(ids));
}

function editPanel(panel: Pinned, all: Pinned[]) {
  const title = h("input", { value: panel.title, maxlength: 200 }), view = viewChoice(panel);
  const name = dashboardChoice(namesOf(all), panel.dashboard);
  const wide = h("input", { type: "checkbox", checked: panel.wide > 0 });
  ask({
    title: "Edit the panel", action: "Save", subject: panel.id,
    body: [field("Title", title), view.elements, name.element,
      h("label", { class: "row" }, wide, "Twice as wide")],
    submit: async () => {
      const dashboard = name.input.value.trim(), { kind, query } = view.chosen();
      const { changed } = await sql(`UPDATE fleet_dashboards
        SET (title, kind, query, wide, dashboard, position) = (?, ?, ?, ?, ?, ?) WHERE id = ?`,
      title.value, kind, query, Number(wide.checked), dashboard,
      dashboard === panel.dashboard ? panel.position : endOf(all, dashboard), panel.id);
      if (!changed && !(await allPinned()).some(each => each.id === panel.id)) {
        throw new Error("Somebody has removed this panel meanwhile.");
      }
    },
  });
}

function editDashboard(name: string, all: Pinned[]) {
  const input = h("input", { value: name, required: true, pattern: ".*\\S.*", maxlength: 80 });
  const panels = all.filter(each => each.dashboard === name);
  const discard = (): unknown => ask({
    title: `Delete ${name}?`, action: "Delete the dashboard", danger: true,
    body: h("p", {}, `This removes ${count(panels.length, "panel")} for everybody. The readings stay.`),
    submit: async () => {
      await remove(panels, name);
      location.hash = "#/dashboards";
      editor.close();
    },
  });
  const editor = ask({
    title: "Rename the dashboard", action: "Save",
    body: field("Name", input, "The name of another dashboard joins the two."),
    aside: button("Delete", discard, { class: "danger" }),
    submit: async () => {
      await sql("UPDATE fleet_dashboards SET dashboard = ? WHERE dashboard = ?", input.value.trim(), name);
      location.hash = addressOf(input.value.trim());
    },
  });
}

// Returns whether a label can select the devices of a panel. A query decides for itself, and so
// does a panel that names devices or labels.
const followsLabel = ({ kind, query }: Pinned) =>
  !kind.startsWith("sql") && !["node", "label"].some(name => new URLSearchParams(query).has(name));

const forLabel = (panel: Pinned, label: string) => (label && followsLabel(panel)
  ? { ...panel, query: `${panel.query}&${new URLSearchParams({ label })}` } : panel);

// Returns the number of columns with which `amount` panels come closest to a shape of 3 to 2.
const columnsFor = (amount: number) => Math.min(amount,
  Math.max(1, Math.round(Math.sqrt(amount * innerWidth / innerHeight * 2 / 3))));

export function dashboards(page: Page) {
  const title = h("h1"), tabs = h("nav", { class: "row tabs", "aria-label": "Dashboards" });
  const actions = h("div", { class: "row" }), times = h("div", { class: "row dashboard-times" });
  const grid = h("div", { class: "dashboard" }), rest = h("section");
  const cells = new Map<string, { element: HTMLElement; tools: HTMLElement; life: Page }>();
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

  function toolsOf({ id, title: caption }: Pinned, index: number, amount: number) {
    const label = caption || "the panel", present = () => all.find(each => each.id === id)!;
    const mover = (sign: string, word: string, step: number) =>
      button(sign, change(() => move(panels(), id, step)), { "aria-label": `Move ${label} ${word}`,
        "aria-disabled": !(index + step >= 0 && index + step < amount) && "true" });
    return [mover("←", "earlier", -1), mover("→", "later", 1),
      button("Edit", () => editPanel(present(), all), { "aria-label": `Edit ${label}` }),
      button("Remove", change(() => remove([present()], caption || "The panel")),
        { class: "danger", "aria-label": `Remove ${label}` })];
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
      if (!cells.has(keys[index])) {
        const life = new Page("", page.params), tools = h("div", { class: "row dashboard-tools" });
        cells.set(keys[index], { life, tools, element: h("div", {}, tools, panelOf(life, panel, window)) });
      }
      const { element, tools } = cells.get(keys[index])!;
      element.dataset.columns = String((panel.kind === "value" ? 1 : 2) * (panel.wide ? 2 : 1));
      if (grid.children[index] !== element) grid.insertBefore(element, grid.children[index] ?? null);
      if (element.contains(focused)) focused.focus();  // moving an element takes its focus
      update(tools,
        label && !followsLabel(all.find(each => each.id === panel.id)!) &&
          muted(`This panel does not follow the label ${label}.`),
        editing && toolsOf(panel, index, shown.length));
    });
    grid.style.setProperty("--columns", String(columnsFor(shown.length)));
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
    update(actions, wall ? [h("time", {}, moment(now()).slice(0, -3)), button("Leave", () => setWall(false))]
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
    [all] = await Promise.all([allPinned(), loadGroups()]);
    if (page.signal.aborted) return;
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
