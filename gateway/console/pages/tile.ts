// A tile of a dashboard: the last value of each series of a chart, with its course and its change.
import { suggestedTitle } from "../chart_plan";
import { optionsOf, subjectsOf } from "../chart_query";
import { withNames } from "../chart_sources";
import { changesLabels } from "../device_groups";
import { h, muted, update } from "../dom";
import { SECOND, measured, measuredAll, symbol } from "../format";
import { stateName, valueText } from "../metadata";
import { Page } from "../page";
import { tint } from "../quantity";
import { sparkline } from "../sparkline";
import { changesViews } from "../views";
import { TileLoader, TileValue } from "./tile_values";
import "./tile.css";

// A count of states or of directions is a number like any other.
const isNumber = ({ value, field, aggregate }: TileValue) => typeof value === "number" &&
  (/^(count|duration)/.test(aggregate) || (field.kind !== "direction" && (Boolean(aggregate) || !stateName(value, field))));

// Formats the numbers of each unit together, so that different ones look different.
function textsOf(all: TileValue[]) {
  const byUnit = new Map([...new Set(all.map(each => each.unit))].map(unit => [unit,
    measuredAll(all.map(each => (each.unit === unit && isNumber(each) ? Number(each.value) : NaN)), unit)]));
  return all.map((each, index) =>
    (isNumber(each) ? byUnit.get(each.unit)![index] : valueText(each.value, each.field)));
}

// Returns the change with about the decimals of the value's `text`. Up is neither good nor bad, so
// it has no colour.
function changeOf({ value, before, unit, aggregate }: TileValue, text: string) {
  const least = Math.abs(Number(value)) >= 100 ? 0 : aggregate ? 2 : 1;
  const decimals = Math.max(least, /\.(\d+)/.exec(text)?.[1].length ?? 0);
  const change = +(Number(value) - before!.value).toFixed(decimals);
  return h("span", { class: "tile-step" }, !change ? "±0" : [
    h("i", { role: "img", "aria-label": change > 0 ? "up" : "down" }, change > 0 ? "▲" : "▼"), " ",
    measured(Math.abs(change), unit)]);
}

// A single value says everything itself. Several ones share a caption, and say only what differs.
function itemOf(shown: TileValue & { name: string }, text: string, shared: boolean) {
  const { name, value, unit, when, stale, course, before, remark, field } = shown;
  const suffix = symbol(unit) && text.endsWith(` ${symbol(unit)}`) ? ` ${symbol(unit)}` : "";
  const compares = before && !stale && isNumber(shown);
  const item = h("li", { class: stale && "stale" },
    shared && h("span", { class: "tile-name", title: name }, name),
    h("b", { title: isNumber(shown) ? measured(Number(value), unit) : text },
      text.slice(0, text.length - suffix.length), suffix && h("small", {}, suffix)),
    (!shared || stale) && h("span", { class: "tile-when" }, when),
    h("span", { class: "tile-change" },
      compares ? [changeOf(shown, text), !shared && ` vs ${before.when}`] : !(shared && stale) && remark),
    h("div", { class: "tile-course" }, course && sparkline(course)));
  tint(item, field);
  return item;
}

// `onShow` gets the suggested title and the number of series.
export function tile(life: Page, params: URLSearchParams, title: Node,
  onShow: (suggested: string, series: number) => void) {
  const options = optionsOf(params), loader = new TileLoader(subjectsOf(params)[0], options, life.signal);
  const list = h("ul", { class: "pinned-values" }), caption = h("p", { class: "tile-caption" });
  const note = muted(), more = h("p");
  const details = h("details", { hidden: true }, h("summary", {}, "A note on these readings"), more);
  let thorough = true;

  const load = life.task(async () => {
    const wanted = thorough;
    thorough = false;
    const all = withNames(await loader.load(wanted).catch(error => {
      update(list);  // the former values would pass for present ones
      update(caption);
      throw error;
    }));
    if (life.signal.aborted) return;
    const texts = textsOf(all), shared = all.length > 1, fresh = all.filter(each => !each.stale);
    list.classList.toggle("several", shared);
    list.style.setProperty("--series", String(all.length));
    if (shared) list.tabIndex = 0;  // it may scroll
    else list.removeAttribute("tabindex");
    update(list, all.map((each, index) => itemOf(each, texts[index], shared)));
    const whens = new Set(fresh.map(each => each.when)), against = fresh.find(each => each.before)?.before;
    update(caption, shared && [whens.size === 1 && [...whens][0], against && `change vs ${against.when}`]
      .filter(Boolean).join(" · "));
    update(note, [!all.length && "No readings match.", ...loader.notes].filter(Boolean).join(" "));
    details.hidden = !loader.courseNotes.length;
    update(more, loader.courseNotes.join(" "));
    onShow(suggestedTitle(all, loader.field!, options), all.length);
  }, 2 * SECOND);
  const renew = () => {
    thorough = true;
    load.soon();
  };
  life.on("readings", event => loader.outdate(event) && load.soon());
  life.on("tables", tables => {
    if (!changesViews(tables) && !changesLabels(tables) && !loader.field?.ofView) return;
    loader.outdate({ "*": 0 });
    renew();
  });
  life.on("nodes", load.soon);  // a device may have a new name
  life.every(30 * SECOND, renew);
  return h("div", { class: "card pinned tile" }, h("h2", {}, title), life.errors, list, caption, note, details);
}
