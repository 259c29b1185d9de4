// Shows each input of a device with its state and its latest error.
import { Refusal, Rows, records, request } from "../api";
import { button, h, muted, placeholder, table, update } from "../dom";
import { ago, members, status } from "../fleet";
import { SECOND } from "../format";
import { Page } from "../page";
import { runCommand } from "./device_commands";
import { stateBadge } from "./device_data";

// A row of GET /v1/inputs.
interface Input {
  input: string; type: string; state: string; error: string | null; error_us: number | null;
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

// Agents that disable [manage] report only the types of their failing inputs.
async function failingTypes(id: string) {
  const { nodes } = await request<{ nodes: { failing_inputs: string[] }[] }>(
    "GET", `v1/nodes?node=${id}`);
  return nodes[0].failing_inputs.map((type): Input =>
    ({ input: "", type, state: "failing", error: null, error_us: null }));
}

// `mayRestart` says whether commands reach the device. `onCommand` gets the id of a sent command.
export function inputsTab(
  page: Page, id: string, mayRestart: () => boolean, onCommand: (command: string) => void,
) {
  const list = h("section", { class: "stacked device-rows" });
  const restart = (input: string) => button("Restart",
    () => page.attempt("command", () => runCommand([id], onCommand, "restart-input", input)),
    { "aria-label": `Restart ${input}` });

  const load = page.task(async () => {
    const described = await loadInputs(id);
    const inputs = described ?? await failingTypes(id);
    inputs.sort((a, b) => Number(b.state === "failing") - Number(a.state === "failing"));
    const acts = described && mayRestart();
    update(list,
      inputs.length > 0 && table("Inputs",
        ["Input", "Type", "State", "Last error", ...acts ? ["Action"] : []],
        inputs.map(({ input, type, state, error, error_us: time }) => [
          h("b", {}, input || "–"), type, stateBadge(state),
          h("div", { class: "wrap" }, error ?? muted(described ? "None" : "Not reported"),
            time !== null && h("p", { class: "muted" }, ago(time / 1000))),
          ...acts ? [restart(input)] : [],
        ])),
      described?.length === 0 && placeholder("No inputs",
        "An `[[input]]` in the configuration reads a sensor. Programs can also post readings."),
      !described && placeholder("This device has not listed its inputs",
        "Only an agent with `[manage]` enabled lists them, while it is connected here. " +
        "A failing input still shows among the device's problems."),
      inputs.length > 0 && members.get(id)?.condition === "offline" &&
        muted("The device is offline, so this is its last known state."));
  }, SECOND);

  page.on("readings", event => (id in event || "*" in event) && load.soon());
  page.on("nodes", ({ nodes }) => nodes.some(([node]) => node === id) && load.soon());
  // No event announces a change of this node's own inputs.
  page.every((id === status.self ? 2 : 10) * SECOND, load.soon);
  return list;
}
