// Starts a plugin without the program around it, and lets it write.
// usage: node plugins.cjs PLUGIN URL TOKEN
const { EventEmitter } = require("node:events");

const [name, url, token] = process.argv.slice(2);
const ignore = () => {};
function fail(error) {
  console.error(error);
  process.exit(1);
}

async function signalK() {
  const signalk = new EventEmitter();
  const loaded = require("signalk-to-influxdb2");
  const plugin = (loaded.default ?? loaded)({
    signalk,
    selfId: "0",
    config: { version: "2.28.0" },
    setPluginStatus: ignore,
    registerHistoryApiProvider: ignore,
    debug: (text) => / retry /.test(text) && fail(text),
    error: fail,
  });
  await plugin.start({ influxes: [{ url, token, org: "sea", bucket: "boat" }] });
  for (let value = 0; value < 200; ++value) {
    const values = [{ path: "navigation.speedOverGround", value }];
    signalk.emit("delta", { context: `vessels.${value}`, updates: [{ $source: "ais", values }] });
  }
  await plugin.stop();
}

// Calls the adapter's database class as the adapter does, with its defaults.
async function ioBroker(version) {
  const Database = require(`iobroker.influxdb/build/lib/DatabaseInfluxDB${version}x`).default;
  const defaults = require("iobroker.influxdb/io-package.json").native;
  const { hostname: host, port } = new URL(url);
  const log = { debug: ignore, info: ignore, warn: fail, error: fail };
  const database = defaults.dbname;
  const client = new Database(
    { ...defaults, log, host, port, protocol: "https", database },
    { ...defaults, token, organization: "house", username: "iobroker", password: token },
  );
  if (!(await client.getDatabaseNames()).includes(database)) await client.createDatabase(database);
  await client.applyRetentionPolicyToDB(database, defaults.retention);
  console.log(await client.getMetaDataStorageType());
  for (let value = 0; value < 500; ++value) {
    const state = { value, time: Date.now(), q: 0, ack: true, from: "system.adapter.zigbee.0" };
    await client.writePoint(`zigbee.0.${value}.temperature`, state);
  }
}

const plugins = { signalK, ioBroker1: () => ioBroker(1), ioBroker2: () => ioBroker(2) };
plugins[name]().then(() => process.exit(0), fail);
