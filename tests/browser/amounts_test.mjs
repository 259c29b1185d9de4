// Tests colours, stacked bars, downloads and notes of charts. The steps share one gateway.
//
// check: long
import assert from 'node:assert/strict';
import { click, downloadedCsv, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';

const HOUR = 3_600_000, DAY = 24 * HOUR;
const START = Date.UTC(2025, 5, 1, 22);  // midnight in Berlin
const DAYS = `span=${3 * DAY}&end=${START + 3 * DAY}`, NOON = START + 12 * HOUR;
const times = (length, make) => Array.from({ length }, (_, n) => make(n));
const daily = (series, values) =>
  values.flatMap((value, n) => (value === null ? [] : `${series}=${value} ${NOON + n * DAY}`));

async function furnish(gateway) {
  await gateway.write([
    ...daily('use,circuit=heating kwh', [8.1, 6, 7]), ...daily('use,circuit=kitchen kwh', [0.1, null, 2]),
    ...daily('use,circuit=solar kwh', [-3, -4, 0]),
    ...daily('flat,meter=main kwh', [9, 9, 9]), ...daily('flat,meter=oven kwh', [2, 2, 2]),
    ...times(15, (n) => daily(`plugs,plug=p${n + 1} kwh`, [n + 1, n + 1, n + 1])).flat(),
    ...daily('rain,place=roof mm', [1, 2, 3]), ...daily('rain,place=yard mm', [1, 2, 3]),
    ...daily('pump watts', [3256.86, 1000 / 3, 8.2]), ...daily('gps latitude', [52.520008, 52.520011]),
    ...daily('air temperature', [21.4, 22, 23]), ...daily('air humidity', [40, 50, 60]),
    ...times(18, (n) => `gas m3=${9000 + n + (n > 11 ? 300 : 0)} ${START + n * HOUR}`)]);
  for (const row of [
    ...['use', 'flat', 'plugs'].map((stream) => ({ stream, field: 'kwh', unit: 'kWh', kind: 'amount' })),
    { stream: 'rain', field: 'mm', unit: 'mm', kind: 'amount' }, { stream: 'gas', field: 'm3', kind: 'counter' },
    { stream: 'air', field: 'temperature', unit: 'Cel' },
  ]) await post(gateway.port, '/v1/metadata', row);
  await gateway.sql('CREATE VIEW load AS SELECT time, watts, watts + 0.1 + 0.2 AS more FROM pump');
}

const kWh = (...pairs) => pairs.map(([name, value]) => `${name} ${value} kWh`);
const inAll = (...pairs) => kWh(...pairs).map((text) => `${text} in all`);
const isPressed = (page, name) => page.getByRole('button', { name, pressed: true }).waitFor();

async function pointAt(page, share) {
  const { x, y, width } = await page.locator('.plot').boundingBox();
  await page.mouse.move(x + share * width, y + 60);
}

async function namesItsSensor(page, explore) {
  await explore(`stream=pump&${DAYS}`);
  await shows(page, '.legend li', /^pump/);
  await click(page, 'Delete values');
  await click(page, 'Preview the deletion');
  await shows(page, 'dialog td:last-child', /^pump(\npump)*$/);
  await click(page.locator('dialog'), 'Cancel');
}

async function stacks(page, explore) {
  await explore(`stream=use&${DAYS}`);
  const parts = [['heating', 21.1], ['kitchen', 2.1], ['solar', -7]];
  await shows(page, '.legend li', kWh(...parts, ['Total', 16.2]));
  // The axis has room for the highest stack, and for what hangs below it.
  await shows(page, '.dygraph-axis-label-y', /^-4\n(.*\n)*8$/);
  await pointAt(page, 0.2);
  await shows(page, '.chart-tooltip b', ['8.1 kWh', '0.1 kWh', '-3 kWh', '5.2 kWh']);
  await pointAt(page, 0.5);
  await shows(page, '.chart-tooltip b', ['6 kWh', '–', '-4 kWh', '2 kWh (2 of 3)']);
  await isAccessible(page);

  await page.getByRole('switch', { name: 'solar' }).click();
  await shows(page, '.legend li:not(.off)', kWh(...parts.slice(0, 2), ['Total', 23.2]));
  assert.deepEqual((await downloadedCsv(page)).slice(0, 2),
    ['time,heating: kwh (kWh),kitchen: kwh (kWh)', '2025-06-02 00:00:00,8.1,0.1']);
  await click(page, 'Side by side');
  await shows(page, '.legend li', inAll(...parts));
  await page.goBack();
  await isPressed(page, 'Stacked');
  await page.goForward();
  await page.reload();
  await isPressed(page, 'Side by side');
  await click(page, 'Pin');
  await page.getByLabel('Title').press('Enter');
  await page.getByRole('link', { name: 'Home' }).click();
  await shows(page, '.dashboard .legend li:not(.off)', inAll(...parts.slice(0, 2)));

  await explore(`stream=plugs&${DAYS}`);
  await shows(page, '.legend li',
    kWh(...times(11, (n) => [`p${n + 5}`, 3 * (n + 5)]), ['4 others', 30], ['Total', 360]));
  // A main meter contains the others, and rain in two places is not twice the rain.
  await explore(`stream=flat&${DAYS}`);
  await shows(page, '.legend li', inAll(['main', 27], ['oven', 6]));
  await explore(`stream=rain&${DAYS}`);
  await shows(page, '.legend li', ['roof 6 mm in all', 'yard 6 mm in all']);
  await click(page, 'Stacked');
  await shows(page, '.legend li:last-child', ['Total 12 mm']);
}

async function downloadsDigits(page, explore) {
  await explore(`stream=load&field=watts&field=more&${DAYS}`);
  await shows(page, '.legend b', ['8.2', '8.5']);
  assert.deepEqual(await downloadedCsv(page), ['time,watts,more', '2025-06-02 12:00:00,3256.86,3257.16',
    '2025-06-03 12:00:00,333.3333333333,333.6333333333', '2025-06-04 12:00:00,8.2,8.5']);
  await explore(`stream=gps&period=1w&aggregate=mean&${DAYS}`);
  await shows(page, '.chart h2', /^latitude/);
  assert.deepEqual((await downloadedCsv(page)).slice(1), ['2025-06-02 00:00:00,52.5200095']);
}

async function downloadsNothing(page, explore) {
  const files = [];
  page.on('download', (file) => files.push(file));
  const refuses = async (pattern) => {
    await click(page, 'Download CSV');
    await click(page.locator('dialog'), 'Download');
    await shows(page, 'dialog .error', pattern);
    await click(page, 'Cancel');
  };
  await explore(`stream=load&field=watts&aggregate=increase&${DAYS}`);
  await shows(page, '.chart .error', /a view has no aggregate increase/i);
  await refuses(/^a view has no aggregate increase/i);
  await explore(`stream=gas&field=m3&stream=load&field=watts&aggregate=increase&${DAYS}`);
  await shows(page, '.legend b', /in all/);
  await refuses(/^watts: a view has no aggregate increase/i);
  await explore(`stream=pump&span=${DAY}&end=${START}`);
  await page.locator('.chart.blank').waitFor();
  await refuses(/^There are no readings in this range of time.$/);

  await explore(`stream=pump&${DAYS}`);
  await shows(page, '.legend b', ['8.2']);
  await page.evaluate(() => {
    const whole = fetch;
    globalThis.fetch = async (path, options) => (path !== 'v1/export' ? whole(path, options)
      : new Response(new ReadableStream({ pull: (body) => body.error(new TypeError('network error')) })));
  });
  await refuses(/^The answer broke off.$/);
  await page.reload();
  assert.deepEqual(files, []);
}

async function waitsForItsChart(page, explore) {
  const { promise: asked, resolve } = Promise.withResolvers();
  await page.route('**/v1/series?*', (route) => asked.then(() => route.continue()));
  await explore(`stream=air&field=humidity&period=1d&aggregate=max&${DAYS}`);
  await page.locator('.chart[aria-busy]').waitFor();
  const lines = downloadedCsv(page);
  await page.locator('dialog [aria-busy]').waitFor();
  resolve();
  assert.deepEqual((await lines).map((line) => line.split(',')[1]), ['humidity', '40', '50', '60']);
}

async function advisesItsControls(page, explore) {
  await explore(`stream=gas&${DAYS}`);
  await shows(page, '.chart-note', /^The answer counts a large jump.* 2025-06-02 12:00:00 .*press “Mark the exchange of a meter”[^`]*$/);
  await click(page, 'Mark the exchange of a meter');
  await page.getByLabel('This step was').selectOption('consumption');
  await click(page, 'Mark the consumption');
  await shows(page, '.chart-note, .legend b', ['317 in all', '']);
}

async function keepsColours(page, explore, gateway) {
  const colours = (selector, property) => eventually(async () => {
    const all = await page.locator(selector)
      .evaluateAll((elements, name) => elements.map((each) => getComputedStyle(each)[name]), property);
    assert(all.length > 0);
    return all;
  });
  await explore(`stream=air&field=temperature&field=humidity&${DAYS}`);
  await shows(page, '.legend b', ['23 °C', '60']);
  const [warm, damp] = await colours('.legend .swatch', 'backgroundColor');
  assert.notEqual(warm, damp);
  await page.goto(`${gateway.url}#/sql?${new URLSearchParams({ q: 'SELECT time, humidity, temperature FROM air', chart: '' })}`);
  await click(page, 'Run');
  await shows(page, '.legend li', /^humidity.*\ntemperature/);
  assert.deepEqual(await colours('.legend .swatch', 'backgroundColor'), [damp, warm]);

  await gateway.write(times(5, (n) => `air temperature=2${n},humidity=50 ${Date.now() - (5 - n) * 60_000}`));
  await page.goto(`${gateway.url}#/?q=air`);
  await shows(page, '.sensor h3', ['air']);
  assert.deepEqual(await colours('.sensor .line', 'stroke'), [warm]);
  await page.locator('.sensor h3 a').click();
  await shows(page, '.legend b', ['24 °C', '50']);
  assert.deepEqual(await colours('.legend .swatch', 'backgroundColor'), [warm, damp]);
  const [heading, ...rows] = await downloadedCsv(page);
  assert.deepEqual([heading, rows.at(-1).split(',').slice(1)], ['time,temperature (°C),humidity', ['24', '50']]);
}

scenario('charts stack, download, advise and keep their colours', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await furnish(gateway);
  const page = await browser.open(gateway.url, { timezoneId: 'Europe/Berlin' });
  const explore = (query) => page.goto(`${gateway.url}#/explore?${query}`);
  for (const step of [stacks, downloadsDigits, downloadsNothing, waitsForItsChart, advisesItsControls,
    namesItsSensor, keepsColours]) await step(page, explore, gateway);
}, { alone: true });
