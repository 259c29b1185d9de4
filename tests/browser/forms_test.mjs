// A form saves what it shows, and undoes nobody's edit.
//
// check: long
import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import test from 'node:test';
import { click, isAccessible, shows, withFleet } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { readBody } from './network.mjs';

const control = (page, label) => page.locator('dialog .field')
  .filter({ has: page.getByText(label, { exact: true }) })
  .locator('input, select, textarea').first();
const top = (page) => page.locator('dialog').last();
const asks = (page, question) => shows(page, 'dialog + dialog h2', [question]);

async function confirm(page, name) {
  await click(top(page), name);
  await shows(page, 'dialog', []);
}

// The second person asks through the gateway's socket, and sends no precondition.
async function other(gateway, method, path, body) {
  const [response] = await once(http.request({ method, path: `/v1/${path}`,
    socketPath: `${gateway.fleet.folder}/${gateway.name}/dunlin.sock` }).end(JSON.stringify(body)), 'response');
  const text = await readBody(response);
  assert(response.statusCode < 300, text);
  return text && JSON.parse(text);
}

const conditionOf = async (gateway, name) =>
  (await gateway.sql('SELECT condition FROM fleet_rules WHERE name = ?', name))[0]?.[0];

async function newRule(page, name, limit) {
  await click(page, 'New rule');
  await control(page, 'Stream').selectOption('air');
  await control(page, 'Name').fill(name);
  await control(page, 'Limit').fill(limit);
}

