// Signs in, connects to the node, and shows the page that the address names.
import "./style.css";
import { Refusal, request, session, setToken } from "./api";
import { button, fill, h, muted, placeholder, update } from "./dom";
import { connect, disconnect, listen, status } from "./fleet";
import { PAGES, showLinks } from "./navigation";
import { Page } from "./page";
import { endExplanation, explainSignIn } from "./sign_in";
import "./pages/pages.css";

const element = (selector: string) => document.querySelector<HTMLElement>(selector)!;
const main = element("main");
let page: Page | undefined;
let admitted = false;
let shown = "/";  // the path of the present page

function showPage() {
  const [named, ...params] = (location.hash.slice(1) || "/").split("?");
  shown = PAGES.has(named) ? named : "/";
  const { title, show } = PAGES.get(shown)!;
  page?.leave();
  page = new Page(shown, new URLSearchParams(params.join("?")));
  document.title = `${title} · Dunlin`;
  showLinks(shown);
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
  showLinks();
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
    const changed = known.may_write !== session.may_write;
    Object.assign(session, { name: undefined, role: undefined }, known);
    if (changed && page) showPage();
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
  const rights = !session.may_write && (session.name ? "read-only" : "Read-only");
  update(element("#session"), muted([session.name, rights].filter(Boolean).join(", ")),
    session.name ? button("Sign out", signOut) : rights && button("Sign in", () => explainSignIn()));
  if (session.may_write) endExplanation();
  else if (failure) explainSignIn(failure);
}

// After a sign-in, the console shows the address `back`.
async function start(back = "#/") {
  const ticket = /^#ticket=(.*)/.exec(location.hash)?.[1];
  let failure: string | undefined;
  if (ticket) {
    history.replaceState(null, "", back);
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
  // A session may have expired, or ended with a restart of the node.
  if (!connected || page) checkSession();
  else queueMicrotask(showPage);
});

listen("nodes", () => page && showLinks(shown));

addEventListener("hashchange", ({ oldURL }) => {
  const back = new URL(oldURL).hash;
  if (!admitted || location.hash.startsWith("#ticket=")) return void start(back || "#/");
  if (!status) return;
  document.querySelectorAll("dialog").forEach(dialog => dialog.close());
  const [named, ...params] = location.hash.slice(1).split("?");
  if (named === shown && page?.onAddress) {
    return page.onAddress(new URLSearchParams(params.join("?")));
  }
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
