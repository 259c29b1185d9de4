// The forms with passwords: the first user, signing in, and a new password.
import { Refusal, send, session, setToken } from "./api";
import { ask, copyable, field, notify } from "./dialog";
import { Child, button, fill, h, muted, prose } from "./dom";
import { isLoopback } from "./pages/joining";

const PASSWORD_LENGTH_MIN = 8;
export const PASSWORD_HINT = `Use at least ${PASSWORD_LENGTH_MIN} characters.`;

// Password managers recognise the fields by `name` and `autocomplete`.
export const nameInput = (attributes = {}) => h("input", { name: "username", required: true,
  autocomplete: "username", autocapitalize: "none", spellcheck: "false", ...attributes });

export const passwordInput = (kind: "current" | "new", required = true) => h("input", {
  type: "password", name: `${kind}-password`, autocomplete: `${kind}-password`, required,
  minlength: kind === "new" && PASSWORD_LENGTH_MIN });

// Asks for a password again, because a typing error would lock the user out.
function repetitionOf(password: HTMLInputElement) {
  const again = Object.assign(passwordInput("new"), { name: "repeated-password" });
  password.oninput = again.oninput =
    () => again.setCustomValidity(again.value === password.value ? "" : "The passwords differ.");
  return field("Repeat the password", again);
}

const frame = (title: string, ...body: Child[]) =>
  h("div", { class: "page card sign-in" }, h("h1", {}, title), body);

interface SignIn {
  code?: string;  // from the link that creates the first user
  note?: string;
  done: () => Promise<unknown>;  // runs after a sign-in, or if a reader goes on without one
}

// Returns the page that signs in, or that creates the first user.
export function signInPage({ code, note, done }: SignIn) {
  const first = !session.has_users;
  const skip = session.may_read && button("Go on without signing in", done);
  if (first && !code) {
    return frame("There is no user yet",
      h("p", {}, "Run this on the machine that runs Dunlin, and open the link that it prints:"),
      copyable("sudo dunlin console"), skip);
  }
  const name = nameInput(), password = passwordInput(first ? "new" : "current");
  const consent = h("input", { type: "checkbox", required: true });
  const message = h("div", { role: "alert" }), lockOut = h("section");
  const submit = h("button", { class: "primary" }, first ? "Create the user" : "Sign in");

  async function onsubmit(event: Event) {
    event.preventDefault();
    if (submit.hasAttribute("aria-busy")) return;
    submit.setAttribute("aria-busy", "true");
    fill(message);
    try {
      const { token } = await send<{ token?: string }>("POST", first ? "v1/setup" : "v1/sign-in", {
        name: name.value.trim(), password: password.value,
        ...(first && { code, confirm: consent.checked }) });
      setToken(token);
      await done();
    } catch (error) {
      const { writers, message: text } = error as Refusal;
      if (!writers) fill(message, h("p", { class: "error" }, prose(text)));
      else fill(lockOut, h("p", { class: "caution", role: "alert" },
        "These programs write without a token, and the first user locks them out: ",
        h("b", {}, writers.join(", ")),
        ". Give each a token under Access afterwards."),
      h("label", { class: "row" }, consent, "Lock them out for now"));
    }
    submit.removeAttribute("aria-busy");
  }

  return frame(first ? "Create the first user" : "Sign in",
    first ? h("p", {}, "You become the administrator, and can then add devices and users.")
      : note && h("p", {}, note),
    location.protocol === "http:" && !isLoopback(location.host) && h("p", { class: "caution" },
      "This address is not encrypted, so others on the network can read your password."),
    h("form", { method: "post", onsubmit }, field("Name", name),
      field("Password", password, first && PASSWORD_HINT), first && repetitionOf(password),
      lockOut, message, submit, skip),
    !first && muted(prose("If you forget your password, an administrator sets a new one under " +
      "Access, or with `dunlin user set`.")));
}

export function changePassword() {
  const old = passwordInput("current"), fresh = passwordInput("new");
  ask({
    title: "Change your password", action: "Change the password",
    body: [field("Name", nameInput({ value: session.name, readonly: true })),
      field("Current password", old), field("New password", fresh, PASSWORD_HINT),
      repetitionOf(fresh)],
    async submit() {
      await send("POST", "v1/password", { old: old.value, new: fresh.value });
      notify("Your password is changed, and your other sessions have ended.");
    },
  });
  old.focus();
}
