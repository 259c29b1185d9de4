// Shows the size of each stream, and changes the policies of retention.
import { Rows, records, request, send, session } from "../api";
import { ask, field, notify } from "../dialog";
import { Child, button, fill, h, heading, muted, placeholder, table, update } from "../dom";
import { ago, isAlone, status } from "../fleet";
import { bytes, count, number } from "../format";
import { Page } from "../page";
import { shortLists } from "./short_list";

interface Policy {
  streams: string; database: string; raw: string; hourly: string; strict: number; source: string;
}
interface Stream {
  stream: string; readings: number; raw_bytes: number; rollup_bytes: number; retention: string;
}
interface Effect {
  stream: string; before: string; after: string; old_readings: number; freed_bytes: number;
}
type Preview = Rows & { warning: string | null };

function describe(preview: Preview): Child {
  const all = records<Effect>(preview).sort((a, b) => b.freed_bytes - a.freed_bytes);
  const sum = (key: "old_readings" | "freed_bytes") =>
    Math.max(0, all.reduce((total, each) => total + each[key], 0));
  return [
    preview.warning && h("p", { class: "error" }, preview.warning),
    all.length > 0 && [
      h("p", {}, `This affects ${count(all.length, "stream")}. Older than the policies allow: about ` +
        `${count(sum("old_readings"), "raw reading")}, whose expiry frees about ` +
        `${bytes(sum("freed_bytes"))}. They expire once they have also been stored that long. ` +
        "Nobody can undo that."),
      table("Affected streams", ["Stream", "Before", "After", "Old readings"], all.slice(0, 200)
        .map(each => [each.stream, each.before, each.after, number(each.old_readings)]))],
  ];
}

// Shows the effect of a change, and makes it if the user agrees.
async function confirmChange(path: string, body: object, action: string, changed: () => unknown) {
  const preview = await send<Preview>("POST", path, { ...body, dry_run: true });
  ask({
    title: "Change the retention?", body: describe(preview), action, danger: true, wide: true,
    async submit() {
      await send("POST", path, body);
      notify("The retention is changed.");
      changed();
    },
  });
}

function editPolicy(changed: () => unknown, policy?: Policy) {
  const streams = h("input", { value: policy?.streams ?? "*", required: true, readonly: !!policy });
  const database = h("input", { value: policy?.database ?? "", readonly: !!policy });
  const raw = h("input", { value: policy?.raw ?? "90d", required: true });
  const hourly = h("input", { value: policy?.hourly ?? "forever", required: true });
  const strict = h("input", { type: "checkbox", checked: !!policy?.strict });
  ask({
    title: policy ? "Change a retention policy" : "Add a retention policy", action: "Show the effect",
    body: [
      field("Streams", streams, "A name, or a pattern such as volt*; * means all"),
      field("Database", database, "Optional: only the points of this InfluxDB database"),
      field("Keep raw readings", raw, "Such as 90d, or forever"),
      field("Keep hourly rollups", hourly),
      h("label", { class: "row" }, strict, "Delete raw readings even where rollups take more room")],
    submit: () => confirmChange("v1/retention", {
      streams: streams.value.trim(), database: database.value.trim(), raw: raw.value.trim(),
      hourly: hourly.value.trim(), strict: strict.checked,
    }, "Set the policy", changed),
  });
}

function forecast() {
  const room = status.storage;
  return room?.days_left != null && h("p", {}, "At the present rate, " +
    `${room.limit === "disk" ? "the disk" : "max_bytes"} has room for ${count(room.days_left, "more day")}.`);
}

function quota() {
  const room = status.storage;
  return room != null && h("p", {}, `Each token and device may send ${bytes(room.quota_bytes_per_day)} ` +
    `a day, in ${number(room.quota_series)} series. [quota] in the configuration changes that.`);
}

interface Backup { nightly: boolean; running: boolean; saved: number; folder: string; error: string }

// Tells when the last backup was saved, and lets an administrator save one now.
function backupState(state: Backup, changed: () => unknown): Child {
  const start = () => send("POST", "v1/backup", {}).then(changed, error => notify(error.message));
  const machine = isAlone() ? "the machine that runs Dunlin" : "the gateway's machine";
  return [h("h2", {}, "Backup"),
    h("p", { role: "status" }, state.running ? "A backup is running." : state.saved
      ? `The last backup was saved ${ago(state.saved / 1000)}, in ${state.folder} on ${machine}.`
      : "None is saved yet."),
    !state.running && state.error !== "" && h("p", { class: "error" }, `The backup has failed: ${state.error}.`),
    session.may_admin && h("div", { class: "row" }, button("Back up now", start, { disabled: state.running })),
    !state.nightly && h("p", {}, "The configuration turns nightly backups off.")];
}

export function storage(page: Page) {
  const content = h("div", { class: "page" }), short = shortLists(show);
  let policies: Policy[] = [], streams: Stream[] = [], partial = false, backup: Backup | undefined;
  const loadBackup = page.task(async () => {
    backup = await request<Backup>("GET", "v1/backup");
    show();
  });
  const load = page.task(async () => {
    policies = records(await request<Rows>("GET", "v1/retention"));
    const sizes = await request<Rows>("GET", "v1/streams");
    partial = sizes.truncated;
    streams = records<Stream>(sizes)
      .sort((a, b) => b.raw_bytes + b.rollup_bytes - a.raw_bytes - a.rollup_bytes);
    show();
  });

  function controls(policy: Policy): Child {
    if (policy.source !== "fleet") return `${policy.source} in the configuration`;
    const remove = () => confirmChange("v1/retention/remove",
      { streams: policy.streams, database: policy.database }, "Remove the policy", load.now)
      .catch(error => notify(error.message));
    return session.may_manage && h("div", { class: "row" },
      button("Change", () => editPolicy(load.now, policy)), button("Remove", remove));
  }

  function show() {
    update(content, forecast(), quota(), h("h2", {}, "Retention"),
      policies.length ? table("Retention policies", ["Streams", "Database", "Raw", "Hourly", "Edit"],
        policies.map(policy => [policy.streams, policy.database || "all",
          policy.raw + (policy.strict ? " (strict)" : ""), policy.hourly, controls(policy)]))
        : placeholder("There are no retention policies", "No reading expires by age."),
      backup && backupState(backup, loadBackup.now), h("h2", {}, "Streams"),
      partial && muted("The sizes leave out some readings that arrived in the last day."),
      short("streams", streams, 50, shown => table("Sizes of streams",
        ["Stream", "Raw readings", "Raw size", "Rollups", "Retention"],
        shown.map(each => [each.stream, number(each.readings), bytes(each.raw_bytes),
          bytes(each.rollup_bytes), each.retention]))));
  }

  fill(page.root, heading("Storage",
    session.may_manage && button("Add a policy", () => editPolicy(load.now), { class: "primary" })), content);
  page.on("tables", tables => (!tables.length || tables.includes("fleet_retention")) && load.soon());
  page.every(60_000, load.soon);
  page.every(60_000, loadBackup.soon);
  page.every(1000, () => backup?.running && loadBackup.soon());
}
