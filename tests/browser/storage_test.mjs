// Tests the page Storage.
//
// check: long
import assert from 'node:assert/strict';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';

scenario('a retention policy is set and removed after its preview', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await fetch(`${gateway.url}write?db=home`, { method: 'POST', body: 'volts v=1 5\nvolts v=2' });
  const page = await browser.open(`${gateway.url}#/storage`);
  const retention = '[aria-label="Sizes of streams"] tr:has-text("volts") td:last-child';
  await shows(page, retention, ['forever']);
  await click(page, 'Add a policy');
  await page.getByRole('textbox', { name: 'Streams' }).fill('volt*');
  await isAccessible(page);
  await click(page, 'Show the effect');
  await shows(page, 'dialog p', /1 stream\..* 1 raw reading,/);
  assert.deepEqual((await gateway.get('v1/retention')).rows, []);
  await click(page, 'Set the policy');
  await shows(page, retention, ['raw 90d, hourly forever']);
  await isAccessible(page);
  await click(page, 'Remove');
  await click(page, 'Remove the policy');
  await shows(page, retention, ['forever']);
});

scenario('a day whose readings have expired still draws', async (fleet, browser) => {
  const START = Date.UTC(2025, 6, 1), MINUTE = 60_000;
  const gateway = await fleet.gateway();
  await gateway.write(Array.from({ length: 1441 }, (_, n) => [
    `plug watts=${100 + Math.floor(n / 60)} ${START + n * MINUTE}`,
    `door state="${n < 380 ? 'shut' : 'open'}" ${START + n * MINUTE}`]).flat());
  await post(gateway.port, '/v1/retention', { streams: '*', raw: '1s', strict: true });
  await eventually(async () => (await gateway.get('v1/streams')).rows.every((row) => row[1] === 0));
  const day = `span=${1440 * MINUTE}&end=${START + 1440 * MINUTE}`;
  const page = await browser.open(`${gateway.url}#/explore?stream=plug&${day}`);
  await shows(page, '.legend li', /124/);
  await page.getByText('or of an hour where the readings have expired').waitFor();
  assert.equal(await page.locator('.chart-note').first().textContent(), '');
  await page.goto(`${gateway.url}#/explore?stream=door&${day}`);
  await page.getByRole('img', { name: /open for 17 hours.*, shut for 6 hours/ }).waitFor();
}, { alone: true });
