// Tests dashboards, and that an edit survives the end of a session.
//
// check: long
import assert from 'node:assert/strict';
import { click, isAccessible, scenario, shows, signIn } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';

const TITLES = '.dashboard h2 a';
const addPanel = (gateway, id, kind, query) => gateway.sql(`INSERT INTO fleet_dashboards
  (id, dashboard, position, kind, title, query) VALUES (?1, 'Plant', 9, ?2, ?1, ?3)`, id, kind, query);

scenario('every gateway shows the pinned panels in the chosen order', async (fleet, browser) => {
  const [near, far] = [await fleet.gateway(), await fleet.gateway({ name: 'far' })];
  await near.write([`tank,side=left level=3 ${Date.now() - 9000}`, `tank,side=right level=5 ${Date.now()}`]);
  const page = await browser.open(`${near.url}#/sql?q=SELECT sum(level) AS total FROM tank`);
  await click(page, 'Run');
  await click(page, 'Pin');
  await page.getByLabel('Dashboard', { exact: true }).fill('Plant');
  await page.getByLabel('Title').fill('Total');
  await page.keyboard.press('Enter');
  await page.getByRole('link', { name: 'Plant' }).click();
  await addPanel(near, 'Levels', 'chart', 'stream=tank&field=level');
  await addPanel(near, 'Right', 'value', 'stream=tank&field=level&tag.side=right');

  const other = await browser.open(`${far.url}#/dashboards`, { phone: true, dark: true });
  await shows(other, TITLES, ['Total', 'Levels', 'Right']);
  await shows(other, '.dashboard td, .legend b, .pinned-values b', ['8', '3', '5', '5']);
  await near.write([`tank,side=right level=6 ${Date.now()}`]);
  await shows(other, '.pinned-values b', ['6']);
  await isAccessible(other);

  await click(page, 'Arrange');
  await page.getByLabel('Move Right earlier').press('Enter');
  await shows(page, TITLES, ['Total', 'Right', 'Levels']);
  await page.keyboard.press('Enter');
  await shows(other, TITLES, ['Right', 'Total', 'Levels']);
  await isAccessible(page);
  await click(page, 'Remove Total');
  await shows(other, TITLES, ['Right', 'Levels']);
  await click(page, 'Undo');
  await shows(other, TITLES, ['Right', 'Total', 'Levels']);

  await click(page, 'Wall screen');
  await page.reload();
  await shows(page, '.legend b', /3/);
  assert(await page.locator('#pages').isHidden());
  assert(await page.evaluate('document.documentElement.scrollHeight <= innerHeight'));
  await page.keyboard.press('Escape');
  await click(page, 'Arrange');
  await click(page, 'Rename or delete');
  await page.getByLabel('Name', { exact: true }).fill('Works');
  await click(page, 'Save');
  await shows(other, 'h1', ['Works']);

  // Each device keeps its own unit.
  for (const [{ port }, warmth, value] of [[near, 'Cel', 20], [far, '°F', 68]]) {
    await post(port, '/v1/readings', { stream: 'air', columns: ['time', 'warmth'], precision: 'ms',
      units: { warmth }, rows: [[Date.now(), value]] });
  }
  await eventually(async () => (await far.sql('SELECT count(*) FROM air'))[0][0] === 2);
  for (const kind of ['chart', 'value']) await addPanel(far, kind, kind, 'stream=air&field=warmth');
  await other.getByRole('link', { name: 'Plant' }).click();
  await shows(other, '.chart-axes button, .dashboard b', ['°C', '°F', '20 °C', '68 °F', '20 °C']);
});

scenario('a panel follows renames, and the preview names the SQL that cannot', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write([`tank,side=left level=3 ${Date.now()}`, `tank,side=right level=4 ${Date.now()}`]);
  await eventually(() => addPanel(gateway, 'left', 'value', 'stream=tank&field=level&tag.side=left'));
  await addPanel(gateway, 'count', 'sql', "SELECT count(*) FROM tank WHERE side = 'left'");
  const page = await browser.open(`${gateway.url}#/dashboards`);
  await shows(page, '.dashboard td', ['1']);
  const preview = await post(gateway.port, '/v1/corrections', { action: 'rename_tag', streams: ['tank'],
    tags: { side: ['left'] }, set: { side: "'port'" } });
  assert.match(preview.warning, /will break until you change them: the panel "count"\.$/);
  gateway.dunlin('stream', 'rename', 'tank', '--field', 'level', 'depth', '--yes');
  gateway.dunlin('stream', 'rename', 'tank', 'cistern', '--yes');
  await gateway.write([`tank,side=left level=5 ${Date.now()}`]);
  await shows(page, '.dashboard b', ['5']);
}, { alone: true });

scenario('a panel never writes with the rights of its viewer', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write([`tank level=3 ${Date.now()}`]);
  await eventually(() => gateway.sql("INSERT INTO kv VALUES ('a', 1)"));
  await addPanel(gateway, 'rows', 'sql', 'DELETE FROM kv RETURNING key');
  await addPanel(gateway, 'readings', 'sql-chart', '/* SELECT */ DELETE FROM tank');
  const page = await browser.open(`${gateway.url}#/dashboards`);
  await shows(page, '.pinned .error', Array(2).fill('only a statement that reads may run here'));
  assert.deepEqual(await gateway.sql('SELECT (SELECT count(*) FROM kv), count(*) FROM tank'), [[1, 1]]);
}, { alone: true });

scenario('an edit survives the end of a session, and a reload', async (fleet, browser) => {
  const gateway = await fleet.gateway({ locked: true });
  const page = await browser.signedIn(gateway);
  await page.getByRole('link', { name: 'Tables' }).click();
  await click(page, 'Add row');
  await page.getByLabel('key', { exact: true }).fill('motto');
  await page.reload();
  await click(page, 'Add row');
  await page.getByLabel('value', { exact: true }).fill('calm');
  gateway.dunlin('user', 'set', 'owner', '--password-file', 'password');
  await shows(page, '.sign-in p', /session has ended/);
  await signIn(page, 'owner');
  await click(page, 'Save');
  await shows(page, 'td:not(:has(button))', ['motto', 'calm']);
}, { alone: true });
