// Tests the table of devices, and the page of one device.
//
// check: long
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { cellsOf, crowd, introduce } from './crowd.mjs';
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';

const NAMES = 'td[data-column=name] a';
const BROKEN_INPUT = '[[input]]\nid = "meter"\ntype = "csv"\nfile = "meter.csv"';
const column = (label) => `td[data-label="${label}"]`;
const tab = (page, name) => page.locator('.device-tabs').getByRole('link', { name }).click();
const plan = (gateway) => gateway.sql(
  'SELECT scope, key, value FROM fleet_settings WHERE value IS NOT NULL ORDER BY scope, key');

scenario('the table filters, sorts and changes many devices', async (fleet, browser) => {
  const nodes = crowd(450).map((node, n) =>
    ({ ...node, down: n % 100 === 70, head: n % 53 === 9 && n }));
  const gateway = await fleet.gateway({ cells: cellsOf(nodes) });
  await introduce(gateway, nodes);
  const names = (some) => some.map(({ name }) => name);
  const page = await browser.open(`${gateway.url}#/devices?q=station`);
  await shows(page, NAMES, names(nodes.slice(0, 50)));
  await click(page, 'Next');
  await shows(page, NAMES, names(nodes.slice(50, 100)));
  await click(page, 'Offline 4');
  await page.getByLabel('Cell').selectOption('valley-2');
  await page.reload();
  await shows(page, NAMES, ['station-271', 'station-371']);
  await isAccessible(page);

  // A new device and a new state appear, and the other rows stay in their order.
  await page.goto(`${gateway.url}#/devices?state=behind&sort=lag`);
  const behind = nodes.filter(({ head }) => head).reverse();
  await shows(page, NAMES, names(behind));
  await page.mouse.move(0, 0);
  const [hostile] = await introduce(gateway, [{ name: '<b>"x', cell: 'valley-1', head: 999 }]);
  await shows(page, NAMES, names([hostile, ...behind]));
  await page.getByRole('link', { name: 'station-10', exact: true }).press('Enter');
  await shows(page, 'dd:has(progress)', /^9 entries missing, .* old$/);

  // The selection needs several writes. The second one fails, and the form continues after it.
  await page.goto(`${gateway.url}#/devices?q=station`);
  await page.getByLabel('Select station-1', { exact: true }).press('Space');
  await click(page, 'Select all 450 that match');
  await click(page, 'Change a setting');
  await page.getByLabel('Key').fill('log.level');
  await page.getByLabel('Value').fill('warn');
  let writes = 0;
  await page.route('**/v1/settings', (route) => (++writes === 2 ? route.abort() : route.continue()));
  await click(page, 'Set on 450 devices');
  await shows(page, 'dialog .error', /Only 200 of 450 devices have it so far/);
  assert.equal((await plan(gateway)).length, 200);
  await click(page, 'Set on 450 devices');
  await shows(page, '#notice', /log.level is set/);
  assert.deepEqual(await plan(gateway),
    nodes.map(({ id }) => `device:${id}`).sort().map((scope) => [scope, 'log.level', 'warn']));
  await click(page, 'Undo');
  await shows(page, '#notice', /undone/);
  assert.deepEqual(await plan(gateway), []);

  // A week between two sends needs a confirmation, and one serves all writes.
  await click(page, 'Change a setting');
  await page.getByLabel('Key').fill('link.send_interval');
  await page.getByLabel('Value').fill('7d');
  await click(page, 'Set on 450 devices');
  await page.getByText('unreachable for 7 days').waitFor();
  await page.keyboard.press('Escape');
  await shows(page, 'dialog .error', /not saved/);
  assert.deepEqual(await plan(gateway), []);
  await click(page, 'Set on 450 devices');
  await click(page, 'Save anyway');
  await shows(page, '#notice', /send_interval is set/);
  assert.equal((await plan(gateway)).length, 450);

  await page.setViewportSize({ width: 375, height: 760 });
  await page.getByLabel('Find a device').fill('station-44');
  await shows(page, '.devices-actions', /450 selected439 outside the filter/);
  await isAccessible(page);
});

