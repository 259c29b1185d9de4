// Lists the inputs of a device, each with its state, its count, its last reading and its last error.
import { request, session, streams } from "../api";
import { Child, button, h, muted, placeholder, table, update } from "../dom";
import { ago, localWords, members, status } from "../fleet";
import { MINUTE, SECOND, number, withoutNoisyNumbers } from "../format";
import { kindOf } from "../input_kinds";
import { Page } from "../page";
import { runCommand } from "./device_commands";
import { Device, loadInputs, mayOrder, stateBadge, takesOrders } from "./device_data";
import { Activity, SystemWatch } from "./device_system";
import { Defined, addInput, editInput, loadDefinitions, originOf, restoreInput } from "./input_dialog";
import { errorText } from "./input_trial";

type Row = Partial<Activity> & Pick<Activity, "name" | "type" | "state"> &
  { defined?: Defined; removed?: boolean };

// Agents that disable [manage] report only the types of their failing inputs.
async function failingTypes(id: string) {
  const { nodes } = await request<{ nodes: { failing_inputs: string[] }[] }>(
    "GET", `v1/nodes?node=${id}`);
  return nodes[0].failing_inputs.map((type): Row => ({ name: "", type, state: "failing" }));
}

const dated = (text: Child, micros?: number | null, ...after: Child[]) => h("div", { class: "wrap" },
  text, typeof micros === "number" && h("p", { class: "muted" }, ago(micros / 1000), after));

