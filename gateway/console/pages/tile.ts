// A tile of a dashboard: the last value of each series of a chart, with its course and its change.
import { suggestedTitle } from "../chart_plan";
import { optionsOf, subjectsOf } from "../chart_query";
import { withNames } from "../chart_sources";
import { changesLabels } from "../device_groups";
import { h, icon, muted, update } from "../dom";
import { SECOND, measured, measuredAll, symbol } from "../format";
import { stateName, valueText } from "../metadata";
import { Page } from "../page";
import { tint } from "../quantity";
import { sparkline } from "../sparkline";
import { changesViews } from "../views";
import { rangeText } from "./date_picker";
import { TileLoader, TileValue } from "./tile_values";
import "./tile.css";

const NOTE = "A note on these readings";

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
function itemOf(shown: TileValue & { name: string }, text: string, shared: boolean, usualWhen?: string) {
  const { name, value, unit, when, stale, behind, course, before, remark, field } = shown;
  const suffix = symbol(unit) && text.endsWith(` ${symbol(unit)}`) ? ` ${symbol(unit)}` : "";
  const apart = shared && (stale || (Boolean(behind) && when !== usualWhen)), compares = before && !stale && !apart && isNumber(shown);
  const reading = [h("b", { title: isNumber(shown) ? measured(Number(value), unit) : text },
    text.slice(0, text.length - suffix.length), suffix && h("small", {}, suffix)),
  (!shared || apart) && h("span", { class: "tile-when" }, !shared ? when : when === usualWhen ? remark ?? when : behind ?? when)];
  const item = h("li", { class: stale && "stale" },
    shared ? [h("span", { class: "tile-name", title: name }, name), reading]
      : h("div", { class: "tile-value" }, reading),
    h("span", { class: "tile-change" }, !compares ? !apart && remark
      : [changeOf(shown, text), !shared && [" ", h("span", { class: "tile-against" }, `vs ${before.when}`)]]),
    h("div", { class: "tile-course", title: course && rangeText(course.range) }, course && sparkline(course)));
  item.style.setProperty("--letters", String(text.length));
  tint(item, field);
  return item;
}

// `onShow` gets the suggested title and the number of series.
export function tile(life: Page, params: URLSearchParams, title: Node,
  onShow: (suggested: string, series: number) => void) {
  const options = optionsOf(params), loader = new TileLoader(subjectsOf(params)[0], options, life.signal);
  const list = h("ul", { class: "pinned-values" }), caption = h("p", { class: "tile-caption" });
  const note = muted(), more = h("p");
  const details = h("details", { hidden: true }, h("summary", { "aria-label": NOTE, title: NOTE },
    icon("M12 2a10 10 0 100 20 10 10 0 000-20M12 11v6M12 7v.5")), more);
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
    const texts = textsOf(all), shared = all.length > 1, live = all.filter(each => !each.stale);
    const fresh = live.some(each => !each.behind) ? live.filter(each => !each.behind) : live;
    list.classList.toggle("several", shared);
    list.style.setProperty("--series", String(all.length));
    if (shared) list.tabIndex = 0;  // it may scroll
    else list.removeAttribute("tabindex");
    const when = fresh.every(each => each.when === fresh[0].when) ? fresh[0]?.when : undefined;
    const against = fresh.find(each => each.before)?.before;
    update(list, all.map((each, index) => itemOf(each, texts[index], shared, when)));
    update(caption, shared && [when, against && `change vs ${against.when}`].filter(Boolean).join(" · "));
    update(note, loader.notes.join(" ") || (!all.length && "No readings match."));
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
