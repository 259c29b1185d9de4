// Signs in, connects to the node, and shows the page that the address names.
import { Refusal, request, session, setToken } from "./api";
import { button, fill, h, muted, placeholder, update } from "./dom";
import { connect, disconnect, listen, status } from "./fleet";
import { Page } from "./page";
import { device } from "./pages/device";
import { events } from "./pages/events";
import { home } from "./pages/home";
import { query } from "./pages/query";
import { readings } from "./pages/readings";
import { browse } from "./pages/tables";
import "./style.css";
import "./pages/pages.css";

const PAGES = new Map<string, [string, (page: Page) => void]>([
  ["/", ["Home", home]], ["/readings", ["Readings", readings]], ["/device", ["Device", device]],
  ["/sql", ["SQL", query]], ["/tables", ["Tables", browse]], ["/events", ["Events", events]],
]);

const element = (selector: string) => document.querySelector<HTMLElement>(selector)!;
const main = element("main");
let page: Page | undefined;
let admitted = false;

function showPage() {
  const [path, ...params] = (location.hash.slice(1) || "/").split("?");
  const [title, show] = PAGES.get(path) ?? PAGES.get("/")!;
  page?.leave();
  page = new Page(path, new URLSearchParams(params.join("?")));
  document.title = `${title} · Dunlin`;
  for (const link of document.querySelectorAll<HTMLAnchorElement>("#top nav a")) {
    link.setAttribute("aria-current", link.hash === `#${path}` ? "page" : "false");
  }
  main.replaceChildren(page.errors, page.root);
  show(page);
}

function showConnection(state: "Live" | "Reconnecting" | "") {
  element("#connection").className = state.toLowerCase();
  update(element("#connection"), state);
  update(element("#alert"),
    state === "Reconnecting" && "The connection is lost. This page may be out of date.");
}

function showSignIn(reason?: string) {
  admitted = false;
  disconnect();
  page?.leave();
  page = undefined;
  showConnection("");
  fill(element("#session"));
  fill(main, h("div", { class: "page" }, h("h1", {}, "Sign in"),
    reason && h("p", { class: "error", role: "alert" }, `Access refused: ${reason}.`),
    placeholder("This console needs a sign-in link",
      `Run \`dunlin console ${location.origin}\` next to the fleet's folder, and open the link ` +
      "that it prints.")));
}

// Asks the node who is signed in. `failure` is the reason why a sign-in has just failed.
async function checkSession(failure?: string) {
  try {
    const known = await request<typeof session>("GET", "v1/session");
    Object.assign(session, { name: undefined, role: undefined }, known);
  } catch (error) {
    const { status, message } = error as Refusal;
    if (status === 401 || status === 403) showSignIn(status === 403 ? message : failure);
    return;
  }
  const signOut = () => page?.attempt("sign out", async () => {
    await request("DELETE", "v1/session");
    setToken();
    await start();
  });
  const rights = session.name ? "read-only"
    : `read-only: ${failure ?? "`dunlin console` prints a link that signs you in"}`;
  update(element("#session"),
    muted([session.name, !session.may_write && rights].filter(Boolean).join(", ")),
    session.name && button("Sign out", signOut));
}

async function start() {
  const ticket = /^#ticket=(.*)/.exec(location.hash)?.[1];
  let failure: string | undefined;
  if (ticket) {
    history.replaceState(null, "", "#/");
    await request<{ token?: string }>("POST", "v1/sign-in", ticket)
      .then(answer => setToken(answer.token), error => (failure = error.message));
  }
  page?.leave();
  page = undefined;
  admitted = true;
  await checkSession(failure);
  if (admitted && !document.hidden) connect();
}

listen("connected", connected => {
  showConnection(connected ? "Live" : "Reconnecting");
  if (!connected) checkSession();
  else if (!page) queueMicrotask(showPage);
});

addEventListener("hashchange", () => {
  if (!admitted || location.hash.startsWith("#ticket=")) return void start();
  if (!status) return;
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
  showPage();
});

// Browsers allow six connections to a host, so a hidden tab gives up its stream.
document.addEventListener("visibilitychange", () => {
  if (document.hidden) disconnect();
  else if (admitted) connect();
  else start();  // the user may have signed in through another tab
});

start();
