// Asks whether to fetch the raw readings that a device with a budget has withheld.
import { request, send } from "./api";
import { ask, inform, notify } from "./dialog";
import { h } from "./dom";
import { nameOf } from "./fleet";
import { bytes, moment } from "./format";
import { Range } from "./series";

interface Estimate {
  bytes: number; entries: number; reduced_entries: number; spare_bytes: number | null;
  exceeds_budget: boolean; contact_by_us: number | null;
}

export async function askToFetch(node: string, range: Range) {
  const from = Math.max(0, Math.floor(range[0])) * 1000, to = Math.ceil(range[1]) * 1000;
  const title = `Fetch raw readings of ${nameOf(node)}`;
  let cost: Estimate;
  try {
    cost = await request<Estimate>("GET", `v1/fetch?node=${node}&from=${from}&to=${to}`);
  } catch (error) {
    return inform(title, h("p", { class: "error" }, (error as Error).message));
  }
  const reduced = cost.reduced_entries > 0 &&
    h("p", {}, "Only summaries remain of some readings in this time.");
  if (!cost.entries) return inform(title, reduced, h("p", {}, "There is nothing to fetch."));
  const consent = h("input", { type: "checkbox", required: true });
  return ask({
    title, subject: [from, to], action: "Fetch", danger: cost.exceeds_budget,
    body: [
      h("p", {}, `The readings from ${moment(range[0])} to ${moment(range[1])} cost about `,
        h("b", {}, bytes(cost.bytes)), ".",
        cost.spare_bytes !== null && ` The budget can spare ${bytes(cost.spare_bytes)}.`),
      reduced,
      cost.exceeds_budget && h("label", { class: "row" }, consent,
        `Raise this month's budget by ${bytes(cost.bytes - cost.spare_bytes!)}`),
    ],
    async submit() {
      const order = await send<Estimate>("POST", "v1/fetch",
        { node, from, to, exceed_budget: consent.checked });
      notify(order.contact_by_us === null
        ? "The chart shows the readings when they arrive. The device's page lists the command."
        : `The device is asleep, and gets the order by ${moment(order.contact_by_us / 1000)}.`);
    },
  });
}
