// The dialog that marks the exchange of a meter. It offers the largest step that a chart covers.
import { send } from "../api";
import { ask, field, notify, select } from "../dialog";
import { h } from "../dom";
import { nameOf } from "../fleet";
import { moment, number } from "../format";
import { Panel } from "../panel";

interface Mark {
  device: string; tags: Record<string, string>; after: number; old_value: number; new_value: number;
}

const post = async (body: object) =>
  (await send<{ marks: Mark[] }>("POST", "v1/exchanges", body)).marks[0];

// The chart must show one series.
export async function markExchange({ lines: [line], shown }: Panel) {
  const [from, to] = shown!.range.map(time => Math.round(time * 1000));
  const counter = { stream: line.stream, field: line.field.name };
  const tags: Record<string, string[]> = Object.create(null);
  for (const [key, value] of line.filter.where) (tags[key] ??= []).push(value);
  let mark: Mark;
  try {
    mark = await post(
      { ...counter, devices: line.filter.nodes.map(nameOf), tags, from, to, dry_run: true });
  } catch (error) {
    return notify(`No exchange can be marked: ${(error as Error).message}`);
  }
  const step = {
    ...counter, devices: [mark.device], from: mark.after, to: mark.after + 1,
    tags: Object.fromEntries(Object.entries(mark.tags).map(([key, value]) => [key, [value]])),
  };
  const cause = select([["exchange", "An exchange of the meter, which does not count"],
    ["consumption", "Consumption, which counts"]], "exchange");
  const { confirm } = ask({
    title: "Mark the exchange of a meter",
    action: "Mark the exchange",
    body: [
      h("p", {}, `At ${moment(mark.after / 1000)}, the counter went from ` +
        `${number(mark.old_value)} to ${number(mark.new_value)}. The readings stay as they are.`),
      field("This step was", cause),
      h("p", { class: "muted" }, "This is the largest step in the chart. Zoom in for another one."),
    ],
    submit: async () => {
      await post({ ...step, action: cause.value });
      notify(`The ${cause.value} is marked.`, () => post({ ...step, action: "undo" }));
    },
  });
  cause.onchange = () => (confirm.textContent = `Mark the ${cause.value}`);
}
