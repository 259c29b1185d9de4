// The dialog that adds, tests, edits and removes a whole input.
import { Refusal, request, send, session } from "../api";
import { isStale, unlessChanged } from "../conflict";
import { ask, confirmingPost, field, hyphenate, inform, notify, select } from "../dialog";
import { Child, button, fill, h, muted, prose, update } from "../dom";
import { isInFleet, members, nameOf } from "../fleet";
import { SECOND, count } from "../format";
import { localZone } from "../formula";
import { Definition, KEYS, KINDS, Kind, keysOf, kindOf } from "../input_kinds";
import { setRetired } from "../sensor_editor";
import { inputsOf } from "../sensor_inputs";
import { Sensor, loadSensors, titleOf } from "../sensor_list";
import { Device, loadDevices, loadInputs } from "./device_data";
import { Target, delaysOf, namesOf, obstacleOf, scopeText, targetsFor } from "./device_scopes";
import { isMetered, loadSystem } from "./device_system";
import "./input_dialog.css";
import { Form, PLAIN, clearErrors, markError } from "./input_form";
import { Trial, isSilent, trialResult } from "./input_trial";

// An input of GET /v1/inputs/definitions.
export interface Defined {
  name: string; scope: string | null; input: Definition; toml: string; pending: string | null;
  overrides?: boolean;  // hides a definition of the device's files or of a wider scope
}

// `removed` names the inputs of a device's files or of wider scopes that were removed for it.
export const loadDefinitions = (scope: string) =>
  request<{ complete: boolean; inputs: Defined[]; removed?: string[] }>(
    "GET", `v1/inputs/definitions?${new URLSearchParams({ scope })}`);

// Deletes what was saved or removed for one device, so that its files and wider scopes apply.
const dropOverride = (scopes: string[], name: string) =>
  confirmingPost("v1/settings")({ scopes, settings: { [`input.${name}`]: null } });

const isOwn = ({ scope }: Defined) => scope?.startsWith("device:");

// What the user has entered. `input` has the keys of the form, and `toml` all others.
interface Entries { kind: string; name: string; scope: string; input: Definition; toml: string }

const TEST_SECONDS = 10, LONG_TEST_SECONDS = 60;
const NAME_RULE = "Letters from a to z, digits, _ and -";
const SECRETS = Object.values(KEYS).filter(key => key.secret).map(key => key.name);
// A URL may have a login or a token among its parameters.
const mayBeSecret = (text: string) =>
  /:\/\/\S*[@?]/.test(text) || SECRETS.some(name => text.includes(name));

// Turns "Kühlschrank" into "Kuhlschrank".
const withoutAccents = (text: string) =>
  text.normalize("NFD").replace(/\p{M}/gu, "").replaceAll("ß", "ss");

const needsAdmin = (kind: Kind) => !session.may_admin && keysOf(kind).some(key =>
  key.admin && (key.required || key.name in kind.start));

const adminNote = () => !session.may_admin && h("p", { class: "caution" }, prose(
  "Only an administrator can run a test, and set serial ports, addresses and passwords." +
  (session.has_users ? "" : " Create one with `sudo dunlin console`.")));

// Returns the list of kinds, with a search.
function chooser(choose: (kind: Kind) => void) {
  const list = h("div", { class: "input-kinds" });
  const search: HTMLInputElement = h("input", { type: "search", placeholder: "Find a kind of sensor",
    "aria-label": "Find a kind of sensor", oninput: () => show() });
  function show() {
    const words = search.value.toLowerCase().split(/\s+/);
    const found = KINDS.filter(({ closed, group, title, about, is }) => !closed && words.every(word =>
      [group, title, about, ...Object.values(is)].join(" ").toLowerCase().includes(word)));
    fill(list, [...new Set(found.map(kind => kind.group))].map(group => [h("h3", {}, group),
      found.filter(kind => kind.group === group).map(kind => button(
        [h("b", {}, kind.title), muted(needsAdmin(kind) ? "Needs an administrator."
          : prose(kind.about ?? ""))],
        () => choose(kind), { disabled: needsAdmin(kind) }))]),
    !found.length && muted("Nothing matches. Search for the way it connects, such as Modbus or MQTT."));
  }
  show();
  // On a phone, the keyboard would cover the list if the search got the focus.
  return [h("p", { tabindex: -1, autofocus: matchMedia("(pointer: coarse)").matches },
    "What do you want to connect?"), adminNote(), search, list];
}

