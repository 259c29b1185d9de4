// Requests to the node that served this page. docs/reference/http.md describes the endpoints.
import { Warned } from "./notes";

export type Value = string | number | bigint | null;
export interface Rows<Row = Value[]> {
  columns: string[]; rows: Row[]; truncated: boolean;
  types?: (string | null)[]; zones?: (string | null)[];  // of the columns, where they are known
  units?: (string | null)[];
}
export type Kind = "" | "measurement" | "counter" | "amount" | "direction" | "state";
export type States = Record<string, string>;  // the name of each value
export interface Field {
  stream: string; name: string; type: string; unit: string;
  kind?: Kind; label?: string; states?: States; position?: number;
  disputed?: boolean;  // writers describe it differently; see fieldByNode()
  mixed?: boolean;  // they name different units or kinds; a missing one differs from none
  computed?: boolean;  // its stream is a formula or a view; see views.ts
  ofView?: boolean;
  reads?: string[];  // the streams with named sensors from which it is computed
  period?: string;  // a formula has one value for each such period, such as "1d"
}
// With `readOnly`, the node refuses a statement that writes. `range` gives :from and :to, in ms.
// A `saved` query keeps its meaning where the node would refuse a new one as ambiguous.
// Buckets that name no zone get `zone`, also those of a new view.
interface Options {
  limit?: number; signal?: AbortSignal; readOnly?: boolean; saved?: boolean; range?: number[]; zone?: string;
}

// An error response of the node.
export class Refusal extends Error {
  constructor(readonly status: number, readonly code: string, detail: string,
    readonly reason = "", readonly writers?: string[],
    readonly errors?: { key: string; message: string }[],
    readonly missing?: string,  // the name of a table or column that does not exist
    readonly present?: unknown) {  // what a stale write would have replaced; see conflict.ts
    super(detail);
  }
}

// `may_write` covers shared tables. `may_manage` covers settings, rules, commands and corrections.
// `may_admin` covers people, tokens and the members of the fleet.
const NOBODY = { signed_in: false, name: "", role: "", has_users: false,
  may_read: false, may_write: false, may_manage: false, may_admin: false,
  labels: undefined as string[] | undefined };
export const session = { ...NOBODY };

// Returns whether the user sees only the devices with some labels. Most routes are closed then.
export const isLimited = () => Array.isArray(session.labels);

let refreshed: Promise<unknown> = Promise.resolve();

// Asks the node who is signed in, and sends the event "session" to the window. The requests take
// turns, so that an old answer never replaces a newer one.
export const refreshSession = () => (refreshed = refreshed.catch(() => {}).then(async () => {
  Object.assign(session, NOBODY, await request<object>("GET", "v1/session"));
  dispatchEvent(new Event("session"));
}));

// Parses JSON. Integers beyond 2^53, such as generated row ids, stay exact where browsers allow it.
function parse(text: string) {
  if (!/[[,]-?(9\d{15}|\d{17})/.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_, value, context?: { source?: string }) =>
    (!Number.isSafeInteger(value) && /^-?\d+$/.test(context?.source ?? "")
      ? BigInt(context!.source!) : value));
}

// A proxy may serve several nodes below different paths.
const TOKEN_KEY = `token ${location.pathname}`;

// Plain HTTP without a proxy has a token in place of a cookie. Browsers keep it apart for each port.
export function setToken(token?: string) {
  if (token) localStorage.setItem(TOKEN_KEY, token);
  else localStorage.removeItem(TOKEN_KEY);
}

export const hasToken = () => localStorage.getItem(TOKEN_KEY) !== null;

// X-Requested-With proves that no page of another site sent the request. It also makes the node omit
// the challenge that opens the browser's password prompt.
export function requestHeaders(): HeadersInit {
  const token = localStorage.getItem(TOKEN_KEY);
  return { "X-Requested-With": "console", ...(token && { Authorization: `Bearer ${token}` }) };
}

// Throws Refusal. Aborting `signal` cancels the query in the node. `read` gets the body of JSON.
export async function request<Answer>(
  method: string, path: string, body?: string, signal?: AbortSignal,
  read = (response: Response) => response.text(),
): Promise<Answer> {
  const noAnswer = (detail: string) => () => { throw new Refusal(0, "no_answer", detail); };
  for (let attempt = 1; ; attempt++) {
    const response = await fetch(path, { method, body, headers: requestHeaders(), signal })
      .catch(noAnswer("Dunlin does not answer."));
    const json = response.headers.get("Content-Type")?.includes("json");
    const text = () => read(response).catch(noAnswer("The answer broke off."));
    const answer = json ? parse(await text()) : {};
    if (response.ok) return json || path !== "v1/export" ? answer : await text() as Answer;
    // A proxy has got a password since the sign-in, and our token takes the place of that password.
    if (response.status === 401 && !json && hasToken()) {
      setToken();
      location.reload();
    }
    if ([401, 403].includes(response.status) && session.signed_in && path !== "v1/session") {
      await refreshSession();
      if (!session.signed_in) answer.detail = "Your session had ended. Try again.";
    }
    if (answer.code !== "busy" || attempt === 3) {
      throw new Refusal(response.status, answer.code, answer.detail ?? `HTTP ${response.status}`,
        answer.reason, answer.writers, answer.errors, answer.name, answer.present);
    }
    await new Promise(resume => setTimeout(resume, 1000));
  }
}

