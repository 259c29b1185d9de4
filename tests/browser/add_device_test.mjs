// Tests the page "Add a device" by running the commands that it shows.
//
// check: long
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { click, downloaded, isAccessible, scenario, shows, signIn } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { HOST } from './network.mjs';

const BIN = process.env.DUNLIN_BIN;

// Runs shown commands in the fleet's folder, where `etc` stands for /etc/dunlin. The test does the
// work of systemd itself, and all machines share the folder.
const run = (fleet, commands) => fleet.run('sh', '-ec', `PATH=${BIN}:$PATH
  sudo() { "$@"; }; systemctl() { :; }; mkdir -p etc
  ${commands.replaceAll('/etc/dunlin', 'etc')}`);

// Waits until the page shows this many blocks to copy, and returns them.
const blocks = (page, amount) => eventually(async () => {
  const texts = await page.locator('.add-steps .copyable code').allTextContents();
  return texts.length === amount && texts;
});

// Runs the shown line on a new device, whose sensor reports `level`. Returns the process.
function join(fleet, line, folder, level) {
  assert.match(line, /^sudo dunlin join \S+$/);
  fs.mkdirSync(`${fleet.folder}/${folder}/agent.d`, { recursive: true });
  fs.writeFileSync(`${fleet.folder}/${folder}/agent.d/water.toml`,
    `[[input]]\ntype = "exec"\ncommand = ["echo", '{"level": ${level}}']\nstream = "water"`);
  return fleet.launch(folder, `${BIN}/dunlin`,
    [...line.split(' ').slice(2), '--dir', folder, '--foreground']);
}

scenario('an administrator adds, replaces and revokes a device', async (fleet, browser) => {
  const server = await fleet.server();
  const page = await browser.open(/https:\S+#setup=\S+/.exec(fleet.read('server.log'))[0],
    { warns: true, timezoneId: 'Europe/Berlin' });
  const follow = (name) => page.getByRole('link', { name, exact: true }).click();
  async function arrives(folder, level, lines = 1) {
    await shows(page, '.arrival b', ['Waiting for pond']);
    await click(page, 'Run a command');
    join(fleet, (await blocks(page, lines)).at(-1), folder, level);
    if (lines > 1) assert.match((await blocks(page, lines))[0], /sha256sum.* agent\.\S+$/);
    await shows(page, '.arrival b', ['pond has joined']);
    await isAccessible(page);
    await follow('Open pond');
    await shows(page, '.sensor-main b', new RegExp(`^${level}$`, 'm'));
  }
  await signIn(page, 'eve');
  await follow('Add a device');
  await page.getByLabel('Name').fill('a"b');
  await click(page, 'Make the code');
  await shows(page, '.error', /name/);
  await page.getByLabel('Name').fill('pond');
  await click(page, 'Make the code');
  await arrives('old', 1.5);

  server.dunlin('sql', 'CREATE TABLE limits(room TEXT PRIMARY KEY)');
  await follow('Tables');
  await click(page, 'Turn on tables');
  await click(page.locator('dialog'), 'Turn on tables');
  await shows(page, '.without-tables p', []);
  await eventually(() => fleet.dunlin('sql', 'SELECT * FROM limits', '--config', 'old/agent.toml'));
  await page.goBack();

  run(fleet, 'mkdir -p dunlin/a/target; tar -czf dunlin-agent_1_arm64.tar.gz dunlin');
  fleet.dunlin('server', 'offer', 'dunlin-agent_1_arm64.tar.gz', '--dir', 'server');
  await follow('Replace');
  await click(page, 'Revoke it, and make a code');
  await arrives('new', 2.5, 2);
  await isAccessible(page);
  const operator = await browser.signedIn(server,
    { name: 'otto', role: 'operator', path: new URL(page.url()).hash });
  await shows(operator, '.sensor-main b', /2\.5/);
  assert.doesNotMatch(await operator.locator('.heading').textContent(), /Replace|Revoke/);

  await click(page, 'Revoke');
  await click(page, 'Revoke the device');
  await shows(operator, '.device-title .badge', ['Revoked']);
  await follow('Events');
  await shows(page, '.timeline-text', /eve revoked/);
}, { alone: true });

scenario('an administrator decides on copied cards', async (fleet, browser) => {
  const page = await browser.signedIn(await fleet.server(), { path: '#/devices', phone: true });
  const token = fleet.dunlin('fleet', 'token', 'pond', '--dir', 'server/authority').trim();
  fleet.dunlin('join', token, '--data-dir', 'pond');
  const start = board => {
    fs.writeFileSync(`${fleet.folder}/${board}.toml`, `node.data_dir = "${fleet.folder}/${board}"`);
    return fleet.launch(board, 'env',
      [`DUNLIN_BOARD_SERIAL=${board}`, `${BIN}/dunlin-agent`, 'run', '--config', `${board}.toml`]);
  };
  const first = start('pond');
  await shows(page, 'td[data-column=name] a', ['pond', 'server']);
  first.kill('SIGSTOP');
  for (const board of ['second', 'stolen', 'spare']) fleet.run('cp', '-a', 'pond', board);
  first.kill('SIGCONT');
  const choose = async (board, label) => {
    start(board);
    await shows(page, 'td[data-label=Reason]', new RegExp(`card of "pond".*${board}`));
    await page.locator('tr', { hasText: board }).getByRole('button', { name: label }).click();
    await isAccessible(page);
  };
  await choose('second', 'New device');
  await page.getByRole('dialog').getByLabel('Name').fill('lake');
  await click(page, 'Add the device');
  await shows(page, 'td[data-column=name] a', /lake/);
  await choose('stolen', 'Dismiss');
  await click(page, 'Dismiss the copy');
  await shows(page, 'td[data-label=Reason]', []);
  await choose('spare', 'Replacement');
  await click(page, 'Replace the device');
  await shows(page, 'dialog .caution', /pond is online/);
  await click(page, 'Approve anyway');
  await shows(page, '#notice', /pond returns/);
}, { alone: true });

