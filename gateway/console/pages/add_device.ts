// The page "Add a device". It offers a file for a card or a command, and waits for the device.
import { request, send, session } from "../api";
import { copyable, field, select } from "../dialog";
import {
  Child, button, fill, h, heading, muted, placeholder, prose, toggle, update,
} from "../dom";
import { isInFleet, members, nameOf, status } from "../fleet";
import { withLocalTimes } from "../format";
import { Page } from "../page";
import { addToken, forAdministrators } from "./access";
import "./add_device.css";
import { awaitDevice, awaitSensor } from "./arrival";
import { cardForm } from "./card_file";
import { Joining, isLoopback, writers } from "./joining";
import { addSensorLink, mayAddDevices } from "./membership";

const step = (title: string, ...body: Child[]) =>
  h("li", { class: "card" }, h("h2", {}, title), h("div", { class: "add-body" }, body));
const steps = (...items: Child[]) => h("ol", { class: "add-steps" }, items);
const say = (text: string) => h("p", {}, prose(text));

interface Invitation {
  command: string; install_command?: string; expires: string; complete?: boolean; note: string;
}

// Lets the user choose how the join code gets to the device. The code is the command's last word.
function waysToJoin({ command, install_command }: Invitation, name: string) {
  const ways: [string, Child][] = [
    ["Flash a card", cardForm(command.split(" ").pop()!, name)],
    ["Run a command", install_command
      ? [say("Run this on a device with Linux. It installs Dunlin from this server, and joins."),
        copyable(install_command), say("If the device has Dunlin, this is enough:"), copyable(command)]
      : [say("The device needs the packages `dunlin` and `dunlin-agent`."), copyable(command),
        muted(prose("For a line that also installs them, first run `sudo dunlin server offer FOLDER` " +
          "on the server, with the folder of the packages."))]]];
  const element = h("div", { class: "add-body" });
  const choose = (chosen: number): void => fill(element,
    h("div", { class: "row", role: "group", "aria-label": "Way to join" },
      ways.map(([label], index) => toggle(label, index === chosen, () => choose(index)))),
    ways[chosen][1]);
  choose(0);
  return element;
}

// Returns the steps of joining. The form calls `invite` once, which makes the join token.
function joinSteps(page: Page, title: string, body: Child, submit: HTMLElement,
  name: () => string, invite: () => Promise<Invitation>) {
  const line = h("div", { class: "add-body" }, muted("Flash a card, or run one command."));
  const arrival = h("div", {}, muted("The device appears here, with its first readings."));
  const controls = h("fieldset", { class: "add-body" }, body, h("div", { class: "row" }, submit));
  async function onsubmit(event: Event) {
    event.preventDefault();
    controls.disabled = true;
    await page.attempt("invite", async () => {
      const invitation = await invite(), { expires, complete, note } = invitation;
      submit.remove();
      fill(line, complete === false && h("p", { class: "caution" }, prose(note)),
        waysToJoin(invitation, name()),
        muted(`Keep the join code secret. It works until ${withLocalTimes(expires)}.`));
      fill(arrival, awaitDevice(page, name()));
      line.querySelector("button")!.focus();
    });
    controls.disabled = !controls.contains(submit);
  }
  return steps(step(title, h("form", { onsubmit }, controls)),
    step("Set up the device", line), step("See it arrive", arrival));
}

function addToFleet(page: Page, joining: Joining) {
  if (!joining.enrols) {
    return steps(
      step("Admit it where the fleet is managed", say("This gateway cannot admit devices. Use the " +
        "console of the fleet's first server. If you run your own broker, follow " +
        "the guide `docs/guides/certificates.md`.")),
      step("See it arrive", awaitDevice(page)));
  }
  if (!session.may_admin) return forAdministrators();
  const name = h("input", { placeholder: "its host name", autocapitalize: "none", spellcheck: "false" });
  const cell = select(joining.cells.map(each => [each, each]));
  const uses = select([["1", "One device"], ["0", "Any number of devices"]]);
  uses.onchange = () => Object.assign(name, { disabled: uses.value === "0", value: "" });
  return joinSteps(page, "Make a join code",
    h("div", { class: "add-fields" }, field("Admits", uses), field("Name (optional)", name),
      joining.cells.length > 1 && field("Cell", cell)),
    h("button", { class: "primary" }, "Make the code"), () => name.value.trim(),
    () => send("POST", "v1/join-tokens", { name: name.value.trim() || undefined,
      cell: cell.value || undefined, uses: Number(uses.value), expires: "24h" }));
}

