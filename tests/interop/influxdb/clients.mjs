// usage: node clients.mjs CLIENT PORT DATABASE WRITE_TOKEN READ_TOKEN
// Runs one client for clients_test.py, and prints what it has read as JSON.
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";

// The packages are in the working directory.
const require = createRequire(`${process.cwd()}/`);
const [client, port, database, writeToken, readToken] = process.argv.slice(2);
const login = (password) => (password ? { username: "node", password } : {});

async function influx() {
  const { InfluxDB, toNanoDate } = require("influx");
  const open = (token) => new InfluxDB({ host: "127.0.0.1", port, database, ...login(token) });
  const writer = open(writeToken);
  const reader = open(readToken);
  await writer.createDatabase(database);
  await writer.writePoints(
    ["1780272000000000001", "1780272000000000002"].map((time, i) => ({
      measurement: "door",
      tags: { room: "a,b" },
      fields: { open: i === 0, note: 'say "hi"', angle: 1.5 + i },
      timestamp: toNanoDate(time),
    })),
  );
  const rows = await reader.query('SELECT * FROM "door" WHERE room = $room', {
    placeholders: { room: "a,b" },
  });
  return {
    online: (await reader.ping(30000))[0].online,
    known: (await reader.getDatabaseNames()).includes(database),
    measurements: await reader.getMeasurements(),
    series: await reader.getSeries(),
    rows: rows.map((row) => ({ ...row, time: row.time.toNanoISOString() })),
  };
}

async function influxdbClient() {
  const { InfluxDB, Point } = require("@influxdata/influxdb-client");
  const server = new InfluxDB({ url: `http://127.0.0.1:${port}`, token: writeToken || "unused" });
  const writer = server.getWriteApi("home", database, "ms", { maxRetries: 0 });
  // This many points make the client compress its batches.
  for (let i = 0; i < 1500; ++i) {
    const point = new Point("meter").tag("phase", `L${i % 3}`).timestamp(1780272000000 + i);
    writer.writePoint(point.intField("pulses", i).uintField("total", i).floatField("volts", 230));
    // close() does not wait for a batch that the client has sent by itself, after 1,000 points.
    if (i === 900) await writer.flush();
  }
  await writer.close();
  return {};
}

// Makes the calls with which openHAB starts, and maps the bucket to a database.
async function influxdbClientApis() {
  const { InfluxDB } = require("@influxdata/influxdb-client");
  const { BucketsAPI, DbrpsAPI, OrgsAPI, ReadyAPI } = require("@influxdata/influxdb-client-apis");
  const server = new InfluxDB({ url: `http://127.0.0.1:${port}`, token: writeToken || "unused" });
  const api = new BucketsAPI(server);
  const [{ id: orgID, name: org }] = (await new OrgsAPI(server).getOrgs({ org: "house" })).orgs;
  const isKnown = async () => (await api.getBuckets({ orgID })).buckets.some(({ name }) => name === database);
  const before = await isKnown();
  const { id: bucketID } = await api.postBuckets({ body: { orgID, name: database } });
  const keep = (everySeconds) => api.patchBucketsID({ bucketID, body: { retentionRules: [{ everySeconds }] } });
  await keep(0);
  const mappings = new DbrpsAPI(server);
  await mappings.postDBRP({ body: { bucketID, database } });
  return {
    mapped: (await mappings.getDBRPs({ bucketID })).content.map((each) => each.database),
    aliased: await mappings.postDBRP({ body: { bucketID, database: "other" } }).catch((error) => error.statusCode),
    ready: (await new ReadyAPI(server).getReady()).status,
    org,
    known: [before, await isKnown()],
    shortened: await keep(3600).catch((error) => error.message),
    seconds: (await api.getBucketsID({ bucketID })).retentionRules[0].everySeconds,
  };
}

// A flow writes one message, waits until the node is done, and then queries.
async function nodeRed() {
  const RED = require("node-red");
  const server = { type: "influxdb", hostname: "127.0.0.1", port, database, influxdbVersion: "1.x" };
  const payload = [{ t: 21.5, on: true, time: 1780272000000 }, { room: "hall" }];
  const props = [{ p: "payload", v: JSON.stringify(payload), vt: "json" }];
  const query = "SELECT mean(t) FROM flow WHERE time >= 1780272000s GROUP BY room";
  const nodes = [
    { id: "start", type: "inject", once: true, onceDelay: 0.01, props, wires: [["write"]] },
    { id: "write", type: "influxdb out", influxdb: "writer", measurement: "flow", precision: "ms" },
    { id: "written", type: "complete", scope: ["write"], wires: [["read"]] },
    { id: "read", type: "influxdb in", influxdb: "reader", query, wires: [["end"]] },
    { id: "failed", type: "catch", wires: [["end"]] },
    { id: "end", type: "function", func: "global.get('end')(msg.error ?? msg.payload)" },
  ];
  const flows = [
    { id: "tab", type: "tab" },
    { id: "writer", ...server },
    { id: "reader", ...server },
    ...nodes.map((node) => ({ z: "tab", x: 0, y: 0, wires: [], ...node })),
  ];
  const userDir = mkdtempSync(`${tmpdir()}/node-red-`);
  process.on("exit", () => rmSync(userDir, { recursive: true }));
  writeFileSync(`${userDir}/flows.json`, JSON.stringify(flows));
  const credentials = { writer: login(writeToken), reader: login(readToken) };
  writeFileSync(`${userDir}/flows_cred.json`, JSON.stringify(credentials));
  const ended = new EventTarget();
  const end = (result) => ended.dispatchEvent(Object.assign(new Event("end"), { result }));
  RED.init(createServer(), {
    userDir,
    flowFile: "flows.json",
    credentialSecret: false,
    httpAdminRoot: false,
    telemetry: { enabled: false },
    externalModules: { palette: { allowInstall: false } },
    logging: { console: { level: "error" } },
    functionGlobalContext: { end },
  });
  const [[event]] = await Promise.all([once(ended, "end"), RED.start()]);
  return event.result;
}

const clients = {
  influx,
  "influxdb-client": influxdbClient,
  "influxdb-client-apis": influxdbClientApis,
  "node-red": nodeRed,
};
const result = await clients[client]().catch((error) => {
  console.error(error.stack);
  process.exit(1);
});
console.log(JSON.stringify(result));
process.exit(0);
