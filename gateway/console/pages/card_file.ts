// The form that makes dunlin.txt (docs/reference/card.md). Its values never leave the browser.
import { field, select } from "../dialog";
import { h, muted, prose, saveAs } from "../dom";

// A key of an input, and its control. The control's value is TOML.
type Key = [key: string, label: string, control: HTMLInputElement | HTMLSelectElement];

const oneOf = (...values: string[]) => select(values.map(each => [each, each]));
const address = (...values: string[]): Key => ["address", "Address", oneOf(...values)];
const text = (attributes: Record<string, string | number>) => h("input",
  { autocapitalize: "none", autocomplete: "off", autocorrect: "off", spellcheck: "false", ...attributes });

function sensor(type: string, label: string, ...keys: Key[]) {
  const settings = h("div", { class: "add-fields" },
    keys.map(([, title, control]) => field(title, control)));
  const chosen: HTMLInputElement = h("input", { type: "checkbox",
    onchange: () => (chosen.checked ? element.append(settings) : settings.remove()) });
  const element = h("div", { class: "add-sensor", role: "group", "aria-label": type },
    h("label", {}, chosen, label));
  const lines = () => (chosen.checked ? ["", "[[input]]", `type = "${type}"`,
    ...keys.map(([key, , control]) => `${key} = ${control.value}`)] : []);
  return { element, lines };
}

const commonSensors = () => [
  sensor("bme280", "BME280: climate and pressure", address("0x76", "0x77")),
  sensor("sht3x", "SHT3x: temperature and humidity", address("0x44", "0x45")),
  sensor("sht4x", "SHT4x: temperature and humidity", address("0x44", "0x45", "0x46")),
  sensor("ds18b20", "DS18B20: temperature", ["pin", "GPIO number", oneOf("4", "17", "22", "27")]),
  sensor("bh1750", "BH1750: light", address("0x23", "0x5c")),
  sensor("serial", "Serial port: lines of JSON",
    ["port", "Port", select([['"/dev/ttyUSB0"', "USB adapter (ttyUSB0)"],
      ['"/dev/ttyACM0"', "Arduino or Pico (ttyACM0)"], ['"/dev/ttyS1"', "Raspberry Pi's pins (ttyS1)"]])],
    ["baud", "Baud", oneOf("9600", "19200", "38400", "57600", "115200")]),
];

// Returns the form for a join token. It asks for a name if `tokenName` is empty.
export function cardForm(token: string, tokenName: string) {
  const name = text({ value: tokenName, placeholder: "dunlin- and its MAC address",
    pattern: "[A-Za-z0-9][\\w.\\-]{0,63}", title: "Letters, digits, _ . and -" });
  const network = text({ maxlength: 32, placeholder: "none, with a cable" });
  // With the type "password", browsers would fill in or replace the password of the console.
  const password = text({ pattern: ".{8,63}|[0-9a-fA-F]{64}", title: "8 to 63 characters" });
  const country = text({ pattern: "[A-Za-z]{2}", title: "Two letters", placeholder: "such as DE or US" });
  password.oninput = () => (network.required = password.value !== "");
  const sensors = commonSensors();

  function onsubmit(event: Event) {
    event.preventDefault();
    // The device removes one pair of quotes, so spaces and quotes at the ends of a value survive.
    const quoted = ({ value }: HTMLInputElement) => value && `"${value}"`;
    const lines = [
      "# Copy this file to the drive DUNLIN. The device answers there in status.txt.",
      `token = ${token}`, `name = ${name.value}`, `wifi_network = ${quoted(network)}`,
      `wifi_password = ${quoted(password)}`, `wifi_country = ${country.value}`,
      ...sensors.flatMap(each => each.lines()),
    ];
    saveAs("dunlin.txt", new Blob(lines.map(line => `${line}\r\n`), { type: "text/plain" }));
  }
  return h("form", { class: "add-body", onsubmit },
    h("p", {}, prose("Write Dunlin's image to a card. Copy `dunlin.txt` to the card's drive " +
      "`DUNLIN`, and start the device with it.")),
    h("div", { class: "add-fields" }, !tokenName && field("Name on this card", name),
      field("Wi-Fi network", network),
      field("Wi-Fi password", password, "It never goes to the server."),
      field("Wi-Fi country", country)),
    h("fieldset", { class: "add-body" }, h("legend", {}, "Sensors"),
      sensors.map(each => each.element), muted("You can write other sensors into the file.")),
    h("div", { class: "row" }, h("button", { class: "primary" }, "Download dunlin.txt")));
}
