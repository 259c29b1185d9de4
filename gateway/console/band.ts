// Draws many series as a band around their median, and their outliers as lines.
import { Drawing, Line, linesDrawing, nearest, scaleOf, stepOf } from "./drawing";
import { count, measuredAll, number } from "./format";
import { Point, Range, runsOf } from "./series";

const OUTLIERS_MAX = 5, STEPS_MAX = 500;
const BANDS = [["min", "max", 0.13], ["low", "high", 0.27]] as const;  // with their opacity

// All series at one time. `mean` is their median, and `low` and `high` are the 10th and the 90th
// percentile. `floor` is the lower quartile of their minima, `ceiling` the upper one of the maxima.
interface Slice extends Point {
  low: number; high: number; floor: number; ceiling: number; spread: number;
}

function quantile(sorted: Float64Array, share: number) {
  const place = share * (sorted.length - 1), below = Math.floor(place);
  return sorted[below] + (place - below) * (sorted[Math.ceil(place)] - sorted[below]);
}

// Returns the times at which we compare the series, and the index among them for each point's time.
function stepsOf(lines: Line[]) {
  const all = [...new Set(lines.flatMap(line => line.points.map(point => point.time)))]
    .sort((a, b) => a - b);
  const stride = Math.ceil(all.length / STEPS_MAX);
  return {
    times: all.filter((_, index) => index % stride === 0),
    steps: new Map(all.map((time, index) => [time, Math.floor(index / stride)])),
  };
}

// Series report at different times, so each value holds for the usual pause of its series.
function slicesOf(lines: Line[], { times, steps }: ReturnType<typeof stepsOf>): Slice[] {
  const columns = times.map((): Point[] => []);
  for (const run of lines.flatMap(line => runsOf(line.points))) {
    run.forEach((point, index) => {
      const until = run[index + 1]?.time ?? 2 * point.time - (run[index - 1] ?? point).time;
      let step = steps.get(point.time)!;
      do columns[step++].push(point);
      while (times[step] < until);
    });
  }
  return columns.map((points, step) => {
    const [means, minima, maxima] = (["mean", "min", "max"] as const)
      .map(part => new Float64Array(points.map(point => point[part])).sort());
    return {
      time: times[step], count: 1, mean: quantile(means, 0.5),
      min: minima[0], max: quantile(maxima, 1),
      low: quantile(means, 0.1), high: quantile(means, 0.9),
      floor: quantile(minima, 0.25), ceiling: quantile(maxima, 0.75),
      spread: quantile(means, 0.75) - quantile(means, 0.25),
    };
  });
}

// Returns the series that leave the quartiles by more than three interquartile ranges (Tukey's far
// fences), the farthest first.
function outliersOf(lines: Line[], slices: Slice[], steps: Map<number, number>) {
  const [low, high] =
    scaleOf(slices.map(slice => ({ ...slice, min: slice.floor, max: slice.ceiling })));
  // Where most series agree exactly, a difference in the last digit must not make an outlier.
  const least = (high - low) / 30;
  const distance = ({ points }: Line) => points.reduce((most, { time, min, max }) => {
    const { floor, ceiling, spread } = slices[steps.get(time)!];
    return Math.max(most, Math.max(floor - min, max - ceiling) / Math.max(spread, least));
  }, 0);
  return lines.map(line => ({ line, far: distance(line) })).filter(({ far }) => far > 3)
    .sort((a, b) => b.far - a.far).map(({ line }) => line);
}

function highestAndLowest(lines: Line[]) {
  const sorted = lines.filter(line => line.points.length).map(line => (
    { line, mean: line.points.reduce((sum, point) => sum + point.mean, 0) / line.points.length }))
    .sort((a, b) => b.mean - a.mean).map(({ line }) => line);
  return sorted.filter((_, index) => index === 0 || index === sorted.length - 1);
}

// `summary` says in a sentence which series have a line of their own.
export function bandDrawing(all: Line[], range: Range,
  unit: string): Drawing & { summary: string } {
  const grid = stepsOf(all), slices = slicesOf(all, grid);
  const outliers = outliersOf(all, slices, grid.steps);
  const named = outliers.length ? outliers.slice(0, OUTLIERS_MAX) : highestAndLowest(all);
  const lines = linesDrawing(all.filter(line => named.includes(line)), range, unit);
  const which = outliers.length > named.length ? `the farthest ${named.length} of ` : "";
  const summary = `The band covers ${number(all.length)} series. ` + (outliers.length
    ? `Lines show ${which}${count(outliers.length, "outlier")}.`
    : "None is an outlier, so lines show the highest and the lowest.");
  const scale = scaleOf(slices);
  return {
    ...lines, summary, scale,
    description: slices.length ? `${summary} ${lines.description}` : "",
    paint({ context, x, y, colour }) {
      for (const run of runsOf(slices) as Slice[][]) {
        // A single slice needs some width to be visible.
        const trace = (part: keyof Slice, side: 1 | -1) => (side > 0 ? run : [...run].reverse())
          .forEach(slice => (run.length > 1 ? [0] : [-3, 3]).forEach(shift =>
            context.lineTo(x(slice.time) + side * shift, y(slice[part] as number))));
        context.fillStyle = colour("--muted");
        for (const [lower, upper, alpha] of BANDS) {
          context.globalAlpha = alpha;
          context.beginPath();
          trace(lower, 1);
          trace(upper, -1);
          context.fill();
        }
        Object.assign(context, { globalAlpha: 1, strokeStyle: colour("--text"), lineWidth: 1.6 });
        context.beginPath();
        trace("mean", 1);
        context.stroke();
      }
    },
    legend(time) {
      const slice = nearest(slices, range, time);
      const [min, low, median, high, max] = measuredAll(
        slice ? [slice.min, slice.low, slice.mean, slice.high, slice.max] : [], unit, stepOf(scale));
      const between = (from: string, to: string) => (slice ? `${from} to ${to}` : "–");
      return [
        { name: "Median", swatch: "band-median", value: median ?? "–" },
        { name: "10–90 %", swatch: "band-most", value: between(low, high) },
        { name: `All ${number(all.length)}`, swatch: "band-all", value: between(min, max) },
        ...lines.legend(time)];
    },
  };
}
