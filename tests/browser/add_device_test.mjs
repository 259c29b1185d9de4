// Tests the page "Add a device" by running the commands that it shows.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { HOST, freePort } from './network.mjs';

const BIN = process.env.DUNLIN_BIN;
const NAME = "Ada's $(pond) `1`";

// Runs shown commands in the fleet's folder, where `etc` stands for /etc/dunlin. The test does the
// work of systemd itself, and all machines share the folder.
const run = (fleet, commands) => fleet.run('sh', '-ec', `PATH=${BIN}:$PATH
  sudo() { "$@"; }; systemctl() { :; }; scp() { test -s "$1"; }; mkdir -p etc
  ${commands.replaceAll('/etc/dunlin', 'etc')}`);

// Waits until the page shows this many blocks to copy, and returns them.
const blocks = (page, amount) => eventually(async () => {
  const texts = await page.locator('.copyable code').allTextContents();
  return texts.length === amount && texts;
});

// Starts an agent that has only the installed configuration, and whatever the commands have saved.
function startAgent(fleet, keys = '') {
  fs.writeFileSync(`${fleet.folder}/etc/agent.toml`, `[node]\ndata_dir = "../new"\n${keys}
    [broker]\n[[track]]\nname = "samples"\nflush_interval = "20ms"
    [[input]]\ntype = "exec"\ncommand = ["echo", '{"level": 1.5}']\nstream = "water"`);
  fleet.launch('new', `${BIN}/dunlin-agent`, ['run', '--config', 'etc/agent.toml']);
}

async function arrives(page) {
  await shows(page, '.arrival b', [`${NAME} has joined`]);
  await shows(page, 'td', /^water \nlevel\n1.5\n/);
}

scenario('the commands for an open fleet add a device', async (fleet, browser) => {
  const gateway = await fleet.gateway({ cells: ['north', 'south'] });
  const page = await browser.open(`${gateway.url}#/add-device`, { phone: true });
  await page.getByLabel('Name').fill('a"b');
  await shows(page, '.error', /ASCII/);
  await page.getByLabel('Name').fill(NAME);
  await page.getByLabel('Cell').selectOption('south');
  await shows(page, '.add-warning', /Only this machine reaches the broker/);
  await shows(page, '.arrival b', [`Waiting for ${NAME}`]);
  run(fleet, (await blocks(page, 1))[0]);
  startAgent(fleet);
  await arrives(page);
  const { nodes } = await gateway.get('v1/nodes');
  assert.equal(nodes.find(({ name }) => name === NAME).cell, 'south');
  await isAccessible(page);

  await page.getByLabel('Address of the broker').fill('mqtt://hub.example.org:1883');
  await shows(page, '.add-warning', []);
  run(fleet, `${(await blocks(page, 1))[0]}\ndunlin-agent check --config etc/agent.toml`);
});

scenario('the commands for a bundle add a device', async (fleet, browser) => {
  const page = await browser.open(`${(await fleet.gateway()).url}#/add-device`);
  await page.getByLabel('Name').fill(NAME);
  run(fleet, (await blocks(page, 3)).join('\n'));
  startAgent(fleet, 'bundle = "agent.bundle"');  // an installed agent finds this file by itself
  await arrives(page);
}, { certificates: true });

scenario('the commands for a token enrol a device', async (fleet, browser) => {
  const issuer = `${HOST}:${await freePort()}`;
  fleet.launch('issuer', `${BIN}/dunlin`, ['fleet', 'serve', '--listen', issuer]);
  const toml =
    `[https]\nlisten = "${HOST}:${await freePort()}"\n[enrol]\nissuer = "http://${issuer}"`;
  const gateway = await fleet.gateway({ toml });
  const page = await browser.open(`${gateway.url}#/add-device`, { dark: true });
  await page.getByLabel('Name').fill(NAME);
  run(fleet, (await blocks(page, 3)).join('\n'));
  await eventually(() => fetch(`http://${issuer}/`));
  fleet.dunlin('enrol', '--token-file', 'etc/token', '--data-dir', 'new');  // dunlin-enrol@agent
  startAgent(fleet);
  await arrives(page);
  await isAccessible(page);
}, { certificates: true });

scenario('one machine gets its first sensors', async (fleet, browser) => {
  const machine = await fleet.gateway({ name: 'home' });
  await machine.write(['old value=1']);
  const page = await browser.open(`${machine.url}#/add-device`);
  await shows(page, '.arrival b', ['Waiting for a new sensor']);
  await fetch(`${machine.url}write?db=home`, { method: 'POST', body: 'nonsense' });
  await shows(page, '.add-warning', /cannot be stored/);
  run(fleet, (await blocks(page, 1))[0]);
  await shows(page, 'td', /^climate room=kitchen\ntemperature\n21.5\n[^\n]*$/);
  await isAccessible(page);

  await click(page, 'on another machine, or in a container');
  const [listen, makeToken, write] = await blocks(page, 3);
  assert.equal(listen, `[http]\nlisten = "0.0.0.0:${machine.port}"`);
  const token = run(fleet, `${makeToken} --data-dir home`);
  // The header of a proxy makes the request count as one from another machine.
  run(fleet, `${write.replace('TOKEN', token).replace('kitchen', 'shed')} \\
    --connect-to ::${HOST}: --noproxy '*' -H 'X-Forwarded-For: 192.0.2.1'`);
  await shows(page, '.arrival b', ['2 new sensors report']);

  for (const source of ['Telegraf', 'Home Assistant', 'Zigbee2MQTT']) {
    await click(page, source);
    const text = await page.locator('main').textContent();
    assert.doesNotMatch(text.replace(/gateway\.d|dunlin-gateway/g, ''), /cell|gateway|broker/i);
  }
  run(fleet, `${(await blocks(page, 1))[0]}
    printf '[node]\\ndata_dir = "other"' > etc/gateway.toml
    dunlin-gateway check --config etc/gateway.toml`);
}, { alone: true });