// Lists the keys that a kind takes in its TOML.
function furtherKeys(kind: Kind) {
  const shown = new Set([...keysOf(kind).map(key => key.name), "id",
    ...Object.keys(kind.is).length ? ["type", "preset"] : []]);
  const keys = kind.more.flatMap(table => Object.entries(KEYS)
    .filter(([path, key]) => path.startsWith(`${table}.`) && key.meaning && key.range !== "path" &&
      !(key.section === "input" && shown.has(key.name))).map(([, key]) => key));
  return h("details", {}, h("summary", {}, "The keys that you can write"),
    h("dl", { class: "input-keys", tabindex: 0 }, keys.map(key => [
      h("dt", {}, h("code", {}, `${key.section}.${key.name}`.replace("input.", "")), " ",
        prose(key.range!), key.default !== undefined && `; default ${JSON.stringify(key.default)}`),
      h("dd", {}, prose(key.meaning!))])));
}

const DEVICES_ASKED_MAX = 50;

// Returns the sensors that the input `name` may read on these devices. With `scope`, it leaves out
// the devices whose input of that name has another origin.
async function sensorsOfInput(name: string, devices: Pick<Device, "node">[], scope: string, retired = false) {
  const found: { sensor: Sensor; certain: boolean }[] = [];
  for (const { node } of devices.slice(0, DEVICES_ASKED_MAX)) {
    const [{ inputs: all }, sensors] = await Promise.all(
      [loadDefinitions(`device:${node}`), loadSensors({ node }, new AbortController().signal)]);
    for (const sensor of sensors.filter(each => each.retired === retired)) {
      const { inputs, certain } = inputsOf(sensor, all);
      if (inputs.some(each => each.name === name && (!scope || each.scope === scope))) {
        found.push({ sensor, certain });
      }
    }
  }
  return found;
}

const sensorChoices = (boxes: Map<HTMLInputElement, Sensor>, verb: string, withDevices: boolean) =>
  h("div", { class: "sensor-choices" }, [...boxes].map(([box, sensor]) =>
    h("label", { class: "row" }, box, h("span", {}, `${verb} ${titleOf(sensor)}`,
      withDevices && muted(` ${nameOf(sensor.node)}`)))));
const ticked = (boxes: Map<HTMLInputElement, Sensor>) =>
  [...boxes].filter(([box]) => box.checked).map(([, sensor]) => sensor);

// A retired sensor would stay hidden, even when the new input `name` delivers its readings.
async function offerRetired(name: string, devices: Pick<Device, "node">[], changed: () => unknown) {
  // Without this offer, Overview still lists them under Retired.
  const found = await sensorsOfInput(name, devices, "", true).catch(() => []);
  if (!found.length) return;
  const boxes = new Map(found.map(({ sensor }) => [h("input", { type: "checkbox", checked: true }), sensor]));
  ask({
    title: "Bring back retired sensors?", action: "Bring back", secret: true,
    body: [h("p", {}, `${name} may read these sensors. A retired one has no card and no alerts, even if it reports.`),
      sensorChoices(boxes, "Bring back", devices.length > 1)],
    async submit() {
      const back = ticked(boxes);
      await setRetired(back, false);
      changed();
      if (back.length) notify(`${count(back.length, "sensor is", "sensors are")} back.`);
    },
  });
}

