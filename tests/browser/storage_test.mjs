// Tests the page Storage.
import assert from 'node:assert/strict';
import { click, isAccessible, scenario, shows } from './browser.mjs';

scenario('a rule of retention is set and removed after its preview', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await fetch(`${gateway.url}write?db=home`, { method: 'POST', body: 'volts v=1 5\nvolts v=2' });
  const page = await browser.open(`${gateway.url}#/storage`);
  const retention = '[aria-label="Sizes of streams"] tr:has-text("volts") td:last-child';
  await shows(page, retention, ['forever']);
  await click(page, 'Add a rule');
  await page.getByRole('textbox', { name: 'Streams' }).fill('volt*');
  await isAccessible(page);
  await click(page, 'Show the effect');
  await shows(page, 'dialog p', /1 stream\..* 1 raw reading,/);
  assert.deepEqual((await gateway.get('v1/retention')).rows, []);
  await click(page, 'Set the rule');
  await shows(page, retention, ['raw 90d, hourly forever']);
  await isAccessible(page);
  await click(page, 'Remove');
  await click(page, 'Remove the rule');
  await shows(page, retention, ['forever']);
});
