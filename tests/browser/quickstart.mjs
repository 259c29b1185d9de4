// Runs ./quickstart, follows its link, and writes pictures of its console to the folder shots.
// shots/overview.png is the README's picture. It needs Debian's fonts-inter.
import { once } from 'node:events';
import path from 'node:path';
import { shows, withFleet } from './browser.mjs';
import { eventually } from './fleet.mjs';

// In this zone it is afternoon, so the sun shines on the made-up farm.
const east = (38 - new Date().getUTCHours() + 11) % 24 - 11;
const timezoneId = process.env.TZ = `Etc/GMT${east > 0 ? '-' : '+'}${Math.abs(east)}`;
const SCREENS = { desktop: { width: 1440, height: 900 }, phone: { width: 390, height: 844 } };

await withFleet(async (fleet, browser) => {
  const quickstart =
    fleet.launch('quickstart', path.resolve('../../quickstart'), ['--no-install', '--keep-running']);
  const ended = once(quickstart, 'exit');
  const says = (pattern) => eventually(() => pattern.exec(fleet.read('quickstart.log'))[0], 600);
  const link = await says(/http:\S+#token=\S+/), pages = {};
  for (const [screen, viewport] of Object.entries(SCREENS)) {
    pages[screen] = await browser.engine.newPage({ viewport, timezoneId });
    await pages[screen].goto(link);
    await shows(pages[screen], '#session b', ['farmer']);
  }

  async function save(moment, ...names) {
    for (const name of names) {
      await Promise.all(Object.entries(pages).map(async ([screen, page]) => {
        await page.getByRole('link', { name, exact: true }).first().dispatchEvent('click');
        await page.waitForTimeout(2000);  // sparklines and counts follow the first contents
        await page.screenshot(
          { path: `shots/quickstart-${moment}-${name}-${screen}.png`, fullPage: true });
      }));
    }
  }

  await says(/metrics show it/);
  await save('offline', 'Overview', 'Devices', 'van');
  await says(/newest reading/);
  await save('returning', 'Dashboards');
  await says(/Every reading arrived/);
  await save('end', 'Dashboards', 'Alerts', 'Devices', 'van', 'Speed', 'Overview');
  await shows(pages.desktop, 'h1', ['5 devices report; all is well']);
  const clip = { x: 0, y: 0, width: 1440, height: 596 };
  await pages.desktop.screenshot({ path: 'shots/overview.png', clip });
  quickstart.kill();
  await ended;
}, { alone: true });
