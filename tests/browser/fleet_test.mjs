// Tests the pages about nodes: Home and a device.
import assert from 'node:assert/strict';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { loaded, pagesOf, thousand, trouble } from './scenes.mjs';

// Waits until the tiles and the problems on the page equal the answer of the API.
const equalsApi = (page, gateway) => eventually(async () => {
  const { nodes, problems } = await gateway.get('v1/status');
  const tiles = await page.locator('a.tile').evaluateAll((all) =>
    all.map((tile) => [tile.hash.split('=')[1], tile.title.split(':')[0], tile.classList[1]]));
  assert.deepEqual(tiles.sort(), nodes.map(([id, name, , , condition]) => [id, name, condition]));
  const texts = await page.locator('.problems p').allTextContents();
  assert.equal(texts.length, problems.length);
  problems.forEach(({ name, cause }, n) => assert(texts[n].startsWith(`${name} ${cause}`)));
});

scenario('the pages follow a device that is cut off and returns', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const home = await browser.open(gateway.url);
  await shows(home, 'h1', ['No devices yet']);
  const pond = await fleet.agent('pond', { cuttable: true });
  await pond.say('water level=1.5,pump="on"');
  await shows(home, 'h1', ['1 device reports; all is well']);
  const device = await browser.open(gateway.url);
  await device.getByRole('link', { name: 'pond' }).click();
  await shows(device, '.value', ['level 1.5', 'pump on']);
  await shows(device, 'dd', /Dunlin \d+\.\d+\.\d+, protocol 1\.\d/);

  pond.link.cut();
  await pond.say('water level=2.5,pump="off"');
  await shows(home, 'h1', ['0 devices report; 1 needs attention']);
  await equalsApi(home, gateway);
  await shows(device, '.problems', /offline.*Check its power/);
  const own = await browser.open(`${pond.url}#/device?id=${pond.id}`);
  await shows(own, '.value', ['level 2.5', 'pump off']);
  await shows(own, '.problems', /broker is unreachable/);
  await shows(device, '.value', ['level 1.5', 'pump on']);

  await pond.link.restore();
  await shows(device, '.value', ['level 2.5', 'pump off']);
  await shows(home, 'h1', ['1 device reports; all is well']);
  await equalsApi(home, gateway);

  await gateway.stop();
  await shows(home, '#alert', /out of date/);
  await gateway.start();
  await fleet.agent('mast');
  await shows(home, 'h1', ['2 devices report; all is well']);
  await shows(home, '#alert', ['']);
});

scenario('an input that never worked needs attention', async (fleet, browser) => {
  const page = await browser.open((await fleet.gateway()).url);
  await fleet.agent('pond', { toml: '[[input]]\ntype = "csv"\nfile = "missing.csv"' });
  await shows(page, '.problems', /pond The node reports: "The input csv fails: .*missing.csv/);
  await page.locator('.problems a').first().click();
  await shows(page, '.facts div', /Failing inputscsv/);
});

scenario('search and keyboard reach one node among a thousand', async (fleet, browser) => {
  const gateway = await thousand(fleet);
  const page = await browser.open(gateway.url);
  await shows(page, 'h1', ['997 devices report; 3 need attention']);
  await equalsApi(page, gateway);
  await page.getByLabel('Find a node').fill('station-777');
  await shows(page, 'a.tile', ['station-777']);
  await page.getByLabel('Find a node').fill('');
  await page.getByRole('button', { name: 'Offline' }).focus();
  for (const key of ['Tab', ...Array(9).fill('ArrowRight'), 'Enter']) await page.keyboard.press(key);
  await shows(page, 'h1', ['station-10']);
  await shows(page, 'dd:has(progress)', ['9 entries missing']);
});

scenario('every page is accessible and fits a phone, in dark and light', async (fleet, browser) => {
  const gateway = await trouble(fleet);
  for (const phone of [false, true]) {
    const page = await browser.open(gateway.url, { phone, dark: phone });
    await equalsApi(page, gateway);
    for (const [name, url] of await pagesOf(gateway)) {
      await page.goto(url);
      await loaded(page, name);
      if (name === 'tables') await shows(page, '.kept b, .lost b', ['lettuce', 'peppers']);
      if (name === 'device') await shows(page, '.value:has(path[d^=M])', /temperature [\d.]+ °C/);
      await isAccessible(page);
      await shows(page, '.error', []);
    }
  }
});
