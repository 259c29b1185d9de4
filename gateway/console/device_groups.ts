// The labels, cells and classes that group the devices of the fleet.
import { listen, members } from "./fleet";
import { Device, labelsOf, loadDevices } from "./pages/device_data";
import { inOrder } from "./tags";

let labels = new Map<string, string[]>();  // by the id of the device
let classes = new Set<string>();
let loading: Promise<void> | undefined, loadedFor = 0;

// An empty list of changed tables means that events were lost.
export const changesLabels = (tables: string[]) => !tables.length || tables.includes("fleet_labels");
listen("tables", tables => changesLabels(tables) && (loading = undefined));

// Returns the classes of some devices. A device without a class has the class "".
export const classesOf = (devices: Device[]) => new Set(devices
  .filter(({ node }) => members.get(node)?.role === "agent").map(device => device.class ?? ""));

// Brings the functions below up to date. It asks only after labels or devices have changed.
export function loadGroups(): Promise<void> {
  if (loading && loadedFor === members.size) return loading;
  loadedFor = members.size;
  const mine: Promise<void> = loadDevices().then(devices => {
    if (loading !== mine) return loadGroups();
    labels = new Map([...devices].map(([id, device]) => [id, labelsOf(device).sort(inOrder)]));
    classes = classesOf([...devices.values()]);
  });
  mine.catch(() => (loading = undefined));
  return (loading = mine);
}

export const labelsOfNode = (node: string) => labels.get(node) ?? [];

// Returns the labels of these devices, by default of all.
export const allLabels = (nodes: Iterable<string> = labels.keys()) =>
  [...new Set([...nodes].flatMap(labelsOfNode))].sort(inOrder);

// Pages name cells and classes only in a fleet that has several.
export const hasClasses = () => classes.size > 1;
export function hasCells() {
  let first = "";
  for (const { cell } of members.values()) if (cell && cell !== (first ||= cell)) return true;
  return false;
}

// Returns whether a list of scopes should offer this one.
export const isOffered = (scope: string, known = classes) =>
  (scope.startsWith("cell:") ? hasCells() : !scope.startsWith("class:") || known.size > 1);
