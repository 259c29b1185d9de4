// Shows every key that a device's configuration has, with its source.
import { Refusal, Rows, records, request, send } from "../api";
import { button, h, muted, placeholder, table, update } from "../dom";
import { DAY, SECOND } from "../format";
import { Page } from "../page";
import { mayOrder } from "./device_data";
import { scopeText } from "./device_scopes";
import { changeSetting } from "./device_settings";

// A row of GET /v1/configuration.
interface Value { key: string; value: string; source: string; scope: string }

const SETTABLE = /^(track|stream|storage|archive|log|broker|link|tables)\./;
const HIDDEN = "***";

// Loads the keys only once the user opens the list, because the device may have to send them.
export function wholeConfiguration(page: Page, id: string, open: boolean) {
  const list = h("section", { class: "stacked device-rows" });
  const details = h("details", { class: "device-more", open, ontoggle: () => load.now() },
    h("summary", {}, "Whole configuration"), list);
  let known = false, asked = false;
  const actions = mayOrder() ? ["Action"] : [];

  const row = (each: Value) => [
    h("b", { class: "wrap" }, each.key), h("code", { class: "wrap" }, each.value),
    h("span", { class: "wrap" }, each.scope ? scopeText(each.scope) : each.source),
    ...actions.map(() => SETTABLE.test(each.key) && !each.value.includes(HIDDEN) && button("Change",
      () => page.attempt("change",
        () => changeSetting([id], { key: each.key, wanted: each.value, scope: each.scope })),
      { "aria-label": `Change ${each.key}` })),
  ];

  // Returns no rows while the device has not answered, and nothing if nobody has asked it.
  async function fetchValues() {
    try {
      return records<Value>(await request<Rows>("GET", `v1/configuration?node=${id}`));
    } catch (error) {
      if ((error as Refusal).code !== "not_found") throw error;
      if (asked || !mayOrder()) return undefined;
      await send("POST", "v1/commands",
        { scopes: [`device:${id}`], name: "report-config", expires_seconds: 31 * DAY / SECOND });
      asked = true;
      return [];
    }
  }

  const load = page.task(async () => {
    if (!details.open) return;
    const rows = await fetchValues();
    known = Boolean(rows?.length);
    update(list, rows?.length
      ? [table("Configuration", ["Key", "Value", "Source", ...actions], rows.map(row)),
        muted(`All other keys have their defaults. ${HIDDEN} stands for a possible secret.`)]
      : placeholder("The device has not sent its configuration yet",
        rows ? "It answers as soon as it is connected."
          : "It does so when an operator opens this list."));
  }, SECOND / 2);

  page.every(SECOND, () => (known || mayOrder()) && load.soon());
  return details;
}
