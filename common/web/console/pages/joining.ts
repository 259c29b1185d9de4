// Writes the commands and snippets of the page "Add a device".

// The answer of GET /v1/joining.
export interface Joining {
  fleet: string; cells: string[]; broker_urls: string[]; broker_login: boolean; broker_ca: boolean;
  certificates: boolean; enrols: boolean; https_urls: string[]; http_listen: string;
  anonymous_readings: boolean; host_name: string;
}

// Quotes a word for a POSIX shell.
export const shellWord = (text: string) =>
  (/^[\w.:/@%-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

// JSON's strings and lists of strings are valid in TOML, and have no line breaks.
const toml = (value: string | string[]) => JSON.stringify(value);

// Returns why a certificate cannot have this name, or "" if it can.
export function nameError(name: string) {
  if (name.length > 64 || /[^ -~]|[,=+<>#;"\\]/.test(name)) {
    return "Use up to 64 characters of ASCII, but none of , = + < > # ; \" \\";
  }
  return name.startsWith("-") ? "A name cannot begin with a dash." : "";
}

export const isLoopback = (address: string) =>
  /^(\w+:\/\/)?(localhost|127(\.\d+){3}|\[::1\])(:\d+)?\/?$/.test(address);

// Returns a name that is safe for a file and a host.
const plainName = (name: string) =>
  name.replace(/[^\w.-]+/g, "-").replace(/^[.-]+/, "") || "device";

// Returns the command that saves a file in a folder of /etc/dunlin.
export const saveFile = (path: string, lines: (string | false)[]) => [
  `sudo mkdir -p /etc/dunlin/${path.split("/")[0]}`,
  `sudo tee /etc/dunlin/${path} > /dev/null <<'END'`,
  ...lines.filter(line => line !== false), "END",
].join("\n");

// A restart also starts a service, and makes one that runs already read its new files.
export const restart = (service: string) =>
  `sudo systemctl enable ${service}\nsudo systemctl restart ${service}`;

export interface Newcomer { name: string; cell: string }

// Returns the commands for a device of a fleet without certificates. `user` is "" without a login.
export function openCommands(joining: Joining, device: Newcomer, urls: string[], user: string) {
  return [saveFile("agent.d/fleet.toml", [
    "[node]", `name = ${toml(device.name)}`, `fleet = ${toml(joining.fleet)}`,
    `cell = ${toml(device.cell)}`, "", "[broker]",
    `url = ${toml(urls.length > 1 ? urls : urls[0])}`,
    urls.some(url => url.startsWith("mqtt:") && !isLoopback(url)) && "plain = true",
    joining.broker_login && `username = ${toml(user)}`,
    joining.broker_login && 'password_file = "/etc/dunlin/broker.password"',
    joining.broker_ca && 'ca_file = "/etc/dunlin/broker-ca.crt"',
  ]), restart("dunlin-agent")].join("\n");
}

// Returns the commands that admit a device, copy the result to it, and start it. With the HTTPS
// address of a gateway, the device enrols with a token. Otherwise it gets a bundle.
export function certifiedCommands({ name, cell }: Newcomer, gateway?: string) {
  const host = plainName(name), member = `${shellWord(name)} --cell ${shellWord(cell)}`;
  const file = `${host}.${gateway ? "token" : "bundle"}`;
  return {
    admit: gateway
      ? `(umask 077; sudo dunlin fleet token ${member} --gateway ${shellWord(gateway)} > ${file})`
      : `sudo dunlin device add ${member} --out ${file}`,
    copy: `scp ${file} ${host}:`,
    start: gateway
      ? `sudo install -m 600 ${file} /etc/dunlin/token\n` +
        "sudo systemctl enable --now dunlin-enrol@agent dunlin-agent dunlin-renew@agent.timer"
      : `sudo install -m 600 ${file} /etc/dunlin/agent.bundle\n` +
        "sudo systemctl enable --now dunlin-agent",
  };
}

// Each function returns what a program needs to write to `url`. With `token`, it has a placeholder.
export const writers = {
  curl: (url: string, token: boolean) =>
    `curl -fsS ${shellWord(`${url}/write?db=home`)} \\\n` +
    (token ? "  -H 'Authorization: Token TOKEN' \\\n" : "") +
    "  -d 'climate,room=kitchen temperature=21.5'",
  telegraf: (url: string, token: boolean) => [
    "[[outputs.influxdb]]", `urls = [${toml(url)}]`, 'database = "home"',
    ...(token ? ['username = "telegraf"', 'password = "TOKEN"'] : []),
  ].join("\n"),
  homeAssistant: (url: string, token: boolean) => {
    const { hostname, port } = new URL(url);
    return ["influxdb:", `host: ${toml(hostname)}`, `port: ${port || 80}`, "database: home",
      ...(token ? ["username: home-assistant", "password: TOKEN"] : [])].join("\n  ");
  },
};