class InputDialog {
  private readonly body = h("div", { class: "input-dialog" });
  private readonly name = h("input", { ...PLAIN, required: true, pattern: "[\\w\\-]{1,64}",
    title: NAME_RULE, oninput: hyphenate });
  private readonly nameField = field("Name", this.name, NAME_RULE);
  private readonly scope;
  private readonly toml = h("textarea", { ...PLAIN, rows: 5 });
  private readonly tomlField = field("TOML", this.toml);
  private readonly more = h("details");
  private readonly effect = h("p", { class: "device-effect", role: "status" });
  // A further press begins the test anew, so the button does not wait for it.
  private readonly test = button("Test", () => void this.runTest());
  private readonly testNote = muted();
  private readonly result = h("div", { class: "input-result", role: "status" });
  private readonly dialog;
  private kind?: Kind;
  private form?: Form;
  private running?: AbortController;
  private offers?: { node: string; lists?: Parameters<Form["offer"]>[0] };
  private timer = 0;

  // `taken` has the names of the inputs that the first device has. `seen` has the TOML of the edited
  // input in each scope that has it.
  constructor(private readonly targets: Target[], private readonly taken: string[],
    private readonly saved: () => unknown, private readonly edited?: Defined,
    private readonly initial?: Entries, private readonly seen = new Map<string, string>()) {
    this.scope = select(targets.map(each => [each.value, each.label]));
    if (initial) this.showForm(initial);
    else this.showChooser();
    this.dialog = ask({
      title: edited ? `Edit ${edited.name}` : "Add a sensor", action: "Save", wide: true,
      subject: targets[0].scopes, body: this.body, submit: () => this.save(),
      aside: edited && button("Remove", () => this.remove(), { class: "danger" }),
      draft: { save: () => this.draft(), restore: (draft: Entries) => this.restore(draft) },
    });
    this.dialog.confirm.before(this.test);
    this.body.addEventListener("input", () => this.result.classList.add("outdated"));
    this.scope.onchange = () => {
      this.showOffers();
      this.explain();
    };
    // A change of the text while the user types would break the keyboard's composition of accents.
    this.name.onchange = () => this.name.value = withoutAccents(this.name.value);
    this.dialog.form.parentElement!.addEventListener("close", () => {
      clearTimeout(this.timer);
      this.running?.abort();
    });
    this.explain();
  }

  private get target() {
    return this.targets[this.scope.selectedIndex];
  }

  // Returns the device that runs the test and makes the offers. It is connected if any is.
  private get tester(): Device {
    const devices = [...this.targets[0].devices, ...this.target.devices];
    return devices.find(({ node, managed }) =>
      managed !== 0 && members.get(node)?.condition !== "offline") ?? devices[0];
  }

  private showChooser() {
    this.kind = this.form = undefined;
    this.running?.abort();
    fill(this.body, chooser(kind => {
      const base = kind.name ?? Object.values(kind.is)[0];
      let name = base;
      for (let number = 2; this.taken.includes(name); number++) name = `${base}-${number}`;
      const zone = kind.keys.includes("formats.timezone") && { timezone: localZone() };
      this.showForm({ kind: kind.title, name, scope: this.scope.value, toml: "",
        input: { ...kind.is, ...kind.start, ...zone } });
      this.explain();
      this.body.querySelector<HTMLElement>("h3")!.focus();
      this.dialog.form.parentElement!.scrollTo(0, 0);
    }));
  }

  private showForm({ kind: title, name, scope, input, toml }: Entries) {
    const kind = this.kind = KINDS.find(each => each.title === title)!;
    this.form = new Form(keysOf(kind), input);
    this.name.value = name;
    if (this.targets.some(each => each.value === scope)) this.scope.value = scope;
    this.showOffers();
    this.toml.value = toml;
    this.more.open = toml !== "" || !kind.keys.length;
    fill(this.more, h("summary", {}, "More settings"), this.tomlField,
      kind.closed && muted("Only the device's own files can name other programs and files."),
      furtherKeys(kind));
    fill(this.result);
    fill(this.body,
      h("div", { class: "row spread" }, h("h3", { tabindex: -1 }, kind.title), !this.edited &&
        button("Choose another kind", () => {
          this.showChooser();
          this.explain();
          this.body.querySelector("p")!.focus();
        })),
      kind.about && muted(prose(kind.about)), adminNote(),
      h("div", { class: "input-form" }, !this.edited && this.nameField,
        this.targets.length > 1 && field("For", this.scope)),
      this.form.element, this.more, this.effect, this.testNote, this.result);
    clearErrors(this.body);
  }

