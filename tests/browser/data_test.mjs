// Tests the pages about data: Readings, SQL and Tables.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { click, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';

const MINUTE = 60_000;
const paramsOf = (page) => new URLSearchParams(page.url().split('?')[1]);
const describes = (page, pattern) => eventually(async () =>
  assert.match(await page.locator('.plot').first().getAttribute('aria-label'), pattern));

async function downloaded(page) {
  const [file] = await Promise.all([page.waitForEvent('download'), click(page, 'Download CSV')]);
  return fs.readFileSync(await file.path(), 'utf8').trim().split('\r\n').slice(1);
}

// Returns whether a line crosses the middle of the first chart. Grid lines are grey.
const drawnInMiddle = (page) => page.locator('canvas').first().evaluate((canvas) => {
  const { data } = canvas.getContext('2d').getImageData(canvas.width / 2, 0, 1, canvas.height);
  return data.some((blue, n) => n % 4 === 2 && blue - data[n - 2] > 100 && data[n + 1] > 100);
});

scenario('a chart moves live, shows a gap, and fills it with late readings', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const page = await browser.open(`${gateway.url}#/readings`);
  await shows(page, '.placeholder', /No readings yet/);
  const pond = await fleet.agent('pond');
  const start = Date.now() - 50 * MINUTE;
  const lines = Array.from({ length: 50 }, (_, n) => `water level=${n}.5 ${start + n * MINUTE}`);
  await pond.say(...lines.slice(0, 10), ...lines.slice(30));
  await describes(page, /pond: from 0.5 to 49.5, gaps: 1/);
  assert(!await drawnInMiddle(page));
  await pond.say('water level=60.25');
  await shows(page, '.legend li', ['pond 60.25']);
  await pond.say(...lines.slice(10, 30));
  await describes(page, /gaps: 0/);
  assert(await drawnInMiddle(page));

  const { rows } = await gateway.get('v1/series?stream=water&bucket=5s');
  assert.equal(rows.length, 51);
  assert.deepEqual(await downloaded(page), rows.map(([time, , ...rest]) =>
    JSON.stringify([new Date(time / 1000), ...rest.slice(0, -1)]).slice(1, -1)));

  const own = await browser.open(`${pond.url}#/readings`);
  await shows(own, '.legend li', ['pond 60.25']);
  await pond.say('water level=-7');
  await describes(own, /from -7 to/);
});

scenario('a chart shows the increase of a counter by local day', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const noon = new Date().setHours(-12, 0, 0, 0);
  await (await fleet.agent('pond')).say(...[500, 520, 3].map((energy, index) =>
    `power energy=${energy} ${noon + index * MINUTE}`));
  await eventually(async () => (await gateway.sql('SELECT * FROM stream_power')).length === 3);
  const page = await browser.open(`${gateway.url}#/readings`);
  await page.getByLabel('Stream').selectOption('power');
  await click(page, 'Week');
  await page.getByLabel('Aggregate').selectOption('increase');
  await page.getByLabel('Period').selectOption('1d');
  await shows(page, 'main', /increase of a local day/);
  await shows(page, '.legend li', ['pond 23']);
  assert.equal(paramsOf(page).get('period'), '1d');
});

scenario('a chart shades the time for which a device is silent', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const pond = await fleet.agent('pond');
  await pond.say(`water level=1 ${Date.now() - 10 * MINUTE}`, 'water level=2');
  const page = await browser.open(`${gateway.url}#/readings?span=3600000`);
  await shows(page, '.legend li', ['pond 2']);
  assert(await page.locator('.unsettled').isHidden());
  await pond.stop();
  await page.getByText('pond is silent since').waitFor();
  await page.locator('.unsettled').waitFor();
  await pond.start();
  await page.locator('.unsettled').waitFor({ state: 'hidden' });
});

scenario('a view zooms from a year to a second, and its link restores it', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const time = Date.now() - 30 * MINUTE;
  for (const [name, level] of [['pond', 1], ['well', 2]]) {
    await (await fleet.agent(name)).say(`air wind=3 ${time}`, `water level=${level},flow=5 ${time}`);
  }
  await eventually(async () => (await gateway.sql('SELECT * FROM stream_water')).length === 2);
  const page = await browser.open(`${gateway.url}#/readings`);
  await page.getByLabel('Stream').selectOption('water');
  await click(page, 'flow');
  await click(page, 'Year');
  await shows(page, 'main', /mean of 1 day/);
  await shows(page, '.legend li', ['pond 1', 'well 2']);
  await click(page, 'pond');
  await click(page, 'Hour');

  const { x, y, width } = await page.locator('.plot').boundingBox();
  await page.mouse.move(x + 0.4 * width, y + 50);
  await page.mouse.down();
  await page.mouse.move(x + 0.6 * width, y + 50);
  await page.mouse.up();
  await eventually(() => Math.round(paramsOf(page).get('span') / MINUTE) === 13);
  await shows(await browser.open(page.url()), '.legend li', ['well 2']);
  for (let n = 0; n < 7; n++) await click(page, 'Zoom in');
  await shows(page, 'main', /mean of 1 ms/);
  await shows(page, '.error', []);
});

scenario('rooms that are streams of one agent share a chart', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const hub = await fleet.agent('hub');
  await hub.say('hall warmth=18.5,open=true', 'kitchen warmth=21.5');
  await eventually(async () => (await gateway.sql('SELECT * FROM samples')).length === 3);
  const page = await browser.open(`${gateway.url}#/readings`);
  await click(page, 'kitchen');
  await hub.say(`kitchen warmth=22.5 ${Date.now() + 200}`);
  const legends = ['hall 18.5', 'kitchen 22.5', 'hall on', 'kitchen –'];
  await shows(page, '.legend li', legends);
  await shows(await browser.open(page.url()), '.legend li', legends);
});

