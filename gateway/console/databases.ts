// Points of InfluxDB's protocol have their database in a tag. People see it only where databases differ.
import { anySql } from "./api";
import { Condition, DATABASE } from "./tags";

// Returns the databases that some streams have points of.
export async function databasesOf(streams: string[]) {
  const answers = await Promise.all(streams.map(stream => anySql<[string | null]>(
    "SELECT DISTINCT tags ->> ? FROM latest(?, '*', 'stored')", [DATABASE, stream])));
  return [...new Set(answers.flatMap(answer => answer.rows).flatMap(([name]) => name ?? []))];
}

// Returns whether a condition only asks for the one database that there is.
export const isIdle = ([key, value]: Condition, databases: string[]) =>
  key === DATABASE && databases.every(each => each === value);
