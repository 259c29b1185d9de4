// Runs commands on devices, and shows their results and output.
import { Rows, records, request, send, sql } from "../api";
import { ask, field, select } from "../dialog";
import { button, fill, h, muted, placeholder, table, update } from "../dom";
import { ago, nameOf, now } from "../fleet";
import { SECOND, count, moment, number } from "../format";
import { Page } from "../page";
import { Device, loadDevices, stateBadge } from "./device_data";
import {
  delaysOf, namesOf, obstacleOf, scopesOf, targetsFor, writeInBatches,
} from "./device_scopes";

// The key "" stands for a program that the device's configuration names.
const COMMANDS = new Map([
  ["diagnose", { label: "Diagnose", risky: false,
    effect: "The device reports its version, connection, storage, inputs and recent log." }],
  ["flush", { label: "Flush", risky: false,
    effect: "The device writes all readings to the disk, and sends them." }],
  ["restart-input", { label: "Restart an input", risky: false,
    effect: "The input stops and starts again. It can miss what a sensor sends in that moment." }],
  ["restart", { label: "Restart Dunlin", risky: true,
    effect: "Dunlin saves its readings and starts anew. It records nothing for some seconds." }],
  ["reboot", { label: "Reboot", risky: true,
    effect: "The whole device reboots, and records nothing until it is up again. A device in " +
      "a container refuses." }],
  ["", { label: "Run a program", risky: true,
    effect: "A device runs only a [[program]] that its own configuration allows." }],
]);
const COMMANDS_SHOWN = 20, RESULTS_SHOWN = 50;

interface Result { device: string; state: string; detail: string; node: string }
const isOpen = (state: string) => state === "waiting" || state === "running";
const loadResults = async (id: string) =>
  records<Result>(await request<Rows>("GET", `v1/results?${new URLSearchParams({ id })}`));
const post = (scopes: string[], name: string, argument = "") =>
  send<{ id: string }>("POST", "v1/commands", { scopes, name, argument });

// Opens the form that runs a command on the devices `ids`. Without `fixed`, the user chooses the
// command and the scope. `onSent` gets the id of each command, because many devices need several.
export async function runCommand(
  ids: string[], onSent: (id: string) => void, fixed?: string, input = "",
) {
  const targets = targetsFor(ids, await loadDevices(fixed === undefined ? undefined : ids[0]));
  const command = select([...COMMANDS].map(([name, { label }]) => [name, label]), fixed);
  const scope = select(targets.map(each => [each.value, each.label]));
  const plain = { autocapitalize: "off", spellcheck: "false", required: true };
  const argument = h("input", { ...plain, value: input }), program = h("input", plain);
  const argumentField = field("Input", argument, "Its id, or its type if it has no id.");
  const programField = field("Program", program);
  const effect = h("p", { class: "device-effect", role: "status" });
  const target = () => targets[scope.selectedIndex];
  let done = new Set<string>();

  function explain() {
    done = new Set();
    const { label, risky, effect: text } = COMMANDS.get(command.value)!;
    const { devices } = target(), amount = count(devices.length, "device");
    argumentField.hidden = argument.disabled = command.value !== "restart-input" || input !== "";
    programField.hidden = program.disabled = command.value !== "";
    confirm.disabled = Boolean(obstacleOf(target()));
    confirm.classList.toggle("danger", risky);
    update(confirm, fixed === undefined ? `Run on ${amount}` : input ? "Restart" : label);
    update(effect, obstacleOf(target()) ?? [h("b", {}, `This runs on ${amount}`),
      `: ${namesOf(devices)}. ${text}${delaysOf(devices)}`,
      target().value && " Devices of other gateways in this scope run it, too.",
      " The command expires after an hour."]);
  }

  const { form, confirm } = ask({
    title: input ? `Restart the input ${input}`
      : fixed === undefined ? "Run a command" : COMMANDS.get(fixed)!.label,
    action: "Run", subject: ids,
    body: [fixed === undefined && field("Command", command), argumentField, programField,
      fixed === undefined && field("Scope", scope), effect],
    submit: () => writeInBatches(target().scopes, done, async scopes => {
      const name = command.value || program.value.trim();
      onSent((await post(scopes, name, name === "restart-input" ? argument.value.trim() : "")).id);
    }),
  });
  form.addEventListener("input", explain);
  explain();
}

// The detail of a diagnosis only says how to read its output in a shell.
const detailOf = (command: string, { state, detail }: { state: string; detail: string }) =>
  (command === "diagnose" && state === "done" ? "" : detail);

