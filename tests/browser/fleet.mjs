// Runs a real broker, gateways and agents in a temporary folder.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import net from 'node:net';
import os from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { HOST, freePort, post, startLink } from './network.mjs';

const BIN = process.env.DUNLIN_BIN;
export const PASSWORD = 'a dunlin probes the mud';

// Calls `check` until it neither throws nor returns false, and returns its result.
export async function eventually(check, seconds = 60) {
  for (const end = Date.now() + seconds * 1000; ; await sleep(50)) {
    try {
      const result = await check();
      if (result !== false) return result;
      throw new Error(`this never became true: ${check}`);
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

class Member {
  constructor(fleet, role, name, port) {
    Object.assign(this, { fleet, role, name, port, url: `http://${HOST}:${port}/` });
  }

  async start() {
    const [program, ...args] =
      [...this.within ?? [], `${BIN}/dunlin-${this.role}`, 'run', '--config', `${this.name}.toml`];
    this.process = this.fleet.launch(this.name, program, args);
    await eventually(() => this.process.exitCode !== null || this.events('started').length > 0);
    if (this.process.exitCode !== null) throw new Error(this.fleet.read(`${this.name}.log`));
    this.id = this.events('started')[0].node;
  }

  async stop() {
    this.process.kill();
    await once(this.process, 'exit');
  }

  events(name) {
    return this.fleet.read(`${this.name}.log`).split('\n').slice(0, -1)
      .filter((line) => line.includes(`"event":"${name}"`)).map((line) => JSON.parse(line));
  }

  // Runs a command of `dunlin` at this member's socket.
  dunlin = (...args) => this.fleet.dunlin(...args, '--config', this.config ?? `${this.name}.toml`);

  addUser(name, role) {
    fs.writeFileSync(`${this.fleet.folder}/password`, PASSWORD, { mode: 0o600 });
    this.dunlin('user', 'add', name, '--role', role, '--password-file', 'password');
  }

  get = async (path) => (await fetch(this.url + path)).json();
  sql = async (sql, ...params) => (await post(this.port, '/v1/sql', { sql, params })).rows;

  // Posts readings in line protocol, with times in milliseconds. With `db`, they are points.
  async write(lines, db) {
    const answer = await fetch(`${this.url}v1/readings?precision=ms${db ? `&db=${db}` : ''}`,
      { method: 'POST', headers: { 'Content-Type': 'text/plain' }, body: lines.join('\n') });
    const result = await answer.json();
    if (!answer.ok || result.refused) throw new Error(JSON.stringify(result));
  }

  // Hands readings in line protocol, with times in milliseconds, to an agent.
  say(...lines) {
    return eventually(() => once(
      net.connect(`${this.fleet.folder}/${this.name}.sock`).end(`${lines.join('\n')}\n`).resume(),
      'close'));
  }
}

export class Fleet {
  #endings = [];

  // With `alone`, there is no broker, so the fleet can have only one gateway.
  static async start({ certificates = false, alone = false, folder } = {}) {
    const fleet = Object.assign(new Fleet(), { certificates, alone, port: await freePort() });
    fleet.folder = folder ?? fs.mkdtempSync(`${os.tmpdir()}/dunlin-browser-`);
    if (alone) return fleet;
    if (certificates) fleet.dunlin('fleet', 'init', 'farm', '--port', `${fleet.port}`);
    fs.writeFileSync(`${fleet.folder}/open.conf`,
      `listener ${fleet.port} ${HOST}\nallow_anonymous true\nset_tcp_nodelay true\n`);
    fleet.broker = fleet.launch('broker', 'mosquitto',
      ['-c', certificates ? 'fleet/broker/mosquitto.conf' : 'open.conf']);
    await eventually(() => fleet.read('broker.log').includes(' running'));
    return fleet;
  }

  // The kernel ends the program if this process dies first.
  launch(name, program, args) {
    const log = fs.openSync(`${this.folder}/${name}.log`, 'w');
    const child = spawn('setpriv', ['--pdeathsig', 'KILL', program, ...args],
      { cwd: this.folder, stdio: ['ignore', log, log] });
    fs.closeSync(log);
    this.#endings.push(() => child.kill('SIGKILL'));
    return child;
  }

  stop() {
    this.#endings.forEach((end) => end());
    fs.rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }

  read = (file) => fs.readFileSync(`${this.folder}/${file}`, 'utf8');
  run = (program, ...args) =>
    execFileSync(program, args, { cwd: this.folder, encoding: 'utf8', stdio: 'pipe' }).trim();
  dunlin = (...args) => this.run(`${BIN}/dunlin`, ...args);

  // With `cuttable`, the member reaches the broker through `member.link`. With `locked`, local
  // clients need credentials once a user exists, as they do by default. `within` is a command that
  // runs the member's program.
  async #add(role, name, nodeKeys, options) {
    const { toml = '', level = 'info', cuttable, anonymous = true, manages, locked } = options;
    const member = new Member(this, role, name, await freePort());
    member.within = options.within;
    if (cuttable) {
      member.link = await startLink(this.port);
      this.#endings.push(() => member.link.cut());
    }
    if (this.certificates) {
      this.dunlin('device', 'add', name,
        ...(role === 'gateway' ? ['--gateway', '--host', 'localhost'] : []),
        ...(manages ? ['--manage'] : []));
    }
    fs.writeFileSync(`${this.folder}/${name}.toml`, `
      [node]
      name = "${name}"
      data_dir = "${name}"
      ${nodeKeys}
      ${this.certificates ? `bundle = "${name}.bundle"`
        : this.alone ? '' : `[broker]\nurl = "mqtt://${HOST}:${(member.link ?? this).port}"`}
      [http]
      listen = "${HOST}:${member.port}"
      ${anonymous && !locked ? 'anonymous_writes = true' : ''}
      ${locked ? '' : 'allow_loopback = true'}
      ${options.httpKeys ?? ''}
      [log]
      format = "json"
      level = "${level}"
      ${toml}`);
    await member.start();
    await eventually(async () => (await member.get('readyz')).ready === true);
    return member;
  }

  gateway({ name = 'gateway', cells = ['default'], ...options } = {}) {
    return this.#add('gateway', name, `cells = ${JSON.stringify(cells)}`, options);
  }

  // Runs `dunlin server` in a fleet that was started `alone`, and returns its gateway.
  // Devices reach it at `host`.
  async server(host = HOST) {
    const member = new Member(this, 'gateway', 'server', await freePort());
    fs.chmodSync(this.folder, 0o755);
    fs.mkdirSync(`${this.folder}/server/gateway.d`, { recursive: true });
    fs.writeFileSync(`${this.folder}/server/gateway.d/test.toml`,
      `[http]\nlisten = "${HOST}:${await freePort()}"`);
    member.start = () => {
      member.process = this.launch('server', `${BIN}/dunlin`, ['server', '--dir', 'server',
        '--host', host, '--broker-port', `${this.port}`, '--https-port', `${member.port}`]);
      return eventually(() => assert.match(this.read('server.log'), /The server is ready/));
    };
    await member.start();
    return Object.assign(member,
      { url: `https://${HOST}:${member.port}/`, config: 'server/gateway.toml',
        authority: 'server/authority/authority.crt' });
  }

  agent(name, { cell = 'default', toml = '', flush = 'flush_interval = "20ms"', ...options } = {}) {
    return this.#add('agent', name, `cell = "${cell}"`, { ...options, toml: `
      [[track]]
      name = "samples"
      ${flush}
      [[input]]
      type = "line_protocol"
      precision = "ms"
      socket = "${this.folder}/${name}.sock"
      ${toml}` });
  }
}

// Returns an input that writes `readings` made-up readings at once, `period` seconds apart. The
// last one is `ago` seconds old.
export const history = (readings, period, { seed = 1, ago = 0 } = {}) => `
  [[input]]
  type = "model"
  stream = "air"
  seed = ${seed}
  speed = 0
  readings = ${readings}
  period = "${period}s"
  start = "${new Date(Date.now() - (readings * period + ago) * 1000).toISOString()}"`;
