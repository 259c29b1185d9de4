// Lists the channels, and has the dialogs that add, change, test and remove one.
import { Refusal, Rows, records, request, send } from "../api";
import { asNew, unlessChanged } from "../conflict";
import { ask, field, hyphenate, inform, notify, select } from "../dialog";
import { button, fill, h, muted } from "../dom";
import { sentence } from "./rule_preview";

export interface Channel {
  channel: string; type: string; source: "console" | "file" | "peer"; problem: string;
}
// The answer of GET /v1/channels/NAME, which has no secrets.
interface Settings {
  type?: string; server?: string; has_password?: boolean; has_token?: boolean; plain?: boolean;
  username?: string; from?: string; to?: string | string[]; topic?: string; repeat?: string;
  timezone?: string | string[]; console_url?: string;
}

const TYPES: Record<string, [label: string, example: string, hint: string, keys: string]> = {
  ntfy: ["ntfy (phone)", "https://ntfy.sh/TOPIC", "Subscribe to this topic in the ntfy app " +
    "before you save. Whoever knows the topic can read your alerts.", "token"],
  mail: ["Mail", "smtp://mail.example.org:587", "Your provider's server. Port 465 needs smtps://.",
    "username password from to"],
  slack: ["Slack or Mattermost", "https://hooks.slack.com/services/…", "An incoming webhook.", ""],
  discord: ["Discord", "https://discord.com/api/webhooks/…", "A webhook of your server.", ""],
  webhook: ["Webhook", "https://example.org/alerts", "It gets each alert as JSON.",
    "username password token"],
  mqtt: ["MQTT", "mqtts://example.org:8883", "Dunlin must be allowed to write and read the topic.",
    "username password topic"],
  alertmanager: ["Alertmanager", "http://127.0.0.1:9093/api/v2/alerts",
    "A test arrives as an alert that has ended.", "username password token"],
};
const PLAIN = "Allow a connection without encryption";
const LABELS: Record<string, string> = {
  url: "Address", username: "User name", password: "Password", token: "Access token",
  from: "Sender", to: "Recipients", topic: "Topic", timezone: "Time zone",
  console_url: "Links lead to",
};

const pathOf = (name: string) => `v1/channels/${encodeURIComponent(name)}`;
export const typeText = (type: string) => TYPES[type]?.[0] ?? type;

export const listChannels = () => request<Rows>("GET", "v1/channels").then(
  answer => records<Channel>(answer),
  (error: Refusal) => (error.status === 404 ? [] : Promise.reject(error)));

// Names the controls of the form where an error names keys.
const explained = ({ message }: Error) => sentence(message
  .replace(/^(\w+): /, (all, key) => (LABELS[key] ? `${LABELS[key]}: ` : all))
  .replace(/`?plain = true`?/, `"${PLAIN}"`));

const summaryOf = (settings: Settings) => [
  h("b", {}, `${typeText(settings.type ?? "")}, ${settings.server}`),
  Object.entries({ ...LABELS, repeat: "Repeat alerts" }).map(([key, label]) => {
    const values = [settings[key as keyof Settings] ?? []].flat().slice(0, key === "timezone" ? 1 : undefined);
    return values.join("") && muted(`${label}: ${values.join(", ")}`);
  })];

async function showTest(place: Element, name: string, settings: object) {
  const pending = muted("Sending…");
  fill(place, pending);
  const error = await send<{ error?: string }>("POST", pathOf(name), settings)
    .then(answer => answer.error && `The test failed: ${answer.error}`, explained);
  if (!place.contains(pending)) return;
  fill(place, h("p", { class: error && "error" }, error ?? "The test was delivered."));
}

export function testChannel(name: string) {
  const outcome = h("div", { role: "status" });
  inform(`Test the channel ${name}`, outcome);
  showTest(outcome, name, {});
}

// The offset stands in for a zone that the node does not know.
function ownZone() {
  const east = -new Date().getTimezoneOffset();
  return [Intl.DateTimeFormat().resolvedOptions().timeZone,
    (east < 0 ? "-" : "+") + new Date(Math.abs(east) * 60_000).toISOString().slice(11, 16)];
}