// Shows the results of the commands in `ids` while they arrive. Call `show` after changing `ids`.
export function resultsPanel(page: Page, ids: string[], onClose: () => void) {
  const head = h("div", { class: "row", role: "status" });
  const list = h("div", { class: "device-rows" }), note = muted();
  const element = h("section", { class: "device-results", hidden: true },
    h("div", { class: "row spread" }, head,
      button("Close", onClose, { "aria-label": "Close the results" })), list, note);
  const results = new Map<string, Result[]>();
  const unfinished = () =>
    ids.filter(id => results.get(id)?.some(({ state }) => isOpen(state)) ?? true);

  const load = page.task(async () => {
    for (const id of unfinished()) results.set(id, await loadResults(id));
    element.hidden = !ids.length;
    if (!ids.length) return;
    const [asked] = records<{ command: string }>(
      await request<Rows>("GET", `v1/commands?${new URLSearchParams({ id: ids[0] })}`));
    const rank = ({ state }: Result) => (state === "done" ? 2 : isOpen(state) ? 1 : 0);
    const all = ids.flatMap(id => results.get(id) ?? []).sort((a, b) => rank(a) - rank(b));
    update(head, h("h2", {}, asked?.command ?? "Unknown command"),
      [...new Set(all.map(({ state }) => state))].map(state =>
        muted(`${number(all.filter(each => each.state === state).length)} ${state}`)));
    update(list, table("Results", ["Device", "State", "Detail"],
      all.slice(0, RESULTS_SHOWN).map(result => [
        h("a", { href: `#/device?id=${result.node}&tab=commands` }, nameOf(result.node)),
        stateBadge(result.state), h("div", { class: "wrap" }, detailOf(asked?.command, result))])));
    update(note, all.length > RESULTS_SHOWN &&
      `These are ${RESULTS_SHOWN} of ${number(all.length)} results, failures first. `,
    "Open a device to read its output.");
  }, SECOND / 2);

  page.every(SECOND, () => unfinished().length > 0 && load.soon());
  return { element, show: load.now };
}

interface Run {
  id: string; command: string; time: number; expires: number; requested_by: string;
  state: string; detail: string;
}

// Returns the newest commands for a device, with one more than the page shows.
async function loadRuns(device: Device) {
  const runs = records<Run>(await sql(`
    SELECT id, trim(name || ' ' || ifnull(argument, '')) AS command, time, expires, requested_by
    FROM fleet_commands WHERE scope IN (SELECT value FROM json_each(?))
    GROUP BY id ORDER BY id DESC LIMIT ${COMMANDS_SHOWN + 1}`, JSON.stringify(scopesOf(device))));
  const { rows: [reports] } = await sql("SELECT 1 FROM streams WHERE name = '@reports' LIMIT 1");
  const answers = !reports ? [] : (await sql<string[]>(`
    SELECT subject, state, detail FROM "stream_@reports"
    WHERE node = ? AND kind = 'command' AND subject IN (SELECT value FROM json_each(?))
    ORDER BY state = 'running', time DESC`,
  device.node, JSON.stringify(runs.map(run => run.id)))).rows;
  for (const run of runs) {
    const answer = answers.find(([id]) => id === run.id);
    const pending = !answer && run.expires / 1000 > now() &&
      (await loadResults(run.id)).find(({ node }) => node === device.node);
    run.state = answer?.[1] ?? (pending ? pending.state : "expired");
    run.detail = answer?.[2] ?? (pending ? pending.detail : "the gateway has no result");
  }
  return runs;
}

// Shows one command. It loads the output when the user opens it.
function runView(page: Page, node: string, id: string) {
  const summary = h("summary"), output = h("pre", { tabindex: 0 });
  const element = h("details", { ontoggle: () => page.attempt(id, load) }, summary, output);
  let state = "", loaded = "";

  async function load() {
    if (!element.open || loaded === state) return;
    const wanted = state;
    const { rows } = isOpen(state) || state === "expired" ? { rows: [] } : await sql<string[]>(`
      SELECT data FROM "stream_@reports" WHERE node = ? AND kind = 'command' AND subject = ?
      AND state <> 'running' ORDER BY length(data) DESC LIMIT 1`, node, id);
    if (wanted !== state) return;
    loaded = state;
    // The first line repeats the request.
    update(output, rows[0]?.[0].replace(/.*\n/, "") ||
      muted(isOpen(state) ? "The output appears when the command has ended." : "No output."));
  }

  function show(run: Run) {
    state = run.state;
    update(summary, stateBadge(state), h("b", {}, run.command),
      h("span", { class: "detail" }, detailOf(run.command, run)),
      h("span", { class: "muted", title: moment(run.time / 1000) },
        `${run.requested_by}, ${ago(run.time / 1000)}`));
    return load();
  }
  return { element, show };
}

export function commandsTab(page: Page, device: Device, mayRun: boolean) {
  const list = h("div", { class: "card device-runs" }), note = h("div");
  const views = new Map<string, ReturnType<typeof runView>>();
  let runs: Run[] = [];

  const load = page.task(async () => {
    runs = await loadRuns(device);
    const shown = runs.slice(0, COMMANDS_SHOWN);
    if (shown[0] && !views.has(shown[0].id)) {
      for (const view of views.values()) view.element.open = false;
    }
    const added = shown.filter(({ id }) => !views.has(id));
    for (const { id } of added) {
      views.set(id, runView(page, device.node, id));
      views.get(id)!.element.open = id === shown[0].id;
    }
    await Promise.all(shown.map(run => views.get(run.id)!.show(run)));
    if (added.length) fill(list, shown.map(({ id }) => views.get(id)!.element));
    update(note, !runs.length && placeholder("No commands yet",
      "Diagnose collects the version, connection, storage, inputs and recent log."),
    runs.length > shown.length && muted(`These are the newest ${COMMANDS_SHOWN} commands.`));
  }, SECOND / 2);

  const start = (name: string) => page.attempt("command", () => (COMMANDS.get(name)!.risky
    ? runCommand([device.node], load.now, name)
    : post([`device:${device.node}`], name).then(load.now)));
  page.on("tables", load.soon);
  page.every(SECOND / 2, () => runs.some(({ state }) => isOpen(state)) && load.soon());
  page.every(10 * SECOND, load.soon);
  return h("section", {},
    mayRun && h("div", { class: "row" }, [...COMMANDS].map(([name, { label }]) =>
      name !== "restart-input" &&
      button(label, () => start(name), { class: name === "diagnose" && "primary" }))),
    list, note);
}