  // Says what Test and Save will do. It runs every few seconds, because devices come and go.
  private explain() {
    const { target, tester } = this, { devices, value } = target, name = nameOf(tester.node);
    const offline = members.get(tester.node)?.condition === "offline";
    this.test.hidden = this.dialog.confirm.hidden = !this.kind;
    this.dialog.confirm.disabled = !this.kind || Boolean(obstacleOf(target));
    this.test.disabled = offline || !session.may_admin;
    update(this.testNote, offline ? `${name} is offline. You can save without a test.`
      : session.may_admin ? `Test runs on ${name} for some seconds, and stores nothing.`
      : "You can save without a test.");
    this.effect.hidden = !value && devices.length === 1;
    update(this.effect, obstacleOf(target) ?? [
      h("b", {}, `This changes ${count(devices.length, "device")}`), `: ${namesOf(devices)}.`,
      delaysOf(devices), value && " Devices that join this scope later get it, too.",
      value !== this.edited?.scope && devices.length > 1 &&
        " It replaces any input of this name that they have."]);
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.explain(), 3 * SECOND);
    if (this.kind && keysOf(this.kind).some(key => key.offer) && !document.hidden) this.loadOffers();
  }

  private async loadOffers() {
    const { tester } = this, { node } = tester;
    // A paid link is asked again only while the user waits for an adapter.
    if (this.offers?.node === node && isMetered(tester) && keysOf(this.kind!).every(key =>
      !key.offer || !key.required || this.offers!.lists?.[key.offer]?.length)) return;
    const lists = await loadSystem(node).then(system => system.offers, () => undefined);
    const offers = { node, lists: lists ?? (this.offers?.node === node ? this.offers.lists : undefined) };
    if (node !== this.tester.node || JSON.stringify(offers) === JSON.stringify(this.offers)) return;
    const hadLists = this.offers?.lists;
    this.offers = offers;
    if (offers.lists || hadLists) this.showOffers();
  }

  private showOffers() {
    const { value, devices } = this.target;
    this.form?.offer(this.offers?.lists, value !== "" || devices.length > 1);
  }

  private definition() {
    return { name: this.name.value, input: this.form!.read(), toml: this.toml.value };
  }

  private draft() {
    if (!this.kind) return undefined;
    const { name, input, toml } = this.definition();
    const open = Object.entries(input)
      .filter(([key, value]) => !SECRETS.includes(key) && !mayBeSecret(JSON.stringify(value)));
    const withheld = Object.keys(input).filter(key => !open.some(([each]) => each === key));
    return { kind: this.kind.title, name, scope: this.scope.value, withheld,
      input: Object.fromEntries(open), toml: mayBeSecret(toml) ? undefined : toml };
  }

  // What the draft has left out gets its initial value.
  private restore(draft: Entries & { withheld?: string[] }) {
    if (!KINDS.some(kind => kind.title === draft.kind)) return;
    for (const key of draft.withheld ?? []) {
      if (this.initial && key in this.initial.input) draft.input[key] = this.initial.input[key];
    }
    this.showForm({ ...draft, toml: draft.toml ?? this.initial?.toml ?? "" });
  }

  // Shows each mistake of a refused definition beside its key. Returns false for other errors.
  private markMistakes(error: unknown) {
    if (!(error instanceof Refusal) || !error.errors?.length) return false;
    for (const { key, message } of error.errors) {
      if (this.form!.mark(key.split("."), message)) continue;
      if (["name", "id"].includes(key) && !this.edited) markError(this.nameField, message);
      else markError(this.tomlField, key ? `\`${key}\`: ${message}` : message);
    }
    this.showFirstMistake();
    return true;
  }

  private showFirstMistake() {
    if (this.more.querySelector(".input-error")) this.more.open = true;
    this.body.querySelector<HTMLElement>("[aria-invalid]")?.focus({ preventScroll: true });
    this.body.querySelector(".input-error")?.scrollIntoView({ block: "center" });
  }

  async runTest(seconds = TEST_SECONDS) {
    if (!this.dialog.form.reportValidity()) return;
    this.running?.abort();
    const { signal } = this.running = new AbortController(), { node } = this.tester;
    const show = (...content: Child[]) => {
      fill(this.result, content);
      this.result.scrollIntoView({ block: "nearest" });
    };
    clearErrors(this.body);
    this.result.classList.remove("outdated");
    show(h("progress", { "aria-label": "The test runs" }),
      muted(`Testing for up to ${seconds} seconds. If the sensor has a button, press it now.`));
    try {
      const trial = await request<Trial>("POST", "v1/inputs/test",
        JSON.stringify({ node, ...this.definition(), seconds }), signal);
      show(trialResult(trial, nameOf(node)), isSilent(trial) && seconds < LONG_TEST_SECONDS &&
        button("Test for a minute", () => this.runTest(LONG_TEST_SECONDS)));
    } catch (error) {
      if (signal.aborted) return;
      if (this.markMistakes(error)) fill(this.result);
      else show(h("p", { class: "error" }, prose((error as Error).message)));
    }
  }

  private async save() {
    const definition = this.definition(), { name } = definition, { scopes, value } = this.target;
    clearErrors(this.body);
    this.running?.abort();
    fill(this.result);
    const refuseName = () => {
      markError(this.nameField, "Another input has this name.");
      this.showFirstMistake();
      throw new Error();
    };
    if (this.taken.includes(name)) refuseName();
    // For several devices, the form says that it replaces their inputs of this name.
    const saving = this.edited ? this.change("v1/inputs", scopes[0], definition)
      : this.post("v1/inputs", scopes, { ...definition, expected: scopes.length > 1 ? undefined : null });
    let warnings = await saving.catch(error => {
      if (isStale(error)) refuseName();
      throw this.markMistakes(error) ? new Error() : error;
    });
    // The device's own definition would hide the new one. Delete it only now, so that a refusal
    // loses nothing. The first answer has warned of it, so save again for the remaining warnings.
    if (value && this.edited && isOwn(this.edited)) {
      await dropOverride(this.targets[0].scopes, name);
      warnings = await this.post("v1/inputs", scopes, definition);
    }
    this.done(`${name} is saved.`, warnings);
    if (!this.edited) void offerRetired(name, this.target.devices, this.saved);
  }

  private async post(path: string, scopes: string[], body: object) {
    const warnings: string[] = [];
    for (const scope of scopes) {
      const answer = await send<{ warnings?: string[] }>("POST", path, { scope, ...body });
      warnings.push(...answer.warnings ?? []);
    }
    return warnings;
  }

  // Changes or removes the edited input, unless somebody else has done so.
  private change(path: string, scope: string, body: object) {
    return unlessChanged({
      what: `the input ${this.edited!.name}`, seen: this.seen.get(scope) ?? null,
      show: toml => h("pre", {}, toml), deletes: path.endsWith("/remove"),
    }, expected => this.post(path, [scope], { ...body, expected }));
  }

  private done(text: string, warnings: string[]) {
    if (warnings.length) inform(text, warnings.map(each => h("p", { class: "caution" }, prose(each))));
    else notify(text);
    this.saved();
  }

  private remove() {
    const { name, scope } = this.edited!;
    // A wider scope can only remove an input that was saved for it.
    const targets = this.targets.filter(each => !each.value || each.value === scope);
    const from = select(targets.map(each => [each.value, each.label]), this.scope.value);
    const offer = h("div", { class: "field" });
    let boxes = new Map<HTMLInputElement, Sensor>();
    const showSensors = async () => {
      const { devices, value } = targets[from.selectedIndex];
      boxes = new Map();
      fill(offer, muted("Looking for its sensors…"));
      const found = await sensorsOfInput(name, devices, value);
      if (value !== from.value) return;
      boxes = new Map(found.map(({ sensor, certain }) =>
        [h("input", { type: "checkbox", checked: certain }), sensor]));
      fill(offer, found.length > 0 && [
        muted("A sensor that is not retired shows as silent, and its rules go on."),
        sensorChoices(boxes, "Retire", devices.length > 1)],
      devices.length > DEVICES_ASKED_MAX &&
        muted(`This list covers the first ${DEVICES_ASKED_MAX} devices.`));
    };
    const look = () => showSensors().catch(error => fill(offer, h("p", { class: "error" }, error.message)));
    from.onchange = look;
    look();
    ask({
      title: `Remove ${name}`, action: "Remove the input", danger: true, secret: true,
      body: [h("p", {}, "Its sensors are no longer read. Their readings stay."),
        targets.length > 1 && field("From", from), offer],
      submit: async () => {
        const retiring = ticked(boxes);
        const warnings = await this.change("v1/inputs/remove", targets[from.selectedIndex].scopes[0], { name });
        await setRetired(retiring, true, [...boxes.values()]);
        this.dialog.close();
        this.done(`${name} is removed.` +
          (retiring.length ? ` ${count(retiring.length, "sensor is", "sensors are")} retired.` : ""), warnings);
      },
    });
  }
}

