// Spikes, units, names and simultaneous edits of fields and computed values, outside of UTC.
//
// check: long
import assert from 'node:assert/strict';
import { click, downloadedCsv, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { HOST, post } from './network.mjs';

const MINUTE = 60_000, HOUR = 60 * MINUTE, DAY = 24 * HOUR, ALONE = { alone: true };
const BERLIN = { timezoneId: 'Europe/Berlin' };
const START = Math.floor(Date.now() / MINUTE) * MINUTE;
const series = (amount, step, lines) =>
  Array.from({ length: amount }, (_, n) => lines(START - (amount - n) * step, n)).flat();

const control = (page, label) => page.locator('dialog .field:visible')
  .filter({ has: page.getByText(label, { exact: true }) }).locator('input, select, textarea').first();
const choose = (page, label, option) => control(page, label).selectOption({ label: option });
const describes = (page, pattern) => eventually(async () =>
  assert.match(await page.locator('.plot').last().getAttribute('aria-label'), pattern));
const putFormula = (gateway, name, formula) =>
  fetch(`${gateway.url}v1/formulas/${name}`, { method: 'PUT', body: JSON.stringify({ formula }) });

async function confirm(page, name) {
  await click(page.locator('dialog').last(), name);
  await shows(page, 'dialog h2', []);
}

async function openSensor(page, gateway, name) {
  await page.goto(gateway.url);
  await page.locator(`.sensor h3 a:text-is("${name}")`).click();
  await shows(page, 'h1', [name]);
}

// Saves pictures of the page in build/browser/shots, and checks that it fits a phone.
async function look(page, name) {
  for (const [width, colorScheme] of [[390, 'dark'], [1440, 'light']]) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    await eventually(() => isAccessible(page));
    await page.screenshot({ path: `shots/fields-${name}-${width}.png` });
  }
}

scenario('the suggested deletion holds just the spike, in any zone and range', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  // In both zones, the spike is early in its hour and its day, which begin earlier than those of UTC.
  const spike = Math.floor(START / DAY) * DAY - 2 * DAY - 20 * MINUTE;
  // On the day that the clocks go back in Berlin, this one is in the 25th hour.
  const late = Date.UTC(2025, 9, 26, 22, 40);
  await gateway.write([...series(20 * 24, HOUR, (time, n) => `freezer t=${-19 + n % 3} ${time}`),
    `freezer t=85 ${spike}`, `cellar t=-60 ${late}`,
    ...Array.from({ length: 480 }, (_, n) => `cellar t=${10 + n % 3} ${Date.UTC(2025, 9, 16) + n * HOUR}`)]);
  async function previews(page, value) {
    await click(page, 'Delete values');
    await shows(page, '.explore-spike p', /The largest jump is selected/);
    await click(page, 'Preview the deletion');
    await shows(page, '.correction :is(b, td:nth-child(2))', ['This deletes 1 value.', value]);
    await confirm(page, 'Cancel');
    await click(page.locator('.explore-spike'), 'Cancel');
  }
  for (const timezoneId of ['Europe/Berlin', 'Asia/Kolkata']) {
    const page = await browser.open(gateway.url, { timezoneId });
    await openSensor(page, gateway, 'freezer');
    for (const range of ['Month', 'Year', 'Week']) {
      await click(page, range);
      await previews(page, '85');
    }
    await page.goto(`${gateway.url}#/explore?stream=cellar&field=t&aggregate=max&period=1mo` +
      `&span=${365 * DAY}&end=${Date.UTC(2025, 11, 1)}`);
    await describes(page, /from 12 to 12/);
    await previews(page, '-60');
  }
}, ALONE);

