// The dialog that makes an imported or former sensor's readings a part of another sensor.
import { send } from "../api";
import { Chart } from "../chart";
import { ask, field, notify, select } from "../dialog";
import { fill, h, muted, prose, update } from "../dom";
import { ago, isAlone, nameOf } from "../fleet";
import { HOUR, MINUTE, count, moment, symbol } from "../format";
import { MACHINE_STREAMS } from "../input_kinds";
import { Latest, Sensor, fieldsOf, keyOf, loadSensors, titleOf } from "../sensor_list";
import { Range, Series, bucketFor } from "../series";
import { inOrder } from "../tags";
import { sentence } from "./rule_preview";

// Times are in microseconds. The readings of the history from `overlap_from` on stay out.
interface Effect {
  id: string; readings: number; first: number; last: number; overlap_from: number | null;
  warning: string | null;
}

const LISTED_MAX = 50, LIKELY_MAX = 5;

const unitOf = ({ field }: Latest) => symbol(field.unit);
const isText = ({ field }: Latest) => field.type === "text";
const withUnit = (each: Latest) => each.field.name + (unitOf(each) && ` (${unitOf(each)})`);

// Returns the sensor's field for each field of the history that seems to have one.
function guessFields(history: Latest[], own: Latest[]) {
  const matches = new Map<Latest, Latest>(), name = ({ field }: Latest) => field.name.toLowerCase();
  const tests: ((old: Latest, present: Latest) => boolean)[] = [
    (old, present) => old.field.name === present.field.name,
    (old, present) => name(old).startsWith(name(present)) || name(present).startsWith(name(old)),
    (old, present) => name(old).endsWith(`_${name(present)}`),
    (old, present) => unitOf(old) !== "" && unitOf(old) === unitOf(present),
  ];
  for (const test of tests) {
    const taken = new Set(matches.values()), open = history.filter(old => !matches.has(old));
    const fits = (old: Latest, each: Latest) => isText(old) === isText(each) && test(old, each);
    for (const old of open) {
      const [only, second] = own.filter(each => !taken.has(each) && fits(old, each));
      if (only && !second && open.every(other => other === old || !fits(other, only))) {
        matches.set(old, only);
      }
    }
  }
  return matches;
}

const wordsOf = ({ words }: Sensor) => words.filter(({ from }) => from !== "device")
  .flatMap(({ text }) => text.toLowerCase().match(/[\p{L}\d]{3,}/gu) ?? []);

const hasEnded = (history: Sensor, sensor: Sensor) =>
  history.retired || history.time < sensor.time - 10 * MINUTE;

// Rates a history. A likely one has ended, and has similar fields or a similar name. Others get 0.
// Readings cannot move to another device. Such a history stays in the list, as its refusal has advice.
function likelihood(history: Sensor, sensor: Sensor) {
  if (history.node !== sensor.node || !hasEnded(history, sensor)) return 0;
  const own = new Set(wordsOf(sensor)), fields = fieldsOf(history);
  return new Set(wordsOf(history).filter(word => own.has(word))).size +
    2 * guessFields(fields, fieldsOf(sensor)).size / fields.length;
}

// Returns the readings of one field as a line.
async function lineOf(name: string, sensor: Sensor, { field }: Latest, range: Range, bucket: number) {
  const { stream, node, tags } = sensor, series = new Series();
  await series.load({ stream, fields: [field.name], nodes: [node], where: Object.entries(tags) },
    range, bucket);
  return { name, points: series.points(field.name, sensor) };
}