scenario('an operator repairs an input, changes settings and runs commands', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const [pond, mast] = await Promise.all([
    fleet.agent('pond', { toml: `${BROKEN_INPUT}\n[manage]\nclass = "buoy"
      [[program]]\nname = "greet"\ncommand = ["echo", "<b>hello"]` }),
    // Without a reading, the input would soon be reported as waiting.
    fleet.agent('mast').then((agent) => agent.say('wind speed=3').then(() => agent))]);
  const page = await browser.open(`${gateway.url}#/device?id=${pond.id}&tab=inputs`);
  await shows(page, `${column('Input')} b`, ['meter', 'line_protocol']);
  await shows(page, column('State'), /^Failing\nWaiting/);
  await shows(page, column('Last error'), /meter\.csv.*\nNone$/);
  await shows(page, '.device-facts', /Version\d+\.\d+\.\d+.*Link usage[\d.]+ k?B this month/);
  fs.writeFileSync(`${fleet.folder}/meter.csv`, 'time,level\n');
  await click(page, 'Restart meter');
  await click(page, 'Restart');
  await shows(page, column('Last error'), ['None', 'None']);
  // A device without errors lists its inputs in its Hello, and pays for no report.
  assert.deepEqual((await gateway.get(`v1/inputs?node=${mast.id}`)).rows,
    [['line_protocol', 'line_protocol', 'ok', null, null, null, null]]);

  async function set(key, value, scope, action) {
    await click(page, 'Change a setting');
    await page.getByLabel('Key', { exact: true }).fill(key);
    await page.getByLabel('Value', { exact: true }).fill(value);
    await page.locator('dialog select').selectOption(scope);
    const effect = await page.locator('.device-effect').textContent();
    await click(page, action);
    return effect;
  }
  await tab(page, 'Settings');
  await set('log.level', 'warn', 'class:buoy', 'Set on 1 device');
  await shows(page, column('Reported'), ['warn']);
  assert.match(await set('log.level', 'error', 'fleet', 'Set on 1 device'),
    /1 device: mast\. 1 device keeps a narrower setting: pond/);
  await click(page, 'Change log.level');
  await page.getByLabel('Remove the setting').check();
  await isAccessible(page);
  await click(page, 'Remove from 1 device');
  await shows(page, `${column('Reported')}, ${column('State')}`, ['error', 'Applied']);
  await set('input.meter.colour', 'red', '', 'Set on 1 device');
  await shows(page, 'dialog .error', /colour: unknown key/);
  await click(page, 'Cancel');
  await post(gateway.port, '/v1/settings',
    { scopes: [`device:${pond.id}`], settings: { 'input.meter.colour': 'red' }, force: true });
  await shows(page, column('State'), /^Refused.*colour.*\nApplied$/);
  assert.deepEqual(await plan(gateway),
    [[`device:${pond.id}`, 'input.meter.colour', 'red'], ['fleet', 'log.level', 'error']]);

  await tab(page, 'Commands');
  await click(page, 'Diagnose');
  await shows(page, 'details[open] pre', /^version: .*\nclass: buoy/);
  await click(page, 'Run a program');
  await page.getByLabel('Program', { exact: true }).fill('greet');
  await page.keyboard.press('Enter');
  await shows(page, 'details[open] pre', ['<b>hello\n']);
  await page.reload();
  await shows(page, 'summary b', ['greet', 'diagnose', 'restart-input meter']);
  await isAccessible(page);

  await page.goto(`${gateway.url}#/devices`);
  await page.getByLabel('Select this page').check();
  await click(page, 'Run a command');
  await page.locator('dialog select').first().selectOption('Run a program');
  await page.getByLabel('Program', { exact: true }).fill('greet');
  await click(page, 'Run on 2 devices');
  await shows(page, '[aria-label=Results] :is(a, .badge)', ['mast', 'Failed', 'pond', 'Done']);
});