scenario('a sum has the unit of its sensors, whenever they get it', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home' });
  await gateway.write(series(180, MINUTE, (time) => [`plug,sensor=oven power=2000 ${time}`,
    `plug,sensor=kettle power=1000 ${time}`, `plug,sensor=pump power=1.5 ${time}`]));
  const page = await browser.open(gateway.url, BERLIN);
  async function setUnit(name, unit) {
    await openSensor(page, gateway, name);
    await click(page, 'Edit the field power');
    await control(page, 'Unit').fill(unit);
    await confirm(page, 'Save');
  }
  const integral = (name) =>
    page.goto(`${gateway.url}#/explore?stream=${name}&field=value&aggregate=integral&span=${DAY}`);
  await putFormula(gateway, 'early', 'plug.power{sensor=oven} - plug.power{sensor=kettle}');
  await integral('early');
  await describes(page, /[\d,.]+ in all/);
  assert.equal((await downloadedCsv(page))[0], 'time,early');

  for (const [name, unit] of [['oven', 'W'], ['kettle', 'W'], ['pump', 'kW']]) await setUnit(name, unit);
  await integral('early');
  await describes(page, / Wh in all/);
  assert.equal((await downloadedCsv(page))[0], 'time,early (Wh)');

  await click(page, 'Add a computed value');
  const sensors = page.locator('dialog').getByLabel('Sensor');
  for (const [index, label] of ['oven', 'pump'].entries()) {
    await choose(page, `Field ${index + 1}`, 'plug · power');
    await sensors.nth(index).selectOption({ label });
  }
  await control(page, 'Name').fill('Order');
  await shows(page, '.computed-preview .error', /different units, W and kW/);
  await click(page, 'Save');
  await shows(page, 'dialog [role=alert]', /different units, W and kW/);
  await sensors.nth(1).selectOption({ label: 'kettle' });
  await describes(page, /from 3,000 W to 3,000 W/);
  assert.equal(await control(page, 'Unit').getAttribute('placeholder'), 'W');
  await look(page, 'sum');
  await confirm(page, 'Save');
  await shows(page, '#notice span', ['Order is saved. In SQL, it is my_order.']);
  await shows(page, '.chart h2', /^Order Wh/);
  assert.match((await downloadedCsv(page))[0], /Order \(Wh\)/);
  const inSql = await post(gateway.port, '/v1/sql', { sql: 'SELECT max(value) FROM my_order' });
  assert.deepEqual([inSql.rows, inSql.units], [[[3000]], ['W']]);

  await click(page.locator('.chart', { hasText: 'Order' }), 'Make a rule');
  await control(page, 'Limit').fill('2500');
  await confirm(page, 'Save rule');
  await page.goto(`${gateway.url}#/alerts`);
  await shows(page, '.alert-group li', /Order is at 3,?000 W, above 2,?500 W/);

  await putFormula(gateway, 'mean', '(my_order.value + plug.power{sensor=pump} * 1000) / 2 / 1000');
  await page.goto(`${gateway.url}#/explore?stream=mean&field=value&span=${DAY}`);
  await describes(page, /from 2.25 kW to 2.25 kW/);
  // A unit that stops fitting later must not give a wrong sum.
  await setUnit('kettle', 'kW');
  await integral('my_order');
  await shows(page, '.chart .error', /different units, W and kW/);
}, ALONE);

scenario('a computed value takes any name', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write(series(30, MINUTE, (time) => `Power watts=5 ${time}`));
  const page = await browser.open(`${gateway.url}#/explore`, BERLIN);
  for (const [title, name] of [['Group', 'my_group'], ['Küche', 'kuche'], ['2nd floor', 'my_2nd_floor'],
    ['Nodes', 'nodes_2']]) {
    await click(page, 'Add a computed value');
    await choose(page, 'Compute', 'A formula of your own');
    await control(page, 'Formula').fill('Power.watts + 1');
    await control(page, 'Name').fill(title);
    await confirm(page, 'Save');
    await shows(page, '#notice code', [name]);
    await shows(page, '.chart h2', RegExp(`^${title} `));
  }
  for (const like of ['Index', 'Values', 'Select', 'With', 'And', 'In', 'Every', 'Sum', 'Min', 'Until', 'Series',
    'Stream', 'Latest', 'Power', 'Time', 'Value', 'Main', 'True', 'Кухня', 'Group']) {
    const [[name]] = (await gateway.get(`v1/free-name?like=${encodeURIComponent(like)}`)).rows;
    assert((await putFormula(gateway, name, 'kuche.value + 1')).ok, name);
    assert((await putFormula(gateway, 'other', `${name}.value * 2`)).ok, name);
    assert.deepEqual(await gateway.sql(`SELECT (SELECT max(value) FROM ${name}), max(value) FROM other`), [[7, 14]]);
    gateway.dunlin('rule', 'add', `high-${name}`, `${name}.value > 100`);
  }
}, ALONE);

scenario('all sensors of an input get a unit, and then another', async (fleet, browser) => {
  const gateway = await fleet.gateway({ toml: `[[input]]\nid = "plugs"\ntype = "mqtt"
    url = "mqtt://${HOST}:${fleet.port}"\ntopics = ["plugs/+"]` });
  for (const name of ['oven', 'kettle', 'lamp']) {
    await eventually(async () => {
      fleet.run('mosquitto_pub', '-h', HOST, '-p', `${fleet.port}`, '-t', `plugs/${name}`, '-m', '{"power": 7}');
      return (await gateway.get('v1/fields')).rows.some(([stream]) => stream === `plugs/${name}`);
    });
  }
  await gateway.write([`heater power=7 ${START}`]);
  const page = await browser.open(gateway.url, BERLIN), cards = await browser.open(gateway.url, BERLIN);
  const plugsHave = (unit) => eventually(async () => assert.deepEqual(
    (await cards.locator('.sensor-main b').allTextContents()).map((text) => text.replace(/\s/, ' ')).sort(),
    ['7', ...Array(3).fill(`7 ${unit}`)]));
  for (const [name, unit] of [['oven', 'W'], ['kettle', 'kW']]) {
    await openSensor(page, gateway, `plugs/${name}`);
    await click(page, 'Edit the field power');
    await control(page, 'Unit').fill(unit);
    await page.getByLabel('all 3 sensors of the input plugs').check();
    if (unit === 'W') await look(page, 'input');
    await confirm(page, 'Save');
    await plugsHave(unit);
  }
  await click(page, 'Undo');
  await plugsHave('W');
});

