// Tests the pages about nodes: Home and a device.
import assert from 'node:assert/strict';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { loaded, pagesOf, trouble } from './scenes.mjs';

scenario('every page is accessible and fits a phone, in dark and light', async (fleet, browser) => {
  const gateway = await trouble(fleet);
  for (const phone of [false, true]) {
    const page = await browser.open(gateway.url, { phone, dark: phone });
    for (const [name, url] of await pagesOf(gateway)) {
      await page.goto(url);
      await loaded(page, name);
      if (name === 'tables') await shows(page, '.kept b, .lost b', ['lettuce', 'peppers']);
      if (name === 'device') await shows(page, '.sensor', /[\d.]+ °C/);
      await isAccessible(page);
      await shows(page, '.error', []);
    }
  }
});
