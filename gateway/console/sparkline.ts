// Draws the recent course of a value in little room, for the cards of sensors and for tiles.
import { svg } from "./dom";
import { Range } from "./series";
import "./sparkline.css";

const WIDTH = 200, HEIGHT = 40;

// Numbers are a line, totals are bars, and directions are dots. A mark of `spans` has a length of
// time as its value; it is a tick if that is 0. `bucket` is the usual time from mark to mark.
export interface Course {
  form: "line" | "bars" | "dots" | "spans"; marks: [time: number, value: number][];
  range: Range; bucket: number;
}

const path = (kind: string, d: string) => svg("path", { class: kind, d });

// The line breaks at pauses that are much longer than the usual one.
function line({ marks, bucket }: Course, x: (time: number) => string) {
  const values = marks.map(([, value]) => value);
  const low = Math.min(...values), high = Math.max(...values);
  const y = (value: number) =>
    (high > low ? 2 + (HEIGHT - 10) * (high - value) / (high - low) : HEIGHT / 2).toFixed(1);
  const pauses = marks.map(([time], index) => (index ? time - marks[index - 1][0] : 0));
  const longest = 4 * Math.max(bucket, [...pauses].sort((a, b) => a - b)[pauses.length >> 1]);
  const runs: number[][][] = [];
  marks.forEach((mark, index) =>
    (index && pauses[index] <= longest ? runs[runs.length - 1].push(mark) : runs.push([mark])));
  const through = (run: number[][]) =>
    `M${run.map(([time, value]) => `${x(time)} ${y(value)}`).join(" ")}h0`;
  return [path("shade", runs.map(run => `${through(run)}V${HEIGHT}H${x(run[0][0])}z`).join("")),
    path("line", runs.map(through).join(""))];
}

function bars({ marks, bucket, range }: Course, x: (time: number) => string) {
  const values = marks.map(([, value]) => value);
  const low = Math.min(0, ...values), high = Math.max(0, ...values);
  const y = (value: number) => (high > low ? HEIGHT * (high - value) / (high - low) : HEIGHT).toFixed(1);
  const drawn = (newest: boolean) => marks
    .filter(([time, value]) => value && time + 1.5 * bucket > range[1] === newest)
    .map(([time, value]) => `M${x(time + 0.13 * bucket)} ${y(0)}V${y(value)}H${x(time + 0.87 * bucket)}V${y(0)}z`)
    .join("");
  return [path("base", `M0 ${y(0)}H${WIDTH}`), path("bars", drawn(false)), path("newest", drawn(true))];
}

// The drawing fills its parent, in the colour --ink of CSS.
export function sparkline(course: Course) {
  const { form, marks, range: [from, to] } = course;
  const x = (time: number) =>
    (WIDTH * Math.min(1, Math.max(0, (time - from) / Math.max(1, to - from)))).toFixed(1);
  const paths = form === "line" ? line(course, x) : form === "bars" ? bars(course, x)
    : form === "dots" ? [path("dots", marks.map(([time, degrees]) =>
      `M${x(time)} ${(HEIGHT * (1 - (degrees % 360 + 360) % 360 / 360)).toFixed(1)}h0`).join(""))]
    : [path("base", `M0 ${HEIGHT}H${WIDTH}`), path("spans", marks.map(([time, length]) =>
      `M${x(time)} ${HEIGHT}V${0.4 * HEIGHT}H${x(time + length)}V${HEIGHT}z`).join(""))];
  return svg("svg", { class: "sparkline", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none",
    "aria-hidden": "true" }, ...paths);
}