// Needs `session.may_manage`. Calls `changed` with the time of the first attached reading, and
// without a time after the undo.
export async function attachHistory(sensor: Sensor, signal: AbortSignal,
  changed: (first?: number) => unknown) {
  const all = (await loadSensors({}, signal)).filter(each => each.id !== sensor.id &&
    MACHINE_STREAMS.includes(each.stream) === MACHINE_STREAMS.includes(sensor.stream))
    .map(history => ({ history, score: likelihood(history, sensor) }))
    .sort((a, b) => b.score - a.score || +hasEnded(b.history, sensor) - +hasEnded(a.history, sensor) ||
      inOrder(titleOf(a.history), titleOf(b.history)));
  const likely = all.slice(0, LIKELY_MAX).filter(each => each.score > 0), own = fieldsOf(sensor);
  const search = h("input", { type: "search", placeholder: "Find a history",
    "aria-label": "Find a history", hidden: all.length <= 8, oninput: () => showList() });
  const list = h("div", { class: "sensor-choices", role: "radiogroup", "aria-label": "History" });
  const matching = h("div", { class: "sensor-matching" });
  const preview = h("div", { class: "correction", role: "status" }), picture = h("div");
  let chosen: Sensor | undefined, chart: Chart | undefined, turn = 0;
  let targets = new Map<Latest, HTMLSelectElement>();

  const pairs = () => [...targets].flatMap(([old, { value }]) =>
    own.filter(each => each.field.name === value).map(present => ({ old, present })));
  const body = () => ({ sensor: keyOf(sensor), history: keyOf(chosen!), fields: Object.fromEntries(
    pairs().map(({ old, present }) => [old.field.name, present.field.name])) });

  function showList() {
    const terms = search.value.toLowerCase().split(/\s+/);
    const about = ({ words, node }: Sensor) => [...words.slice(1).filter(({ from }) => from !== "device")
      .map(({ text }) => text), ...isAlone() ? [] : [nameOf(node)]].join(" · ");
    const found = all.filter(({ history }) => terms.every(term =>
      `${titleOf(history)} ${about(history)}`.toLowerCase().includes(term)));
    const part = (title: string, some: typeof all) => some.length > 0 && [h("h3", {}, title),
      some.map(({ history }) => h("label", { class: "row" },
        h("input", { type: "radio", name: "history", checked: history === chosen,
          onchange: () => choose(history) }),
        h("span", {}, h("b", {}, titleOf(history)), " ", muted(about(history))),
        muted(`until ${ago(history.time)}`)))];
    const others = found.filter(each => !likely.includes(each));
    fill(list, part("Likely", found.filter(each => likely.includes(each))),
      part(likely.length ? "Others" : "All sensors", others.slice(0, LISTED_MAX)),
      others.length > LISTED_MAX && muted(`Search to find ${others.length - LISTED_MAX} more.`),
      !found.length && muted(all.length ? "No sensor matches." : "There is no other sensor."));
  }

  function choose(history: Sensor) {
    chosen = history;
    const guessed = guessFields(fieldsOf(history), own);
    targets = new Map(fieldsOf(history).map(old => {
      // Within a stream, fields of equal names always join, unless the old one goes to another field.
      const isNew = own.every(each => each.field.name !== old.field.name);
      const rest = history.stream !== sensor.stream ? "nothing" : isNew && "a field of its own";
      const control = select([...own.map((each): [string, string] => [each.field.name, withUnit(each)]),
        ...rest ? [["", rest] as [string, string]] : []],
      guessed.get(old)?.field.name ?? (isNew ? "" : old.field.name));
      control.onchange = showPreview;
      return [old, control];
    }));
    fill(matching, [...targets].map(([old, control]) => field(`${withUnit(old)} becomes`, control)));
    showPreview();
  }

  async function showChart(mine: number, { first, last }: Effect) {
    const pair = pairs().find(({ old }) => !isText(old));
    if (!pair) return;
    const range: Range = [first / 1000, Math.max(last / 1000, sensor.time, first / 1000 + HOUR) + 1];
    const bucket = bucketFor(range[1] - range[0], 300, 2);
    const lines = await Promise.all([lineOf("History", chosen!, pair.old, [range[0], last / 1000 + 1], bucket),
      lineOf(titleOf(sensor), sensor, pair.present, range, bucket)]);
    if (mine !== turn) return;
    chart = new Chart({ ...pair.present.field, name: pair.present.label || pair.present.field.name });
    fill(picture, chart.element);
    chart.draw(lines, range);
  }

  function dropChart() {
    turn++;
    chart?.destroy();
    fill(picture);
  }

  async function showPreview() {
    dropChart();
    const mine = turn;
    confirm.disabled = true;
    if (chosen!.stream !== sensor.stream && !pairs().length) {
      return update(preview, muted("Choose the fields to copy."));
    }
    update(preview, muted("Counting the readings…"));
    try {
      const effect = await send<Effect>("POST", "v1/sensors/attach", { ...body(), dry_run: true });
      if (mine !== turn) return;
      const minute = (micros: number) => moment(micros / 1000).slice(0, -3);
      update(preview, h("p", {}, h("b", {}, `This attaches ${count(effect.readings, "reading")}`),
        effect.readings > 0 && `, from ${minute(effect.first)} to ${minute(effect.last)}`, "."),
      effect.overlap_from !== null && muted(`Its readings from ${minute(effect.overlap_from)} on ` +
        "stay out, because this sensor has its own."),
      effect.warning && h("p", { class: "rule-warning" }, effect.warning),
      chosen!.stream !== sensor.stream && h("p", {}, muted("The sensor gets a copy, and the history stays.")));
      confirm.disabled = false;
      if (effect.readings) await showChart(mine, effect);
    } catch (error) {
      if (mine !== turn) return;
      update(preview, h("p", { class: "error" }, prose(sentence((error as Error).message))));
    }
  }

  const { confirm, form } = ask({
    title: `Attach a history to ${titleOf(sensor)}`, action: "Attach", wide: true, secret: true,
    body: [h("p", {}, "The readings of an imported or former sensor become readings of this one. " +
      "You can undo that."), search, list, matching, preview, picture],
    async submit() {
      const { id, readings, first } = await send<Effect>("POST", "v1/sensors/attach", body());
      changed(first / 1000);
      notify(`Attached ${count(readings, "reading")} of ${titleOf(chosen!)}.`, async () => {
        await send("POST", "v1/corrections/undo", { id });
        changed();
      });
    },
  });
  form.parentElement!.addEventListener("close", dropChart);
  confirm.disabled = true;
  showList();
}