scenario('each of 1,000 tagged sensors has its own line and latest values', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const hub = await fleet.agent('hub'), spare = await fleet.agent('spare');
  const time = Date.now() - MINUTE;
  await hub.say(...Array.from({ length: 1000 }, (_, n) => `air,room=r${n},floor=${n % 2} t=${n} ${time}`));
  await spare.say(`air,room=r7,floor=1 t=9 ${time}`);
  await eventually(async () => (await gateway.sql('SELECT t FROM stream_air')).length === 1001);
  const page = await browser.open(`${gateway.url}#/readings`);
  await shows(page, 'main', /The charts show 8 of 1,001 lines/);
  await page.getByLabel('Filter by room').selectOption('r500');
  await shows(page, '.legend li', ['room=r500 500']);
  await page.getByLabel('Filter by room').selectOption('r7');
  await shows(page, '.legend li', /spare: room=r7 9/);
  await click(page, 'room');
  await shows(page, '.legend li', ['room=r7 8', 'room=r500 500']);
  await shows(page, 'main', /averages all series with the same room/);
  await shows(await browser.open(page.url()), '.legend li', ['room=r7 8', 'room=r500 500']);

  await page.goto(`${gateway.url}#/device?id=${hub.id}`);
  await shows(page, 'main', /100 of 1,000 series/);
  await page.getByLabel('Find a series').fill('r999');
  await shows(page, '[data-label=t]', ['999']);
  await page.getByRole('link', { name: 'floor=1, room=r999' }).click();
  await shows(page, '.legend li', ['room=r999 999']);
});

scenario('many lines, and a field with a comma, are charted to the end', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const fields = [...'abcdefghijk', 'x,y'], end = Date.now();
  const lines = Array.from({ length: 700 }, (_, n) =>
    `air ${fields.map((name) => `${name.replace(',', '\\,')}=${n}`)} ${end - (699 - n) * 5000}`);
  for (const name of 'pqrs') await (await fleet.agent(name)).say(...lines);
  await eventually(async () => (await gateway.sql('SELECT a FROM stream_air')).length === 2800);
  const page = await browser.open(`${gateway.url}#/readings?field=${fields.join('&field=')}`);
  await describes(page, /s: from \d+ to 699, gaps: 0/);
  await shows(page, 'figure h2', fields.map((name) => `${name} `));
});

scenario('SQL shows rows, charts and errors, and a link runs nothing', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await (await fleet.agent('pond')).say('water level=1 1790000000000', 'water level=4 1790000060000');
  await eventually(async () => (await gateway.sql('SELECT * FROM stream_water')).length === 2);
  const page = await browser.open(`${gateway.url}#/sql?q=INSERT INTO kv VALUES('a', 1)`);
  const editor = page.getByLabel('SQL statement');
  await editor.fill('SELECT time, level FROM ');
  await click(page, 'stream_water');
  await page.keyboard.press('Control+Enter');
  await shows(page, 'td', ['2026-09-21 14:13:20.000', '1', '2026-09-21 14:14:20.000', '4']);
  await click(page, 'Chart');
  await describes(page, /level: from 1 to 4/);
  await editor.fill("SELECT 9007199254740993, '=1+1'");
  await click(page, 'Run');
  assert.deepEqual(await downloaded(page), [`9007199254740993,"'=1+1"`]);
  await editor.fill('SELECT depth FROM stream_water');
  await click(page, 'Run');
  await shows(page, '.error', ['no such column: depth']);
  assert.deepEqual(await gateway.sql('SELECT * FROM kv'), []);
});

scenario('Tables edits rows and shows the changes of others', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const page = await browser.open(`${gateway.url}#/tables`);
  await shows(page, '.tabs a', ['kv']);
  await gateway.sql('CREATE TABLE stock(id INTEGER PRIMARY KEY, item TEXT, amount INTEGER)');
  await page.getByRole('link', { name: 'stock' }).click();
  await shows(page, 'th', /amount/);
  await click(page, 'Add row');
  await page.getByLabel('item').fill("o'ring");
  await page.getByLabel('amount').fill('many');
  await click(page, 'Save');
  await shows(page, 'dialog .error', /INTEGER column stock.amount/);
  await page.getByLabel('amount').fill('3');
  await click(page, 'Save');

  await page.getByRole('button', { name: 'Edit' }).click();
  await gateway.sql('UPDATE stock SET amount = 8');
  await shows(page, '[data-label=amount]', ['8']);
  await page.getByLabel('item').fill('007');
  await click(page, 'Save');
  await shows(page, '[data-label=item]', ['007']);
  assert.deepEqual(await gateway.sql('SELECT item, amount FROM stock'), [['007', 8]]);
  await page.getByRole('button', { name: 'Edit' }).click();
  await gateway.sql('UPDATE stock SET amount = 2');
  await page.getByLabel('amount').fill('9');
  await click(page, 'Save');
  await shows(page, 'dialog .error', /changed the row meanwhile/);
  await click(page, 'Delete');
  await shows(page, 'td', []);

  await gateway.sql(`INSERT INTO stock VALUES ${
    Array.from({ length: 52 }, (_, n) => `(${n}, 'nut ${n}', 0)`)}`);
  await click(page, 'Next');
  await shows(page, '[data-label=id]', ['50', '51']);
  await page.getByLabel('Find rows').fill('NUT 17');
  await shows(page, '[data-label=id]', ['17']);
});
