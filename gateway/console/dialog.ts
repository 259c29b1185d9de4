// Dialogs that ask before a change, and short notices after it.
import { Refusal, send, session } from "./api";
import { Child, button, fill, h, muted, prose, runOnce, update } from "./dom";

// Turns the entries of a form into JSON without any secret, and back.
export interface Draft { save: () => unknown; restore: (saved: any) => void }

export interface Question {
  title: string;
  body: Child;
  action: string;  // the label of the main button; it should name the effect
  danger?: boolean;
  wide?: boolean;
  secret?: boolean;  // keeps no draft
  subject?: unknown;  // what the form changes, unless its title and initial values tell that
  aside?: Child;  // a further button, such as Delete
  draft?: Draft;  // for a form whose controls come and go
  // Makes the change. If it throws, the dialog stays open and shows the error's message, if any.
  submit: () => Promise<unknown>;
}

type Control = HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement;
const isSwitch = (control: Control): control is HTMLInputElement =>
  control.type === "checkbox" || control.type === "radio";

// Saves the value of each control but those for passwords.
function draftOfControls(form: HTMLFormElement): Draft {
  const controls = () =>
    [...form.querySelectorAll<Control>("input:not([type=password]), select, textarea")];
  const save = () => controls().map(each => (isSwitch(each) ? each.checked : each.value));
  // A restored choice may add controls, so look them up again for each value.
  const restore = (values: (string | boolean)[]) => values.forEach((value, index) => {
    const control = controls()[index];
    if (!control || save()[index] === value) return;
    if (isSwitch(control)) control.checked = Boolean(value);
    else control.value = String(value);
    for (const type of ["input", "change"]) control.dispatchEvent(new Event(type, { bubbles: true }));
  });
  return { save, restore };
}

// Keeps what the user has entered in the browser's storage, so that it survives a reload and the
// end of a session. A draft applies only to the same form with the same initial values, and never
// holds a password. Returns a function that discards the draft.
function keepDraft(
  form: HTMLFormElement, { save, restore }: Draft, identity: unknown, onRestore: () => void,
) {
  const key = JSON.stringify([identity, save()]);
  const draft = JSON.parse(localStorage.getItem("draft") ?? "{}");
  if (draft.key === key && draft.values) {
    restore(draft.values);
    onRestore();
  }
  form.addEventListener("input",
    () => localStorage.setItem("draft", JSON.stringify({ key, values: save() })));
  return () => localStorage.getItem("draft")?.includes(JSON.stringify(key)) &&
    localStorage.removeItem("draft");
}

// Takes the open dialogs off the screen. Returns a function that shows them again.
export function suspendDialogs() {
  const open = [...document.querySelectorAll<HTMLDialogElement>("dialog[open]")];
  open.forEach(dialog => dialog.remove());
  return () => open.forEach(dialog => {
    dialog.open = false;
    document.body.append(dialog);
    dialog.showModal();
  });
}

// Opens a modal form.
export function ask(question: Question) {
  const { title, body, action, danger, wide, secret, subject, aside, draft, submit } = question;
  const message = h("div", { role: "alert" });
  const confirm = h("button", { class: danger ? "primary danger" : "primary" }, action);

  async function attempt() {
    try {
      await submit();
      dialog.close();
    } catch (error) {
      const text = (error as Error).message;
      update(message, text && h("p", { class: "error" }, prose(text)));
      if (text) message.scrollIntoView({ block: "center" });
    }
  }

  function onsubmit(event: Event) {
    event.preventDefault();
    runOnce(confirm, attempt);
  }

  const form = h("form", { onsubmit }, h("h2", {}, title), body, message,
    h("div", { class: "row spread buttons" },
      h("div", { class: "row" }, confirm, button("Cancel", () => dialog.close())), aside));
  const dialog: HTMLDialogElement =
    h("dialog", { class: wide ? "card wide" : "card", "aria-label": title }, form);
  document.body.append(dialog);
  const discard = !secret && keepDraft(form, draft ?? draftOfControls(form),
    [location.pathname, session.name, title, subject],
    () => update(message, muted("This form shows an edit that you did not save.")));
  dialog.onclose = () => {
    if (discard) discard();
    dialog.remove();
  };
  dialog.showModal();
  return { close: () => dialog.close(), form, confirm };
}

