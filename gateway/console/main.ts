// Signs in, connects to the node, and shows the page that the address names.
import "./style.css";
import { hasToken, refreshSession, request, session, setToken } from "./api";
import { inform, suspendDialogs } from "./dialog";
import { button, fill, h, muted, prose, update } from "./dom";
import { connect, disconnect, listen } from "./fleet";
import { PAGES, hasPage, showLinks } from "./navigation";
import { Page } from "./page";
import { isLoopback } from "./pages/joining";
import { changePassword, signInPage } from "./sign_in";
import "./pages/pages.css";

const element = (selector: string) => document.querySelector<HTMLElement>(selector)!;
const main = element("main");
let page: Page | undefined;
let user = { ...session };  // the session for which the console built the page
let admitted = false;  // whether the console shows the node's data
let resumeDialogs: (() => void) | undefined;  // set while the console asks for a sign-in
let retry = 0;
let shown = "/";  // the path of the present page

function showPage() {
  const [named, ...params] = (location.hash.slice(1) || "/").split("?");
  shown = hasPage(named) ? named : "/";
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

const setupCode = () => /^#setup=(.+)/.exec(location.hash)?.[1];
const linkedToken = () => /^#token=([\w-]+)$/.exec(location.hash)?.[1];

// Sets the page and its dialogs aside, so that the same person finds them again after a sign-in.
function showSignIn(note?: string) {
  admitted = false;
  resumeDialogs ??= suspendDialogs();
  disconnect();
  showConnection("");
  showLinks();
  fill(element("#session"));
  fill(element("#notice"));
  fill(main, signInPage({ code: setupCode(), note, async done() {
    await refreshSession();
    if (!session.may_read) throw new Error("The browser lost the session. Allow this site's cookies.");
    if (!admitted) enter();
  } }));
  main.querySelector("input")?.focus();
}

function showAccount() {
  const message = h("div", { role: "alert" });
  // The reload clears the person's data from the browser's memory.
  async function signOut() {
    await request("DELETE", "v1/session");
    setToken();
    localStorage.removeItem("draft");
    location.reload();
  }
  const dialog = inform("Signed-in user",
    h("p", {}, "You are ", h("b", {}, session.name), `, with the role ${session.role}.`), message,
    h("div", { class: "row" },
      button("Change your password", () => {
        dialog.close();
        changePassword();
      }),
      button("Sign out", () => signOut()
        .catch(error => fill(message, h("p", { class: "error" }, error.message))))));
}

const sessionChanged = () => JSON.stringify(user) !== JSON.stringify(session);

// Shows the node's data. The page stays only if the person and the rights are the same as before.
function enter() {
  if (setupCode()) history.replaceState(null, "", "#/");
  const resume = resumeDialogs ?? suspendDialogs();
  if (page && !sessionChanged()) {
    fill(main, page.errors, page.root);
    resume();
  } else {
    dropPage();
    fill(main);
  }
  user = { ...session };
  admitted = true;
  resumeDialogs = undefined;
  fill(element("#session"), session.signed_in
    ? button([h("b", {}, session.name), " ", muted(session.role)], showAccount, { title: "Signed-in user" })
    : [!session.may_write && muted("Read-only"), button("Sign in", () => showSignIn())]);
  if (!document.hidden) connect();
}

function dropPage() {
  page?.leave();
  page = undefined;
}

addEventListener("session", () => {
  if (resumeDialogs) {
    if (session.signed_in && session.may_read) enter();
  } else if (user.signed_in && !session.signed_in) {
    showSignIn("Your session has ended. Sign in to go on where you were.");
  } else if (!session.may_read || (setupCode() && !session.signed_in)) {
    showSignIn(setupCode() && "The first user exists already.");
  } else if (!admitted || sessionChanged()) {
    enter();
  }
});

function checkSession() {
  clearTimeout(retry);
  refreshSession().catch(error => {
    if (admitted || resumeDialogs) return;  // the stream or the form reports the failure
    update(main, h("p", { class: "error", role: "alert" }, prose(error.message)));
    retry = setTimeout(checkSession, 2000);
  });
}

// The answer renews the cookie of a screen that stays open for months.
setInterval(checkSession, 6 * 3_600_000);

listen("connected", connected => {
  showConnection(connected ? "Live" : "Reconnecting");
  // The session may have ended, or its role may have changed.
  if (!connected || page) checkSession();
  else queueMicrotask(showPage);
});

listen("nodes", () => page && showLinks(shown));

addEventListener("hashchange", () => {
  if (setupCode() || linkedToken()) return location.reload();
  if (!admitted) return dropPage();
  if (!page) return;
  document.querySelectorAll("dialog").forEach(dialog => dialog.close());
  const [named, ...params] = location.hash.slice(1).split("?");
  if (named === shown && page?.onAddress) {
    return page.onAddress(new URLSearchParams(params.join("?")));
  }
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
  showPage();
  if (session.signed_in) checkSession();  // an administrator may have changed the role
});

// Browsers allow six connections to a host, so a hidden tab gives up its stream.
document.addEventListener("visibilitychange", () => {
  if (document.hidden) disconnect();
  else if (admitted) connect();
  else checkSession();  // the user may have signed in through another tab
});

// A program on this machine may sign in, and pass the session's token in a link. Any site can make
// such a link, so it never replaces a session.
if (linkedToken()) {
  if (isLoopback(location.host) && !hasToken()) setToken(linkedToken());
  history.replaceState(null, "", "#/");
}
checkSession();
