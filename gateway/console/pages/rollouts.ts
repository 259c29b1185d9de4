// Shows the progress and the failures of a rollout, and pauses, resumes or stops it.
import "./rollouts.css";
import { Rows, records, request, send, session } from "../api";
import { ask, copyable, notify } from "../dialog";
import { badge, button, fill, h, heading, muted, placeholder, prose, table, update } from "../dom";
import { ago, isInFleet, linkTo } from "../fleet";
import { SECOND, count, duration, moment, number } from "../format";
import { Page } from "../page";
import { inOrder } from "../tags";
import { scopeText } from "./rule_editor";
import { sentence } from "./rule_preview";
import { shortLists } from "./short_list";

interface Rollout {
  rollout: string; time: number; version: string; class: string; scope: string;
  state: keyof typeof STATES; kept: number; failed: number; busy: number; waiting: number;
  why: string; requested_by: string;
}
interface Device {
  device: string; state: keyof typeof PHASES; seconds: number; why: string; node: string;
}

type Look = [kind: string, label: string];
const STATES = {
  running: ["behind", "Running"] as Look, paused: ["warning", "Paused"] as Look,
  finished: ["ok", "Finished"] as Look, stopped: ["critical", "Stopped"] as Look,
  "no devices": ["notice", "No devices"] as Look,
};
const PHASES = {
  failed: ["critical", "Failed"] as Look, trying: ["behind", "On trial"] as Look,
  downloading: ["behind", "Downloading"] as Look, waiting: ["notice", "Waiting"] as Look,
  kept: ["ok", "Updated"] as Look, skipped: ["notice", "Skipped"] as Look,
};
const SEGMENTS = [
  ["kept", "updated"], ["failed", "failed"], ["busy", "in progress"], ["waiting", "waiting"],
] as const;
const NAMED_DEVICES = 8;

const total = (rollout: Rollout) => SEGMENTS.reduce((sum, [key]) => sum + rollout[key], 0);
const target = (rollout: Rollout) =>
  scopeText(rollout.scope) + (rollout.class && `, class ${rollout.class}`);

function bar(rollout: Rollout) {
  const label = SEGMENTS.map(([key, name]) => `${rollout[key]} ${name}`).join(", ");
  return h("div", { class: "rollout-bar", role: "img", "aria-label": label },
    SEGMENTS.filter(([key]) => rollout[key] > 0).map(([key]) => {
      const segment = h("i", { class: `rollout-${key}` });
      segment.style.flexGrow = String(rollout[key]);
      return segment;
    }));
}

// Asks before it changes a rollout, and says what that means for the devices in each phase.
function change(verb: "Pause" | "Resume" | "Stop", rollout: Rollout, devices: Device[]) {
  const effects = {
    Pause: { waiting: "will not begin until you resume", downloading: "will finish the update",
      trying: "will finish the trial" },
    Resume: { waiting: "will update, a few at a time" },
    Stop: { waiting: "will not get this version", downloading: "will abandon the download",
      trying: "will finish the trial", kept: "will keep the new version" },
  }[verb];
  ask({
    title: `${verb} the rollout of ${rollout.version}?`, action: `${verb} the rollout`,
    danger: verb === "Stop",
    body: [
      h("ul", { class: "rollout-effects" }, Object.entries(effects).map(([phase, effect]) => {
        const affected = devices.filter(each => each.state === phase).length;
        return (affected > 0 || phase === "waiting") &&
          h("li", {}, h("strong", {}, count(affected, "device")), ` ${effect}.`);
      })),
      verb === "Stop" && h("p", {}, "You cannot resume a stopped rollout."),
    ],
    async submit() {
      await send("POST", `v1/rollouts/${verb.toLowerCase()}`, { id: rollout.rollout });
      const outcome = { Pause: "is paused", Resume: "goes on", Stop: "has stopped" }[verb];
      notify(`The rollout ${outcome}.`);
    },
  });
}

function failure([reason, devices]: [string, Device[]]) {
  const more = devices.length - NAMED_DEVICES;
  return h("li", {}, h("p", {}, sentence(reason || "the device gave no reason")),
    h("div", { class: "row" }, muted(count(devices.length, "device")),
      devices.slice(0, NAMED_DEVICES).map(each => linkTo(each.node)),
      more > 0 && muted(`and ${number(more)} more`)));
}

