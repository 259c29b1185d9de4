// Tests the page of a sensor, the names of devices, and the selection by label.
//
// check: long
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { round, wander } from './house.mjs';
import { post } from './network.mjs';
import { pinAll } from './scenes.mjs';

const HOUR = 3_600_000;
const open = (page, name) => page.locator(`.sensor h3 a:text-is("${name}")`).click();
const putRule = (gateway, name, condition) => fetch(`${gateway.url}v1/rules/${name}`,
  { method: 'PUT', body: JSON.stringify({ condition, scope: 'fleet' }) });

async function confirm(page, name) {
  await click(page.locator('dialog'), name);
  await page.locator('dialog').waitFor({ state: 'detached' });
}

// Checks the page on a desktop and on a phone, and saves a picture of each.
async function look(page, name) {
  for (const [screen, width, height] of [['phone', 375, 760], ['desktop', 1280, 800]]) {
    await page.setViewportSize({ width, height });
    await eventually(() => isAccessible(page));
    await page.screenshot({ path: `shots/sensor-page-${name}-${screen}.png` });
  }
  await shows(page, '[role=alert] .error', []);
}

// Returns a reading for every half hour between two ages, which are in hours.
const halfHours = (oldest, newest, reading) => Array.from({ length: 2 * (oldest - newest) + 1 },
  (_, n) => oldest - n / 2).map((age) => reading(age, Math.round(Date.now() - age * HOUR)));
const cold = (age) => round(-19 + 1.5 * wander(age, 1));

// Writes two days of a freezer and of a counter in a shop.
const shop = (gateway) => gateway.write(halfHours(48, 0, (age, time) => [
  `zigbee,sensor=0x12 temperature=${cold(age)},battery=80 ${time}`,
  `zigbee,sensor=counter temperature=${round(20 + wander(age, 2))},battery=61 ${time}`]).flat());

scenario('a sensor gets a name and a room, and its alert leads to its page', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await shop(gateway);
  await post(gateway.port, '/v1/metadata', { stream: 'zigbee', field: 'temperature', unit: 'Cel' });
  const page = await browser.open(gateway.url);
  await open(page, '0x12');
  await click(page, 'Edit the name and room');
  await page.getByLabel('Name', { exact: true }).fill('Freezer');
  await page.getByLabel('Room', { exact: true }).fill('Bakery');
  await confirm(page, 'Save');
  await shows(page, '.sensor-title', /^FreezerBakery · 0x12/);

  await putRule(gateway, 'thaw', 'zigbee.temperature{sensor=0x12} > -12');
  await gateway.write(['zigbee,sensor=0x12 temperature=-9']);
  const sentence = /^Freezer \(Bakery\) is at −9 °C, above −12 °C/;
  await page.goto(`${gateway.url}#/alerts`);
  await shows(page, '.alert-group li a', sentence);
  await look(page, 'alerts');
  await page.locator('.alert-group li a').click();
  await shows(page, 'h1', ['Freezer']);
  await shows(page, '[aria-label=Alerts] p', sentence);
  await shows(page, '.chart h2', ['temperature °C · zigbee', 'battery zigbee']);

  await page.goto(gateway.url);
  await gateway.write(['zigbee,sensor=0x12 temperature=-19']);
  await page.getByLabel('Group by').selectOption('By room');
  await shows(page, '.sensor-group :is(h2, h3)', ['Bakery ', 'Freezer', 'Others ', 'counter']);
}, { alone: true });

scenario('a sensor shows the name that its source declares', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await shop(gateway);
  const page = await browser.open(gateway.url);
  await shows(page, '.sensor h3', ['0x12', 'counter']);
  await gateway.write(['zigbee,sensor=0x12 temperature=-19,friendly_name="Cellar freezer"']);
  await open(page, 'Cellar freezer');
  await shows(page, '.chart h2', ['temperature zigbee', 'battery zigbee']);
}, { alone: true });

scenario('the charts of a sensor show the limits of its own rules', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await shop(gateway);
  await putRule(gateway, 'thaw', 'zigbee.temperature{sensor=0x12} > -12');
  await putRule(gateway, 'draught', 'zigbee.temperature{sensor=counter} < 15');
  const page = await browser.open(gateway.url);
  await open(page, '0x12');
  await shows(page, '.legend li:has(.limit)', ['thaw above -12']);
  await page.getByRole('img', { name: /temperature.*Limit of thaw/ }).waitFor();
  await look(page, 'limits');
}, { alone: true });

