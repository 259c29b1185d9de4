// Waits for a new device or sensor, and shows its first readings or what is still missing.
import { Value, anySql } from "../api";
import { Child, h, muted, prose, table, update } from "../dom";
import { Problem, ago, linkTo, members, nameOf, status } from "../fleet";
import { SECOND, count, number } from "../format";
import { MACHINE_STREAMS } from "../input_kinds";
import { Page } from "../page";
import { parseTags, tagsText } from "../tags";

type Latest = [stream: string, tags: string, field: string, value: Value, time: number];
const COLUMNS = "stream, tags, field, value, time / 1000";
const SHOWN_MAX = 8, SERIES_MAX = 20_000;

const state = (done: boolean, title: Child, hint?: Child) =>
  h("p", { class: "arrival" }, h("i", { class: done ? "arrived" : "awaited" }),
    h("span", {}, h("b", {}, title), hint && muted(hint)));

// Somebody waits here for a first reading, so a single refusal matters, too.
const troubles = () => [...status.problems, ...status.notices];
const obstacles = (problems: Problem[]) => problems.slice(0, 3).map(({ cause, advice }) =>
  h("p", { class: "caution" }, cause, h("br"), prose(advice)));

const ownProblems = (...codes: string[]) =>
  obstacles(troubles().filter(each => each.node === status.self && codes.includes(each.code)));

function firstReadings(rows: Latest[]) {
  return [table("First readings", ["Sensor", "Field", "Value", "Time"],
    rows.slice(0, SHOWN_MAX).map(([stream, tags, field, value, time]) => {
      const { _db, ...others } = parseTags(tags);
      return [
        [h("a", { href: `#/explore?${new URLSearchParams({ stream, field })}` }, stream), " ",
          muted(tagsText(others))],
        field, typeof value === "number" ? number(value) : String(value),
        time ? ago(time) : "unknown",
      ];
    })), rows.length > SHOWN_MAX && muted(`These are the first ${SHOWN_MAX} values.`)];
}

const link = (href: string, text: string) =>
  h("div", { class: "row" }, h("a", { class: "button primary", href }, text));

// Watches for a new agent with the name `wanted`, or for any new agent if the name is empty.
export function awaitDevice(page: Page, wanted = "") {
  const element = h("div", { class: "add-body", role: "status" });
  const known = new Set(members.keys());
  const load = page.task(async () => {
    const fresh = [...members.values()].filter(({ id, role, condition }) =>
      role === "agent" && condition !== "revoked" && !known.has(id));
    const device = fresh.find(each => !wanted || each.name === wanted);
    const rest = fresh.filter(each => each !== device);
    const others = rest.length > 0 && h("p", {}, `${count(rest.length, "other device")} appeared:`,
      rest.slice(-3).map(({ id }) => [" ", linkTo(id)]));
    if (!device) {
      return update(element,
        state(false, `Waiting for ${wanted || "the device"}`, "This page updates itself."),
        ownProblems("broker_not_connected"),
        obstacles(troubles().filter(each => /^device_(refused|copied)$/.test(each.code))), others);
    }
    const name = nameOf(device.id);
    // The machine's own figures come last, because they would crowd out its sensors.
    const { rows } = await anySql<Latest>(
      `SELECT ${COLUMNS} FROM latest('*', '*', 'stored') WHERE node = ? ` +
      `ORDER BY stream IN (${MACHINE_STREAMS.map(() => "?")}) LIMIT ${SHOWN_MAX + 1}`,
      [device.id, ...MACHINE_STREAMS]);
    const problems = troubles().filter(each => each.node === device.id);
    const offline = device.condition === "offline";
    update(element,
      state(!offline, `${name} ${offline ? "has joined, but is offline" : "has joined"}`),
      obstacles(problems),
      rows.length > 0 ? firstReadings(rows) : state(false, "Waiting for its first readings",
        "A device sends them every five seconds, once it has an input that works."),
      link(`#/device?id=${device.id}`, `Open ${name}`), others);
  }, SECOND / 2);
  page.on("nodes", load.soon);
  page.on("readings", load.soon);
  return element;
}

// Watches for series that did not exist when the page was opened.
export function awaitSensor(page: Page) {
  const element = h("div", { class: "add-body", role: "status" });
  let known: Set<string> | undefined;
  const load = page.task(async () => {
    const { rows, truncated } = await anySql<Latest>(
      `SELECT ${COLUMNS} FROM latest('*', '*', 'stored')`, [],
      { limit: SERIES_MAX });
    const series = ([stream, tags]: Latest) => JSON.stringify([stream, tags]);
    const before = (known ??= new Set(rows.map(series)));
    const fresh = rows.filter(row => !before.has(series(row)));
    const sensors = new Set(fresh.map(series)).size;
    update(element,
      truncated ? muted("There are too many sensors to notice a new one. Look for it in Overview.")
        : sensors === 0 ? state(false, "Waiting for a new sensor", "This page updates itself.")
        : [state(true, sensors > 1 ? `${sensors} new sensors report` : "A new sensor reports"),
          firstReadings(fresh), link("#/", "See it in Overview")],
      ownProblems("writes_refused", "lines_refused", "input_failing", "bad_configuration"));
  }, SECOND);
  page.on("nodes", load.soon);
  page.on("readings", load.soon);
  return element;
}