const introduction = () => h("div", { class: "card placeholder rollout-empty" },
  h("strong", {}, "There is no rollout yet"),
  muted(prose("A rollout brings a new version to a few devices first, and then to the " +
    "others. A device returns to its old version if the new one fails. Start one next to the " +
    "fleet's folder, because `dunlin rollout start` signs the version with your key.")),
  copyable("sudo dunlin rollout start build/packages --fleet"));

export function rollouts(page: Page) {
  if (!isInFleet()) {
    return fill(page.root, heading("Rollouts"), placeholder("This machine has no rollouts",
      "Rollouts update the devices of a fleet."));
  }
  const id = page.params.get("id");
  const [summaryPart, failurePart, devicePart, listPart] =
    ["Progress", "Failures", "Devices in this rollout", "All rollouts"]
      .map(name => h("section", { "aria-label": name }));
  devicePart.className = "rollout-devices";
  const short = shortLists(show);
  let all: Rollout[] = [], chosen: Rollout | undefined, devices: Device[] = [];

  function summary(rollout: Rollout) {
    const { state, why } = rollout, started = rollout.time / 1000;
    const action = (verb: Parameters<typeof change>[0], kind = "") =>
      button(verb, () => change(verb, chosen!, devices), { class: kind });
    return h("div", { class: "card rollout-summary" },
      h("div", { class: "row spread" },
        h("div", { class: "row" }, h("h2", {}, `Version ${rollout.version}`),
          badge(...STATES[state])),
        session.may_manage && state !== "stopped" && h("div", { class: "row" },
          state === "paused" ? action("Resume", "primary") : action("Pause"),
          action("Stop", "danger"))),
      h("p", { class: "muted", title: moment(started) },
        `For ${target(rollout)} · started ${ago(started)} by ${rollout.requested_by} · `,
        h("code", {}, rollout.rollout)),
      bar(rollout),
      h("ul", { class: "row rollout-legend" }, SEGMENTS.map(([key, name]) => h("li", {},
        h("i", { class: `rollout-${key}` }), h("strong", {}, number(rollout[key])), ` ${name}`))),
      why && h("p", { class: state === "paused" ? "rule-warning" : "error" }, sentence(why)));
  }

  function show() {
    update(summaryPart, chosen ? summary(chosen)
      : id ? placeholder(`No rollout has the id ${id}`) : introduction());
    const reasons = new Map<string, Device[]>();
    for (const each of devices.filter(device => device.state === "failed")) {
      if (!reasons.has(each.why)) reasons.set(each.why, []);
      reasons.get(each.why)!.push(each);
    }
    update(failurePart, reasons.size > 0 && [h("h2", {}, "Failures"),
      short("failures", [...reasons].sort((a, b) => b[1].length - a[1].length), 5,
        shown => h("ul", { class: "card rollout-list rollout-failures" }, shown.map(failure)))]);
    update(devicePart, devices.length > 0 && [h("h2", {}, "Devices"),
      short("devices", devices, 10, shown => table("Devices", ["Device", "State", "Took", "Detail"],
        shown.map(each => [linkTo(each.node), badge(...PHASES[each.state]),
          each.seconds > 0 && duration(each.seconds * SECOND),
          h("div", { class: "wrap" }, prose(each.why))])))]);
    update(listPart, all.some(each => each !== chosen) && [h("h2", {}, "All rollouts"),
      short("rollouts", all, 10, shown => h("ul", { class: "card rollout-list rollout-all" },
        shown.map(each => h("li", {},
          h("div", {}, h("a", {
            href: `#/rollouts?${new URLSearchParams({ id: each.rollout })}`,
            "aria-current": each === chosen && "true",
          }, `Version ${each.version}`), muted(`${target(each)} · ${ago(each.time / 1000)}`)),
          badge(...STATES[each.state]), bar(each),
          muted(`${number(each.kept)} of ${number(total(each))}`)))))]);
  }

  const load = page.task(async () => {
    const listed = records<Rollout>(await request<Rows>("GET", "v1/rollouts"));
    const wanted = listed.find(each => !id || each.rollout === id);
    const phases = Object.keys(PHASES);
    devices = !wanted ? [] : records<Device>(
      await request<Rows>("GET", `v1/rollouts?${new URLSearchParams({ id: wanted.rollout })}`))
      .sort((a, b) => phases.indexOf(a.state) - phases.indexOf(b.state) ||
        inOrder(a.device, b.device));
    all = listed;
    chosen = wanted;
    show();
  }, 1000);

  page.on("tables", names => names.includes("fleet_rollouts") && load.now());
  page.every(2000, load.soon);  // a report of progress causes no event
  fill(page.root, heading("Rollouts"), summaryPart, failurePart, devicePart, listPart);
}
