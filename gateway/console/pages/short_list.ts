// Keeps long lists short.
import { Child, button, h, muted } from "../dom";
import { number } from "../format";

// Returns a function that renders the first items of a list, and a button for more. It remembers
// the length of each list by its `name`, and calls `onChange` when the user asks for more.
export function shortLists(onChange: () => void) {
  const lengths = new Map<string, number>();
  return <Item>(name: string, items: Item[], first: number, render: (shown: Item[]) => Child) => {
    const length = lengths.get(name) ?? first;
    const more = () => {
      lengths.set(name, length + Math.max(first, 50));
      onChange();
    };
    return [render(items.slice(0, length)), items.length > length &&
      h("div", { class: "row short-list" }, button("Show more", more, { "data-key": name }),
        muted(`${number(length)} of ${number(items.length)}`))];
  };
}
