// Fleets to look at. Each scene returns its gateway.
import { cellsOf, crowd, introduce, sendBadSegment } from './crowd.mjs';
import { eventually, history } from './fleet.mjs';
import { house, sensors } from './house.mjs';
import { post } from './network.mjs';

const DAY = 86_400;

const holds = (gateway, readings) => eventually(async () =>
  (await gateway.sql('SELECT count(*) FROM stream_air'))[0][0] >= readings);

export { house, sensors };

export const empty = (fleet) => fleet.gateway();

const addRule = (gateway, name, condition) => fetch(`${gateway.url}v1/rules/${name}`,
  { method: 'PUT', body: JSON.stringify({ condition, scope: 'fleet' }) });

// Makes a dashboard of panels, each with its kind, title and query.
export async function pinAll(gateway, dashboard, panels) {
  for (const [position, panel] of panels.entries()) {
    await gateway.sql(`INSERT INTO fleet_dashboards(id, dashboard, position, kind, title, query)
      VALUES (?1 || ?2, ?1, ?2, ?3, ?4, ?5)`, dashboard, position, ...panel);
  }
}

// The house, with a dashboard and a rule.
export async function home(fleet) {
  const gateway = await house(fleet);
  await pinAll(gateway, 'Home', [
    ['value', 'Garden', 'stream=climate&field=temperature&tag.room=Garden'],
    ['value', 'Power', 'stream=meter&field=power'], ['value', 'Air', 'stream=air&field=co2'],
    ['value', 'Terrace door', 'stream=door&field=state'],
    ['chart', 'Rooms', 'stream=climate&field=temperature'],
    ['chart', 'Electricity', 'stream=meter&field=energy'], ['chart', 'Doors', 'stream=door&field=state'],
    ['sql', 'Batteries', "SELECT room, battery FROM climate('latest') ORDER BY battery LIMIT 5"]]);
  await addRule(gateway, 'battery', 'climate.battery < 10');
  await eventually(async () => (await gateway.get('v1/status')).attention === 1);
  return gateway;
}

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
  const gateway = await fleet.gateway({ cells: ['north', 'south'], toml: `[[sink]]
    name = "charts"\ntype = "prometheus"\nurl = "http://127.0.0.1:1/api/v1/write"` });
  await eventually(() => gateway.sql(
    'CREATE TABLE sensors(name TEXT PRIMARY KEY, crop TEXT, low REAL, checks INTEGER COUNTER)'));
  await gateway.sql(`INSERT INTO sensors VALUES ('greenhouse-1', 'tomatoes', 12, 4),
    ('greenhouse-2', 'cucumbers', 14.5, 2), ('greenhouse-3', 'basil', NULL, 7)`);
  const first = await fleet.agent('greenhouse-1',
    { cell: 'north', cuttable: true, toml: `${history(8640, 20)}\n[tables]` });
  await fleet.agent('greenhouse-2', { cell: 'north',
    toml: `${history(8640, 20, { seed: 2 })}\n[[input]]\ntype = "csv"\nfile = "soil.csv"` });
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
  await addRule(gateway, 'battery', 'air.battery < 5');
  await post(gateway.port, '/v1/settings',
    { scopes: [`device:${first.id}`], settings: { 'log.level': 'loud' }, force: true });
  await post(gateway.port, '/v1/rollouts', { scope: 'fleet', version: '0.4.0', manifest: 'ab'.repeat(32) });
  await pinAll(gateway, 'Greenhouses', [['chart', 'Temperature', 'stream=air&field=temperature'],
    ['value', 'Humidity', 'stream=air&field=humidity'], ['sql', 'Crops', 'SELECT * FROM sensors']]);
  await eventually(async () => {
    const codes = (await gateway.get('v1/status')).problems.map(({ code }) => code);
    return ['cloned', 'quarantine', 'rule_firing', 'settings_refused', 'input_failing', 'sink_down']
      .every((code) => codes.includes(code));
  });
  return gateway;
}

// Each page has one of these elements once it has loaded its contents.
const SIGNS = {
  overview: '.sensor, .placeholder', sensor: '.legend li, .placeholder',
  explore: '.legend li, .placeholder',
  dashboards: '.legend li, .placeholder', alerts: 'main li, .placeholder', devices: 'td a',
  device: 'dd', 'add-device': '.arrival', rollouts: '.rollout-legend, .copyable, .placeholder',
  sinks: 'dd, .placeholder',
  storage: 'th', events: '.timeline-text', sql: '.names h2', tables: 'th',
};

// Returns the name and the address of each page. Device and sensor are the first by name.
export async function pagesOf(gateway) {
  const [[device] = [gateway.id]] =
    await gateway.sql("SELECT node FROM nodes WHERE name <> 'gateway' ORDER BY name");
  const [[stream, node, tags] = ['', '', '{}']] =
    await gateway.sql("SELECT stream, node, tags FROM latest('*') ORDER BY 1, 2, 3 LIMIT 1");
  const sensor = new URLSearchParams([['stream', stream], ['node', node],
    ...Object.entries(JSON.parse(tags)).map(([key, value]) => [`tag.${key}`, value])]);
  const paths = { overview: '', device: `device?id=${device}`, sensor: `sensor?${sensor}` };
  return Object.keys(SIGNS).map((name) => [name, `${gateway.url}#/${paths[name] ?? name}`]);
}

// Opens a page, and waits until it has loaded its contents.
export async function visit(page, name, url) {
  const before = await page.locator('main > .page').elementHandle();
  await page.goto(url);
  if (name !== 'overview') await before.waitForElementState('hidden');
  await page.locator(SIGNS[name]).first().waitFor();
  await page.locator('main [aria-busy]').first().waitFor({ state: 'detached' });
  if (name !== 'sql') return;
  await page.getByRole('button', { name: 'Run' }).click();
  await page.locator('th').first().waitFor();
}