// Returns the devices `ids`, and then the wider scopes. No wider scope includes this gateway.
async function targetsOf(ids: string[]): Promise<Target[]> {
  if (members.get(ids[0])?.role !== "gateway") return targetsFor(ids, await loadDevices());
  const devices = [...(await loadDevices(ids[0])).values()];
  return [{ value: "", label: nameOf(ids[0]), scopes: [`device:${ids[0]}`], devices }];
}

// Opens the dialog for a new input of the devices `ids`, or of a scope that includes them.
export async function addInput(ids: string[], saved: () => unknown = () => {}) {
  const [targets, running, { inputs }] = await Promise.all(
    [targetsOf(ids), loadInputs(ids[0]), loadDefinitions(`device:${ids[0]}`)]);
  const taken = [...inputs.map(each => each.name), ...(running ?? []).map(each => each.input)];
  new InputDialog(targets, taken, saved);
}

// Opens the dialog for an input that the device `id` has.
export async function editInput(id: string, edited: Defined, saved: () => unknown) {
  const kind = kindOf(edited.input), entries = Object.entries(edited.input);
  const inForm = new Set([...Object.keys(kind.is), ...keysOf(kind).map(key => key.name)]);
  const rest = entries.filter(([name]) => !inForm.has(name));
  const [all, { toml }] = await Promise.all([targetsOf([id]), !rest.length ? { toml: "" }
    : send<{ toml: string }>("POST", "v1/inputs/check", { input: Object.fromEntries(rest) })]);
  const seen = new Map([[all[0].scopes[0], edited.toml]]);
  await Promise.all(all.slice(1).map(async ({ value }) => {
    const found = (await loadDefinitions(value)).inputs.find(each => each.name === edited.name);
    if (found) seen.set(value, found.toml);
  }));
  // The narrowest scope that has this input would hide all wider ones from this device.
  const hasInput = all.map(({ value }) => value === edited.scope || Boolean(edited.overrides && seen.has(value)));
  const targets = all.slice(0, hasInput.indexOf(true) + 1 || all.length);
  return new InputDialog(targets, [], saved, edited, {
    kind: kind.title, name: edited.name, scope: edited.scope ?? "",
    input: Object.fromEntries(entries.filter(([name]) => inForm.has(name))),
    toml: toml.replace(/^\[\[input\]\]\n/, "").trim(),
  }, seen);
}

// Asks whether to undo the change or the removal of an input for the device `id`.
export function restoreInput(id: string, name: string, removed: boolean, saved: () => unknown) {
  ask({
    title: `Restore ${name}`, action: "Restore the input", secret: true,
    body: h("p", {}, `This discards what was changed here for ${nameOf(id)}. The input runs again ` +
      (!isInFleet() ? "as its file defines it." : "as the device's file or a wider scope defines it.")),
    submit: async () => {
      await dropOverride([`device:${id}`], name);
      notify(`${name} is restored.`);
      saved();
      if (removed) void offerRetired(name, [{ node: id }], saved);
    },
  });
}

// Says who has defined an input. Returns "" for the device itself, and for a lone machine.
export const originOf = (defined: Defined) => (defined.overrides ? "Changed here"
  : !defined.scope || isOwn(defined) || !isInFleet() ? "" : scopeText(defined.scope));