scenario('an operator labels a device and changes a key of its file', async (fleet, browser) => {
  const gateway = await fleet.gateway(), pump = await fleet.agent('pump');
  const page = await browser.signedIn(gateway,
    { role: 'operator', name: 'ada', path: `#/device?id=${pump.id}&tab=configuration` });
  const enter = (label, text) => page.getByLabel(label, { exact: true }).fill(text);
  await shows(page, '.device-tabs [aria-current]', ['Settings']);
  await click(page, 'Labels');
  await enter('New labels', 'meters');
  await click(page, 'Save the labels');
  await shows(page, '.device-label', ['meters']);

  await click(page, 'Change track.samples.flush_interval');
  await enter('Value', '50ms');
  await page.locator('dialog select').selectOption('label:meters');
  await click(page, 'Set on 1 device');
  await shows(page, '[aria-label=Configuration] tr', /flush_interval50msLabel meters/);
  await isAccessible(page);

  await page.goto(`${gateway.url}#/events`);
  await shows(page, '.timeline-text', /ada gave the label meters to pump/);
  await shows(page, '.timeline-text', /ada set \S+flush_interval to 50ms for the label meters/);
  await shows(page, '.timeline-text', /added the user ada/);
});

scenario('a reader follows a device that is cut off, and gets no buttons', async (fleet, browser) => {
  const gateway = await fleet.gateway({ anonymous: false });
  const table = await browser.open(`${gateway.url}#/devices`);
  const [pond, well] = await Promise.all([fleet.agent('pond', { cuttable: true }),
    fleet.agent('well', { toml: '[manage]\nenabled = false' })]);
  await pond.say('water level=1.5');
  await shows(table, NAMES, ['gateway', 'pond', 'well']);
  await shows(table, 'main [type=checkbox]', []);
  const page = await browser.open(`${gateway.url}#/device?id=${pond.id}`);
  await shows(page, '.sensor-main b', ['1.5']);

  pond.link.cut();
  await pond.say('water level=2.5');
  await shows(table, column('State'), ['Healthy', 'Offline', 'Healthy']);
  await shows(page, '.problems', /offline/);
  await pond.link.restore();
  await shows(page, '.sensor-main b', ['2.5']);

  for (const [{ id }, name, text] of [[pond, 'sensors', /line_protocol/],
    [pond, 'settings', /No setting/], [pond, 'commands', /No commands/],
    [well, 'inputs', /not listed its inputs/], [well, 'commands', /ignores settings/]]) {
    await page.goto(`${gateway.url}#/device?id=${id}&tab=${name}`);
    await shows(page, 'main', text);
    await shows(page, 'main button, .error', []);
  }

  await gateway.stop();
  await shows(table, '#alert', /out of date/);
  await gateway.start();
  await shows(table, '#alert', ['']);
});

scenario('one machine shows its own inputs, without the words of a fleet', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'attic', toml: BROKEN_INPUT });
  await gateway.write(['water level=1.5']);
  const page = await browser.open(`${gateway.url}#/devices`, { phone: true, dark: true });
  await shows(page, NAMES, ['attic']);
  assert.doesNotMatch(await page.locator('main').textContent(), /cell|gateway|broker/i);
  await page.locator(NAMES).click();
  await shows(page, '.sensor-main b', ['1.5']);
  await shows(page, column('Last error'), /meter\.csv.*just now/);
  await shows(page, '.device-tabs a', ['Sensors']);
  const texts = await page.locator('.device-title, .device-facts, table').allTextContents();
  assert.doesNotMatch(texts.join(), /cell|gateway|broker/i);
  await isAccessible(page);
}, { alone: true });

