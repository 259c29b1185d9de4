// Writes pictures of the console to the folder shots. Arguments name the scenes; the default is all.
import { withFleet } from './browser.mjs';
import * as scenes from './scenes.mjs';

const ALONE = ['home', 'sensors'];
const chosen = process.argv.slice(2);
for (const scene of chosen.length ? chosen : ['empty', ...ALONE, 'one', 'thousand', 'trouble']) {
  await withFleet(async (fleet, browser) => {
    const gateway = await scenes[scene](fleet);
    for (const phone of [false, true]) {
      const page = await browser.open(gateway.url, { phone, timezoneId: 'Europe/Berlin' });
      await page.setViewportSize(phone ? { width: 390, height: 844 } : { width: 1440, height: 900 });
      for (const [name, url] of await scenes.pagesOf(gateway)) {
        await scenes.visit(page, name, url);
        await page.waitForTimeout(1500);  // sparklines and counts follow the first contents
        for (const colorScheme of ['dark', 'light']) {
          await page.emulateMedia({ colorScheme });
          const path = `shots/${scene}-${name}-${phone ? 'phone' : 'desktop'}-${colorScheme}.png`;
          await page.screenshot({ path });
        }
      }
    }
  }, { alone: ALONE.includes(scene) });
}
