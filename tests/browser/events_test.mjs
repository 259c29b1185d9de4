// Tests the page Events, and the timeline behind it.
//
// check: long
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { crowd, introduce, sendBadSegment } from './crowd.mjs';
import { eventually } from './fleet.mjs';

async function timeline(gateway, query = 'limit=1000') {
  const { columns, rows } = await gateway.get(`v1/timeline?${query}`);
  return rows.map((row) => Object.fromEntries(columns.map((name, n) => [name, row[n]])));
}

// Waits for an entry, such as "rule set frost", and returns it.
const recorded = (gateway, text) => eventually(async () => (await timeline(gateway))
  .find(({ kind, action, subject }) => `${kind} ${action} ${subject}`.startsWith(text)) ?? false);

// Waits until the page lists the same entries as the API.
const equalsApi = (page, gateway, query) => eventually(async () => assert.deepEqual(
  await page.locator('[data-cursor]').evaluateAll((all) => all.map((each) => each.dataset.cursor)),
  (await timeline(gateway, query)).map(({ cursor }) => cursor)));

async function send(gateway, method, path, body) {
  const answer = await fetch(gateway.url + path, { method, body: JSON.stringify(body) });
  assert(answer.ok, await answer.clone().text());
  return answer.json();
}

scenario('the page says which outages a large fleet may hide', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const answer = await gateway.get('v1/timeline');
  assert.equal(answer.poll_interval_seconds, 1);
  const page = await browser.open(`${gateway.url}#/events`);
  await page.route(/v1\/timeline/, (route) =>
    route.fulfill({ contentType: 'application/json',
      body: JSON.stringify({ ...answer, poll_interval_seconds: 41 }) }));
  await shows(page, '.timeline-coarse', /below 82 s/);
}, { alone: true });

scenario('the timeline tells each story once, across restarts', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const page = await browser.open(`${gateway.url}#/events`);
  const pond = await fleet.agent('pond', { toml: '[[input]]\ntype = "csv"\nfile = "missing.csv"' });
  const dunlin = (...args) => fleet.dunlin(...args, '--data-dir', 'gateway');
  await recorded(gateway, 'device appeared');
  dunlin('rule', 'add', 'flood', 'water.level > 9');
  dunlin('rule', 'add', 'flood', 'water.level > 5');
  dunlin('setting', 'set', 'pond', 'log.level=loud', '--force');
  await send(gateway, 'POST', 'v1/commands', { scopes: ['fleet'], name: 'no-such-program' });
  await pond.say('water,basin=left level=6');
  await recorded(gateway, 'alert fired flood');
  await send(gateway, 'POST', 'v1/silences', { rule: 'flood', seconds: 7200, reason: 'rain' });
  await send(gateway, 'POST', 'v1/silences/end', { rule: 'flood' });
  await recorded(gateway, 'setting refused');
  await recorded(gateway, 'command failed');
  await recorded(gateway, 'problem began input_failing');
  const { advice } = (await gateway.get('v1/status')).problems
    .find(({ code }) => code === 'input_failing');
  assert.match(advice, /`dunlin command run pond diagnose`/);
  assert.match(dunlin('command', 'run', 'pond', 'diagnose'), /# problems\n.*missing.csv/);

  await gateway.stop();
  await gateway.start();
  await pond.say('water,basin=left level=1');
  await recorded(gateway, 'alert ended flood');
  assert.equal((await timeline(gateway, 'text=input_failing')).length, 1);
  dunlin('setting', 'set', 'pond', 'log.level=');
  dunlin('rule', 'remove', 'flood');
  await pond.stop();
  await recorded(gateway, 'device offline');
  await pond.start();
  await recorded(gateway, 'device online');

  const all = (await timeline(gateway)).reverse();
  const story = (...kinds) => all.filter(({ kind }) => kinds.includes(kind))
    .map(({ action, detail }) => `${action} ${detail}`.trim());
  assert.deepEqual(story('rule'), ['set water.level > 9', 'set water.level > 5', 'removed']);
  assert.deepEqual(story('silence'), ['silenced for 2 hours: rain', 'ended']);
  assert.deepEqual(story('device'),
    ['appeared default', 'offline Dunlin was stopped, or the machine was shut down.', 'online']);
  assert.match(story('alert').join('\n'), /^fired .*\(left\).* 6.*\nended .*$/);
  assert.match(story('setting').join('\n'), /^set loud\nrefused .*\nremoved$/);
  assert.equal(story('program').length, 2);
  for (const entry of all.filter(({ kind }) => kind === 'rule')) {
    assert.match(entry.requested_by, /@/);
  }

  await equalsApi(page, gateway);
  await shows(page, '.timeline-text', /@\S+ set log.level to loud for pond/);
  await isAccessible(page);
  await page.getByLabel('Device', { exact: true }).fill('pond');
  await page.getByLabel('Kind').selectOption('Settings');
  await shows(page, '.timeline-text a', ['pond', 'pond', 'pond']);
  await page.getByLabel('Search').fill('REFUSED');
  await page.reload();
  await shows(page, '.timeline-text a', ['pond']);
  await page.locator('.timeline-text a').click();
  await eventually(() => page.url().endsWith(`#/device?id=${pond.id}&tab=settings`));
});

