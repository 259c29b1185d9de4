// A text box that offers choices while the user types. It follows ARIA's pattern for a combobox.
import { fill, h, muted, update } from "./dom";
import { number } from "./format";
import "./combobox.css";

export interface Choice { label: string; detail: string; choose: () => void }
// `note` says if the choices are not all that exist.
export interface Offer { choices: Choice[]; note?: string }

const SHOWN_MAX = 40;
let made = 0;

export class Combobox {
  readonly element: HTMLElement;
  private readonly id = `choices-${++made}`;
  private readonly input: HTMLInputElement;
  private readonly list: HTMLElement;
  private readonly status = h("p", { class: "muted", role: "status" });
  private readonly popup: HTMLElement;
  private choices: Choice[] = [];
  private active = 0;

  // `offer` gets the words in lower case, and the text. `prepare` loads choices when the box opens.
  constructor(label: string, private readonly offer: (words: string[], text: string) => Offer,
    private readonly prepare: () => Promise<unknown>) {
    this.input = h("input", {
      type: "text", role: "combobox", placeholder: label, "aria-label": label, autocomplete: "off",
      autocapitalize: "off", spellcheck: "false", "aria-autocomplete": "list",
      "aria-expanded": "false", "aria-controls": this.id,
      oninput: () => this.open(), onclick: () => this.open(), onblur: () => this.expand(false),
      onkeydown: (event: KeyboardEvent) => this.onKey(event),
    });
    this.list = h("ul", { id: this.id, role: "listbox", "aria-label": "Choices", tabindex: -1 });
    // A click on a choice must leave the focus in the text box.
    const onmousedown = (event: Event) => event.preventDefault();
    this.popup = h("div", { class: "card", hidden: true, onmousedown }, this.list, this.status);
    this.element = h("div", { class: "combobox" }, this.input, this.popup);
  }

  private expand(open: boolean) {
    this.popup.hidden = !open;
    this.input.setAttribute("aria-expanded", String(open));
    if (!open) this.input.removeAttribute("aria-activedescendant");
  }

  private open() {
    const wasClosed = this.popup.hidden;
    this.expand(true);
    this.show();
    if (!wasClosed) return;
    this.prepare().then(() => this.popup.hidden || this.show(this.choices[this.active]),
      error => update(this.status, `Some choices are missing: ${error.message}`));
  }

  // `kept` stays the active choice if it is still offered.
  private show(kept?: Choice) {
    const { value } = this.input;
    const { choices, note } = this.offer(value.toLowerCase().split(/\s+/).filter(Boolean), value);
    const key = (each?: Choice) => JSON.stringify([each?.label, each?.detail]);
    const before = this.choices.map(key).join();
    this.choices = choices.slice(0, SHOWN_MAX);
    if (this.choices.map(key).join() !== before) {
      fill(this.list, this.choices.map(({ label, detail }, index) =>
        h("li", { id: `${this.id}-${index}`, role: "option", onclick: () => this.choose(index) },
          h("span", {}, label), " ", muted(detail))));
    }
    this.list.hidden = !choices.length;
    update(this.status, !choices.length && !note && "Nothing matches.",
      choices.length > SHOWN_MAX &&
      `These are the first ${number(SHOWN_MAX)} matches. Type more to find others. `, note);
    this.activate(this.active > 0 ? Math.max(0, this.choices.map(key).indexOf(key(kept))) : 0);
  }

  private activate(index: number) {
    this.active = index;
    [...this.list.children]
      .forEach((item, each) => item.setAttribute("aria-selected", String(each === index)));
    const item = this.list.children[index];
    if (item) this.input.setAttribute("aria-activedescendant", item.id);
    else this.input.removeAttribute("aria-activedescendant");
    item?.scrollIntoView({ block: "nearest" });
  }

  private choose(index: number) {
    const choice = this.choices[index];
    if (!choice) return;
    this.input.value = "";
    this.expand(false);
    // On a phone, the keyboard would cover the result.
    if (matchMedia("(pointer: coarse)").matches) this.input.blur();
    choice.choose();
  }

  private onKey(event: KeyboardEvent) {
    const { key } = event, { length } = this.choices, step = key === "ArrowDown" ? 1 : -1;
    if (event.isComposing || !["ArrowDown", "ArrowUp", "Enter", "Escape"].includes(key)) return;
    event.preventDefault();
    if (key === "Escape") this.expand(false);
    else if (this.popup.hidden) this.open();
    else if (key === "Enter") this.choose(this.active);
    else if (length) this.activate((this.active + step + length) % length);
  }
}
