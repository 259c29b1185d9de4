// Charts the sample of docs/guides/analysis.md, and writes that page's picture to shots/explore.png.
import fs from 'node:fs';
import { click, shows, withFleet } from './browser.mjs';

await withFleet(async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'raspberrypi' });
  const guide = fs.readFileSync('../../docs/guides/analysis.md', 'utf8');
  const sample = gateway.dunlin('sql', '--format', 'csv', /<<'SQL'\n(.*?)\nSQL/s.exec(guide)[1]);
  fs.writeFileSync(`${fleet.folder}/air.csv`, `${sample}\n`);
  gateway.dunlin('reading', 'import', 'air.csv', '--tag', 'room', '--yes');
  const page = await browser.open(`${gateway.url}#/explore?stream=air`);
  await page.setViewportSize({ width: 1100, height: 640 });
  await click(page, 'Week');
  await page.reload();  // so the legend below belongs to the week
  await shows(page, '.legend li', /kitchen/);
  await page.screenshot({ path: 'shots/explore.png' });
}, { alone: true });
