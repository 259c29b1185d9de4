// The pages Alerts, Rollouts and Sinks, and the rule editor.
//
// check: long
import assert from 'node:assert/strict';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';

const HOUR = 3_600_000;
// Nothing listens there, so deliveries fail.
const CHANNEL = '[[channel]]\nname = "ops"\ntype = "webhook"\nurl = "http://127.0.0.1:1/"';

async function rowsOf(node, path) {
  const { columns, rows } = await node.get(path);
  return rows.map((row) => Object.fromEntries(columns.map((name, index) => [name, row[index]])));
}

const putRule = (gateway, name, rule) => eventually(async () => (await fetch(
  `${gateway.url}v1/rules/${name}`,
  { method: 'PUT', body: JSON.stringify({ scope: 'fleet', ...rule }) })).ok);
const control = (page, label) => page.locator('dialog .field')
  .filter({ has: page.getByText(label, { exact: true }) })
  .locator('input, select, textarea').first();
const condition = (page) => control(page, 'Condition').inputValue();

async function confirm(page, name) {
  await click(page.locator('dialog'), name);
  await page.locator('dialog').waitFor({ state: 'detached' });
}

scenario('a user makes a rule, silences its alert and deletes it', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home', toml: CHANNEL });
  const start = Date.now() - 10 * HOUR, unit = `it's <b>, left`;
  const values = [-20, -10, -20, -12, -11, -20, -9];
  await gateway.write(values.flatMap((value, n) => [
    `deep.freezer,unit=${unit.replace(/[ ,]/g, '\\$&')} t=${value} ${start + n * HOUR}`,
    `deep.freezer,unit=right t=-20 ${start + n * HOUR}`]));
  const page = await browser.open(`${gateway.url}#/alerts`);
  await shows(page, '.placeholder strong', ['There are no rules yet']);

  await click(page, 'New rule');
  await control(page, 'Test').selectOption('missing');
  await eventually(async () => assert.equal(await condition(page), 'deep.freezer.t missing for 3h'));
  await control(page, 'Test').selectOption('>');
  await control(page, 'Limit').fill('-15');
  await control(page, 'Only unit').fill(unit);
  await page.locator('datalist option[value=right]').waitFor({ state: 'attached' });
  assert.equal(await condition(page), `deep.freezer.t{unit="${unit}"} > -15`);
  const episodes = values.filter((value, n) => value > -15 && values[n - 1] <= -15).length;
  await shows(page, '.rule-preview strong',
    [`It would have fired ${episodes} times in the past 30 days.`]);
  await isAccessible(page);
  await control(page, 'Condition').fill('deep.freezer.t > -15 four 1h');
  await shows(page, '.rule-preview .error', /^Cannot understand "four 1h"/);
  assert(await control(page, 'Limit').isDisabled());
  await control(page, 'Condition').fill('deep.freezer.t >= -14');
  assert.equal(await control(page, 'Limit').inputValue(), '-14');
  await page.reload();
  await click(page, 'New rule');
  assert.equal(await condition(page), 'deep.freezer.t >= -14');
  await confirm(page, 'Save rule');
  assert.deepEqual(await gateway.sql('SELECT name, condition, scope, notify FROM fleet_rules'),
    [['t-high', 'deep.freezer.t >= -14', 'fleet', 'ops']]);

  await shows(page, '.alert-group li a', /it's <b>, left.* −9/);
  const address = await page.locator('.alert-group li a').getAttribute('href');
  const chart = new URLSearchParams(address.split('?')[1]);
  assert.deepEqual(['stream', 'node', 'tag.unit'].map((key) => chart.get(key)),
    ['deep.freezer', gateway.id, unit]);
  assert(Number(chart.get('span')) > 4 * HOUR);

  await click(page, 'Acknowledge');
  await confirm(page, 'Acknowledge 1 alert');
  await shows(page, '.alert-group li', /Acknowledged by anonymous/);
  await click(page, 'Silence');
  await control(page, 'Reason (optional)').fill('defrosting');
  await confirm(page, 'Start the silence');
  await shows(page, '.alert-group li', /Silenced by anonymous until/);
  await shows(page, '[aria-label=Silences] li', /^Silence of the rule t-high.*defrosting.*\nAck/);
  await isAccessible(page);
  await click(page.locator('[aria-label=Silences] li').first(), 'End');
  await shows(page, 'dialog p', /also ends 1 other/);
  await confirm(page, 'End the silence');
  await shows(page, '[aria-label=Silences] li', []);
  assert.equal((await rowsOf(gateway, 'v1/alerts'))[0].silenced_by, null);

  await putRule(gateway, 'lost', { condition: 'door.open == true', notify: 'pager' });
  await shows(page, '.alert-problem', /there is no channel called pager/);
  await gateway.write([`deep.freezer,unit=${unit.replace(/[ ,]/g, '\\$&')} t=-21`]);
  await shows(page, '[aria-label=Ended] li', /^it's.*t-high.*lasted 4 hours/);
  assert.doesNotMatch(await page.locator('main').innerText(), /gateway|cell|broker/i);
  await click(page.locator('[aria-label=Rules] li', { hasText: 't-high' }), 'Delete');
  await confirm(page, 'Delete rule');
  await shows(page, '[aria-label=Rules] a', ['lost']);
  await click(page, 'Undo');
  await shows(page, '[aria-label=Rules] a', ['lost', 't-high']);
}, { alone: true });

scenario('a list of many alerts is short, and an edit keeps the output', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write(Array.from({ length: 1200 }, (_, n) => `air,room=r${n} t=${n}`));
  const pond = await fleet.agent('pond');
  await pond.say('water level=3');
  await putRule(gateway, 'hot', { condition: 'air.t >= 100' });
  await putRule(gateway, 'dry',
    { condition: '*.level < 5 until > 6', notify: 'gone', switch: 'pump' });
  const page = await browser.open(`${gateway.url}#/alerts`, { phone: true });
  await shows(page, '[aria-label="Firing now"] h2', ['Firing now 1,101']);
  assert.equal(await page.locator('.alert-group li').count(), 6);
  await isAccessible(page);
  await click(page, 'Acknowledge all');
  await confirm(page, 'Acknowledge 1,100 alerts');
  await page.getByRole('searchbox').fill('r1199');
  await shows(page, '.alert-group li a', /^gateway \(r1199\)[^\n]*$/);

  await page.goto(`${gateway.url}#/alerts?rule=dry`);
  await shows(page, '.alert-group li a', ['pond (water): level is at 3, below 5.']);
  await click(page, 'Acknowledge');
  await confirm(page, 'Acknowledge 1 alert');
  await shows(page, '.alert-group li', /Acknowledged by/);
  await click(page, 'Edit');
  await control(page, 'Applies to').selectOption({ label: 'pond' });
  await confirm(page, 'Save rule');
  assert.deepEqual(
    await gateway.sql("SELECT condition, scope, notify, switch FROM fleet_rules WHERE name='dry'"),
    [['*.level < 5 until > 6', `device:${pond.id}`, 'gone', 'pump']]);
  await click(page, 'New rule');
  await control(page, 'Name').fill('hot');
  for (const [limit, error] of [['1,840', /can mean 1840 or 1\.84/], ['2,5', /Another rule has this name/]]) {
    await control(page, 'Limit').fill(limit);
    await page.keyboard.press('Enter');
    await shows(page, 'dialog [role=alert]', error);
    assert((await page.locator('dialog [role=alert]').boundingBox()).y < page.viewportSize().height);
  }
  await control(page, 'Name').fill('too hot');
  assert.equal(await control(page, 'Name').inputValue(), 'too-hot');

  const viewer = await browser.signedIn(gateway, { role: 'viewer', path: '#/alerts?rule=dry' });
  await shows(viewer, '.alert-group li a', ['pond (water): level is at 3, below 5.']);
  await shows(viewer, 'main button', []);
});

