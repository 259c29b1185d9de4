// Says which devices lack the shared tables, and turns the tables on for them.
import { Rows, records, request, send, session } from "../api";
import { ask, confirmingPost, field, notify, select } from "../dialog";
import { Child, button, h, prose, update } from "../dom";
import { SECOND, count } from "../format";
import { Page } from "../page";
import { loadDevices, mayOrder } from "./device_data";
import { delaysOf, namesOf, obstacleOf, targetsFor, writeInBatches } from "./device_scopes";
import "./devices.css";

// A row of GET /v1/devices/without-tables.
interface Lacking { node: string; cause: string }

// For each cause, what follows the name of one device, and those of several.
const CAUSES = Object.entries({
  off: ["has no tables, so its own programs cannot read or write them.",
    "have no tables, so their own programs cannot read or write them."],
  waiting: ["gets the tables at its next contact.", "get the tables at their next contact."],
  not_granted: ["gets no tables without an administrator's grant, because the fleet has customers.",
    "get no tables without an administrator's grant, because the fleet has customers."],
  refused: ["has no tables, because it refused its settings. Its page says why.",
    "have no tables, because they refused their settings. Their pages say why."],
  turned_off: ["has no tables, because the setting `tables.enabled` turns them off.",
    "have no tables, because the setting `tables.enabled` turns them off."],
  outdated: ["needs an update before you can turn on its tables here.",
    "need an update before you can turn on their tables here."],
  unmanaged: ["has no tables, and ignores settings. Add `[tables]` to its own configuration.",
    "have no tables, and ignore settings. Add `[tables]` to their own configurations."],
  microcontroller: ["is a microcontroller, and cannot keep tables.",
    "are microcontrollers, and cannot keep tables."],
});

async function turnOn(ids: string[], changed: () => unknown) {
  const targets = targetsFor(ids, await loadDevices());
  const scope = select(targets.map(each => [each.value, each.label]), "fleet");
  const effect = h("p", { class: "device-effect", role: "status" });
  const target = () => targets[scope.selectedIndex];
  const lacking = targets[0].devices, metered = lacking.filter(each => each.link_budget_bytes);
  const done = new Set<string>();
  const { form, confirm } = ask({
    title: "Turn on tables", action: "Turn on tables", subject: ids,
    body: [h("p", {}, "Each device gets a copy of all shared tables, and can read and change it even " +
      "while it is offline. Whoever controls the device can do so, too."), field("For", scope), effect],
    async submit() {
      const post = confirmingPost("v1/settings");
      await writeInBatches(target().scopes, done,
        scopes => post({ scopes, settings: { "tables.enabled": "true" } }));
      notify("Tables are turned on.");
      changed();
    },
  });
  function explain() {
    confirm.disabled = Boolean(obstacleOf(target()));
    update(effect, obstacleOf(target()) ?? [
      h("b", {}, `This changes ${count(lacking.length, "device")}`), `: ${namesOf(lacking)}.`,
      delaysOf(lacking),
      metered.length > 0 && ` The tables count against the data budget of ${namesOf(metered)}.`,
      target().value && " Devices that join later get them, too."]);
  }
  form.addEventListener("input", explain);
  explain();
}

function grant(devices: Lacking[], changed: () => unknown) {
  const done = new Set<string>();
  ask({
    title: `Grant the tables to ${namesOf(devices)}`, action: "Grant the tables", danger: true,
    body: h("p", {}, "Whoever controls such a device can read all shared tables, the corrections of " +
      "all customers, and the names of other devices."),
    async submit() {
      await writeInBatches(devices.map(({ node }) => node), done,
        nodes => send("POST", "v1/table-grants", { nodes, granted: true, confirm: true }));
      notify("The tables are granted.");
      changed();
    },
  });
}

// The element stays empty while all devices have the tables, and while `wanted` returns false.
// Call `refresh` when that has changed.
export function devicesWithoutTables(page: Page, wanted = () => true) {
  const element = h("ul", { class: "card without-tables", "aria-label": "Devices without tables" });

  function remedy(cause: string, devices: Lacking[]): Child {
    if (cause === "off" && mayOrder()) {
      return button("Turn on tables", () =>
        page.attempt("tables", () => turnOn(devices.map(({ node }) => node), load.now)));
    }
    return cause === "not_granted" && session.may_admin &&
      button("Grant the tables", () => grant(devices, load.now));
  }

  const load = page.task(async () => {
    const all = wanted() ? records<Lacking>(await request<Rows>("GET", "v1/devices/without-tables")) : [];
    update(element, CAUSES.map(([cause, [one, several]]) => {
      const devices = all.filter(each => each.cause === cause);
      return devices.length > 0 && h("li", { class: "row spread" },
        h("p", {}, h("b", {}, namesOf(devices)), " ", prose(devices.length > 1 ? several : one)),
        remedy(cause, devices));
    }));
  }, 2 * SECOND);
  page.on("nodes", load.soon);
  page.every(2 * SECOND, () => element.childElementCount > 0 && load.soon());
  return { element, refresh: load.now };
}