scenario('a crowd folds, and an outage of the broker is one event', async (fleet, browser) => {
  const gateway = await fleet.gateway({ cells: ['valley-1'] });
  const [broken, spare] = await introduce(gateway, crowd(150));
  await eventually(async () => (await timeline(gateway, 'kind=device&limit=999')).length === 150);
  // It is about noon in this zone, so midnight does not split the run of events.
  const behind = new Date().getUTCHours() - 12;
  const page = await browser.open(`${gateway.url}#/events?kind=devices`,
    { phone: true, dark: true, timezoneId: `Etc/GMT${behind < 0 ? '' : '+'}${behind}` });
  await shows(page, 'summary', /At least 100 devices appeared/);
  await page.locator('summary').click();
  await click(page, 'Show older');
  await shows(page, 'details[open] summary', /^[\d:]+150 devices appeared/);
  await equalsApi(page, gateway, 'kind=device&limit=999');
  const first = await timeline(gateway, 'kind=device&limit=70');
  const rest = await timeline(gateway, `kind=device&before=${first.at(-1).cursor}`);
  assert.equal(new Set([...first, ...rest].map(({ node }) => node)).size, 150);

  gateway.dunlin('sql', `INSERT INTO fleet_replacements(old_node, new_node, name)
    VALUES('${broken.id}', '${spare.id}', 'mast')`);
  const { id } = await send(gateway, 'POST', 'v1/rollouts',
    { scope: 'cell:valley-1', manifest: '0'.repeat(64), version: '1.2.3' });
  await send(gateway, 'POST', 'v1/rollouts/pause', { id });
  await send(gateway, 'POST', 'v1/rollouts/stop', { id });
  await recorded(gateway, 'replacement made');
  gateway.dunlin('sql', 'DELETE FROM fleet_replacements');
  assert.match((await recorded(gateway, 'replacement undone')).requested_by, /@/);
  await page.getByLabel('Kind').selectOption('Rollouts');
  await shows(page, '.timeline-text > :first-child', ['anonymous stopped a rollout',
    'anonymous paused a rollout', 'anonymous started a rollout to the cell valley-1']);

  fleet.broker.kill('SIGKILL');
  await once(fleet.broker, 'exit');
  await recorded(gateway, 'problem began broker_not_connected');
  fleet.launch('broker', 'mosquitto', ['-c', 'open.conf']);
  await recorded(gateway, 'problem ended broker_not_connected');
  assert.equal((await timeline(gateway, 'kind=device&limit=999')).length, 150);
});

scenario('one machine undoes a correction, and lists an alert', async (fleet, browser) => {
  const machine = await fleet.gateway({ name: 'home' });
  await machine.write(['air temperature=21', 'air,room=hall temperature=850']);
  await send(machine, 'POST', 'v1/corrections',
    { action: 'delete', streams: ['air'], where: 'temperature > 100', reason: '<b>spike' });
  const page = await browser.open(`${machine.url}#/events`);
  await page.getByRole('button', { name: /^Undo: deleted the readings of air.*<b>spike/ }).click();
  await shows(page, 'dialog p', /affected 1 reading /);
  await click(page, 'Undo the correction');
  await shows(page, '.timeline-text', /anonymous undid a correction/);
  await shows(page, '.timeline button', []);
  assert.equal((await machine.sql('SELECT * FROM air')).length, 2);

  // The new rule finds this stored value, although the stream also has a series with tags.
  await machine.write(['air temperature=-1']);
  await send(machine, 'PUT', 'v1/rules/frost',
    { condition: 'air.temperature < 0', scope: 'fleet' });
  await recorded(machine, 'alert fired frost');
  await machine.write(['air temperature=1']);
  await shows(page, '.timeline-text', /An alert of the rule frost ended on home/);
  assert.equal((await timeline(machine, 'kind=alert')).length, 2);
  assert.doesNotMatch(await page.locator('main').textContent(), /cell|gateway|broker/i);
}, { alone: true });