scenario('databases show only where they differ', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const air = (room) => series(30, MINUTE, (time) => `air,room=${room} t=20 ${time}`);
  await gateway.write([...air('hall'), ...air('attic')], 'home');
  await gateway.write(series(30, MINUTE, (time) => `door open=1 ${time}`));
  const page = await browser.open(gateway.url, BERLIN);
  const lacks = async (pattern) => assert.doesNotMatch(await page.locator('body').textContent(), pattern);
  await shows(page, '[aria-label="Group by"] option', /By room/);
  await lacks(/_db|database/);
  await openSensor(page, gateway, 'hall');
  await click(page, 'Make a rule');
  await control(page, 'Limit').fill('30');
  await shows(page, 'dialog .field:visible label > span', /^(?![^]*(_db|database))[^]*Only room/);
  await confirm(page, 'Save rule');
  assert.deepEqual(await gateway.sql('SELECT condition FROM fleet_rules'), [['air.t{room=hall} > 30']]);
  const address = `${gateway.url}#/explore?stream=air&field=t&tag._db=home`;
  await page.goto(address);
  await describes(page, /attic: .*hall: /);
  await lacks(/_db|database/);

  await gateway.write(air('hall'), 'test');
  await page.reload();
  await shows(page, '.explore-chips button', ['database=home×']);
  await click(page, 'Remove database=home');
  await describes(page, /hall · test/);
  assert.match((await downloadedCsv(page))[0], /database=test/);
  await page.getByLabel('Group by').selectOption({ label: 'database' });
  await shows(page, '.chart-meaning', /the same database/);
  await lacks(/_db/);
  await page.goto(gateway.url);
  await shows(page, '[aria-label="Group by"] option', /By database/);
}, ALONE);

scenario('a Save asks before it undoes the change of a field or a formula', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home' });
  await gateway.write(series(30, MINUTE, (time) => `meter watts=5 ${time}`));
  const [ann, bob] = [await browser.open(gateway.url, BERLIN), await browser.open(gateway.url, BERLIN)];
  const both = async (work) => {
    for (const page of [ann, bob]) await work(page);
  };
  const stored = () => gateway.sql("SELECT label, unit FROM fleet_metadata WHERE field = 'watts'");
  await both((page) => openSensor(page, gateway, 'meter'));
  // Changes of different things both stay.
  await both((page) => click(page, 'Edit the field watts'));
  await control(ann, 'Unit').fill('W');
  await control(bob, 'Name').fill('Load');
  await both((page) => confirm(page, 'Save'));
  assert.deepEqual(await stored(), [['Load', 'W']]);

  await both(async (page) => {
    await shows(page, '.chart h2', /^Load W/);
    await click(page, 'Edit the field watts');
    await control(page, 'Unit').fill(page === ann ? 'kW' : 'mW');
  });
  await confirm(ann, 'Save');
  await click(bob, 'Save');
  await shows(bob, 'dialog:last-of-type :is(h2, .present)', /^Somebody has changed the field Load meanwhile\nUnit: kW$/);
  await look(bob, 'conflict');
  assert.deepEqual(await stored(), [['Load', 'kW']]);
  await confirm(bob, 'Replace their change');
  assert.deepEqual(await stored(), [['Load', 'mW']]);

  await putFormula(gateway, 'twice', 'meter.watts * 2');
  const formulas = async () => (await gateway.get('v1/formulas')).rows.map((row) => row[1]);
  await both(async (page) => {
    await page.goto(`${gateway.url}#/explore?stream=twice&field=value`);
    await click(page, 'Change');
  });
  await control(ann, 'Number').fill('2,5');
  await confirm(ann, 'Save');
  await control(bob, 'Name').fill('Double');
  await click(bob, 'Save');
  await shows(bob, '.present pre', ['meter.watts * 2.5']);
  await click(bob.locator('dialog').last(), 'Cancel');
  await shows(bob, 'dialog [role=alert]', /Nothing was saved/);
  assert.deepEqual(await formulas(), ['meter.watts * 2.5']);

  await click(ann, 'Change');
  await click(ann, 'Remove');
  await confirm(ann, 'Remove the value');
  await click(bob, 'Save');
  await shows(bob, 'dialog:last-of-type h2', ['Somebody has deleted twice meanwhile']);
  assert.deepEqual(await formulas(), []);
  await confirm(bob, 'Add it again');
  await click(ann, 'Undo');
  await shows(ann, '#notice span', /not undone: Another computed value has this name/);
  assert.deepEqual(await formulas(), ['meter.watts * 2']);
}, ALONE);
