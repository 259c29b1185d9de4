// Writes pictures of the console to the folder shots. Arguments name the scenes; the default is all.
import { withFleet } from './browser.mjs';
import * as scenes from './scenes.mjs';

const chosen = process.argv.slice(2);
for (const scene of chosen.length ? chosen : ['empty', 'one', 'thousand', 'trouble']) {
  await withFleet(async (fleet, browser) => {
    const gateway = await scenes[scene](fleet);
    for (const phone of [false, true]) {
      const page = await browser.open(gateway.url, { phone });
      for (const [name, url] of await scenes.pagesOf(gateway)) {
        await page.goto(url);
        await scenes.loaded(page, name);
        for (const colorScheme of ['dark', 'light']) {
          await page.emulateMedia({ colorScheme });
          const path = `shots/${scene}-${name}-${phone ? 'phone' : 'desktop'}-${colorScheme}.png`;
          await page.screenshot({ path, fullPage: true });
        }
      }
    }
  });
}
