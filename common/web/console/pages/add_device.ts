// The page "Add a device". It shows commands to copy, and waits until the device appears. It never
// makes a token or a certificate, so the authority's key stays away from gateway and browser.
import { request } from "../api";
import { copyable, field, select } from "../dialog";
import { Child, fill, h, heading, muted, placeholder, prose, toggle, update } from "../dom";
import { isAlone, isGateway } from "../fleet";
import { Page } from "../page";
import "./add_device.css";
import { awaitDevice, awaitSensor } from "./arrival";
import {
  Joining, certifiedCommands, isLoopback, nameError, openCommands, restart, saveFile, writers,
} from "./joining";

const step = (title: string, ...body: Child[]) =>
  h("li", { class: "card" }, h("h2", {}, title), h("div", { class: "add-body" }, body));
const steps = (...items: Child[]) => h("ol", { class: "add-steps" }, items);
const say = (text: string) => h("p", {}, prose(text));
const warn = (text: string) => h("p", { class: "add-warning" }, prose(text));

function certifiedSteps(joining: Joining, name: string, cell: string) {
  const urls = joining.enrols ? joining.https_urls : [];
  const gateway = urls.find(url => !isLoopback(url)) ?? urls[0];
  const { admit, copy, start } = certifiedCommands({ name, cell }, gateway);
  return [[
    say("Run this command on the machine that has the fleet's folder. It " + (gateway
      ? "makes a token, which admits one device within 24 hours."
      : "makes a bundle with the device's key and certificate.")),
    copyable(admit),
    say("Copy the file to the device, and keep it secret. For example:"), copyable(copy),
    [gateway, joining.broker_urls[0]].some(url => url && isLoopback(url)) &&
      warn("This fleet's certificates name `localhost`, so other machines may not reach it."),
  ], [
    say("Install the packages `dunlin` and `dunlin-agent` on the device. Then run there:"),
    copyable(start),
  ]];
}

function addToFleet(page: Page, joining: Joining) {
  const name = h("input", { value: page.params.get("name") ?? "", placeholder: "greenhouse-7",
    autocapitalize: "none", spellcheck: "false" });
  const cell =
    select(joining.cells.map(each => [each, each]), page.params.get("cell") ?? undefined);
  const broker = h("input", { value: page.params.get("broker") ?? joining.broker_urls.join(" "),
    autocapitalize: "none", spellcheck: "false" });
  const user = h("input", { value: page.params.get("user") ?? "", autocapitalize: "none" });
  const error = h("div", { role: "alert" });
  const admit = h("div", { class: "add-body" }), start = h("div", { class: "add-body" });
  const arrival = awaitDevice(page, () => name.value.trim());

  function openStep(device: string) {
    const urls = broker.value.trim().split(/\s+/);
    const port = /:\d+$/.exec(urls[0])?.[0] ?? "";
    if (!urls.every(url => /^mqtts?:\/\/[^/@]+$/.test(url))) {
      return warn("The broker's address must look like `mqtt://HOST:1883`.");
    }
    return [
      urls.some(isLoopback) && warn("Only this machine reaches the broker at that address. For " +
        `another machine, enter an address such as \`mqtt://${joining.host_name}${port}\` above, ` +
        "and let the broker listen on the network."),
      joining.broker_login && say("The broker needs a login. Save the password on the device, in " +
        "`/etc/dunlin/broker.password`."),
      joining.broker_ca &&
        say("Copy the broker's authority to `/etc/dunlin/broker-ca.crt` on the device."),
      say("Install the packages `dunlin` and `dunlin-agent` on the device. Then run there:"),
      copyable(openCommands(joining, { name: device, cell: cell.value }, urls, user.value)),
      muted("This fleet has no certificates, so anyone who reaches the broker can join it."),
    ];
  }

  function draw() {
    const device = name.value.trim(), wrong = nameError(device);
    update(error, wrong && h("p", { class: "error" }, wrong));
    const missing = muted("The commands appear once the device has a name.");
    const [first, second] = !device || wrong ? [missing, missing.cloneNode(true)]
      : joining.certificates ? certifiedSteps(joining, device, cell.value) : ["", openStep(device)];
    update(admit, first);
    update(start, second);
  }
  function oninput() {
    const changed = broker.value !== joining.broker_urls.join(" ");
    page.remember([["name", name.value], ["cell", cell.value], ["user", user.value],
      ["broker", changed ? broker.value : ""]].filter(([, value]) => value));
    draw();
    arrival.refresh();
  }

  draw();
  return steps(
    step("Name the device", h("div", { class: "add-fields", oninput }, field("Name", name),
      joining.cells.length > 1 && field("Cell", cell),
      !joining.certificates && field("Address of the broker", broker),
      !joining.certificates && joining.broker_login && field("User at the broker", user)), error),
    joining.certificates && step("Admit it to the fleet", admit),
    step("Start it", start),
    step("See it arrive", arrival.element));
}

