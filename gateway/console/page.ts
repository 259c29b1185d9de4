import { session } from "./api";
import { h, update } from "./dom";
import { Events, listen } from "./fleet";

// One visit of a page. Its listeners, timers and tasks end when the user leaves the page.
export class Page {
  readonly root = h("div", { class: "page" });
  readonly errors = h("div", { role: "alert" });
  private readonly visit = new AbortController();
  private readonly failures = new Map<unknown, string>();
  readonly signal = this.visit.signal;
  // If a page sets this, it stays in place when only the parameters of its address change.
  onAddress?: (params: URLSearchParams) => void;

  constructor(private readonly path: string, readonly params: URLSearchParams) {}

  leave() {
    this.visit.abort();
  }

  // Stores the page's state in the address, so that a copy of the address shows the same view.
  // With `asStep`, the browser's Back button returns to the former state.
  remember(params: string[][], asStep = false) {
    if (this.signal.aborted) return;
    const address = `#${this.path}?${new URLSearchParams(params)}`;
    if (asStep && address !== location.hash) history.pushState(null, "", address);
    else history.replaceState(null, "", address);
  }

  on<Name extends keyof Events>(name: Name, listener: (data: Events[Name]) => unknown) {
    listen(name, listener, { signal: this.signal });
  }

  every(period: number, work: () => unknown) {
    const timer = setInterval(() => document.hidden || work(), period);
    this.signal.addEventListener("abort", () => clearInterval(timer));
  }

  // Runs `work`, and shows its error until work with the same `key` succeeds.
  async attempt(key: unknown, work: () => Promise<unknown>) {
    try {
      await work();
      this.failures.delete(key);
    } catch (error) {
      this.failures.set(key, (error as Error).message);
    }
    const messages = [...new Set(this.failures.values())];
    update(this.errors, messages.map(message => h("p", { class: "error" }, message)));
  }

  // Runs `work` at once, and returns two functions that run it again; runs never overlap. Call
  // `now` after a user's action. Call `soon` after a server event: it keeps at least `pause`
  // milliseconds between runs, and more after a slow run, so that open pages cannot keep the node
  // busy.
  task(work: () => Promise<unknown>, pause = 0) {
    let running = false, restUntil = 0, timer = 0;
    let wanted: "now" | "soon" | undefined;
    const run = async () => {
      clearTimeout(timer);
      if (running || !wanted || this.signal.aborted || !session.may_read) return;
      const began = performance.now();
      if (wanted === "soon" && began < restUntil) {
        timer = setTimeout(run, restUntil - began);
        return;
      }
      running = true;
      wanted = undefined;
      await this.attempt(work, work);
      running = false;
      if (this.failures.has(work)) setTimeout(() => this.failures.has(work) && soon(), 10_000);
      restUntil = began + Math.max(pause, Math.min(5 * (performance.now() - began), 15_000));
      run();
    };
    const now = () => { wanted = "now"; run(); };
    const soon = () => { wanted ??= "soon"; run(); };
    this.on("connected", connected => connected && (this.failures.has(work) ? now() : run()));
    queueMicrotask(now);
    return { now, soon };
  }
}