scenario('an imported history is attached in one step, and undone', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await shop(gateway);
  await gateway.write([`door,name=gate open=true ${Date.now() - 90 * HOUR}`]);
  const past = halfHours(240, 49, (age, time) => `${time},freezer,${cold(age)}`);
  fs.writeFileSync(`${fleet.folder}/old.csv`, `time,name,temp\n${past.join('\n')}\n`);
  gateway.dunlin('reading', 'import', 'old.csv', '--stream', 'logger', '--tag', 'name', '--yes');
  const stored = async () => (await gateway.sql(
    "SELECT count(temperature) FROM stream_zigbee WHERE sensor = '0x12'"))[0][0];
  const page = await browser.open(gateway.url);
  await open(page, '0x12');
  await click(page, 'Attach a history');
  await shows(page, '.sensor-choices :is(h3, b)', ['Likely', 'freezer', 'Others', 'gate', 'counter']);
  await page.getByRole('radio', { name: /freezer/ }).check();
  assert.equal(await page.getByLabel('temp becomes').inputValue(), 'temperature');
  await shows(page, '.correction b', [`This attaches ${past.length} readings`]);
  await page.getByRole('img', { name: /History: from -2.*0x12: from/ }).waitFor();
  await look(page, 'attach');
  assert.equal(await stored(), 97);

  await confirm(page, 'Attach');
  assert.equal(await stored(), 97 + past.length);
  const undo = page.getByRole('button', { name: 'Undo' });
  await eventually(() => Number(/span=(\d+)/.exec(page.url())[1]) > 240 * HOUR);
  await page.getByRole('img', { name: /temperature.*gaps: 0/ }).waitFor();
  await look(page, 'attached');
  await page.getByRole('link', { name: 'Overview' }).click();
  await shows(page, '.sensor h3', ['gate', '0x12', 'counter', 'freezer']);
  await undo.click();
  await eventually(async () => assert.equal(await stored(), 97));
}, { alone: true });

scenario('a history that shares its stream leaves the other sensors alone', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await shop(gateway);
  await gateway.write(halfHours(60, 40, (age, time) =>
    ['freezer', 'hall'].map((name) => `old,name=${name} value=${cold(age)} ${time}`)).flat());
  const page = await browser.open(gateway.url);
  await open(page, '0x12');
  await click(page, 'Attach a history');
  await page.getByRole('radio', { name: /freezer/ }).check();
  await page.getByLabel('value becomes').selectOption('temperature');
  await shows(page, '.correction', /^This attaches 24 readings.*stay out/);
  await look(page, 'shared');
  await confirm(page, 'Attach');
  assert.deepEqual(await gateway.sql(
    "SELECT count(temperature) FROM stream_zigbee WHERE sensor = '0x12'"), [[97 + 24]]);
  assert.deepEqual(await gateway.sql('SELECT count(*) FROM stream_old'), [[82]]);
}, { alone: true });

scenario('a retired sensor leaves Overview, and comes back', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await shop(gateway);
  await gateway.write(halfHours(40, 20,
    (age, time) => `zigbee,sensor=cellar temperature=${cold(age)},battery=3 ${time}`));
  await putRule(gateway, 'battery', 'zigbee.battery < 10');
  await gateway.write(['zigbee,sensor=cellar battery=2']);
  const page = await browser.open(gateway.url);
  await shows(page, 'h1', ['3 sensors; 1 alarm']);
  await open(page, 'cellar');
  await click(page, 'Retire');
  await confirm(page, 'Retire the sensor');
  await shows(page, '.sensor-title .badge', ['Retired']);
  await shows(page, '[aria-label=Alerts] .critical', []);
  await look(page, 'retired');

  await page.getByRole('link', { name: 'Overview' }).click();
  await shows(page, 'h1', ['2 sensors; all is well']);
  await shows(page, '.sensor h3', ['0x12', 'counter']);
  await click(page, 'Retired 1');
  await shows(page, '.sensor :is(h3, .badge)', ['cellar', 'Retired']);
  await look(page, 'retired-list');
  await open(page, 'cellar');
  await click(page, 'Bring back');
  await shows(page, '.sensor-title .badge', []);
  await page.getByRole('link', { name: 'Overview' }).click();
  await shows(page, 'h1', /^3 sensors/);
}, { alone: true });

