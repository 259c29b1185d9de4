// The series for which rules fire or have fired, from GET /v1/alerts.
import { Field, Refusal, Rows, isTag, records, request, streams } from "./api";
import { fieldByNode } from "./chart_sources";
import { isAlone, isGateway, listen, nameOf, now } from "./fleet";
import { MINUTE, measuredAll } from "./format";
import {
  changesMetadata, describe, fieldLabel, loadMetadata, sensorLabel, stateName,
} from "./metadata";
import { Tags, parseTags } from "./tags";

// One rule and one series. Times are in milliseconds.
export interface Alert {
  rule: string;
  node: string;
  device: string;  // the name of the node
  stream: string;  // the first stream that the condition names; "" if the rule is a query
  fields: Field[];  // its fields in the condition; none if the whole stream is missing
  tags: Tags;
  ruleTags: Tags;  // the tags that select this alert in a silence; may include `_stream`
  value: string;  // of the reading that began or ended the alert; "" for missing readings
  since?: number;  // absent if the device did not know the time
  until?: number;  // absent while the rule fires
  acknowledgedBy?: string;
  silencedBy?: string;
  silencedUntil?: number;
}

interface Row {
  rule: string; device: string; node: string; subjects: string; tags: string; value: string;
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

const ownFields = new Map<string, Field>();  // by node and subject, where writers disagree

// The names that another writer gives to states may mean the opposite.
export const undisputed = (field: Field) => (field.disputed ? { ...field, states: undefined } : field);

type SeriesRow = Pick<Row, "node" | "subjects" | "tags">;

// Loads what seriesOf() needs to know about these rows.
export async function loadWords(rows: SeriesRow[]) {
  const named = [...new Set(rows.map(row => row.subjects))].flatMap(json => JSON.parse(json));
  if (named.some(each => !subjects.has(each) || Date.now() > learnedAt + MINUTE)) await learnSubjects();
  await loadMetadata();
  for (const subject of new Set(named)) {
    const field = subjects.get(subject)?.field;
    if (!field?.disputed) continue;
    const nodes = rows.filter(row => JSON.parse(row.subjects).includes(subject)).map(row => row.node);
    const own = await fieldByNode(field, nodes);
    for (const node of nodes) ownFields.set(node + subject, own(node));
  }
}

export function seriesOf({ node, ...row }: SeriesRow) {
  const named = (JSON.parse(row.subjects) as string[])
    .map(subject => subjects.get(subject) ?? { stream: subject });
  const { stream = "" } = named[0] ?? {}, tags = parseTags(row.tags);
  delete tags._stream;
  const fields = named.flatMap(({ field }) => {
    if (field?.stream !== stream) return [];
    const own = field.disputed && ownFields.get(`${node}${stream}.${field.name}`);
    return [describe(stream, node, tags, undisputed(own || field))];
  });
  return { node, stream, tags, fields };
}

export const tagValues = (tags: Tags) =>
  Object.keys(tags).filter(key => key !== "_db").sort().map(key => tags[key]).join(", ");

export const sensorText = ({ node, stream, tags }: Pick<Alert, "node" | "stream" | "tags">) =>
  (isAlone() ? "" : `${nameOf(node)} · `) +
    (sensorLabel(stream, node, tags) || tagValues(tags) || stream);

// Formats the value of an alert. Rounding never makes it look like a limit of the condition.
export function readingText(value: string, fields: Field[], condition = "") {
  const limits = [...condition.matchAll(/[<>=] *(-?[\d.]+)/g)].map(([, limit]) => Number(limit));
  const worded = (text: string, field: Field) => stateName(text, field) ??
    (field.type === "text" || !text || !isFinite(+text) ? text
      : measuredAll([+text, ...limits], field.unit)[0]);
  if (fields.length === 1) return worded(value, fields[0]);
  return value.split(", ").map(part => {
    const field = fields.find(each => part.startsWith(`${each.name}=`));
    return field ? `${fieldLabel(field)} ${worded(part.slice(field.name.length + 1), field)}` : part;
  }).join(", ");
}

function alertOf(row: Row): Alert {
  const time = (micros: number | null) => (micros === null ? undefined : micros / 1000);
  return {
    ...seriesOf(row), rule: row.rule, device: row.device, value: row.value,
    ruleTags: parseTags(row.tags),
    since: time(row.began), until: time(row.ended),
    acknowledgedBy: row.acknowledged_by ?? undefined,
    silencedBy: row.silenced_by ?? undefined, silencedUntil: time(row.silenced_until),
  };
}

// Returns the alerts in a state, the newest first. The caller must tell the user if the list is
// `truncated`. Throws Refusal on an agent.
export async function listAlerts(state: "firing" | "ended", rule?: string) {
  const query = new URLSearchParams(rule ? { state, rule } : { state });
  const answer = await request<Rows>("GET", `v1/alerts?${query}`);
  const rows = records<Row>(answer);
  await loadWords(rows);
  return Object.assign(rows.map(alertOf), { truncated: answer.truncated });
}

// Returns up to 10,000 series that fire now. Only gateways know them, so an agent gives none.
export async function firingSeries(): Promise<Alert[] & { truncated?: boolean }> {
  if (!isGateway()) return [];
  return listAlerts("firing").catch((error: Refusal) => {
    if (error.status === 404) return [];
    throw error;
  });
}

// Returns the address of a chart that shows an alert and the time around it.
export function chartOf({ stream, fields, node, tags, since = now(), until }: Alert) {
  const length = (until ?? now()) - since, margin = Math.max(2 * length, 30 * MINUTE);
  const end = until !== undefined && until + margin < now() ? until + margin : undefined;
  return "#/explore?" + new URLSearchParams([
    ["stream", stream], ...fields.map(field => ["field", field.name]), ["node", node],
    ...Object.entries(tags).map(([key, value]) => [`tag.${key}`, value]),
    ["span", String(Math.round((end ?? now()) - since + margin))],
    ...(end ? [["end", String(Math.round(end))]] : []),
  ]);
}