const CASES = {
  async "typed hours and days get the browser's zone"({ page, gateway }) {
    const QUERY = "every 5m SELECT t FROM air('1d') WHERE t > 99";
    for (const [name, typed, saved] of [
      ['day', 'air.t > 99 between 08:00 and 17:00', 'air.t > 99 between 08:00 and 17:00 in Europe/Berlin'],
      ['work', 'air.t * 2 > 99 on Mon-Fri', '= air.t * 2 > 99 on Mon-Fri in Europe/Berlin'],
      ['daily', QUERY, QUERY.replace("'1d'", "'1d', 'Europe/Berlin'")],
    ]) {
      await newRule(page, name, '30');
      const preview = page.waitForResponse((each) => new URL(each.url()).searchParams.get('condition') === typed);
      await control(page, 'Condition').fill(typed);
      assert.match((await preview).url(), /timezone=Europe%2FBerlin/);
      assert((await preview).ok());
      await confirm(page, 'Save rule');
      assert.equal(await conditionOf(gateway, name), saved);
      await other(gateway, 'DELETE', `rules/${name}`);
    }
  },

  async 'one time alone gives a rule hours up to midnight'({ page, gateway }) {
    await newRule(page, 'night', '30');
    await control(page, 'Only from').fill('22:00');
    await shows(page, '.rule-builder > p', ['From 22:00 until midnight, in the zone Europe/Berlin.']);
    await isAccessible(page);
    await confirm(page, 'Save rule');
    assert.equal(await conditionOf(gateway, 'night'), 'air.t > 30 between 22:00 and 00:00 in Europe/Berlin');

    await newRule(page, 'early', '30');
    const written = () => control(page, 'Condition').inputValue();
    await control(page, 'Days').selectOption('Mon-Fri');
    assert.equal(await written(), 'air.t > 30 on Mon-Fri in Europe/Berlin');
    await control(page, 'Days').selectOption('');
    await control(page, 'Until').fill('06:00');
    assert.equal(await written(), 'air.t > 30 between 00:00 and 06:00 in Europe/Berlin');
    await control(page, 'Only from').pressSequentially('06');
    await shows(page, '.rule-preview', /Complete the time under “Only from”/);
    await control(page, 'Only from').fill('06:00');
    await click(page, 'Save rule');
    await shows(page, 'dialog [role=alert]', /are the same time/);
    await confirm(page, 'Cancel');
    assert.equal(await conditionOf(gateway, 'early'), undefined);
  },

  async 'a rule takes a decimal comma, and waits one minute'({ page, gateway }) {
    await newRule(page, 'cold', '1,840');
    await shows(page, '.rule-preview', /“1,840” can mean 1840 or 1\.84\./);
    await control(page, 'Limit').fill('−21,5');
    await control(page, 'For').selectOption({ label: '1 minute' });
    assert.equal(await control(page, 'Condition').inputValue(), 'air.t > -21.5 for 1m');
    await control(page, 'Condition').fill('air.t > 21,5');
    await shows(page, '.rule-preview .error', /"21,5" has a comma/);
    await control(page, 'Condition').fill('air.t > 21.5 for 1 minute');
    await confirm(page, 'Save rule');
    assert.equal(await conditionOf(gateway, 'cold'), 'air.t > 21.5 for 1m');
  },

  async 'an input loses no half of a row'({ page, gateway, pond }) {
    await page.goto(`${gateway.url}#/device?id=${pond.id}&tab=sensors`);
    await click(page, 'Add a sensor');
    await page.getByRole('button', { name: /^Pulse counter/ }).click();
    await page.getByLabel('What it counts').fill('rain');
    await page.getByLabel('GPIO number').fill('17');
    await click(page, 'Add a row');
    await page.getByLabel('GPIO number').last().fill('27');
    await click(page, 'Save');
    assert.match(await page.locator('dialog :focus').evaluate((input) => input.validationMessage), /whole row/);
    await confirm(page, 'Cancel');
  },

  async 'a row of a table takes a decimal comma'({ page, gateway }) {
    await other(gateway, 'POST', 'sql', { sql: 'CREATE TABLE prices(item TEXT PRIMARY KEY, euros REAL)' });
    await page.goto(`${gateway.url}#/tables`);
    await page.getByRole('link', { name: 'prices' }).click();
    await shows(page, 'th', /euros/);
    await click(page, 'Add row');
    await control(page, 'item').fill('1,5');
    await control(page, 'euros').fill('0,32');
    await confirm(page, 'Save');
    assert.deepEqual(await gateway.sql('SELECT item, euros FROM prices'), [['1,5', 0.32]]);
  },

  async 'two people edit one rule'({ page, gateway }) {
    const put = (limit) => other(gateway, 'PUT', 'rules/warm', { condition: `air.t > ${limit}`, scope: 'fleet' });
    const stored = () => conditionOf(gateway, 'warm');
    const row = page.locator('[aria-label=Rules] li', { hasText: 'warm' });
    await newRule(page, 'warm', '24');
    await put(25);
    await click(page, 'Save rule');
    await shows(page, 'dialog [role=alert]', ['Another rule has this name.']);
    await confirm(page, 'Cancel');

    await click(row, 'Edit');
    await control(page, 'Limit').fill('26');
    await put(27);
    await click(page, 'Save rule');
    await asks(page, 'Somebody has changed the rule warm meanwhile');
    await shows(page, '.present pre', ['air.t > 27']);
    await isAccessible(page);
    await page.keyboard.press('Enter');
    await shows(page, 'dialog [role=alert]', /^Nothing was saved/);
    assert.deepEqual([await control(page, 'Limit').inputValue(), await stored()], ['26', 'air.t > 27']);
    await click(page, 'Save rule');
    await asks(page, 'Somebody has changed the rule warm meanwhile');
    await confirm(page, 'Replace their change');
    assert.equal(await stored(), 'air.t > 26');
    await click(page, 'Undo');
    await shows(page, '#notice', /The change is undone/);
    assert.equal(await stored(), 'air.t > 27');

    await click(row, 'Edit');
    await control(page, 'Limit').fill('28');
    await other(gateway, 'DELETE', 'rules/warm');
    await click(page, 'Save rule');
    await asks(page, 'Somebody has deleted the rule warm meanwhile');
    await confirm(page, 'Add it again');
    assert.equal(await stored(), 'air.t > 28');
    await put(29);
    await click(page, 'Undo');
    await shows(page, '#notice', /not undone.*has changed the rule warm meanwhile/);
    assert.equal(await stored(), 'air.t > 29');

    await click(row, 'Delete');
    await top(page).waitFor();
    await put(30);
    await click(page, 'Delete rule');
    await asks(page, 'Somebody has changed the rule warm meanwhile');
    await confirm(page, 'Delete anyway');
    assert.equal(await stored(), undefined);
    await put(31);
    await click(page, 'Undo');
    await shows(page, '#notice', /not undone.*exists already/);
    assert.equal(await stored(), 'air.t > 31');
  },

  async 'two people silence one rule'({ page, gateway }) {
    await other(gateway, 'PUT', 'rules/loud', { condition: 'air.t > 40', scope: 'fleet' });
    await click(page.locator('[aria-label=Rules] li', { hasText: 'loud' }), 'Silence rule');
    await other(gateway, 'POST', 'silences', { rule: 'loud', seconds: 604_800, reason: 'holidays' });
    await control(page, 'Reason (optional)').fill('lunch');
    await click(page, 'Start the silence');
    await asks(page, 'This is silenced already');
    await shows(page, 'dialog + dialog p', /“holidays”/);
    await confirm(page, 'Replace the silence');
    assert.deepEqual(await gateway.sql('SELECT reason FROM fleet_silences'), [['lunch']]);
  },

  async 'two people edit one channel'({ page, gateway }) {
    const put = (repeat) =>
      other(gateway, 'PUT', 'channels/ops', { type: 'slack', url: `${gateway.url}healthz`, plain: true, repeat });
    await put('1h');
    await click(page, 'Change');
    await control(page, 'Repeat alerts').selectOption('1d');
    await put('4h');
    await click(page, 'Save channel');
    await asks(page, 'Somebody has changed the channel ops meanwhile');
    await shows(page, '.present', /Repeat alerts: 4h/);
    await confirm(page, 'Replace their change');
    assert.equal((await other(gateway, 'GET', 'channels/ops')).repeat, '1d');
    await click(page, 'Remove');
    await top(page).waitFor();
    await confirm(page, 'Remove channel');
    assert.deepEqual((await other(gateway, 'GET', 'channels')).rows, []);
  },

  async 'two people edit one setting'({ page, gateway, pond }) {
    const set = (value) =>
      other(gateway, 'POST', 'settings', { scopes: [`device:${pond.id}`], settings: { 'log.level': value } });
    const stored = async () => (await gateway.sql("SELECT value FROM fleet_settings WHERE key = 'log.level'"))[0][0];
    await page.goto(`${gateway.url}#/device?id=${pond.id}&tab=settings`);
    await click(page, 'Change a setting');
    await control(page, 'Key').fill('log.level');
    await control(page, 'Value').fill('warn');
    await set('error');
    await click(page, 'Set on 1 device');
    await asks(page, 'Somebody has changed log.level meanwhile');
    await shows(page, '.present', ['error']);
    await confirm(page, 'Replace their change');
    assert.equal(await stored(), 'warn');
    await set('info');
    await click(page, 'Undo');
    await shows(page, '#notice', /not undone.*has changed the setting meanwhile/);
    assert.equal(await stored(), 'info');
  },

  async 'two people edit one input'({ page, gateway, pond }) {
    const scope = `device:${pond.id}`;
    const put = (interval) =>
      other(gateway, 'POST', 'inputs', { scope, name: 'board', input: { type: 'host', interval } });
    await put('20s');
    await page.goto(`${gateway.url}#/device?id=${pond.id}&tab=sensors`);
    await click(page, 'Edit the input board');
    await top(page).waitFor();
    await put('30s');
    await click(page, 'Save');
    await asks(page, 'Somebody has changed the input board meanwhile');
    await shows(page, '.present', /interval = .30s./);
    await confirm(page, 'Replace their change');
    const { inputs } = await other(gateway, 'GET', `inputs/definitions?scope=${scope}`);
    assert.equal(inputs.find(({ name }) => name === 'board').input.interval, '20s');
  },

  async 'two people edit one user'({ page, gateway }) {
    gateway.addUser('ada', 'operator');
    await page.goto(`${gateway.url}#/access`);
    await click(page, 'Edit ada');
    await control(page, 'Password').fill('a knot flies far north');
    await other(gateway, 'POST', 'users/ada', { role: 'viewer' });
    await click(page, 'Save');
    await asks(page, 'Somebody has changed the user ada meanwhile');
    await click(top(page), 'Cancel');
    await shows(page, 'dialog [role=alert]', /^Nothing was saved/);
    const { users } = await other(gateway, 'GET', 'users');
    assert.equal(users.find(({ name }) => name === 'ada').role, 'viewer');
  },
};

test('forms', (forms) => withFleet(async (fleet, browser) => {
  const gateway = await fleet.gateway(), pond = await fleet.agent('pond');
  await pond.say('air t=20');
  await eventually(async () => (await gateway.sql('SELECT t FROM air')).length === 1);
  const page = await browser.signedIn(gateway, { timezoneId: 'Europe/Berlin' });
  for (const [name, work] of Object.entries(CASES)) {
    await forms.test(name, async () => {
      await page.goto(`${gateway.url}#/alerts`);
      await page.reload();
      await work({ page, gateway, pond });
    });
  }
}));