// Asks before a risky step, and returns whether the user takes it.
export async function agrees(title: string, action: string, ...body: Child[]) {
  let agreed = false;
  const { form, confirm } =
    ask({ title, action, body, danger: true, secret: true, submit: async () => (agreed = true) });
  // Cancel gets the focus, so that a second Enter for the form beneath does not agree.
  (confirm.nextElementSibling as HTMLElement).focus();
  await new Promise(closed => form.parentElement!.addEventListener("close", closed));
  return agreed;
}

// Returns a function that posts the parts of one change. If the node wants a confirmation, that
// function asks the user once, and rejects if the user declines.
export function confirmingPost(path: string) {
  let confirm = false;
  return async (body: object) => {
    const post = () => send<{ warnings?: string[] }>("POST", path, { ...body, confirm });
    try {
      return await post();
    } catch (error) {
      if (!(error instanceof Refusal) || error.reason !== "needs_confirmation") throw error;
      confirm = await agrees("Confirm the change", "Save anyway", h("p", {}, prose(error.message)));
      if (!confirm) throw new Error("The change is not saved.");
      return post();
    }
  };
}

// Opens a modal dialog that only explains something.
export function inform(title: string, ...body: Child[]) {
  const close = button("Close", () => dialog.close(), { class: "primary", autofocus: true });
  const dialog: HTMLDialogElement = h("dialog", { class: "card", "aria-label": title },
    h("form", {}, h("h2", {}, title), body, h("div", { class: "row" }, close)));
  dialog.onclose = () => dialog.remove();
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

// Returns a control with its label, and an optional hint below it.
export const field = (label: string, control: Element, hint?: Child) =>
  h("div", { class: "field" }, h("label", {}, h("span", {}, label), control), hint && muted(hint));

// Turns blanks into hyphens while the user types a name.
export function hyphenate({ target }: Event) {
  const input = target as HTMLInputElement, caret = input.selectionStart;
  if (!input.value.includes(" ")) return;
  input.value = input.value.replaceAll(" ", "-");
  input.setSelectionRange(caret, caret);
}

export function select(options: [value: string, label: string][], value = options[0]?.[0]) {
  return h("select", {}, options.map(([each, label]) =>
    h("option", { value: each, selected: each === value }, label)));
}

// Rethrows the error of an undo, unless somebody else was quicker.
export function unlessUndone(error: unknown) {
  if (!(error instanceof Refusal) || error.reason !== "undone_already") throw error;
}

let fading = 0;

// Confirms a change at the bottom of the screen. A notice with `undo` stays until it is closed.
export function notify(text: Child, undo?: () => Promise<unknown>) {
  const place = document.querySelector("#notice")!;
  const close = () => fill(place);
  const revert = () => undo!().catch(unlessUndone).then(() => notify("The change is undone."),
    error => notify(`The change is not undone: ${error.message}`, undo));
  clearTimeout(fading);
  if (!undo) fading = setTimeout(close, 8000);
  fill(place, h("div", { class: "row" }, h("span", {}, text), undo && button("Undo", revert),
    button("×", close, { "aria-label": "Close the notice" })));
}

// Shows a command with a button that copies it.
export function copyable(text: string) {
  const code = h("pre", { tabindex: 0 }, h("code", {}, text));
  const copy = async () => {
    getSelection()?.selectAllChildren(code);
    // Browsers offer the clipboard only on secure addresses.
    const copied = await navigator.clipboard?.writeText(text).then(() => true, () => false);
    notify(copied || document.execCommand("copy") ? "Copied." : "Press Ctrl+C to copy the text.");
  };
  return h("div", { class: "copyable" }, code, button("Copy", copy));
}
