// Tests dates, pinned ranges, names, units and kinds in charts. The steps share one gateway.
//
// check: long
import assert from 'node:assert/strict';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';
import { pinAll } from './scenes.mjs';

const HOUR = 3_600_000, DAY = 24 * HOUR;
const START = Date.UTC(2025, 9, 23, 22);  // midnight in Berlin; summer time ends on the third day
const FIRST_DAY = `span=${DAY}&end=${START + DAY}`;
const times = (length, make) => Array.from({ length }, (_, n) => make(n));
const ROOMS = times(12, (n) => [`r${n}`, 10 + n]);

// In hour n, the meter counts n + 1.
const used = (from, to) => times(to - from, (n) => from + n + 1).reduce((sum, each) => sum + each, 0);
const kWh = (from, to) => `${used(from, to).toLocaleString('en')} kWh in all`;

async function furnish(gateway) {
  await gateway.write([
    ...times(121, (n) => `meter reading=${used(0, n)} ${START + n * HOUR}`),
    ...times(2, (n) => [
      ...ROOMS.map(([room, value]) => `climate,room=${room} temperature=${value}`),
      'station outside=4.123456,inside=21.399999618530273', 'cold temperature=-18',
      'gps,car=a latitude=52.520008', 'gps,car=b latitude=52.520011',
      'hass,id=hall value=20', 'hass,id=loft value=24', 'hass,id=damp value=60',
      `hass,id=vane value=${[340, 10][n]}`, `hass,id=gate value=${n}`,
    ].map((line) => `${line} ${START + n * 6 * HOUR}`)).flat()]);
  const entity = (id, more) => ({ stream: 'hass', tags: { id }, field: 'value', ...more });
  for (const row of [
    { stream: 'meter', field: 'reading', label: 'Electricity', unit: 'kWh', kind: 'counter' },
    { stream: 'cold', label: 'Freezer' },
    ...[['climate', 'temperature'], ['cold', 'temperature'], ['station', 'outside'],
      ['station', 'inside']].map(([stream, field]) => ({ stream, field, unit: 'Cel' })),
    entity('hall', { unit: 'Cel' }), entity('loft', { unit: '°C' }), entity('damp', { unit: '%' }),
    entity('vane', { kind: 'direction' }),
    entity('gate', { kind: 'state', states: { 0: 'Shut', 1: 'Ajar' } }),
  ]) await post(gateway.port, '/v1/metadata', row);
}

async function picksDates(page) {
  const pick = async (...values) => {
    for (const [n, value] of values.entries()) await page.locator('.dates input').nth(n).fill(value);
    await click(page, 'Show');
  };
  await click(page, 'Dates');
  await pick('2025-03-30', '02:30', '2025-03-30');
  await shows(page, 'dialog .error', /clocks skip 02:30/);
  await isAccessible(page);
  await pick('2025-10-26', '', '2025-10-26');
  await shows(page, '.chart h2, .legend b', ['Electricity kWh · meter', kWh(48, 73)]);
  await click(page, 'Later');
  await shows(page, '.explore-times > .muted, .legend b', ['2025-10-27', kWh(73, 97)]);
  await click(page, 'Dates');
  await pick('2025-10-24', '', '2025-10-27');
  await shows(page, '.legend b', [kWh(0, 97)]);
  // A narrower range with the same period must drop the bars outside of it.
  await click(page, 'Dates');
  await pick('2025-10-25', '', '2025-10-27');
  await shows(page, '.legend b', [kWh(24, 97)]);
  await shows(page, '.dygraph-axis-label-x', ['25 Oct', '26 Oct', '27 Oct']);
  const label = await page.getByText('26 Oct').boundingBox();
  for (const side of [-30, 30]) {
    await page.mouse.move(label.x + label.width / 2 + side, label.y - 30);
    await shows(page, '.chart-when', ['2025-10-26']);
  }
  await page.mouse.move(0, 0);
  await page.goBack();
  await shows(page, '.legend b', [kWh(0, 97)]);
}

async function keepsRange(page, gateway) {
  await click(page, 'Pin');
  await page.getByLabel('Title').press('Enter');
  await page.getByRole('link', { name: 'Home' }).waitFor();
  await page.goto(`${gateway.url}#/dashboards?${FIRST_DAY}`);
  const parts = '.chart-buttons, .legend b, .chart-meaning';
  const daily = 'Each bar is the increase of a local day.';
  await shows(page, parts, ['2025-10-24 to 2025-10-27', kWh(0, 97), daily]);
  await click(page, 'Arrange');
  await click(page, 'Edit Electricity');
  await page.getByLabel('Range of time').selectOption('');
  await click(page, 'Save');
  await shows(page, parts, ['', kWh(0, 24), daily]);
}

async function namesLines(page, gateway) {
  await page.goto(`${gateway.url}#/explore?${FIRST_DAY}`);
  await page.getByRole('combobox', { name: 'Find a field' }).fill('°c');
  await page.getByRole('option', { name: 'compare 4 fields' }).click();
  const wanted = [['Freezer', -18], ...ROOMS, ['station · inside', 21.4], ['station · outside', 4.12]];
  await shows(page, '.legend li', wanted.map(([name, value]) => `${name} ${value} °C`));
  assert.equal(await page.locator('.swatch').evaluateAll((all) =>
    new Set(all.map((each) => getComputedStyle(each).background)).size), wanted.length);

  const gps = 'stream=gps&field=latitude';
  await pinAll(gateway, 'Rooms',
    [['value', 'All', page.url().split('?')[1]], ['value', 'Cars', gps], ['chart', 'Track', gps]]);
  await page.goto(`${gateway.url}#/dashboards?name=Rooms&${FIRST_DAY}`);
  await shows(page, '.dashboard b', [...wanted.map(([, value]) => `${value} °C`),
    ...times(2, () => ['52.520008', '52.520011']).flat()]);
  for (const width of [375, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    await eventually(() => page.locator('.dashboard').evaluate((grid) => {
      const boxes = [...grid.children].map((each) => each.getBoundingClientRect());
      return boxes.every(({ top, right }, n) =>
        boxes[n + 1]?.top === top || Math.abs(right - grid.getBoundingClientRect().right) < 1);
    }));
  }
}

async function separatesUnits(page, gateway) {
  await page.goto(`${gateway.url}#/explore?stream=hass&period=1d&${FIRST_DAY}`);
  await shows(page, '.legend li', ['hall 20 °C', 'loft 24 °C']);
  await click(page, 'direction');
  await shows(page, '.legend li', ['vane N 355°']);
  await click(page, '%');
  await shows(page, '.legend li', ['damp 60 %']);
  await click(page, 'Edit the field');
  await page.getByLabel('Name', { exact: true }).fill('Humidity');
  await click(page, 'Save');
  await shows(page, '.chart h2', ['Humidity % · hass']);
  await click(page, 'state');
  await page.getByRole('img', { name: 'gate: Ajar for 18 hours, Shut for 6 hours' }).waitFor();
  await click(page, '°C');
  await page.getByLabel('Group by').selectOption('all');
  await shows(page, '.legend li', ['All series 22 °C']);
}

scenario('charts follow dates, labels, units and kinds', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await furnish(gateway);
  const page = await browser.open(`${gateway.url}#/explore?stream=meter`,
    { phone: true, timezoneId: 'Europe/Berlin' });
  for (const step of [picksDates, keepsRange, namesLines, separatesUnits]) await step(page, gateway);
}, { alone: true });
