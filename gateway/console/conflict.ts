// Keeps one person's change from silently undoing another's. A write says in `expected` what the user
// has seen, and the node refuses it if that has changed (docs/reference/http.md, "Simultaneous edits").
import "./conflict.css";
import { Refusal } from "./api";
import { agrees } from "./dialog";
import { Child, h } from "./dom";

type Write<State, Answer> = (expected: State | null) => Promise<Answer>;
interface Edited<State> {
  what: string;  // such as "the rule frost"
  seen: State;
  show: (present: State) => Child;  // says what the other person has made of it
  deletes?: boolean;
}

export const isStale = (error: unknown): error is Refusal =>
  error instanceof Refusal && error.code === "stale";

// Writes something that must not exist yet. `noun` is a word such as "rule".
export const asNew = <Answer>(noun: string, write: Write<never, Answer>) => write(null).catch(error => {
  throw isStale(error) ? new Error(`Another ${noun} has this name.`) : error;
});

// Writes, and asks first if somebody has changed or deleted the thing. Rejects if the user declines,
// so that the form stays open with its entries.
export async function unlessChanged<State, Answer>(edited: Edited<State>, write: Write<State, Answer>) {
  const { what, show, deletes } = edited;
  let expected: State | null = edited.seen;
  for (;;) {
    try {
      return await write(expected);
    } catch (error) {
      if (!isStale(error)) throw error;
      expected = error.present as State | null;
    }
    const title = `Somebody has ${expected === null ? "deleted" : "changed"} ${what} meanwhile`;
    if (deletes && expected === null) throw new Error(`${title}.`);
    const agreed = await agrees(title,
      deletes ? "Delete anyway" : expected === null ? "Add it again" : "Replace their change",
      expected !== null && [h("p", {}, "It is now:"), h("div", { class: "card present", tabindex: 0 }, show(expected))],
      !deletes && h("p", {}, "Cancel takes you back to your entries."));
    if (!agreed) throw new Error(`Nothing was ${deletes ? "deleted" : "saved"}. ${title}.`);
  }
}
