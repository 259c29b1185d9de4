// Builds elements. Strings always become text nodes, so data from devices cannot inject markup.

export type Child = Node | string | false | null | undefined | Child[];
type Attributes = Record<string, string | number | boolean | undefined | ((event: any) => unknown)>;

function nodesOf(child: Child): (Node | string)[] {
  return Array.isArray(child) ? child.flatMap(nodesOf) : child ? [child] : [];
}

// Creates an element. A function becomes an event listener; `false` omits an attribute.
export function h<Tag extends keyof HTMLElementTagNameMap>(
  tag: Tag, attributes: Attributes = {}, ...children: Child[]
): HTMLElementTagNameMap[Tag] {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.slice("on".length), value);
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value !== undefined) element.setAttribute(name, String(value));
  }
  for (const node of nodesOf(children)) element.append(node);
  return element;
}

// Replacing a control between press and release would lose the click, so update() waits for it.
let pressed: Element | null = null;
const postponed = new Map<Element, Child[]>();

addEventListener("pointerdown", ({ button: which, target }) => {
  pressed = which === 0 ? (target as Element).closest("a, button, summary") : null;
}, true);

for (const type of ["pointerup", "pointercancel", "contextmenu"]) {
  addEventListener(type, () => {
    pressed = null;
    if (postponed.size === 0) return;
    setTimeout(() => [...postponed].forEach(([parent, children]) => update(parent, children)));
  }, true);
}

// Replaces the children of an element. The keyboard focus moves to the new control with the same
// label or `data-key`, so that live updates do not throw a keyboard user out.
export function fill(parent: Element, ...children: Child[]) {
  const label = (control: Element) => control.getAttribute("data-key") ??
    control.getAttribute("href") ?? control.getAttribute("aria-label") ?? control.textContent;
  const focused = parent.contains(document.activeElement) ? document.activeElement : null;
  const scrolled = parent.querySelector(".scroll")?.scrollLeft;
  postponed.delete(parent);
  parent.replaceChildren();
  for (const node of nodesOf(children)) parent.append(node);
  if (scrolled) parent.querySelector(".scroll")?.scrollTo(scrolled, 0);
  if (!focused) return;
  [...parent.querySelectorAll<HTMLElement>(focused.tagName)]
    .find(control => label(control) === label(focused))?.focus({ preventScroll: true });
}

// Like fill(), but keeps the present children and their listeners if the new ones look the same.
// That preserves selected text, a click in progress, and the position of a screen reader.
export function update(parent: Element, ...children: Child[]) {
  if (parent.contains(pressed)) return void postponed.set(parent, children);
  postponed.delete(parent);
  const fresh = h("div", {}, children);
  if (fresh.innerHTML !== parent.innerHTML) fill(parent, [...fresh.childNodes]);
}

// Quick work ends before the second click of a double click. That click would repeat the work, or
// hit whatever has taken the button's place.
let clickBeganWork = false;
addEventListener("click", event => {
  clickBeganWork &&= event.detail > 1;
  if (!clickBeganWork) return;
  event.preventDefault();
  event.stopPropagation();
}, true);

// Runs the work of a control. If that returns a promise, the control ignores presses until it ends.
export function runOnce(control: Element, work: () => unknown) {
  if (control.hasAttribute("aria-busy")) return;
  const result = work();
  if (!(result instanceof Promise)) return;
  clickBeganWork = true;
  control.setAttribute("aria-busy", "true");
  result.finally(() => control.removeAttribute("aria-busy"));
}

// An `onclick` that sends a change must return its promise; see runOnce().
export function button(text: Child, onclick: () => unknown, attributes: Attributes = {}) {
  const element: HTMLButtonElement =
    h("button", { type: "button", onclick: () => runOnce(element, onclick), ...attributes }, text);
  return element;
}

export function toggle(text: Child, pressed: boolean, onclick: () => unknown) {
  return button(text, onclick, { "aria-pressed": String(pressed) });
}

export function table(label: string, columns: string[], rows: Child[][]) {
  return h("div", { class: "scroll card", tabindex: 0, role: "region", "aria-label": label },
    h("table", {},
      h("thead", {}, h("tr", {}, columns.map(name => h("th", { scope: "col" }, name)))),
      h("tbody", {}, rows.map(row => h("tr", {},
        row.map((cell, index) => h("td", { "data-label": columns[index] }, cell)))))));
}

// Creates an element of SVG.
export function svg(tag: string, attributes: Record<string, string | number>, ...children: Element[]) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const name in attributes) element.setAttribute(name, String(attributes[name]));
  element.append(...children);
  return element;
}

// Returns an icon of lines, from a path in a square of 24 units.
export const icon = (path: string) =>
  svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: path }));

// Returns a button with a pencil. `name` says what it edits.
export const pencil = (name: string, onclick: () => unknown) => button(
  icon("M4 20h4L19 9l-4-4L4 16zM13 7l4 4"), onclick, { class: "pencil", "aria-label": name, title: name });

// Returns the head of a page: its title on the left, and its controls on the right.
export const heading = (title: Child, ...controls: Child[]) =>
  h("div", { class: "row spread heading" }, h("h1", {}, title), h("div", { class: "row" }, controls));

export const badge = (kind: string, text: string) => h("span", { class: `badge ${kind}` }, text);

// Sets the parts of a text that stand between backticks as code.
export function prose(text: string): Child {
  return text.split("`").map((part, index) => (index % 2 ? h("code", {}, part) : part));
}

// Like prose(), for a text that may quote a device, whose backticks need not come in pairs.
export const foreignProse = (text: string) => (text.split("`").length % 2 ? prose(text) : text);

export const muted = (...text: Child[]) => h("span", { class: "muted" }, text);

export function placeholder(title: string, advice = "") {
  return h("p", { class: "card placeholder" }, h("strong", {}, title), muted(prose(advice)));
}

// Hands a file to the browser's downloads.
export function saveAs(name: string, content: Blob) {
  const href = URL.createObjectURL(content);
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
