// Asks a device about itself: its addresses, system, log and connectors, and what its inputs read.
import { Refusal, request } from "../api";
import { button, h, muted, prose, update } from "../dom";
import { ago, localWords, members, status } from "../fleet";
import { SECOND, duration } from "../format";
import { Page } from "../page";
import { Device, addressesOf, isMicro } from "./device_data";

export type Offers = Record<string, { value: string; label: string }[]>;
export interface Activity {
  name: string; type: string; state: string; readings: number; last_reading: string | null;
  reading_us: number | null; error: string | null; error_us: number | null;
}
// The answer of GET /v1/system. It is an earlier one unless it is `live`.
export interface System {
  live: boolean; why?: string; asked_us: number; addresses: string[]; system: string; board: string;
  uptime_seconds: number; log?: string[]; offers: Offers; inputs: Activity[];
}

export const loadSystem = (node: string, log = false) =>
  request<System>("GET", `v1/system?node=${node}${log ? "" : "&log=false"}`);

// Returns whether questions to a device cost money or have to wait.
export const isMetered = (device: Device) =>
  Boolean(device.link_budget_bytes || members.get(device.node)?.silence);

// Keeps the answer of one device fresh while its page is open.
export class SystemWatch {
  answer?: System;
  private why = "";  // why the device has never answered
  private supported = true;
  private readonly lines = h("pre", { tabindex: 0, role: "group", "aria-label": "Log" });
  private readonly log: HTMLDetailsElement = h("details", { ontoggle: () => this.log.open && this.ask() },
    h("summary", {}, "Recent log"), this.lines);
  private readonly note = h("div", { class: "row" });
  readonly element = h("section", { class: "device-system", hidden: true }, this.note, this.log);
  readonly listeners = new Set<() => unknown>();
  readonly ask;

  // `device` returns nothing until the page has loaded. Call `ask` then.
  constructor(page: Page, private readonly id: string,
    private readonly device: () => Device | undefined) {
    const load = page.task(() => this.load(), id === status.self ? 2 * SECOND : 5 * SECOND);
    this.ask = load.now;
    page.every(SECOND, () => this.device() && !isMetered(this.device()!) && load.soon());
  }

  private async load() {
    const device = this.device(), withLog = this.log.open;
    if (!device || isMicro(device) || !this.supported) return;
    try {
      this.answer = await loadSystem(this.id, withLog);
    } catch (error) {
      if (!(error instanceof Refusal) || ![400, 404, 503].includes(error.status)) throw error;
      this.supported = error.status === 503;
      this.why = error.message;
    }
    const { answer } = this, metered = isMetered(device);
    this.element.hidden = !this.supported;
    this.log.hidden = !answer;
    update(this.note, answer ? (!answer.live || metered) &&
      muted(`The device gave these details ${ago(answer.asked_us / 1000)}`,
        answer.why ? `; ${localWords(answer.why)}.` : ".")
      : this.why && muted(prose(`There are no further details; ${localWords(this.why)}.`)),
    metered && button("Ask again", this.ask));
    if (withLog && answer) this.showLog(answer);
    this.listeners.forEach(listener => listener());
  }

  private showLog({ log, live }: System) {
    const { lines } = this, atEnd = lines.scrollTop + lines.clientHeight >= lines.scrollHeight - 4;
    update(lines, log?.join("\n") ??
      (live ? "Only operators and administrators see the log." : "The device has not sent its log."));
    if (atEnd) lines.scrollTop = lines.scrollHeight;
  }

  // Returns the rows for the device's facts.
  facts() {
    const { system, board, uptime_seconds: uptime, live } = this.answer ?? {};
    const addresses = this.answer?.addresses ?? addressesOf(this.device());
    return {
      "Addresses": addresses.length > 0 && addresses.map(each => h("div", {}, each)),
      "System": system && [board, system].map(each => each && h("div", {}, each)),
      "Uptime": live && duration(uptime! * SECOND),
    };
  }
}
