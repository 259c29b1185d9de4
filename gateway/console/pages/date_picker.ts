// Asks for a range of local dates, with optional times. A local day may have 23 or 25 hours.
import { periodAround } from "../counter";
import { ask, field } from "../dialog";
import { button, h, muted } from "../dom";
import { now } from "../fleet";
import { DAY, HOUR, moment } from "../format";
import { Range } from "../series";

export const SPAN_MAX = 30 * 365 * DAY;
const SHORTCUTS = [["1d", "Today", "Yesterday"], ["1mo", "This month", "Last month"],
  ["1y", "This year", "Last year"]];

const dateOf = (time: number) => moment(time).slice(0, 10);
export const isWhole = (range: Range, period: string) =>
  range.every(time => periodAround(time, period)[0] === time);

// Returns a text such as "2026-11-01 to 2026-11-30". Whole days include the last one.
export function rangeText([from, to]: Range) {
  const ends = isWhole([from, to], "1d") ? [dateOf(from), dateOf(to - 1)]
    : [from, to].map(time => moment(time).slice(0, to - from < HOUR ? 19 : 16));
  return [...new Set(ends)].join(" to ").replace(` to ${dateOf(from)} `, " to ");
}

// Returns the start (side 0) or the end (side 1) of a range. If the clocks show a time twice, the
// range covers both.
function timeOf(date: string, clock: string, side: number) {
  if (!clock) return periodAround(+new Date(`${date}T12:00`), "1d")[side];
  const first = +new Date(`${date}T${clock}`);
  const matches = [0, 0.5, 1, 2].map(hours => first + hours * HOUR)
    .filter(time => moment(time).startsWith(`${date} ${clock}`));
  if (!matches.length) throw new Error(`The clocks skip ${clock} on ${date}. Choose another time.`);
  return matches[side && matches.length - 1];
}

// The form starts with the days of `range`.
export function pickDates([from, to]: Range, choose: (range: Range) => void) {
  const dates = [from, to - 1].map(time => h("input",
    { type: "date", required: true, min: "1970-01-02", max: "2199-12-30", value: dateOf(time) }));
  const clocks = dates.map(() => h("input", { type: "time" }));
  const shortcut = (name: string, range: Range) => button(name, () => {
    dialog.close();
    choose(range);
  });
  const dialog = ask({
    title: "Choose dates", action: "Show",
    body: [
      h("div", { class: "dates" }, SHORTCUTS.map(([period, present, previous]) => {
        const range = periodAround(now(), period);
        return [shortcut(present, range), shortcut(previous, periodAround(range[0] - 1, period))];
      })),
      h("div", { class: "dates" }, field("First day", dates[0]), field("From (optional)", clocks[0]),
        field("Last day", dates[1]), field("Until (optional)", clocks[1])),
      muted(`The time zone is ${Intl.DateTimeFormat().resolvedOptions().timeZone}.`)],
    submit: async () => {
      const [start, end] = dates.map((date, side) => timeOf(date.value, clocks[side].value, side));
      if (end <= start) throw new Error("The end must be after the start.");
      if (end - start > SPAN_MAX) throw new Error("The range must be shorter than 30 years.");
      choose([start, end]);
    },
  });
}
