// Keeps the state of the fleet up to date, over one connection to GET /v1/stream.
import { isLimited, requestHeaders } from "./api";
import { h } from "./dom";
import { DAY, MINUTE, SECOND, duration } from "./format";

export const CONDITIONS = {
  ok: "Healthy", behind: "Catching up", trouble: "Has a problem", offline: "Offline",
  remote: "At another gateway", revoked: "Revoked",
};
export type Condition = keyof typeof CONDITIONS;

export interface Member {
  id: string; name: string; cell: string; role: string; condition: Condition; lag: number;
  silence: number;  // how long the device may be silent by its schedule, in milliseconds
}
export interface Problem {
  node: string; name: string; severity: "critical" | "warning" | "notice"; code: string;
  cause: string; advice: string; since_us: number;
}
export interface Sink {
  name: string; type: string; up: boolean; lag_seconds: number; replay_entries: number;
}
export interface Status {
  self: string; time_us: number; devices: number; reporting: number; attention: number;
  has_broker: boolean; group?: { port: number; links: number };
  problems: Problem[]; problems_total: number; notices: Problem[];
  clock_confirmed: boolean; sinks: Sink[];
  storage?: {
    limit: "disk" | "max_bytes"; days_left: number | null;
    quota_bytes_per_day: number; quota_series: number;
  };
  complete: boolean; nodes: [string, string, string, string, Condition, number, number?][];
}
export interface Events {
  nodes: Status;
  // Maps each node to the time of its earliest new reading, in µs. The key "*" means any node.
  readings: Record<string, number>;
  tables: string[];
  connected: boolean;
}

export const members = new Map<string, Member>();
export let status: Status;
let clockOffset = 0;

// Returns the node's time, because the browser's clock may be wrong.
export const now = () => Date.now() + clockOffset;
// Returns how far the node's clock may be behind the devices that have the true time.
export const clockLag = () => (status?.clock_confirmed === false ? Math.max(-clockOffset, 0) : 0);

// Returns whether this node works without a broker. Pages then avoid the words of a fleet.
export const isAlone = () => !status.has_broker && !status.group;
// Only a fleet has devices that join and take orders. The peers of a group do neither.
export const isInFleet = () => status.has_broker;

// Rewords a message of the node for a user with one machine. Leaves commands as they are.
export const localWords = (text: string) =>
  (isAlone() ? text.replace(/\b(t)(?:he|his) gateway\b/gi, "$1his machine") : text);

const YEAR = 365.25 * DAY;

export function ago(time: number) {
  const age = now() - time;
  if (Math.abs(age) < MINUTE) return "just now";
  if (age > 2 * YEAR) return `${Math.floor(age / YEAR)} years ago`;
  return age > 0 ? `${duration(age)} ago` : `${duration(-age)} in the future`;
}

export const nameOf = (id: string) => members.get(id)?.name || id.slice(0, 8);
export const linkTo = (id: string) =>
  (!members.has(id) ? id : isLimited() ? nameOf(id) : h("a", { href: `#/device?id=${id}` }, nameOf(id)));

const collator = new Intl.Collator("en", { numeric: true });
export const byName = (a: string, b: string) => collator.compare(nameOf(a), nameOf(b));

const bus = new EventTarget();

export function listen<Name extends keyof Events>(
  name: Name, listener: (data: Events[Name]) => unknown, options?: AddEventListenerOptions,
) {
  bus.addEventListener(name, event => listener((event as CustomEvent).detail), options);
}

function emit<Name extends keyof Events>(name: Name, detail: Events[Name]) {
  bus.dispatchEvent(new CustomEvent(name, { detail }));
}

function onNodes(update: Status) {
  status = update;
  clockOffset = update.time_us / 1000 - Date.now();
  const renames = update.nodes.some(([id, name]) => (members.get(id)?.name ?? name) !== name);
  if (update.complete) members.clear();
  for (const [id, name, cell, role, condition, lag, seconds] of update.nodes) {
    members.set(id, { id, name, cell, role, condition, lag, silence: (seconds ?? 0) * SECOND });
  }
  if (update.complete) {  // events may be missing, so every page reloads its data
    emit("readings", { "*": 0 });
    emit("tables", []);
    emit("connected", true);
  } else if (renames) {
    emit("tables", []);  // rows such as those of metadata now have the new name
  }
  emit("nodes", update);
}

// Reads server-sent events until the stream ends. EventSource cannot send a session's token.
async function readEvents(signal: AbortSignal, onEvent: (name: string, data: string) => void) {
  const response = await fetch("v1/stream", { headers: requestHeaders(), cache: "no-store", signal });
  if (!response.ok) return;
  const reader = response.body!.getReader(), decoder = new TextDecoder();
  for (let rest = ""; ;) {
    const { done, value } = await reader.read();
    if (done) return;
    const events = (rest + decoder.decode(value, { stream: true })).split("\n\n");
    rest = events.pop()!;
    for (const event of events) {
      const parts = /^event: (\w+)\ndata: (.*)/s.exec(event);
      if (parts && !signal.aborted) onEvent(parts[1], parts[2]);
    }
  }
}

let source: AbortController | undefined;
let timer = 0;

export function disconnect() {
  source?.abort();
  clearTimeout(timer);
}

// Opens the stream, and opens it again whenever it fails or falls silent.
export function connect() {
  disconnect();
  const retry = () => {
    disconnect();
    timer = setTimeout(connect, 2 * SECOND);
    emit("connected", false);
  };
  const expectEvent = () => {
    clearTimeout(timer);
    timer = setTimeout(retry, 40 * SECOND);  // the node sends an event at least every 15 s
  };
  const { signal } = (source = new AbortController());
  const ended = () => signal.aborted || retry();
  expectEvent();
  readEvents(signal, (name, data) => {
    expectEvent();
    if (name === "nodes") onNodes(JSON.parse(data));
    else if (name === "readings" || name === "tables") emit(name, JSON.parse(data));
  }).then(ended, ended);
}
