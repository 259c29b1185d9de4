// The series for which rules fire or have fired, from GET /v1/alerts.
import { Field, Rows, isTag, records, request, streams } from "./api";
import { listen, now } from "./fleet";
import { MINUTE } from "./format";
import { changesMetadata } from "./metadata";
import { Tags, parseTags } from "./tags";

// One rule and one series. Times are in milliseconds.
export interface Alert {
  rule: string;
  node: string;
  device: string;  // the name of the node
  stream: string;  // the first stream that the condition names; "" for a query of no one sensor
  fields: string[];  // its fields in the condition; none if the whole stream is missing
  tags: Tags;
  ruleTags: Tags;  // the tags that select this alert in a silence; may include `_stream`
  summary: string;  // the sentence that messages have, too
  since?: number;  // absent if the device did not know the time
  until?: number;  // absent while the rule fires
  acknowledgedBy?: string;
  silencedBy?: string;
  silencedUntil?: number;
}

interface Row {
  rule: string; device: string; node: string; subjects: string; tags: string; summary: string;
  began: number | null; ended: number | null;
  acknowledged_by: string | null; silenced_by: string | null; silenced_until: number | null;
}

// A subject is STREAM.FIELD or STREAM. Both names may contain dots, so we look it up.
let subjects = new Map<string, { stream: string; field?: Field }>(), learnedAt = 0;

listen("tables", tables => changesMetadata(tables) && (learnedAt = 0));

async function learnSubjects() {
  const found: typeof subjects = new Map();
  for (const [stream, fields] of await streams()) {
    found.set(stream, { stream });
    for (const field of fields) {
      if (!isTag(field)) found.set(`${stream}.${field.name}`, { stream, field });
    }
  }
  subjects = found;
  learnedAt = Date.now();
}

// The names that another writer gives to states may mean the opposite.
export const undisputed = (field: Field) => (field.disputed ? { ...field, states: undefined } : field);

export const tagValues = (tags: Tags) =>
  Object.keys(tags).filter(key => key !== "_db").sort().map(key => tags[key]).join(", ");

function alertOf(row: Row): Alert {
  const time = (micros: number | null) => (micros === null ? undefined : micros / 1000);
  const named = (JSON.parse(row.subjects) as string[])
    .map(subject => subjects.get(subject) ?? { stream: subject });
  const stream = named[0]?.stream ?? "", tags = parseTags(row.tags);
  delete tags._stream;
  return {
    rule: row.rule, node: row.node, device: row.device, stream, tags,
    fields: named.flatMap(({ field }) => (field?.stream === stream ? field.name : [])),
    summary: row.summary,
    ruleTags: parseTags(row.tags),
    since: time(row.began), until: time(row.ended),
    acknowledgedBy: row.acknowledged_by ?? undefined,
    silencedBy: row.silenced_by ?? undefined, silencedUntil: time(row.silenced_until),
  };
}

// Returns the alerts in a state, the newest first. The caller must tell the user if the list is
// `truncated`.
export async function listAlerts(state: "firing" | "ended", rule?: string) {
  const query = new URLSearchParams(rule ? { state, rule } : { state });
  const answer = await request<Rows>("GET", `v1/alerts?${query}`);
  const rows = records<Row>(answer);
  const named = [...new Set(rows.map(row => row.subjects))].flatMap(json => JSON.parse(json));
  if (named.some(each => !subjects.has(each) || Date.now() > learnedAt + MINUTE)) await learnSubjects();
  return Object.assign(rows.map(alertOf), { truncated: answer.truncated });
}

// Returns up to 10,000 series that fire now.
export const firingSeries = () => listAlerts("firing");

// Returns the address of a sensor's page. Its charts show `span` milliseconds, until `end` or now.
export const sensorPage = ({ stream, node, tags }: Pick<Alert, "stream" | "node" | "tags">,
  span: number, end?: number) => "#/sensor?" + new URLSearchParams([
  ["stream", stream], ["node", node],
  ...Object.entries(tags).filter(([, value]) => value).map(([key, value]) => [`tag.${key}`, value]),
  ["span", String(Math.round(span))], ...end ? [["end", String(Math.ceil(end))]] : []]);

// Returns the address of the page that shows an alert and the time around it.
export function chartOf(alert: Alert) {
  const { since = now(), until } = alert;
  const length = (until ?? now()) - since, margin = Math.max(2 * length, 30 * MINUTE);
  const end = until !== undefined && until + margin < now() ? until + margin : undefined;
  return sensorPage(alert, (end ?? now()) - since + margin, end);
}
