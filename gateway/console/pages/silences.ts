// The dialogs that acknowledge and silence alerts, and that end a silence.
import { Refusal, records, send, sql } from "../api";
import { isStale } from "../conflict";
import { agrees, ask, field, notify, select } from "../dialog";
import { h } from "../dom";
import { Alert, tagValues } from "../firing";
import { members, nameOf, now } from "../fleet";
import { count, moment } from "../format";
import { Tags, parseTags, tagsId, tagsText } from "../tags";

// Selects the series of a rule, or of all rules with "*". `device` is a name, an id or "" for all.
export interface Selection { rule: string; device: string; tags: Tags }
// A silence or an acknowledgement. Its times are in milliseconds.
export interface Silence extends Selection {
  kind: "silence" | "acknowledgement"; expires: number; time: number; reason: string; by: string;
}

const LENGTHS: [string, string][] = [
  ["1800", "30 minutes"], ["7200", "2 hours"], ["28800", "8 hours"], ["86400", "1 day"],
  ["604800", "1 week"], ["2592000", "30 days"],
];

const selects = ({ rule, device, tags }: Selection, alert: Alert) =>
  [alert.rule, "*"].includes(rule) && ["", alert.node, alert.device].includes(device) &&
  Object.keys(tags).every(key => alert.ruleTags[key] === tags[key]);

export const wholeRule = (rule: string): Selection => ({ rule, device: "", tags: {} });

// Names the device by its id only if its name is ambiguous, because people read the selection.
export function selectionOf({ rule, node, device, ruleTags }: Alert): Selection {
  const namesakes = [...members.values()].filter(each => each.name === device).length;
  return { rule, tags: ruleTags, device: members.size === 1 ? "" : namesakes > 1 ? node : device };
}

// Returns a text such as "the rule warm on pond (left)".
export function selectionText({ rule, device, tags }: Selection) {
  const series = tagValues(tags);
  return (rule === "*" ? "all rules" : `the rule ${rule}`) +
    (device && ` on ${members.has(device) ? nameOf(device) : device}`) + (series && ` (${series})`);
}

// Returns the silences that last, and the acknowledgements that no user has taken back.
export async function storedSilences() {
  const rows = records<Omit<Silence, "tags"> & { tags: string }>(await sql(
    `SELECT kind, rule, device, iif(tags = '', '{}', tags) AS tags, expires / 1000 AS expires,
      time / 1000 AS time, ifnull(reason, '') AS reason, ifnull(requested_by, '') AS "by"
    FROM fleet_silences
    WHERE (tags = '' OR json_valid(tags)) AND iif(kind = 'silence', expires > ?, expires IS NULL)
    ORDER BY time DESC`, Math.round(now() * 1000)));
  return rows.map((row): Silence => ({ ...row, tags: parseTags(row.tags) }));
}

// An acknowledgement has no effect once its alerts have ended.
export const isInForce = (each: Silence, firing: Alert[]) => each.kind === "silence" ||
  firing.some(alert => alert.acknowledgedBy === each.by && (alert.since ?? 0) <= each.time &&
    selects(each, alert));

const reasonInput = (placeholder: string) => h("input", { maxlength: 120, placeholder });

export function acknowledge(selection: Selection, firing: Alert[]) {
  const alerts = count(firing.filter(alert => selects(selection, alert)).length, "alert");
  const reason = reasonInput("The technician comes at noon");
  ask({
    title: `Acknowledge ${selectionText(selection)}`, action: `Acknowledge ${alerts}`,
    body: [h("p", {}, `Channels stop their reminders of ${alerts}. They still report the end, ` +
      "and every new alert."), field("Reason (optional)", reason)],
    async submit() {
      await send("POST", "v1/acknowledgements", { ...selection, reason: reason.value });
      notify(`You have acknowledged ${alerts}.`);
    },
  });
}

const minute = (micros: number) => moment(micros / 1000).slice(0, -3);

// A silence replaces the one with the same selection, which may be longer and somebody else's.
async function startSilence(wanted: object, expected: unknown = null): Promise<{ expires: number }> {
  try {
    return await send("POST", "v1/silences", { ...wanted, expected });
  } catch (error) {
    if (!isStale(error)) throw error;
    const present = error.present as { expires: number; reason: string; by: string } | null;
    if (present && !await agrees("This is silenced already", "Replace the silence", h("p", {},
      `The silence of ${present.by} lasts until ${minute(present.expires)}.`,
      present.reason && ` Its reason is “${present.reason}”.`))) {
      throw new Error("Nothing was saved. The present silence stays.");
    }
    return startSilence(wanted, present);
  }
}

export function silence(selection: Selection, firing: Alert[]) {
  const alerts = firing.filter(alert => selects(selection, alert)).length;
  const length = select(LENGTHS, "7200"), reason = reasonInput("Defrosting");
  ask({
    title: `Silence ${selectionText(selection)}`, action: "Start the silence",
    body: [h("p", {}, "Channels get no new alerts and no reminders. " +
      (alerts ? `This includes ${count(alerts, "firing alert")}. ` : "") +
      "Outputs go on switching."), field("For", length), field("Reason (optional)", reason)],
    async submit() {
      const { expires } = await startSilence(
        { ...selection, seconds: Number(length.value), reason: reason.value });
      notify(`The silence lasts until ${minute(expires)}.`);
    },
  });
}

export function endSilence(ended: Silence, all: Silence[]) {
  const { rule, device, tags, kind } = ended;
  // The API ends both kinds. Without a device and tags, it ends every selection of the rule.
  const others = all.filter(each => each.rule === rule &&
    (!(device + tagsText(tags)) || (each.device === device && tagsId(each.tags) === tagsId(tags))))
    .length - 1;
  ask({
    title: `End the ${kind} of ${selectionText(ended)}?`, action: `End the ${kind}`,
    body: h("p", {}, "Channels then hear of the alerts that still fire.", others > 0 &&
      ` This also ends ${count(others, "other silence or acknowledgement",
        "other silences and acknowledgements")} of this rule.`),
    async submit() {
      // It may have run out, or somebody else may have ended it.
      await send("POST", "v1/silences/end", { rule, device, tags })
        .catch((error: Refusal) => error.code === "not_found" || Promise.reject(error));
      notify(`The ${kind} has ended.`);
    },
  });
}
