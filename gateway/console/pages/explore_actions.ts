// The buttons in the caption of a chart of Explore.
import { session } from "../api";
import { suggestedTitle } from "../chart_plan";
import { arrangementParams } from "../chart_query";
import { axisOf } from "../chart_sources";
import { databasesOf, isIdle } from "../databases";
import { button, h, icon } from "../dom";
import { sensorPage } from "../firing";
import { Page } from "../page";
import { Panel, PanelOptions } from "../panel";
import { editField } from "../sensor_editor";
import { keyOf } from "../sensor_list";
import { DATABASE } from "../tags";
import { views } from "../views";
import { editComputed, mayCompute } from "./computed_value";
import { markExchange } from "./exchange";
import { pin } from "./pin";
import { editRule } from "./rule_editor";
import { SpikeSelector } from "./spike";
import { TimeWindow } from "./time_window";

const action = (name: string, path: string, onclick: () => unknown) =>
  button([icon(path), h("span", {}, name)], onclick, { "aria-label": name, title: name });

// Returns a panel with the actions that the user may take. With `onRemove`, the chart is one of
// Explore. Without it, the chart is on the page of its sensor.
export function chartWithActions(page: Page, params: URLSearchParams, window: TimeWindow,
  { onRemove, ...extras }: Pick<PanelOptions, "onAxis" | "onArrange" | "limits"> &
    { onRemove?: () => void }) {
  let selector: SpikeSelector | undefined;
  const isOneSensor = (): boolean => panel.lines.length === 1 && !panel.joins;

  const rule = action("Make a rule", "M4 17h16l-2-3v-4a6 6 0 00-12 0v4zM10 21h4", async () => {
    const { subject: { stream, field }, options: { where, nodes, labels } } = panel;
    const databases = where.some(([key]) => key === DATABASE) ? await databasesOf([stream]).catch(() => []) : [];
    editRule({ stream, field, tags: where.filter(each => !isIdle(each, databases)), nodes,
      label: labels.length === 1 ? labels[0] : undefined });
  });
  const pinning = action("Pin", "M8 3h8M10 3v6l-4 5h12l-4-5V3M12 14v7", () => {
    const { lines, shown, field, options } = panel;
    const query = new URLSearchParams([...params, ...arrangementParams(panel.subject)]);
    if (panel.axes.length > 1) query.set("axis", axisOf(panel.field!));
    // "kWh per day" must stay that, whatever range the dashboard has. Hours that nobody has chosen
    // follow from the range, and would make a tile show this hour in place of today.
    if (shown?.period) for (const [name, value] of window.params) query.set(name, value);
    if (shown?.period && shown.period !== "1h") query.set("period", shown.period);
    const title = field ? suggestedTitle(lines, field, options) : "";
    pin({ kind: "chart", title, query: `${query}` }, window);
  });
  const open = action("Open the sensor", "M14 4h6v6M20 4l-9 9M18 14v6H4V6h6", () => {
    location.hash = sensorPage(panel.lines[0], window.span, window.live ? undefined : window.range[1]);
  });
  const edit = action("Edit the field", "M4 20l1-5L16 4l4 4L9 19zM14 6l4 4", () => {
    if (!isOneSensor() || panel.computed) return editField(panel.field!);
    editField(panel.lines[0].field, keyOf(panel.lines[0]));
  });
  const deletion = action("Delete values", "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13", () => {
    if (selector) return selector.close();
    deletion.setAttribute("aria-pressed", "true");
    selector = new SpikeSelector(panel, () => {
      selector = undefined;
      deletion.removeAttribute("aria-pressed");
      deletion.focus();
    });
  });
  const exchange = action("Mark the exchange of a meter", "M4 8h15l-4-4M20 16H5l4 4",
    () => markExchange(panel));
  const change = action("Change", "M18 7V4H6l7 8-7 8h12v-3",
    () => editComputed(panel.subject.stream, { onRemoved: onRemove }));
  const remove = onRemove && button(icon("M6 6l12 12M18 6L6 18"), onRemove,
    { class: "explore-remove", "aria-label": "Remove the chart", title: "Remove the chart" });

  function onDraw() {
    const { lines, field, axes, subject } = panel;
    open.hidden = !isOneSensor() || panel.computed;
    edit.hidden = !isOneSensor() && (!field!.type || subject.others.length > 0 || axes.length > 1);
    // A deletion cannot select by label, so it would reach devices that the chart does not show.
    deletion.hidden = !selector && (!lines.length || panel.computed ||
      ["text", "bool"].includes(field!.type) || panel.options.labels.length > 0);
    exchange.hidden = !isOneSensor() || panel.computed ||
      !["increase", "rate"].includes(panel.shown?.aggregate ?? "");
    rule.hidden = subject.others.length > 0;  // a rule watches one stream
    selector?.onDraw();
  }

  for (const each of [change, rule, pinning]) each.classList.add("labelled");
  change.hidden = edit.hidden = open.hidden = deletion.hidden = exchange.hidden = true;
  const panel: Panel = new Panel(page, params, window, { ...extras, onDraw, buttons: [
    onRemove && open,
    session.may_manage && [edit, deletion, exchange, mayCompute() && change, rule],
    session.may_write && pinning, remove] });
  // A view that fails is never drawn, and needs this button most. Explore shows errors of views().
  if (mayCompute()) views().then(all => (change.hidden = !all.has(panel.subject.stream)), () => {});
  return panel;
}