// These agents run from no archive, so each fails as soon as it gets the update.
scenario('a paused rollout reaches no device until it is resumed', async (fleet, browser) => {
  // The agents claim to take updates, but have no updater. So each update fails.
  process.env.DUNLIN_TARGET = 'archive/test';
  const gateway = await fleet.gateway();
  const [, late, away] =
    await Promise.all(['early', 'late', 'away'].map((name) => fleet.agent(name)));
  const connected = (amount) =>
    eventually(async () => (await gateway.get('v1/status')).reporting === amount);
  await connected(3);
  await Promise.all([late.stop(), away.stop()]);
  await connected(1);
  const page = await browser.open(`${gateway.url}#/rollouts`);
  await shows(page, '.copyable code', /^sudo dunlin rollout start/);
  const { id } = await post(gateway.port, '/v1/rollouts', { scope: 'fleet', version: '9.0',
    manifest: 'ab'.repeat(32), first_percent: 100, failures_percent: 100 });
  const counts = (failed) => shows(page, '.rollout-legend li',
    ['0 updated', `${failed} failed`, '0 in progress', `${3 - failed} waiting`]);
  await counts(1);
  await shows(page, '.rollout-failures li', /cannot update itself.*1 deviceearly$/);
  await isAccessible(page);

  await click(page, 'Pause');
  await shows(page, 'dialog li', ['2 devices will not begin until you resume.']);
  await confirm(page, 'Pause the rollout');
  await shows(page, '.rollout-summary', /Paused by anonymous/);
  await late.start();
  await connected(2);
  // The command arrives in the same message as an update would.
  fleet.dunlin('command', 'run', 'late', 'flush', '--data-dir', 'gateway');
  assert.deepEqual((await rowsOf(gateway, `v1/rollouts?id=${id}`)).map((row) => row.why).slice(1),
    ['the rollout is paused', 'the rollout is paused']);
  await click(page, 'Resume');
  await confirm(page, 'Resume the rollout');
  await counts(2);

  assert.match(fleet.dunlin('rollout', 'pause', id, '--data-dir', 'gateway'), /away.*is paused/);
  await click(page, 'Stop');
  await shows(page, 'dialog li', ['1 device will not get this version.']);
  await confirm(page, 'Stop the rollout');
  await shows(page, '.rollout-summary .badge', ['Stopped']);
  assert.throws(() => fleet.dunlin('rollout', 'resume', id, '--data-dir', 'gateway'), /for good/);
  assert.deepEqual(await gateway.sql('SELECT stopped, requested_by FROM fleet_rollouts'),
    [['stopped by anonymous', 'anonymous']]);
});

