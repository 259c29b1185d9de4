// What the pages about devices share: the rows of GET /v1/devices, and their texts.
import { Refusal, Rows, records, request, session } from "../api";
import { badge } from "../dom";
import { Member, ago } from "../fleet";
import { SECOND, bytes, count, duration } from "../format";

// A row of GET /v1/devices. Null means that the answering node does not know the value.
export interface Device {
  node: string; name: string; cell: string; class: string | null; managed: number | null;
  version: string | null; last_seen_us: number; lag_entries: number; lag_seconds: number;
  staleness_seconds: number; log_bytes: number | null; free_bytes: number | null;
  link_bytes: number | null; link_forecast_bytes: number | null; link_budget_bytes: number | null;
  labels: string | null; addresses: string | null;
}

export const isMicro = (device: Device) => device.version === "micro";

export const addressesOf = (device?: Device) => device?.addresses?.split(",") ?? [];

export const labelsOf = (device?: Device) => device?.labels?.split(",").filter(Boolean) ?? [];

// Returns the rows of all nodes, or of one, by id.
export async function loadDevices(node?: string) {
  const rows = await request<Rows>("GET", node ? `v1/devices?node=${node}` : "v1/devices");
  return new Map(records<Device>(rows).map(device => [device.node, device]));
}

// A row of GET /v1/inputs.
interface Input {
  input: string; type: string; state: string; error: string | null; error_us: number | null;
  stream: string | null;  // only while it sleeps or has never delivered
}

// Returns nothing if the node has not described its inputs.
export async function loadInputs(id: string) {
  try {
    return records<Input>(await request<Rows>("GET", `v1/inputs?node=${id}`));
  } catch (error) {
    if ((error as Refusal).code !== "not_found") throw error;
    return undefined;
  }
}

// Settings and commands reach only agents.
export const takesOrders = (member: Member) =>
  member.role === "agent" && member.condition !== "revoked";
export const mayOrder = () => session.may_manage;

// Three digits are enough here, and change less often than four.
export const size = (amount: number) => bytes(+amount.toPrecision(3));

export const lastSeen = (device: Device) =>
  (device.last_seen_us ? ago(device.last_seen_us / 1000) : "unknown");

export function lagText(member: Member, device?: Device) {
  if (!member.lag && device?.staleness_seconds)
    return `up to ${duration(device.staleness_seconds * SECOND)}`;
  if (!member.lag) return member.condition === "offline" ? "unknown" : "none";
  const age = device?.lag_seconds ? `, ${duration(device.lag_seconds * SECOND)} old` : "";
  return count(member.lag, "entry", "entries") + age;
}

// Returns the disk's figures in bytes. A node that has not measured them yet reports zeros.
export const diskOf = (device?: Device) => (device?.log_bytes
  ? { used: Number(device.log_bytes), free: Number(device.free_bytes) } : undefined);

// Describes the link in this month, as the device counts it.
export function linkText(device: Device) {
  const { link_bytes: used, link_forecast_bytes: forecast, link_budget_bytes: budget } = device;
  if (used === null) return undefined;
  return `${size(used)} ${budget ? `of ${size(budget)}` : "this month"}`
    + (forecast ? `, forecast ${bytes(+forecast.toPrecision(2))}` : "");
}

const TONES = new Map(Object.entries({
  ok: "ok", applied: "ok", done: "ok", waiting: "behind", trying: "behind", running: "behind",
  failing: "critical", failed: "critical", refused: "critical", reverted: "critical",
  expired: "warning", interrupted: "warning",
}));

// Shows the state of an input, a setting or a command.
export const stateBadge = (state: string) => badge(TONES.get(state) ?? "notice",
  state === "ok" ? "OK" : state.charAt(0).toUpperCase() + state.slice(1));