// A reading begins with its stream, as in "meter{slave=1}  power=1500 W". `arrived` has the streams
// that this node knows from the device.
function lastReading(node: string, row: Row, arrived: Map<string, unknown>) {
  const { name, last_reading: text, reading_us: time } = row;
  if (!text) return text === null && muted("None");
  const [stream] = text.split(/\{| {2}/);
  return dated(h("code", { class: "device-reading" }, withoutNoisyNumbers(text)), time, " · ",
    !arrived.has(stream) ? "not sent yet" : h("a", { href: `#/explore?${new URLSearchParams({ stream, node })}`,
      "aria-label": `Show the chart of ${name}` }, "Show the chart"));
}

// Says what an input without a first reading waits for.
function awaited(defined?: Defined) {
  const topics = [defined?.input.topics ?? []].flat();
  return topics.length ? `for a new message on ${topics.join(", ")}` : "for the sensor's first reading";
}

// `onCommand` gets the id of a sent command.
export function inputList(
  page: Page, device: Device, system: SystemWatch, onCommand: (command: string) => void,
) {
  const id = device.node, list = h("div", { class: "stacked device-rows device-inputs" });
  const member = () => members.get(id)!;
  const managed = id === status.self || takesOrders(member()) && device.managed !== 0;
  const mayEdit = managed && mayOrder(), mayRestart = mayEdit && takesOrders(member());
  let reported: Row[] | undefined, described = true, changed = Date.now();
  let arrived = new Map<string, unknown>();
  let definitions: Awaited<ReturnType<typeof loadDefinitions>> | undefined;

  // The device's own answer has the counts, and the report has the state of an offline device.
  function rows() {
    const { inputs = [], live } = system.answer ?? {};
    const found = new Map((reported ?? []).map((row, index) => [row.name || index, row]));
    for (const each of inputs) {
      if (found.has(each.name)) {
        found.set(each.name, live ? each : { ...each, ...found.get(each.name) });
      }
    }
    for (const defined of definitions?.inputs ?? []) {
      const row = found.get(defined.name) ?? { name: defined.name, type: "", state: "waiting" };
      found.set(defined.name, { ...row, defined });
    }
    for (const name of definitions?.removed ?? []) {
      found.set(name, { name, type: "", state: "removed here", ...found.get(name), removed: true });
    }
    return [...found.values()]
      .sort((a, b) => Number(b.state === "failing") - Number(a.state === "failing"));
  }

  function cells(row: Row): Child[] {
    const { name, type, state, readings, error, error_us: time, defined, removed } = row;
    const kind = defined && kindOf(defined.input);
    const about = [kind && Object.keys(kind.is).length ? kind.title : type !== name && type,
      defined && originOf(defined)];
    const pending = defined ? defined.pending : type && definitions?.complete && "it is being removed";
    const note = pending || (state === "waiting" && awaited(defined));
    // Single settings alone do not describe an input of the device's files.
    const isWhole = defined && (defined.scope !== null || definitions!.complete);
    const mayTest = session.may_admin && member()?.condition !== "offline";
    return [
      [h("b", {}, name || "–"), h("p", { class: "muted" }, about.filter(Boolean).join(" · "))],
      [stateBadge(defined?.pending ? "waiting" : state),
        note && h("p", { class: "muted" }, localWords(note.replace(/^./, c => c.toUpperCase())))],
      readings !== undefined && number(readings),
      lastReading(id, row, arrived),
      error ? dated(errorText(error), time) : !removed && muted(described ? "None" : "Not reported"),
      ...mayEdit ? [h("div", { class: "row" },
        isWhole && button("Edit", () => edit(name), { "aria-label": `Edit the input ${name}` }),
        isWhole && mayTest &&
          button("Test", () => edit(name, true), { "aria-label": `Test the input ${name}` }),
        (removed || defined?.overrides) && button("Restore", () => restoreInput(id, name, Boolean(removed), saved),
          { "aria-label": `Restore the input ${name}` }),
        mayRestart && described && row.type && button("Restart",
          () => page.attempt("command", () => runCommand([id], onCommand, "restart-input", name)),
          { "aria-label": `Restart ${name}` }))] : [],
    ];
  }

  function show() {
    if (!reported) return;
    const all = rows();
    update(list,
      all.length > 0 && table("Inputs",
        ["Input", "State", "Readings", "Last reading", "Last error", ...mayEdit ? ["Action"] : []],
        all.map(cells)),
      described && !all.length && placeholder("No inputs",
        "An input reads a sensor. Programs can also post readings."),
      !described && !all.length && placeholder("This device has not listed its inputs",
        "Only a device with `[manage]` enabled lists them, while it is connected here. " +
        "A failing input still shows among the device's problems."),
      all.length > 0 && member()?.condition === "offline" &&
        muted("The device is offline, so this is its last known state."));
  }

  const load = page.task(async () => {
    const [inputs, defined, known] = await Promise.all(
      [loadInputs(id), managed ? loadDefinitions(`device:${id}`) : undefined, streams(id)]);
    const fresh = inputs?.map(({ input, ...rest }): Row => ({ name: input, ...rest })) ??
      await failingTypes(id);
    const states = (some?: Row[]) => some?.map(({ name, state }) => name + state).join();
    // A change of state is worth a question, even on a paid link.
    if (reported && states(fresh) !== states(reported)) system.ask();
    [reported, described, definitions, arrived] = [fresh, Boolean(inputs), defined, known];
    show();
  }, SECOND);

  function saved() {
    changed = Date.now();
    load.now();
    list.scrollIntoView({ block: "nearest" });
  }

  const add = () => page.attempt("edit", () => addInput([id], saved));
  // A button may be older than the definition, so it passes only the name.
  const edit = (name: string, tests = false) => page.attempt("edit", async () => {
    const dialog = await editInput(id, definitions!.inputs.find(each => each.name === name)!, saved);
    if (tests) dialog.runTest();
  });
  const unsettled = () => member()?.condition !== "offline" && (definitions?.complete === false ||
    rows().some(row => row.state === "waiting" ||
      definitions && (row.defined ? row.defined.pending : row.type)));
  system.listeners.add(show);
  page.signal.addEventListener("abort", () => system.listeners.delete(show));
  page.on("readings", event => (id in event || "*" in event) && load.soon());
  page.on("nodes", ({ nodes }) => nodes.some(([node]) => node === id) && load.soon());
  page.on("tables", load.soon);
  page.every(SECOND, () => Date.now() < changed + MINUTE && unsettled() && load.soon());
  // No event announces a change of this node's own inputs.
  page.every((id === status.self ? 2 : 10) * SECOND, load.soon);

  const wanted = page.params.has("add");
  if (wanted) page.params.delete("add");
  if (wanted && mayEdit) {
    page.remember([["id", id]]);
    add();
  }
  return h("section", {},
    h("div", { class: "row spread" }, h("h2", {}, "Inputs"),
      mayEdit && button("Add a sensor", add, { class: "primary" })),
    wanted && !mayEdit && h("p", { class: "caution" }, session.has_users
      ? "Sign in as an administrator to add a sensor."
      : ["To add a sensor, first create an administrator with ", h("code", {}, "sudo dunlin console"), "."]),
    list);
}
