// Replaces, revokes and readmits devices.
import { request, send, session } from "../api";
import { ask, inform, notify } from "../dialog";
import { button, h, muted, prose, table, update } from "../dom";
import { isAlone, isGateway, members, nameOf } from "../fleet";
import { SECOND, withLocalTimes } from "../format";
import { Page } from "../page";
import { Joining } from "./joining";

interface Refused {
  node: string; name: string; reason: string; detail: string; time: string; may_readmit: boolean;
}

// Returns whether this node can ask the fleet's authority to admit and revoke devices.
export const hasAuthority = async () =>
  isGateway() && (await request<Joining>("GET", "v1/joining")).enrols;

// Before the first account exists, every reader may see how to add a device.
export const mayAddDevices = () => session.may_admin || !session.has_accounts;

export const addDeviceLink = () => isGateway() && mayAddDevices() &&
  h("a", { class: "button primary", href: "#/add-device" }, "Add a device");

function revoke(node: string) {
  const name = nameOf(node), all = h("input", { type: "checkbox" });
  ask({
    title: `Revoke ${name}`, subject: node, action: "Revoke the device", danger: true,
    body: [h("p", {}, "The fleet accepts nothing more from this device. You cannot undo this."),
      h("label", { class: "row" }, all, "Also invalidate all that it has ever sent")],
    async submit() {
      const { complete, note } = await send<{ complete: boolean; note: string }>(
        "POST", "v1/members/revoke", { node, invalidate_all: all.checked });
      if (complete) notify(`${name} is revoked. ${note}`);
      else inform("The revocation is not complete", h("p", { class: "caution" }, prose(note)));
    },
  });
}

// Returns the administrator's buttons for a device.
export function membershipActions(page: Page, id: string) {
  if (!session.may_admin || members.get(id)?.role !== "agent") return;
  const actions = h("div", { class: "row" });
  const show = () => update(actions, members.has(id) && [
    h("a", { class: "button", href: `#/add-device?replace=${id}` }, "Replace"),
    // A second revocation completes the first one, or invalidates the readings.
    button(members.get(id)!.condition === "revoked" ? "Revoke again" : "Revoke",
      () => revoke(id), { class: "danger" })]);
  page.task(async () => {
    if (!await hasAuthority()) return;
    show();
    page.on("nodes", show);
  });
  return actions;
}

// Lists the devices that tried to get in and were refused. The section is empty without any.
export function refusedDevices(page: Page) {
  if (!isGateway() || isAlone()) return;
  const section = h("section", { class: "stacked" });
  const readmit = ({ node, name }: Refused) => ask({
    title: `Readmit ${name}`, subject: node, action: "Readmit the device",
    body: h("p", {}, prose("The device gets a certificate at its next attempt. If `dunlin join` has " +
      "ended there, run it again. Readmit the device only if you know that it is yours.")),
    async submit() {
      await send("POST", "v1/members/readmit", { node });
      notify(`${name} may return.`);
      load.now();
    },
  });
  const load = page.task(async () => {
    const { refusals } = await request<{ refusals: Refused[] }>("GET", "v1/refusals");
    const acts = session.may_admin && refusals.some(each => each.may_readmit);
    update(section, refusals.length > 0 && [h("h2", {}, "Refused devices"),
      table("Refused devices", ["Name", "Last attempt", "Reason", ...(acts ? ["Action"] : [])],
        refusals.map(each => [[each.name, " ", muted(each.node.slice(0, 8))],
          withLocalTimes(each.time), h("div", { class: "wrap" }, each.detail || each.reason),
          ...(acts ? [each.may_readmit && button("Readmit", () => readmit(each),
            { "aria-label": `Readmit ${each.name}` })] : [])]))]);
  }, 2 * SECOND);
  page.on("nodes", load.soon);
  page.every(10 * SECOND, load.soon);
  return section;
}
