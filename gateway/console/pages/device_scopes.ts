// Chooses which devices get a setting or a command, and writes to many of them.
import { Refusal } from "../api";
import { classesOf, isOffered } from "../device_groups";
import { byName, members, nameOf } from "../fleet";
import { count, number } from "../format";
import { Device, isMicro, labelsOf, takesOrders } from "./device_data";

// Each named device costs a row in a shared table, so larger groups need a wider scope.
const NAMED_MAX = 1000;
// One write holds 47 KiB, which is enough for this many ordinary rows.
const BATCH = 200;

export interface Target {
  value: string;  // the scope, or "" for the chosen devices
  label: string;
  scopes: string[];
  devices: Device[];
}

export function scopeText(scope: string) {
  const [kind, name] = scope.split(/:(.*)/);
  if (kind === "device") return `Device ${members.has(name) ? nameOf(name) : name}`;
  return kind === "fleet" ? "Whole fleet" : `${kind.charAt(0).toUpperCase()}${kind.slice(1)} ${name}`;
}

// Returns the scopes that include a device, from the widest to the narrowest.
export const scopesOf = (device: Device) => ["fleet",
  ...device.class ? [`class:${device.class}`] : [], ...device.cell ? [`cell:${device.cell}`] : [],
  ...labelsOf(device).map(label => `label:${label}`), `device:${device.node}`];

// Returns the chosen devices, and then each wider scope that includes all of them.
export function targetsFor(ids: string[], known: Map<string, Device>): Target[] {
  const agents = [...known.values()]
    .filter(({ node }) => members.has(node) && takesOrders(members.get(node)!));
  const wanted = new Set(ids);
  const chosen = agents.filter(({ node }) => wanted.has(node));
  if (!chosen.length) throw new Error("None of these devices is still in service.");
  const within = (scope: string) => (device: Device) => scopesOf(device).includes(scope);
  const classes = classesOf(agents);
  const wider = scopesOf(chosen[0]).reverse().filter(scope => isOffered(scope, classes))
    .filter(scope => !scope.startsWith("device:") && chosen.every(within(scope)));
  return [{
    value: "",
    label: chosen.length > 1 ? `The ${number(chosen.length)} selected devices`
      : `Only ${nameOf(chosen[0].node)}`,
    scopes: chosen.map(({ node }) => `device:${node}`),
    devices: chosen,
  }, ...wider.map(scope => {
    const devices = agents.filter(within(scope));
    const label = `${scopeText(scope)} (${count(devices.length, "device")})`;
    return { value: scope, label, scopes: [scope], devices };
  })];
}

// Returns a text such as "pond", "mast and pond" or "mast, pond, well and 9 more".
export function namesOf(devices: { node: string }[]) {
  const names = devices.map(({ node }) => node).sort(byName)
    .slice(0, devices.length > 4 ? 3 : 4).map(nameOf);
  const last = devices.length > 4 ? `${number(devices.length - 3)} more` : names.pop();
  return names.length ? `${names.join(", ")} and ${last}` : last ?? "";
}

// Returns why the console does not write to a target, or nothing if it does.
export const obstacleOf = ({ scopes }: Target) => (scopes.length <= NAMED_MAX ? undefined
  : `You can name at most ${number(NAMED_MAX)} devices. Select fewer, or choose a wider scope.`);

// Returns sentences about those of the devices that will not follow at once.
export function delaysOf(devices: Device[]) {
  const micro = devices.filter(isMicro).length;
  const deaf = devices.filter(device => device.managed === 0 && !isMicro(device)).length;
  const offline = devices.filter(({ node, managed }) =>
    managed !== 0 && members.get(node)?.condition === "offline").length;
  return (offline ? ` ${count(offline, "device is", "devices are")} offline.` : "") +
    (micro ? ` ${count(micro, "microcontroller does", "microcontrollers do")} not support this.`
      : "") +
    (deaf ? ` ${count(deaf, "device ignores", "devices ignore")} settings and commands.` : "");
}

// Calls `write` with batches of the scopes that are not in `done`, and adds them there. If a write
// fails, the error says how far it got, and another call with the same `done` continues.
export async function writeInBatches(
  scopes: string[], done: Set<string>, write: (scopes: string[]) => Promise<unknown>,
) {
  const left = scopes.filter(scope => !done.has(scope));
  let size = BATCH;
  while (left.length) {
    const batch = left.slice(0, size);
    try {
      await write(batch);
      for (const scope of left.splice(0, size)) done.add(scope);
    } catch (error) {
      const { code, message } = error as Refusal;
      if (code === "too_large" && batch.length > 1) {
        size = Math.ceil(batch.length / 2);
        continue;
      }
      if (left.length === scopes.length) throw error;
      throw new Error(`Only ${number(scopes.length - left.length)} of ` +
        `${count(scopes.length, "device")} have it so far. Try again for the others. ` +
        `The error was: ${message}`);
    }
  }
}