const SOURCES = [["curl", "A script"], ["telegraf", "Telegraf"],
  ["home-assistant", "Home Assistant"], ["zigbee", "Zigbee2MQTT"]];

function zigbeeSteps() {
  return [
    say("Run this on this machine. Change `url` if Zigbee2MQTT publishes somewhere else."),
    copyable(saveFile("gateway.d/zigbee.toml", ["[[input]]", 'type = "mqtt"',
      'url = "mqtt://127.0.0.1:1883"', 'topics = ["zigbee2mqtt/{room}"]', 'stream = "climate"']) +
      `\n${restart("dunlin-gateway")}`),
    muted("A sensor appears with its next message. Press its button to send one now."),
  ];
}

function writerSteps(joining: Joining, source: string, remote: boolean) {
  const [, host = "", port = "7380"] = /^(.*):(\d+)$/.exec(joining.http_listen) ?? [];
  const everywhere = ["0.0.0.0", "[::]"].includes(host);
  const opens = remote ? !host || isLoopback(host) : !host;
  const outside = isLoopback(location.hostname) ? joining.host_name : location.hostname;
  const reached = !everywhere && !opens ? host : remote ? outside : "127.0.0.1";
  const url = `http://${reached}:${port}`;
  const token = remote || !joining.anonymous_readings || !isLoopback(reached);
  return [
    opens && [say("Dunlin does not take such connections yet. Set `listen` in the section " +
      "`[http]` of its configuration, and restart it:"),
      copyable(`[http]\nlisten = "${remote ? "0.0.0.0" : "127.0.0.1"}:${port}"`)],
    token && [say("Make a token on this machine, and put it in place of `TOKEN` below:"),
      copyable(`dunlin token add ${source} --write`)],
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
      source !== "zigbee" && group("Place", [muted("It runs"),
        toggle("on this machine", !remote, () => choose(source, false)),
        toggle("on another machine, or in a container", remote, () => choose(source, true))]));
    update(body, source === "zigbee" ? zigbeeSteps() : writerSteps(joining, source, remote));
  }
  draw();
  return [
    steps(step("Choose what sends the readings", choices), step("Connect it", body),
      step("See it arrive", awaitSensor(page))),
    h("details", { class: "add-more" }, h("summary", {}, "Grow into a fleet"),
      h("div", { class: "add-body" },
        say("A second site can keep recording while it is offline, and catch up later. It runs " +
          "the program `dunlin-agent`, which reaches this machine through an MQTT server such as " +
          "mosquitto. Your readings and rules stay."),
        say("Follow \"Add agents\" in the guide `docs/guides/one-machine.md`. This page then " +
          "shows the commands for each new device."))),
  ];
}

export function addDevice(page: Page) {
  fill(page.root, heading("Add a device"));
  if (!isGateway()) {
    page.root.append(placeholder("This device cannot add others",
      isAlone() ? "It only records its own readings."
        : "Open the console of a gateway to add one."));
    return;
  }
  page.task(async () => {
    const joining = await request<Joining>("GET", "v1/joining");
    const add = isAlone() ? addToMachine : addToFleet;
    fill(page.root, heading("Add a device"), add(page, joining));
  });
}