scenario('a double click changes things once, and Events has plain words', async (fleet, browser) => {
  const home = await fleet.gateway({ name: 'home' });
  const start = Date.now() - 600_000;
  await home.write([20, 20.5, 850, 21, 20].map((value, n) =>
    `air,room=hall temperature=${value},open=true ${start + n * 60_000}`));
  await home.write([1.1, 2.2, 10.400000000000002, 10.5].map((value, n) => `water total=${value} ${start + n * 60_000}`));
  const page = await browser.signedIn(home, { path: '#/dashboards', timezoneId: 'Europe/Berlin' });
  const twice = (name) => page.getByRole('button', { name, exact: true }).dblclick();
  const panels = async () => (await home.sql('SELECT id FROM fleet_dashboards ORDER BY 1')).flat();
  for (const id of ['One', 'Two']) {
    await home.sql(`INSERT INTO fleet_dashboards(id, dashboard, position, kind, title, query)
      VALUES (?1, 'Home', 1, 'sql', ?1, 'SELECT 1')`, id);
  }
  await click(page, 'Arrange');
  // The second click comes while the first one works, or when another button has taken its place.
  await twice('Remove One');
  await shows(page, '#notice span', /is removed/);
  await twice('Undo');
  await shows(page, '#notice span', ['The change is undone.']);
  const { x, y } = await page.getByRole('button', { name: 'Remove One' }).boundingBox();
  await page.mouse.click(x + 9, y + 9);
  await page.getByRole('button', { name: 'Remove One' }).waitFor({ state: 'detached' });
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await page.getByRole('button', { name: 'Undo' }).evaluate((undo) => [undo.click(), undo.click()]);
  await eventually(async () => assert.deepEqual(await panels(), ['One', 'Two']));
  await shows(page, '#notice span', ['The change is undone.']);

  const describe = (body) => send(home, 'POST', 'v1/metadata', body);
  const hall = { stream: 'air', device: 'home', tags: { room: 'hall' } };
  await describe({ ...hall, field: '', label: 'Climate' });
  await describe({ ...hall, field: 'open', states: { true: 'Open', false: 'Shut' }, position: 0 });
  await describe({ stream: 'water', field: 'total', kind: 'counter' });
  await send(home, 'POST', 'v1/exchanges',
    { stream: 'water', field: 'total', from: start * 1000, to: Date.now() * 1000 });
  await send(home, 'PUT', 'v1/rules/odd', { scope: 'fleet', condition: 'SELECT 1 AS value WHERE 0' });
  await page.goto(`${home.url}#/explore?stream=air&field=temperature&node=${home.id}&tag.room=hall`);
  await click(page, 'Delete values');
  await click(page, 'Preview the deletion');
  await click(page, 'Delete 1 value');

  // Somebody else undoes the deletion first.
  const other = await browser.signedIn(home, { name: 'ada', path: '#/events', timezoneId: 'Europe/Berlin' });
  await other.getByRole('button', { name: /^Undo: / }).click();
  await shows(other, 'dialog p', /^deleted temperature of Climate on home from [\d: -]+ until /);
  await click(other, 'Undo the correction');
  await shows(other, '.timeline-text', /ada undid a correction/);
  await click(page, 'Undo');
  await shows(page, '#notice span', ['The change is undone.']);

  for (const line of [/described Climate/, /described open of Climatestates .*true = Open.*; shown first/,
    /marked the step of total of water at [\d: -]+ as the exchange of a meter/, /the rule odda query/,
    /where temperature is at least [\d.]+/]) await shows(other, '.timeline-text', line);
  assert.doesNotMatch((await other.locator('.timeline-text').allTextContents()).join('\n'),
    /SELECT|NULL|fleet_|@exchange|[{}]|[\da-f]{8}|T\d\d:/);
  await isAccessible(other);
  await other.screenshot({ path: 'shots/events-words.png' });
}, { alone: true });

scenario('Events releases and discards a segment of a hostile node', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const page = await browser.open(`${gateway.url}#/events`);
  const name = '<img src=//example.org/>';
  const [node] = await introduce(gateway, [{ name, cloned: true }]);
  await sendBadSegment(fleet, node);
  await shows(page, 'td a', [name, name]);
  await isAccessible(page);
  await click(page, 'Release segment 1');
  await click(page, 'Release');
  await shows(page, '[data-label=Times]', ['2']);
  await click(page, 'Discard segment 1');
  await click(page, 'Discard');
  await shows(page, '.stacked h2', ['Clones 1']);
  assert.deepEqual(await gateway.sql('SELECT * FROM quarantine'), []);
});

scenario('Events shows a fork that arrives in a file', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const page = await browser.open(`${gateway.url}#/events`);
  const pond = await fleet.agent('pond', { cuttable: true });
  const holds = (node, readings) => eventually(async () =>
    (await node.sql('SELECT * FROM stream_water')).length === readings);
  await pond.say('water level=1');
  await holds(gateway, 1);
  pond.link.cut();
  await pond.stop();
  fleet.run('cp', '-a', 'pond', 'backup');
  for (const level of [2, 3]) {  // the device continues the same log twice
    fleet.run('rm', '-r', 'pond');
    fleet.run('cp', '-a', 'backup', 'pond');
    await pond.start();
    await pond.say(`water level=${level}`);
    await holds(pond, 2);
    await pond.stop();
    fleet.dunlin('node', 'export', `stick-${level}`, '--data-dir', 'pond');
  }
  fleet.dunlin('node', 'import', 'stick-2', '--data-dir', 'gateway');
  try {
    fleet.dunlin('node', 'import', 'stick-3', '--data-dir', 'gateway');
  } catch {}  // the command fails if this branch loses, which depends on its hash
  // Track 0 forks too, because each run writes its own Lineage there.
  await shows(page, '[aria-label=Forks] td',
    /^pond\n([\da-f]{16})\/0\n3\n.*\n.*\npond\n\1\/1\n2\n/);
});