scenario("a device's header is readable on a phone", async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const agent = await fleet.agent('greenhouse-behind-the-old-barn-north-east-17');
  const page = await browser.signedIn(gateway, { phone: true, timezoneId: 'Europe/Berlin' });
  // A fleet's server has the most buttons.
  await page.route(/v1\/joining/, (route) => route.fulfill({ json: { enrols: true } }));
  await page.goto(`${gateway.url}#/device?id=${agent.id}`);
  await page.getByRole('button', { name: 'Revoke' }).waitFor();
  async function isReadable(state) {
    await shows(page, '.device-title .badge', state);
    assert.deepEqual(await page.locator('.heading :is(h1, a, button, .badge)').evaluateAll((all) => {
      const boxes = all.map((each) => each.getBoundingClientRect());
      const covers = (a, b) => a !== b && a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
      return all.filter((_, n) => boxes[n].height > 80 || boxes.some((other) => covers(boxes[n], other)))
        .map((each) => each.textContent);
    }), []);
    await isAccessible(page);
  }
  await isReadable(/^(?!Offline)\w/);
  await agent.stop();
  await isReadable(['Offline']);
  await page.screenshot({ path: 'shots/device-header.png' });
});

scenario('the console turns on the tables of devices', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const [pond, well] = [await fleet.agent('pond', { cuttable: true }), await fleet.agent('well')];
  await fleet.agent('mast', { toml: '[manage]\nenabled = false' });
  const page = await browser.signedIn(gateway, { path: '#/sql', timezoneId: 'Europe/Berlin' });
  const LACKING = '.without-tables p';
  const DEAF = 'mast has no tables, and ignores settings. Add [tables] to its own configuration.';
  async function write(sql) {
    await page.getByLabel('SQL statement').fill(sql);
    await click(page, 'Run');
    await click(page, 'Run the statement');
    await page.locator('dialog').waitFor({ state: 'detached' });
  }
  const limitsAt = (device) => device.dunlin('sql', 'SELECT * FROM limits ORDER BY room');
  const hasRow = (device) => eventually(() => assert.match(limitsAt(device), /cellar +12/));

  await write('CREATE TABLE limits(room TEXT PRIMARY KEY, most INTEGER)');
  await shows(page, LACKING, /^pond and well have no tables/);
  await write("INSERT INTO limits VALUES ('cellar', 12)");
  assert.throws(() => limitsAt(pond), /keeps no tables.*Tables in the console/);
  const viewer = await browser.signedIn(gateway,
    { name: 'vera', role: 'viewer', path: '#/tables', phone: true, timezoneId: 'Europe/Berlin' });
  await shows(viewer, LACKING, /^pond and well have no tables/);
  await shows(viewer, '.without-tables button', []);
  await isAccessible(viewer);

  await well.stop();
  await page.goto(`${gateway.url}#/tables`);
  await click(page, 'Turn on tables');
  await shows(page, '.device-effect', /2 devices: pond and well.*join later/);
  await isAccessible(page);
  await page.screenshot({ path: 'shots/turn-on-tables.png' });
  await click(page.locator('dialog'), 'Turn on tables');
  await hasRow(pond);
  await shows(page, LACKING, ['well gets the tables at its next contact.', DEAF]);
  await well.start();
  await hasRow(well);
  await hasRow(await fleet.agent('barn'));
  await shows(page, LACKING, [DEAF]);

  // Without tables, a device shows no stale rows, and it keeps the write that it could not send.
  const keepTables = (value) => gateway.dunlin('setting', 'set', 'pond', `tables.enabled=${value}`);
  pond.link.cut();
  pond.dunlin('sql', "INSERT INTO limits VALUES ('attic', 30)");
  keepTables(false);
  await pond.link.restore();
  await eventually(() => assert.throws(() => limitsAt(pond), /keeps no tables/));
  gateway.dunlin('sql', "UPDATE limits SET most = 13 WHERE room = 'cellar'");
  keepTables(true);
  for (const node of [pond, gateway]) await eventually(() => assert.match(limitsAt(node), /attic +30\s+cellar +13/));
  await shows(page, LACKING, [DEAF]);

  gateway.dunlin('token', 'add', 'baker', '--read', '--label', 'bakery');
  await shows(page, LACKING, /^barn, pond and well get no tables without an administrator's grant/);
  await click(page, 'Grant the tables');
  await click(page.locator('dialog'), 'Grant the tables');
  await shows(page, LACKING, [DEAF]);
  await page.goto(`${gateway.url}#/events`);
  await shows(page, '.timeline-text', /owner granted the tables to pond[^]*owner turned on the tables for the whole fleet/);
});