export const send = <Answer = unknown>(method: string, path: string, body: object) =>
  request<Answer>(method, path, JSON.stringify(body));

// Turns each row into an object, with the names of the columns as keys.
export const records = <Record>({ columns, rows }: Rows) => rows.map(row =>
  Object.fromEntries(columns.map((name, index) => [name, row[index]])) as Record);

// Runs a statement. The caller must tell the user if the answer is `truncated`.
export function anySql<Row = Value[]>(text: string, params: Value[] = [], options: Options = {}) {
  const { limit = 10_000, signal, readOnly, saved, range = [], zone } = options;
  const [from, to] = range.map(time => Math.round(time) * 1000);
  const path = `v1/sql?limit=${limit}${readOnly ? "&write=false" : ""}${saved ? "&saved=true" : ""}`;
  return request<Rows<Row> & { changed?: number; entry?: number; completeness?: Warned }>(
    "POST", path, JSON.stringify({ sql: text, params, from, to, timezone: zone }), signal);
}

// Runs a statement, and throws if the node left out rows.
export async function sql<Row = Value[]>(text: string, ...params: Value[]) {
  const answer = await anySql<Row>(text, params);
  if (answer.truncated) throw new Error("The answer is too large to show.");
  return answer;
}

export const quoted = (name: string) => `"${name.replaceAll('"', '""')}"`;

// The result has no prototype, because a device may report the state "constructor".
export const parseStates = (json?: string | null): States | undefined =>
  (json ? Object.assign(Object.create(null), JSON.parse(json)) : undefined);

// Returns the tags and fields of each stream, for the whole fleet or for one node.
export async function streams(node = "") {
  const found = new Map<string, Field[]>();
  const answer = await request<Rows<string[]>>("GET", `v1/fields?node=${node}`);
  const { columns, rows, truncated } = answer;
  const differ = (one?: string, other?: string) => Boolean(one && other && one !== other);
  for (const row of rows) {
    const [stream, name, type, unit] = row, fields = found.get(stream) ?? [];
    const [kind, label, states] = row.slice(columns.indexOf("kind")) as [Kind, string, string];
    const known = fields.find(field => field.name === name && isTag(field) === (type === "tag"));
    if (known) {
      known.disputed ||= JSON.stringify([known.unit, known.kind, known.label, known.states]) !==
        JSON.stringify([unit, kind, label, parseStates(states)]);
      known.mixed ||= differ(known.unit, unit) || differ(known.kind, kind);
      known.kind ||= kind;
      known.label ||= label;
      known.states ??= parseStates(states);
    }
    if (!known) fields.push({ stream, name, type, unit, kind, label, states: parseStates(states) });
    else if (!isNumeric(known)) Object.assign(known, { type, unit });
    // If devices report different units for a field, show no unit.
    else if (known.unit !== unit && type !== "text") {
      known.unit = known.mixed ? "" : known.unit || unit;
    }
    // A field is a switch only if no device reports numbers in it.
    if (known?.type === "bool" && type !== "text") known.type = type;
    found.set(stream, fields);
  }
  return Object.assign(found, { truncated });
}

export const isTag = (field: Field) => field.type === "tag";
export const isNumeric = (field: Field) => field.type !== "text" && !isTag(field);

export interface Column { name: string; type: string; key: boolean }

// Returns the columns of each replicated table. The result is empty on a node without tables.
export async function tables() {
  const found = new Map<string, Column[]>();
  const { rows } = await sql<[string, string, string, number]>(`
    SELECT t.name, c.name, c.type, c.pk
    FROM pragma_table_list t, pragma_table_info(t.name, t.schema) c
    WHERE t.schema = 'tables' AND t.strict
    ORDER BY t.name GLOB 'fleet_*', t.name = 'kv', t.name, c.cid`);
  for (const [table, name, type, key] of rows) {
    found.set(table, [...(found.get(table) ?? []), { name, type, key: key > 0 }]);
  }
  return found;
}