// Fills in the whole form for a card, checks the file, and returns its token.
async function downloadsCard(fleet, page) {
  const network = ' Café #1', password = '"mudflat\\n #=" ', sent = [];
  page.on('request', (request) => sent.push(request.url(), request.postData()));
  await page.getByLabel('Name on this card').fill('lake');
  await page.getByLabel('Wi-Fi network').fill(network);
  await page.getByLabel('Wi-Fi password').fill(password);
  await page.getByLabel('Wi-Fi country').fill('de');
  const sensors = await page.locator('.add-sensor [type=checkbox]').all();
  for (const sensor of sensors) await sensor.check();
  await page.getByRole('group', { name: 'sht4x' }).getByLabel('Address').selectOption('0x45');
  await isAccessible(page);
  const file = await downloaded(page, 'dunlin.txt');
  const stored = await page.evaluate('JSON.stringify([localStorage, sessionStorage, location])');
  assert.doesNotMatch(sent.join() + stored, /mudflat/);

  assert.deepEqual(file.split('\r\n').slice(2, 6),
    ['name = lake', `wifi_network = "${network}"`, `wifi_password = "${password}"`, 'wifi_country = de']);
  assert.equal(file.match(/^type/gm).length, sensors.length);
  assert.match(file, /"sht4x"\r\naddress = 0x45/);
  fs.writeFileSync(`${fleet.folder}/card.toml`, `node.data_dir = "card"\n${file.slice(file.indexOf('[['))}`);
  run(fleet, 'dunlin-agent check --config card.toml');
  return /^token = (\S+)/m.exec(file)[1];
}

scenario('a phone makes a card, revokes a join code, and readmits a device', async (fleet, browser) => {
  const page = await browser.signedIn(await fleet.server(), { path: '#/add-device', phone: true });
  await page.getByLabel('Admits').selectOption('Any number of devices');
  await click(page, 'Make the code');
  const onCard = await downloadsCard(fleet, page);
  await click(page, 'Run a command');
  const [line] = await blocks(page, 1);
  assert.equal(line, `sudo dunlin join ${onCard}`);
  await isAccessible(page);
  await click(page, 'More');
  await page.getByRole('link', { name: 'Access' }).click();
  await shows(page, 'td[data-label=Uses]', Array(2).fill('0 of any number'));
  await isAccessible(page);
  await page.locator('[aria-label="Join codes"] tr', { hasText: 'owner' }).getByRole('button').click();
  await click(page, 'Revoke');
  await shows(page, 'td[data-label="Made by"]', ['dunlin server']);
  join(fleet, line, 'stranger', 1);
  await eventually(() => assert.match(fleet.read('stranger.log'), /does not know this token/));

  const token = fleet.dunlin('fleet', 'token', 'pond', '--expires', '1s', '--dir', 'server/authority');
  const expired = `sudo dunlin join ${token}`, end = Date.now() + 1000;
  await eventually(() => Date.now() > end);
  const attempt = join(fleet, expired, 'late', 1);
  await page.getByRole('link', { name: 'Devices' }).click();
  await shows(page, 'td[data-label=Reason]', /join code has expired/);
  attempt.kill();
  await isAccessible(page);
  await click(page, 'Readmit pond');
  await click(page, 'Readmit the device');
  await shows(page, '#notice', /pond may return/);
  join(fleet, expired, 'late', 1);
  await shows(page, 'td[data-column=name] a', ['pond', 'server']);
  await shows(page, 'td[data-label=Reason]', []);
}, { alone: true });

scenario('one machine gets its first sensors', async (fleet, browser) => {
  const machine = await fleet.gateway({ name: 'home' });
  await machine.write(['old value=1']);
  const page = await browser.open(`${machine.url}#/add-device`);
  await shows(page, '.arrival b', ['Waiting for a new sensor']);
  await fetch(`${machine.url}write?db=home`, { method: 'POST', body: 'nonsense' });
  await shows(page, '.caution', /cannot be stored/);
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

  for (const source of ['Telegraf', 'Home Assistant']) {
    await click(page, source);
    assert.doesNotMatch(await page.locator('main').textContent(), /cell|gateway|broker/i);
  }
  await page.getByRole('link', { name: 'Add a sensor' }).click();
  await shows(page, '.input-kinds b', /Zigbee2MQTT/);
}, { alone: true });
