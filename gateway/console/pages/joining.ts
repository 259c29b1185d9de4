// Writes the commands and snippets of the page "Add a device".

// The answer of GET /v1/joining.
export interface Joining {
  cells: string[]; enrols: boolean; http_listen: string; anonymous_readings: boolean;
  host_name: string;
}

// Quotes a word for a POSIX shell.
const shellWord = (text: string) =>
  (/^[\w.:/@%-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

// JSON's strings are valid in TOML, and have no line breaks.
const toml = (value: string) => JSON.stringify(value);

export const isLoopback = (address: string) =>
  /^(\w+:\/\/)?(localhost|127(\.\d+){3}|\[::1\])(:\d+)?\/?$/.test(address);

// Each function returns what a program needs to write to `url`. `token` may be empty.
export const writers = {
  curl: (url: string, token: string) =>
    `curl -fsS ${shellWord(`${url}/write?db=home`)} \\\n` +
    (token ? `  -H 'Authorization: Token ${token}' \\\n` : "") +
    "  -d 'climate,room=kitchen temperature=21.5'",
  telegraf: (url: string, token: string) => [
    "[[outputs.influxdb]]", `urls = [${toml(url)}]`, 'database = "home"',
    ...(token ? ['username = "telegraf"', `password = "${token}"`] : []),
  ].join("\n"),
  homeAssistant: (url: string, token: string) => {
    const { hostname, port } = new URL(url);
    return ["influxdb:", `host: ${toml(hostname)}`, `port: ${port || 80}`, "database: home",
      ...(token ? ["username: home-assistant", `password: ${token}`] : [])].join("\n  ");
  },
};