scenario('sinks show their errors, and a check counts the readings', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home', toml: `
    [[sink]]
    name = "archive"
    type = "files"
    interval = "100ms"
    [[sink]]
    name = "charts"
    type = "prometheus"
    url = "http://127.0.0.1:1/api/v1/write"` });
  const page = await browser.open(`${gateway.url}#/sinks`);
  const archive = page.getByRole('region', { name: 'archive', exact: true });
  await shows(archive, '.badge', ['Up']);
  await shows(page, '[aria-label=charts] .badge', ['Down']);
  await gateway.write(['air,room=a t=1', 'air,room=b t=2', 'air,room=c t=3']);
  await eventually(async () =>
    (await rowsOf(gateway, 'v1/sinks/check?name=archive'))[0].delivered === 3);
  await archive.getByLabel('Readings to check').selectOption({ label: 'The last hour' });
  await click(archive, 'Check');
  await shows(archive, '[role=status] p',
    /^The sink has delivered 3 readings\. This output cannot/);
  await eventually(async () => {
    const [, { problem, waiting_entries: waiting }] = await rowsOf(gateway, 'v1/sinks');
    const text = await page.getByRole('region', { name: 'charts' }).textContent();
    return waiting > 0 && text.includes(problem.slice(1)) &&
      text.includes(`Waiting${waiting} entr`);
  });
  assert.doesNotMatch(await page.locator('main').innerText(), /gateway|cell|broker/i);
  await isAccessible(page);
}, { alone: true });