async function openEditor(onSaved: (name: string) => unknown, given?: Channel) {
  const edits = given?.source === "console";
  const seen: Settings = edits ? await request<Settings>("GET", pathOf(given.channel)) : {};
  const { server, has_password, has_token, ...stored } = seen;
  const taken = new Set((await listChannels()).map(each => each.channel));
  const zones = [stored.timezone ?? ownZone()].flat();
  const initial: Record<string, unknown> = {
    topic: "dunlin/alerts", console_url: new URL(".", location.href), ...stored, timezone: zones[0],
  };
  const kept: Record<string, unknown> = { url: edits, password: has_password, token: has_token };
  const inputs = Object.fromEntries(Object.keys(LABELS).map(key => [key, h("input", {
    value: String(initial[key] ?? ""), spellcheck: "false", autocapitalize: "off",
    required: ["url", "to", "topic", "timezone"].includes(key) && !kept[key],
    ...(key === "password" || key === "token" ? { type: "password", autocomplete: "new-password" }
      : { autocomplete: "off" }),
  })]));
  const type = select(Object.keys(TYPES).map(each => [each, typeText(each)]), stored.type);
  const name = h("input", {
    value: given?.channel, required: true, readonly: Boolean(given), maxlength: 64,
    pattern: "\\w[\\w.\\-]*", title: "Use letters, digits, '_', '.' and '-'.", autocomplete: "off",
    oninput: hyphenate,
  });
  const repeat = select([...new Set(["", "1h", "4h", "1d", stored.repeat ?? ""])].map(each =>
    [each, each ? `every ${each}` : "never"]), stored.repeat);
  const plain = h("input", { type: "checkbox", checked: stored.plain });
  const plainField = h("div", { class: "channel-plain" }, h("label", {}, plain, PLAIN));
  const hint = h("span"), linkHint = h("span"), details = h("div", { class: "rule-pair" });
  const outcome = h("div", { role: "status" });
  const { url } = inputs, keys = () => TYPES[type.value][3].split(" ").filter(Boolean);
  const labelled = (key: string, note?: Element) => field(LABELS[key], inputs[key], note);
  const topic = "https://ntfy.sh/dunlin-" +
    [...crypto.getRandomValues(new Uint8Array(16))].map(byte => (byte % 32).toString(32)).join("");
  let suggested = "";

  function showType() {
    if (name.value === suggested) {
      suggested = type.value;
      for (let number = 2; taken.has(suggested); number++) suggested = `${type.value}-${number}`;
      name.value = suggested;
    }
    if (!edits && ["", topic].includes(url.value)) url.value = type.value === "ntfy" ? topic : "";
    url.placeholder = edits ? `unchanged: ${server}` : TYPES[type.value][1];
    fill(hint, TYPES[type.value][2]);
    fill(details, keys().map(key => labelled(key)));
  }

  function refresh() {
    plainField.hidden = !/^(http|smtp|mqtt):/.test(url.value.trim() || (server ?? ""));
    for (const key of ["username", "password", "token"]) {
      inputs[key].placeholder = !kept[key] ? "optional" : url.value ? "enter it again" : "unchanged";
    }
    inputs.from.placeholder = "the first recipient";
    fill(linkHint, /\/\/(localhost|127\.|\[::1])/.test(inputs.console_url.value) &&
      "Only this computer can open such a link. Enter an address that your phone reaches.");
    fill(outcome);
  }

  // An absent secret stays as it is. An empty one is removed.
  function settings() {
    const text = (key: string) => (key === "password" ? inputs[key].value : inputs[key].value.trim());
    const all: Record<string, unknown> = {
      ...stored, type: type.value, url: text("url") || undefined,
      plain: plain.checked && !plainField.hidden, repeat: repeat.value || undefined,
      timezone: text("timezone") === zones[0] ? zones : text("timezone"),
      console_url: text("console_url"),
    };
    for (const key of keys()) all[key] = text(key) || undefined;
    if (!all.username) all.password ??= "";
    else all.token ??= "";
    if (type.value !== "mail") return all;
    const to = text("to").split(/[\s,;]+/).filter(Boolean);
    return { ...all, to, from: all.from ?? to[0] };
  }

  async function submit() {
    if (!given && taken.has(name.value)) throw new Error("Another channel has this name.");
    const put = (expected: Settings | null) => send("PUT", pathOf(name.value), { ...settings(), expected });
    await (edits ? unlessChanged({ what: `the channel ${name.value}`, seen, show: summaryOf }, put)
      : asNew("channel", put)).catch(error => Promise.reject(new Error(explained(error))));
    notify(`The channel ${name.value} is saved.`);
    onSaved(name.value);
  }

  type.disabled = edits;
  type.oninput = showType;
  showType();
  refresh();
  const { form } = ask({
    title: edits ? `Edit the channel ${name.value}` : "Add a channel", action: "Save channel",
    submit, secret: true,
    aside: button("Send a test",
      (): unknown => form.reportValidity() && showTest(outcome, name.value, settings())),
    body: h("div", { class: "rule-editor", oninput: refresh },
      given?.source === "peer" &&
        muted("Enter the same destination as on the other gateway. Only one sends each alert."),
      h("div", { class: "rule-pair" }, field("Type", type), field("Name", name)),
      labelled("url", hint), plainField, details,
      h("div", { class: "rule-pair" }, field("Repeat alerts", repeat),
        labelled("timezone")),
      labelled("console_url", linkHint), outcome),
  });
}

// Opens the editor for a new channel, or for the given one. It needs `session.may_admin`.
export const editChannel = (onSaved: (name: string) => unknown, given?: Channel) =>
  openEditor(onSaved, given).catch(error => notify(`The editor cannot open: ${error.message}`));

// `rules` are the names of the rules that notify the channel.
export async function removeChannel(name: string, rules: string[], onRemoved: () => unknown) {
  const seen = await request<Settings>("GET", pathOf(name)).catch(error => notify(explained(error)));
  if (!seen) return;
  ask({
    title: `Remove the channel ${name}?`, action: "Remove channel", danger: true,
    body: h("p", {}, "Dunlin forgets its address and login. ",
      rules.length ? `These rules still name it: ${rules.join(", ")}.` : "No rule names it."),
    async submit() {
      await unlessChanged({ what: `the channel ${name}`, seen, show: summaryOf, deletes: true },
        expected => send("DELETE", pathOf(name), { expected }));
      notify(`The channel ${name} is removed.`);
      onRemoved();
    },
  });
}
