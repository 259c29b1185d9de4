// Changes dashboards. Each change writes only what the user has changed, and only where nobody else
// has changed that meanwhile. The same goes for its undo.
import { Refusal, records, sql } from "../api";
import { unlessChanged } from "../conflict";
import { ask, field, notify } from "../dialog";
import { button, h } from "../dom";
import { count } from "../format";
import {
  Pinned, addressOf, allPinned, dashboardChoice, endOf, namesOf, store, titleChoice, viewChoice,
} from "./pin";

const AMONG = "id IN (SELECT value FROM json_each(?))";
const idsOf = (panels: Pick<Pinned, "id">[]) => JSON.stringify(panels.map(each => each.id));

// Removes panels of one dashboard. The undo brings them back as they were last.
export async function remove(panels: Pinned[], what: string) {
  const removed = records<Pinned>(await sql(`DELETE FROM fleet_dashboards WHERE ${AMONG} AND ifnull(dashboard, '') = ?
    RETURNING id, dashboard, position, kind, title, query, wide`, idsOf(panels), panels[0].dashboard));
  if (!removed.length) throw new Error(`Somebody has moved or removed ${what} meanwhile.`);
  notify(`${what} is removed for everybody.`, () => store(removed));
}

// Puts a panel just before (-1) or after (1) another one. The other panels keep the order that they
// have now, which the user may not have seen yet.
export const move = (panel: Pinned, neighbour: Pinned, side: number) => sql(`
  WITH ranked AS (SELECT id AS own, row_number() OVER (ORDER BY ifnull(position, 0), id) AS rank
    FROM fleet_dashboards WHERE ifnull(dashboard, '') = ?1),
  placed AS MATERIALIZED (SELECT own, row_number() OVER (ORDER BY
    ifnull((SELECT other.rank + ?4 / 2.0 FROM ranked other WHERE other.own = ?3 AND ranked.own = ?2), rank)) AS place
    FROM ranked)
  UPDATE fleet_dashboards SET position = place FROM placed WHERE id = own AND position IS NOT place`,
panel.dashboard, panel.id, neighbour.id, side);

type Columns = Partial<Omit<Pinned, "id" | "present">>;

const pick = (panel: Columns, like: Columns): Columns =>
  Object.fromEntries(Object.entries(panel).filter(([name]) => name in like));

// Sets the columns of `after`, if they still have their values of `before`. A position may differ.
async function replace(id: string, before: Columns, after: Columns) {
  const names = Object.keys(after) as (keyof Columns)[], tested = names.filter(name => name !== "position");
  const { changed } = await sql(`UPDATE fleet_dashboards SET ${names.map(name => `${name} = ?`)} WHERE id = ?
    ${tested.map(name => `AND ifnull(${name}, ${name === "wide" ? 0 : "''"}) = ?`).join(" ")}`,
  ...names.map(name => after[name]!), id, ...tested.map(name => before[name]!));
  if (changed) return;
  const present = (await allPinned()).find(each => each.id === id) ?? null;
  if (present && tested.every(name => present[name] === after[name])) return;
  throw Object.assign(new Refusal(409, "stale", "Somebody has changed or removed the panel meanwhile."), { present });
}

// Says what the editor would show for a panel.
function summaryOf(panel: Pinned, suggested: string) {
  const choices = viewChoice(panel).elements.flat().filter(each => !each.hidden)
    .map(each => each.querySelector("select")!.selectedOptions[0].text);
  return [h("b", {}, panel.title || suggested),
    h("p", {}, [`On ${panel.dashboard}`, ...choices, panel.wide > 0 && "Twice as wide"].filter(Boolean).join(" · "))];
}

export function editPanel(panel: Pinned, all: Pinned[], suggested: string) {
  const title = titleChoice(panel.title, suggested), view = viewChoice(panel);
  const name = dashboardChoice(namesOf(all), panel.dashboard);
  const wide = h("input", { type: "checkbox", checked: panel.wide > 0 });
  const entered = () => Object.entries({ ...view.chosen(), title: title.input.value.trim(),
    dashboard: name.input.value.trim(), wide: Number(wide.checked) });
  const initial = Object.fromEntries(entered());
  ask({
    title: "Edit the panel", action: "Save", subject: panel.id,
    body: [title.element, view.elements, name.element, h("label", { class: "row" }, wide, "Twice as wide")],
    submit: async () => {
      const after: Columns = Object.fromEntries(entered().filter(([key, value]) => value !== initial[key]));
      if (after.dashboard) after.position = endOf(all, after.dashboard);
      if (!Object.keys(after).length) return;
      const edited = { what: "the panel", seen: panel, show: (present: Pinned) => summaryOf(present, suggested) };
      await unlessChanged(edited, async present => {
        if (!present) return store([{ ...panel, ...after }]);
        await replace(panel.id, present, after);
        notify("The panel is saved.", () => replace(panel.id, after, pick(present, after)));
      });
    },
  });
}

// Renames a dashboard, or moves `only` these of its panels. Returns the panels.
async function rename(from: string, to: string, only?: Pick<Pinned, "id">[]) {
  const moved = records<Pick<Pinned, "id">>(await sql(`UPDATE fleet_dashboards SET dashboard = ?
    WHERE ifnull(dashboard, '') = ? ${only ? `AND ${AMONG}` : ""} RETURNING id`, to, from, ...only ? [idsOf(only)] : []));
  if (!moved.length) throw new Error("Somebody has renamed or deleted this dashboard meanwhile.");
  return moved;
}

export function editDashboard(name: string, all: Pinned[]) {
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
      const chosen = input.value.trim();
      if (chosen === name) return;
      const moved = await rename(name, chosen);
      location.hash = addressOf(chosen);
      notify(`${name} is now ${chosen}.`, () => rename(chosen, name, moved));
    },
  });
}