scenario('retiring a sensor leaves those with a further tag in service', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write(['garage,sensor=old t=35', 'garage,sensor=old,topic=box t=20']);
  await putRule(gateway, 'hot', 'garage.t > 30');
  const page = await browser.open(gateway.url);
  await shows(page, 'h1', ['2 sensors; 1 alarm']);
  await page.locator('.sensor:has-text("35") h3 a').click();
  await click(page, 'Retire');
  await confirm(page, 'Retire the sensor');
  await page.getByRole('link', { name: 'Overview' }).click();
  await shows(page, 'h1', ['1 sensor; all is well']);
  await gateway.write(['garage,sensor=old,topic=later t=45']);
  await shows(page, 'h1', ['2 sensors; 1 alarm']);
}, { alone: true });

// Starts a device in each of two shops, and labels them.
async function shops(fleet) {
  const gateway = await fleet.gateway(), devices = [];
  for (const [name, label, value] of [['raspberrypi', 'bakery', -18], ['till', 'butcher', 3]]) {
    const device = await fleet.agent(name);
    await device.say(`cold,name=${label}-fridge t=${value}`);
    await eventually(async () => (await gateway.sql("SELECT * FROM latest('*')")).length > devices.length);
    await post(gateway.port, '/v1/labels', { nodes: [device.id], labels: { [label]: true } });
    devices.push(device);
  }
  return [gateway, ...devices];
}

scenario('Overview groups by label, and a pencil renames an offline device', async (fleet, browser) => {
  const [gateway, pi] = await shops(fleet);
  const page = await browser.signedIn(gateway);
  await shows(page, '.sensor-group :is(h2, h3)', ['bakery ', 'bakery-fridge', 'butcher ', 'butcher-fridge']);
  await look(page, 'labels');
  await open(page, 'bakery-fridge');
  await shows(page, '[aria-label=Input] b', ['line_protocol']);
  await look(page, 'fleet');

  await pi.stop();
  await page.getByRole('link', { name: 'raspberrypi' }).click();
  await shows(page, '.device-title .badge', ['Offline']);
  await click(page, 'Rename the device');
  await page.getByLabel('Name', { exact: true }).fill('till');
  await click(page, 'Rename');
  await shows(page, 'dialog .error', /till/);
  await page.getByLabel('Name', { exact: true }).fill('oven room');
  await confirm(page, 'Rename');
  await shows(page, 'h1', ['oven-room']);
  await shows(page, '.sensor-main b', ['-18']);
  await look(page, 'renamed');
  await page.getByRole('link', { name: 'Devices' }).click();
  await shows(page, '[data-column=name] > a:first-child', ['gateway', 'oven-room', 'till']);
  await page.getByRole('link', { name: 'Events' }).click();
  await shows(page, '.timeline-text', /owner renamed a device to oven-room/);
  await click(page.locator('#notice'), 'Undo');
  await page.getByRole('link', { name: 'Devices' }).click();
  await shows(page, '[data-column=name] > a:first-child', ['gateway', 'raspberrypi', 'till']);

  await page.getByLabel('Select this page').check();
  await click(page, 'Labels');
  await page.getByLabel('New labels').fill('bakery');
  await confirm(page, 'Save the labels');
  await shows(page, '.device-label', /bakery[^]*bakery/);
  await click(page.locator('#notice'), 'Undo');
  await shows(page, '.device-label', ['bakery', 'butcher']);
});

scenario('charts and dashboards select by label', async (fleet, browser) => {
  const [gateway, , till] = await shops(fleet);
  await pinAll(gateway, 'Shops',
    [['chart', 'Cold', 'stream=cold&field=t'], ['value', 'Now', 'stream=cold&field=t']]);
  const page = await browser.open(`${gateway.url}#/dashboards`);
  await shows(page, '.legend b', ['-18', '3']);
  await page.getByLabel('Label', { exact: true }).selectOption('butcher');
  await shows(page, '.pinned-values b', ['3']);
  await shows(page, '.legend b', ['3']);
  await look(page, 'dashboard');

  await page.goto(`${gateway.url}#/explore?stream=cold&field=t`);
  await page.getByRole('combobox', { name: 'Filter by tag, device or label' }).fill('bakery');
  await page.getByRole('option', { name: /^bakery\s*label$/ }).click();
  await shows(page, '.explore-chips button', ['label bakery×']);
  await shows(page, '.legend b', ['-18']);
  await post(gateway.port, '/v1/labels', { nodes: [till.id], labels: { bakery: true } });
  await shows(page, '.legend b', ['-18', '3']);
});
