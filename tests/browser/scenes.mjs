// Fleets to look at. Each scene returns its gateway.
import { cellsOf, crowd, introduce, sendBadSegment } from './crowd.mjs';
import { eventually, history } from './fleet.mjs';

const DAY = 86_400;

const holds = (gateway, readings) => eventually(async () =>
  (await gateway.sql('SELECT count(*) FROM stream_air'))[0][0] >= readings);

export { house, sensors } from './house.mjs';

export const empty = (fleet) => fleet.gateway();

export async function one(fleet) {
  const gateway = await fleet.gateway();
  await fleet.agent('kitchen', { toml: `${history(300, 1)}\n[[input]]\ntype = "host"` });
  await holds(gateway, 300);
  return gateway;
}

export async function thousand(fleet) {
  const nodes = crowd(1000).map((node, n) =>
    ({ ...node, down: n % 331 === 70, head: n % 53 === 9 && n }));
  const gateway = await fleet.gateway({ cells: cellsOf(nodes) });
  await introduce(gateway, nodes);
  return gateway;
}

export async function trouble(fleet) {
  const gateway = await fleet.gateway({ cells: ['north', 'south'] });
  await eventually(() => gateway.sql(
    'CREATE TABLE sensors(name TEXT PRIMARY KEY, crop TEXT, low REAL, checks INTEGER COUNTER)'));
  await gateway.sql(`INSERT INTO sensors VALUES ('greenhouse-1', 'tomatoes', 12, 4),
    ('greenhouse-2', 'cucumbers', 14.5, 2), ('greenhouse-3', 'basil', NULL, 7)`);
  const first = await fleet.agent('greenhouse-1',
    { cell: 'north', cuttable: true, toml: `${history(8640, 20)}\n[tables]` });
  await fleet.agent('greenhouse-2', { cell: 'north', toml: history(8640, 20, { seed: 2 }) });
  const last = await fleet.agent('greenhouse-3', { cell: 'south',
    toml: history(6000, 20, { seed: 3, ago: DAY / 2 }) + history(1500, 20, { seed: 3 }) });
  await holds(gateway, 24_780);
  await last.stop();

  await eventually(async () => (await first.sql('SELECT * FROM sensors')).length === 3);
  first.link.cut();
  await first.sql("UPDATE sensors SET crop = 'peppers' WHERE name = 'greenhouse-1'");
  await gateway.sql("UPDATE sensors SET crop = 'lettuce' WHERE name = 'greenhouse-1'");
  await first.link.restore();
  await eventually(async () => (await gateway.sql('SELECT * FROM conflicts')).length > 0);

  const [pump] = await introduce(gateway, [{ name: 'pump-house', cell: 'north', cloned: true },
    { name: 'weather-mast', cell: 'south', skew: 95 }, { name: 'pond', cell: 'south', head: 420 }]);
  await sendBadSegment(fleet, pump);
  await eventually(async () => (await gateway.get('v1/status')).attention === 4);
  return gateway;
}

// Returns the address of each page. The device is the first one by name.
export async function pagesOf(gateway) {
  const [[device] = [gateway.id]] =
    await gateway.sql("SELECT node FROM nodes WHERE name <> 'gateway' ORDER BY name");
  return ['', 'readings', `device?id=${device}`, 'sql', 'tables', 'events']
    .map((path) => [path.split('?')[0] || 'home', `${gateway.url}#/${path}`]);
}

// Waits until a page has loaded its contents.
export async function loaded(page, name) {
  const sign = { home: '.sensor, .sensors .placeholder', readings: '.legend li, .placeholder', device: 'dd',
    sql: '.names h2', tables: 'th', events: 'section h2' }[name];
  await page.locator(sign).first().waitFor();
  await page.locator('.value:empty').first().waitFor({ state: 'detached' });
  if (name !== 'sql') return;
  await page.getByRole('button', { name: 'Run' }).click();
  await page.locator('th').first().waitFor();
}
