// Tells a reader how to sign in. The way depends on how the browser reaches the node.
import { copyable, inform } from "./dialog";
import { Child, h, muted, prose } from "./dom";

const USUAL_ORIGIN = "http://127.0.0.1:7380";

const say = (text: string) => h("p", {}, prose(text));

function steps(): Child {
  const { protocol, hostname, port, origin } = location;
  const open = say("Open the link that it prints. The link works once, within five minutes.");
  if (protocol === "https:") {
    return [say("Run this next to the fleet's folder:"), copyable(`dunlin console ${origin}`), open];
  }
  if (/^(127(\.\d+){3}|\[::1\]|(.+\.)?localhost)$/.test(hostname)) {
    return [say("Run this on the machine that runs Dunlin:"),
      copyable(`dunlin console${origin === USUAL_ORIGIN ? "" : ` --browser-url ${origin}`}`), open];
  }
  const inner = port || "7380";
  return [
    say("This address is not encrypted, so it can only read. On a computer, open an SSH tunnel:"),
    copyable(`ssh -L ${inner}:127.0.0.1:${inner} ${hostname.replace(/[[\]]/g, "")}`),
    say("Run `dunlin console` in that shell, and open the link that it prints."),
    muted("A phone needs such a tunnel too, or HTTPS. The guide to the console describes both.")];
}

let dialog: HTMLDialogElement | undefined;

// `failure` is the reason why a sign-in has just failed.
export function explainSignIn(failure?: string) {
  dialog?.close();
  dialog = inform("Sign in", failure ? h("p", { class: "error" }, `The link failed: ${failure}.`)
    : say("After a sign-in, you can make rules, pin charts, and correct readings."), steps());
}

export const endExplanation = () => dialog?.close();
