// Tells whether a field without a kind is a counter. Charts, tiles and cards all ask here.
import { Field, anySql } from "./api";
import { mayBeCorrected } from "./chart_query";
import { mayCount } from "./counter";
import { listen, now } from "./fleet";
import { DAY, HOUR, MINUTE, SECOND } from "./format";
import { describe } from "./metadata";
import { Point, Series, idOf } from "./series";
import { parseTags } from "./tags";

const SERIES_MAX = 10;
// The first of these looks at the newest readings that can tell decides. The later ones are for
// meters that are seldom read, and for new ones.
const LOOKS = [[14 * DAY, HOUR], [1000 * DAY, DAY], [6 * HOUR, MINUTE], [5 * MINUTE, SECOND]];

// Returns true if these series rise, and never fall except at a few resets. Returns false if one
// falls as no counter does, and undefined if the points cannot tell.
function onlyRises(series: Point[][]) {
  let rises = 0, resets = 0;
  for (const points of series) {
    for (let index = 1; index < points.length; index++) {
      const { min, max } = points[index], before = points[index - 1].max;
      if (min < 0 || (min < before && min >= before / 2)) return false;
      // A reset within a bucket looks like two: before that bucket, and after it.
      if (min < before) resets++;
      // After a stray low value, the counter rises on within the same bucket.
      if (max > before && (min >= before || points[index + 1]?.min >= max)) rises++;
    }
  }
  return rises >= 3 && rises >= 2 * resets ? true : undefined;
}

async function examine(field: Field) {
  const { stream, name } = field;
  const { rows } = await anySql<[string, string, number]>(
    "SELECT node, tags, time / 1000 FROM latest(?, '*', 'stored') WHERE field = ? ORDER BY time DESC", [stream, name]);
  // A formula has no latest value while one of its sensors sleeps. We look at all its series then.
  const sample = rows.map(([node, tags, time]) => ({ node, tags: parseTags(tags), time })).filter(({ node, tags }) => {
    const { unit, kind } = describe(stream, node, tags, field);
    return unit === field.unit && !kind;
  }).slice(0, SERIES_MAX);
  const ids = sample.map(idOf), to = Math.round(sample[0]?.time ?? now()) + 1, series = new Series();
  const where = Object.keys(sample[0]?.tags ?? {})
    .flatMap(key => sample.map(({ tags }): [string, string] => [key, tags[key] ?? ""]));
  for (const [span, bucket] of LOOKS) {
    await series.load({ stream, fields: [name], nodes: sample.map(each => each.node), where }, [to - span, to], bucket);
    const rises = onlyRises(series.sources.filter(each => !ids.length || ids.includes(idOf(each)))
      .map(each => series.points(name, each).filter(point => point.count)));
    if (rises !== undefined) return rises;
  }
  return undefined;
}

const guesses = new Map<string, { answer: Promise<boolean | undefined>; expires: number }>();
listen("tables", tables => mayBeCorrected(tables) && guesses.clear());

// Returns undefined if the readings cannot tell yet. The gateway computes no increase of a view.
export async function seemsCounter(field: Field) {
  if (field.kind || field.ofView || ["text", "bool"].includes(field.type) || !mayCount(field)) return false;
  const key = JSON.stringify([field.stream, field.name, field.unit]), known = guesses.get(key);
  if (known && Date.now() < known.expires) return known.answer;
  const guess = { answer: examine(field), expires: Date.now() + 10 * MINUTE };
  guesses.set(key, guess);
  guess.answer.then(rises => rises ?? (guess.expires = Date.now() + 20 * SECOND), () => guesses.delete(key));
  return guess.answer;
}
