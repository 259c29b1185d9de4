// Visits every page of a fleet in trouble.
//
// check: medium
import { isAccessible, scenario, shows } from './browser.mjs';
import { pagesOf, trouble, visit } from './scenes.mjs';

scenario('every page is accessible and fits a phone, in dark and light', async (fleet, browser) => {
  const gateway = await trouble(fleet);
  for (const phone of [false, true]) {
    const page = await browser.open(gateway.url, { phone, dark: phone });
    for (const [name, url] of await pagesOf(gateway)) {
      await visit(page, name, url);
      if (name === 'tables') await shows(page, '.kept b, .lost b', ['lettuce', 'peppers']);
      if (name === 'device') await shows(page, '.sensor', /[\d.]+ °C/);
      await isAccessible(page);
      // A stopped rollout and a broken sink show errors too, but a failed request is an alert.
      await shows(page, '[role=alert] .error', []);
    }
  }
});