function replaceDevice(page: Page, node: string) {
  if (!members.has(node)) return placeholder("This device is no longer in service");
  const name = nameOf(node);
  return joinSteps(page, "Revoke the old device",
    h("p", {}, "The new device gets the name ", h("b", {}, name), ", and continues its history, " +
      "labels and settings. The old device is shut out at once. You cannot undo this."),
    h("button", { class: "primary danger" }, "Revoke it, and make a code"), () => name,
    () => send("POST", "v1/members/replace", { node }));
}

const SOURCES = [["curl", "A script"], ["telegraf", "Telegraf"], ["home-assistant", "Home Assistant"]];

// `secret` is the access token that the user has made with `makeToken`, if any.
function writerSteps(joining: Joining, source: string, remote: boolean, makeToken: () => void,
  secret?: string) {
  const [, host = "", port = "7380"] = /^(.*):(\d+)$/.exec(joining.http_listen) ?? [];
  const everywhere = ["0.0.0.0", "[::]"].includes(host);
  const opens = remote ? !host || isLoopback(host) : !host;
  const outside = isLoopback(location.hostname) ? joining.host_name : location.hostname;
  const reached = !everywhere && !opens ? host : remote ? outside : "127.0.0.1";
  const url = `http://${reached}:${port}`;
  const open = !remote && joining.anonymous_readings && isLoopback(reached);
  const token = open ? "" : secret ?? "TOKEN";
  return [
    opens && [say("Dunlin does not take such connections yet. Set `listen` in the section " +
      "`[http]` of its configuration, and restart it:"),
      copyable(`[http]\nlisten = "${remote ? "0.0.0.0" : "127.0.0.1"}:${port}"`)],
    !open && !secret && (session.may_admin
      ? h("div", { class: "row" }, button("Add a token", makeToken, { class: "primary" }),
        muted(prose("It takes the place of `TOKEN` below.")))
      : [say("Make a token on this machine, and put it in place of `TOKEN` below:"),
        copyable(`dunlin token add ${source} --write`)]),
    source === "telegraf" ? [say("Add this to `telegraf.conf`, and restart Telegraf:"),
      copyable(writers.telegraf(url, token))]
    : source === "home-assistant" ? [
      say("Add this to `configuration.yaml`, or enter it in the integration InfluxDB:"),
      copyable(writers.homeAssistant(url, token))]
    : [say("Write a first reading. Any names of streams, tags and fields work:"),
      copyable(writers.curl(url, token))],
    remote && muted("Plain HTTP does not encrypt, so use it only in your own network."),
  ];
}

function addToMachine(page: Page, joining: Joining) {
  let source = (SOURCES.find(([name]) => name === page.params.get("source")) ?? SOURCES[0])[0];
  let remote = page.params.has("remote");
  const choices = h("div", { class: "add-body" }), body = h("div", { class: "add-body" });
  const secrets = new Map<string, string>();
  const makeToken = () => addToken(secret => {
    secrets.set(source, secret);
    draw();
  }, source);
  function choose(chosen: string, elsewhere: boolean) {
    source = chosen;
    remote = elsewhere;
    page.remember([["source", source], ...(remote ? [["remote", "1"]] : [])]);
    draw();
  }
  function draw() {
    const group = (label: string, buttons: Child) =>
      h("div", { class: "row", role: "group", "aria-label": label }, buttons);
    fill(choices,
      group("Source", SOURCES.map(([name, label]) =>
        toggle(label, name === source, () => choose(name, remote)))),
      group("Place", [muted("It runs"),
        toggle("on this machine", !remote, () => choose(source, false)),
        toggle("on another machine, or in a container", remote, () => choose(source, true))]));
    update(body, writerSteps(joining, source, remote, makeToken, secrets.get(source)));
  }
  draw();
  return [
    h("div", { class: "row" }, addSensorLink(status.self),
      muted("Dunlin reads meters, chips and smart-home devices itself. Programs send their " +
        "readings as follows.")),
    steps(step("Choose what sends the readings", choices), step("Connect it", body),
      step("See it arrive", awaitSensor(page))),
    h("details", { class: "add-more" }, h("summary", {}, "Grow into a fleet"),
      h("div", { class: "add-body" },
        say("A second site can keep recording while it is offline, and catch up later. This " +
          "command makes this machine the server of a fleet. Your readings and rules stay."),
        copyable("sudo dunlin server"))),
  ];
}

export function addDevice(page: Page) {
  const replaced = page.params.get("replace");
  const title = heading(replaced ? "Replace a device" : "Add a device");
  if (!(replaced ? session.may_admin : mayAddDevices())) {
    return fill(page.root, title, forAdministrators());
  }
  if (replaced) return fill(page.root, title, replaceDevice(page, replaced));
  fill(page.root, title);
  page.task(async () => {
    const joining = await request<Joining>("GET", "v1/joining");
    const add = isInFleet() ? addToFleet : addToMachine;
    fill(page.root, title, add(page, joining));
  });
}
