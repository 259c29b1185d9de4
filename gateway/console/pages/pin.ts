// The panels of dashboards, which are the rows of the shared table fleet_dashboards.
import { Rows, records, request, sql } from "../api";
import { PERIODS } from "../counter";
import { ask, field, notify, select } from "../dialog";
import { h } from "../dom";
import { PRESETS, TimeWindow } from "./time_window";

// The `query` of a chart or a value has the parameters of Explore. That of the other kinds is SQL.
// Without a `title`, these two take it from the present names of what they show.
export type Kind = "chart" | "value" | "sql" | "sql-chart";
export interface Pinned {
  id: string; dashboard: string; position: number; kind: Kind; title: string; query: string;
  wide: number;
  present?: string;  // `query` with the names that renames have left
}

// Returns all panels in their order.
export const allPinned = async () => records<Pinned>(await request<Rows>("GET", "v1/panels"));

export async function store(panels: Pinned[]) {
  await sql(`
    INSERT INTO fleet_dashboards(id, dashboard, position, kind, title, query, wide, time)
    SELECT value ->> 'id', value ->> 'dashboard', value ->> 'position', value ->> 'kind',
      value ->> 'title', value ->> 'query', value ->> 'wide', ?2
    FROM json_each(?1)`, JSON.stringify(panels), Date.now() * 1000);
}

export const namesOf = (all: Pinned[]) => [...new Set(all.map(each => each.dashboard))];
export const addressOf = (name: string) => `#/dashboards?${new URLSearchParams({ name })}`;

// Returns the range of time that a chart keeps, or undefined if it follows the dashboard.
export const ownWindow = (params: URLSearchParams) =>
  (params.has("span") ? new TimeWindow(params) : undefined);

// Returns the controls for how a panel shows its query. `offered` is a further range to choose.
export function viewChoice({ kind, query }: Pick<Pinned, "kind" | "query">, offered?: TimeWindow) {
  const isSql = kind.startsWith("sql"), params = new URLSearchParams(isSql ? "" : query);
  const form = select(isSql ? [["sql", "Table"], ["sql-chart", "Chart"]]
    : [["chart", "Chart"], ["value", "Latest value"]], kind);
  const own = ownWindow(params), keyOf = (each?: TimeWindow) => `${new URLSearchParams(each?.params)}`;
  const presets = PRESETS.map(([, span]) => new TimeWindow(new URLSearchParams(`span=${span}`)));
  const range = select([...new Map([undefined, ...presets, own, offered]
    .map(each => [keyOf(each), each?.text ?? "That of the dashboard"]))], keyOf(own));
  const period = select([["", "Fits the range"],
    ...[...PERIODS].map(([value, name]): [string, string] => [value, `By ${name}`])],
  params.get("period") ?? "");
  const times = [field("Range of time", range), field("Period", period)];
  const adapt = () => {
    times[0].hidden = form.value !== "chart";
    times[1].hidden = isSql;
    period.options[0].text = form.value === "chart" ? "Fits the range" : "Automatic";
  };
  form.onchange = adapt;
  adapt();
  const chosen = () => ({ kind: form.value as Kind, query: isSql ? query : `${new URLSearchParams([
    ...[...params].filter(([name]) => !["span", "end", "period"].includes(name)),
    ...new URLSearchParams(range.value), ...(period.value ? [["period", period.value]] : [])])}` });
  return { elements: [field("Show as", form), times], chosen };
}

// Returns a field for the name of a dashboard, which suggests those that exist.
export function dashboardChoice(names: string[], value: string) {
  const input = h("input", { value, required: true, pattern: ".*\\S.*", maxlength: 80, list: "dashboards" });
  const element = field("Dashboard", input, "A new name makes a new dashboard.");
  element.append(h("datalist", { id: "dashboards" }, names.map(name => h("option", { value: name }))));
  return { input, element };
}

// Returns a field for a panel's title. The `suggested` one applies while the field is empty.
export function titleChoice(value: string, suggested = "") {
  const input = h("input", { value, placeholder: suggested, maxlength: 200 });
  return { input, element: field("Title", input, suggested && "Leave it empty, and it follows when you rename something.") };
}

export const endOf = (all: Pinned[], dashboard: string) =>
  1 + Math.max(0, ...all.filter(each => each.dashboard === dashboard).map(each => each.position));

// Asks for a dashboard, and adds a panel at its end. The `title` is a suggestion, and is not stored.
export async function pin({ kind, title, query }: Pick<Pinned, "kind" | "title" | "query">,
  window?: TimeWindow) {
  // If this request fails, so does the one that stores the panel, which shows the error.
  const names = namesOf(await allPinned().catch(() => []));
  const last = localStorage.getItem("dashboard") ?? "";
  const name = dashboardChoice(names, names.includes(last) ? last : names[0] ?? "Home");
  const caption = titleChoice("", title);
  const view = viewChoice({ kind, query }, window);
  ask({
    title: "Pin to a dashboard", action: "Pin", subject: query,
    body: [name.element, caption.element, view.elements],
    submit: async () => {
      const dashboard = name.input.value.trim();
      const id = [...crypto.getRandomValues(new Uint32Array(2))].map(each => each.toString(16)).join("");
      await store([{ id, dashboard, position: endOf(await allPinned(), dashboard),
        ...view.chosen(), title: caption.input.value.trim(), wide: 0 }]);
      localStorage.setItem("dashboard", dashboard);
      notify(["Pinned to ", h("a", { href: addressOf(dashboard) }, dashboard), "."]);
    },
  });
}
