// Computed values, queries with a range of time, and rules that are queries.
//
// check: long
import assert from 'node:assert/strict';
import { click, downloadedCsv, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';

const MINUTE = 60_000, HOUR = 60 * MINUTE, DAY = 24 * HOUR;
const START = Math.floor(Date.now() / MINUTE) * MINUTE;
const minutes = (first, amount, lines) =>
  Array.from({ length: amount }, (_, n) => lines(first + n * MINUTE, n)).flat();

const control = (page, label) => page.locator('dialog .field:visible')
  .filter({ has: page.getByText(label, { exact: true }) }).locator('input, select, textarea').first();
const choose = (page, label, option) => control(page, label).selectOption({ label: option });
const describes = (page, pattern) => eventually(async () =>
  assert.match(await page.locator('.plot').last().getAttribute('aria-label'), pattern));

async function confirm(page, name) {
  await click(page.locator('dialog').last(), name);
  await shows(page, 'dialog h2', []);
}

// Saves pictures of the page in build/browser/shots, and checks that it fits a phone.
async function look(page, name) {
  const desktop = page.viewportSize();
  await page.screenshot({ path: `shots/computed-${name}.png` });
  await page.setViewportSize({ width: 375, height: 760 });
  await eventually(() => isAccessible(page));
  await page.screenshot({ path: `shots/computed-${name}-phone.png` });
  await page.setViewportSize(desktop);
}

// The house takes 1200 W in the last two hours, and 800 W for an hour three days ago. Its two
// meters report at different seconds.
const house = (lag = 14_000) => [[START - 3 * DAY, 60, 500, 300], [START - 2 * HOUR, 119, 3000, -1800]]
  .flatMap(([first, amount, solar, grid]) => minutes(first, amount, (time) =>
    [`solar watts=${solar} ${time + 3000}`, `grid watts=${grid} ${time + 3000 + lag}`]));

scenario('a form makes a leak alarm, which fires for the leaking meter', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home' });
  // The cellar loses 20 litres a minute for half an hour. The garden takes one a minute.
  await gateway.write(minutes(START - 2 * HOUR, 120, (time, n) => [
    `water,meter=cellar total=${52_000 + 20 * Math.min(30, Math.max(0, n - 80))} ${time}`,
    `water,meter=garden total=${700 + n} ${time}`]));
  const page = await browser.open(`${gateway.url}#/alerts`);
  await click(page, 'New rule');
  await choose(page, 'Watch', 'An increase, such as a leak');
  await shows(page, '.rule-preview', ['Enter the limit.']);
  await control(page, 'Limit').fill('300');
  await shows(page, '.rule-preview :is(strong, li)', /^It would raise 1 alert now.\n.*cellar.*\b600\b.*$/);
  await choose(page, 'Sensor', 'garden');
  await shows(page, '.rule-preview strong', ['It would raise no alert now.']);
  await page.reload();
  await click(page, 'New rule');
  await shows(page, '.formula-written', ['increase(water.total{meter=garden}, 1h) > 300']);
  await choose(page, 'Sensor', 'Each sensor');
  assert.equal(await control(page, 'Name').inputValue(), 'leak');
  await shows(page, '.rule-preview li', /cellar/);
  await look(page, 'leak-form');
  await confirm(page, 'Save rule');

  await shows(page, '.alert-group code', ['increase(water.total, 1h) > 300']);
  await shows(page, '.alert-group li', /^[^\n]*cellar[^\n]*600[^\n]*$/);
  await look(page, 'leak-alert');
  await page.locator('.alert-group li a').click();
  await shows(page, '[aria-label=Alerts] li', /total rose by 600 within 1 hour, above 300\./);
  assert.match(page.url(), /#\/sensor\?stream=water&.*tag.meter=cellar/);
  await look(page, 'leak-sensor');
  // The headline also counts an alert that belongs to no sensor.
  gateway.dunlin('rule', 'add', 'other', 'SELECT 1');
  await page.getByRole('link', { name: 'Overview' }).click();
  await shows(page, 'h1', /^2 sensors; 2 alarms/);
  await shows(page.locator('.sensor-group', { hasText: 'Needs attention' }), '.critical .badge', ['leak fires']);
  await look(page, 'leak-overview');
  gateway.dunlin('rule', 'remove', 'other');
  await page.goto(`${gateway.url}#/alerts`);
  await shows(page, '.alert-group h3', ['leak']);
  await click(page, 'Silence');
  await confirm(page, 'Start the silence');
  await shows(page, '.alert-group li', /Silenced by anonymous until/);

  // The rule returns to its form.
  await click(page, 'Edit');
  assert.equal(await control(page, 'Limit').inputValue(), '300');
  await control(page, 'Limit').fill('40');
  await shows(page, '.rule-preview strong', ['It would raise 2 alerts now.']);
  await choose(page, 'Watch', 'An SQL query');
  await control(page, 'SQL').fill('-- too much water\nevery 1s SELECT meter, 7 AS litres FROM limits');
  await shows(page, '.rule-preview .error', /no table called limits/i);
  await gateway.sql("CREATE TABLE limits(meter TEXT PRIMARY KEY); INSERT INTO limits VALUES ('shed')");
  await confirm(page, 'Save rule');
  await shows(page, '.alert-group code', ['too much water']);
  await shows(page, '.alert-group li', /^[^\n]*shed[^\n]*7[^\n]*$/);
  await click(page, 'Edit');
  assert.equal(await control(page, 'Watch').inputValue(), 'sql');
  await confirm(page, 'Cancel');

  await gateway.sql('DROP TABLE limits');
  await shows(page, '.alert-problem', /no table called limits/);
  await look(page, 'broken-rule');
}, { alone: true });

scenario("the house's load is named once, charted, pinned and exported", async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home' });
  await gateway.write(house(0));
  const page = await browser.open(`${gateway.url}#/explore`);
  await click(page, 'Add a computed value');
  await choose(page, 'Field 1', 'solar · watts');
  await choose(page, 'Field 2', 'grid · watts');
  // The values of three days ago have ended, because the meters fell silent.
  await describes(page, /^Chart of Preview. value: from 1,200 to 1,200,/);
  await control(page, 'Name').fill('House load');
  await control(page, 'Unit').fill('W');
  await look(page, 'load-form');
  await confirm(page, 'Save');
  await shows(page, '.chart h2', /^House load W · house_load$/);
  await click(page, 'Day');
  await describes(page, /House load: from 1,200 W to 1,200 W/);
  await look(page, 'load-chart');
  const [heading, ...rows] = (await downloadedCsv(page)).map((line) => line.split(','));
  assert.deepEqual([heading, [...new Set(rows.map((row) => row[1]))].slice(-1)], [['time', 'House load (W)'], ['1200']]);

  for (const form of ['Chart', 'Latest value']) {
    await click(page, 'Pin');
    await choose(page, 'Show as', form);
    await confirm(page, 'Pin');
  }
  await page.getByRole('link', { name: 'Dashboards' }).click();
  await shows(page, '.pinned-values b', ['1,200 W']);
  await describes(page, /from 1,200 W to 1,200 W/);
  await click(page, 'Week');
  await describes(page, /from 800 W to 1,200 W/);
  await gateway.write([`solar watts=3000 ${START}`, `grid watts=-1000 ${START}`]);
  await shows(page, '.pinned-values b', ['2,000 W']);
  await describes(page, /from 800 W to [12],\d{3} W/);
  await look(page, 'load-dashboard');

  await page.goto(`${gateway.url}#/explore?stream=grid&field=watts`);
  await page.getByRole('combobox', { name: 'Find a field' }).fill('house');
  await page.getByRole('option', { name: /^House load/ }).click();
  const chart = page.locator('.chart', { hasText: 'House load' });
  await click(chart, 'Make a rule');
  await control(page, 'Limit').fill('1000');
  await shows(page, '.rule-preview strong', ['It would raise 1 alert now.']);
  await confirm(page, 'Save rule');

  await click(chart, 'Change');
  await choose(page, 'Then', 'minus');
  await describes(page, /^Chart of Preview. value: from 4,[\d.]+ to 4,800,/);
  await confirm(page, 'Save');
  await shows(chart, '.legend b', /^4,[0-8]\d\d(\.\d+)? W$/);
  await click(chart, 'Change');
  await click(page, 'Remove');
  await shows(page, 'dialog:last-of-type p', /will fail: the rule [\w-]+, the dashboard [^,.]+\./);
  await confirm(page, 'Remove the value');
  assert.deepEqual((await gateway.get('v1/formulas')).rows, []);
  await click(page, 'Undo');
  await shows(page, '#notice span', ['The change is undone.']);

  await page.goto(`${gateway.url}#/events`);
  await shows(page.locator('.timeline-text', { hasText: /house.load/i, hasNotText: 'rule' }), 'span:first-child',
    /^\w+ added (the computed value House load)\n\w+ removed \1\n\w+ changed \1\n\w+ added \1$/);

  await page.goto(`${gateway.url}#/alerts`);
  await shows(page, '.alert-group code', ['house_load.value > 1000']);
  await click(page, 'Edit');
  assert.equal(await control(page, 'Stream').inputValue(), 'house_load');
  assert.equal(await control(page, 'Limit').inputValue(), '1000');
}, { alone: true });

scenario('the forms compute a cost, a dew point, three phases and a stuck value', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home' });
  const noon = Math.floor(START / DAY) * DAY - 1.5 * DAY;
  await gateway.write([`meter energy=100 ${noon}`, `meter energy=110 ${noon + HOUR}`,
    ...minutes(START - 2 * HOUR, 120, (time) => [`air temperature=20,humidity=50 ${time}`,
      ...[1, 2, 3].map((phase) => `mains,phase=L${phase} power=${100 * phase} ${time}`)])]);
  const page = await browser.open(`${gateway.url}#/explore`);
  await click(page, 'Add a computed value');
  for (const phase of [1, 2, 3]) {
    if (phase === 3) await page.locator('dialog').getByLabel('Then').last().selectOption('+');
    await choose(page, `Field ${phase}`, 'mains · power');
    await page.locator('dialog').getByLabel('Sensor').nth(phase - 1).selectOption({ label: `L${phase}` });
  }
  await describes(page, /from 600 to 600,/);
  await look(page, 'phases-form');
  await choose(page, 'Compute', 'The dew point');
  await describes(page, /from 9\.2\d* °C to 9\.2\d* °C,/);
  assert.equal(await control(page, 'Unit').getAttribute('placeholder'), '°C');

  await choose(page, 'Compute', 'Energy times a price');
  await control(page, 'Price').fill('1,320');
  await shows(page, '.computed-preview', /can mean 1320 or 1\.32/);
  await control(page, 'Price').fill('0,32');
  await control(page, 'Name').fill('Cost');
  await control(page, 'Unit').fill('€');
  await confirm(page, 'Save');
  await click(page, 'Week');
  await describes(page, /Cost: from 3.20 € to 3.20 €, bars: 1, 3.20 € in all/);
  await look(page, 'cost-chart');

  await page.goto(`${gateway.url}#/alerts`);
  await click(page, 'New rule');
  await choose(page, 'Watch', 'A value that is stuck');
  await choose(page, 'Field', 'air · humidity');
  await choose(page, 'Unchanged for', '1 hour');
  await shows(page, '.rule-preview strong', ['It would raise 1 alert now.']);
}, { alone: true });

scenario('the charts of a computed value have the names of its sensors', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home' });
  await gateway.write(minutes(START - HOUR, 60, (time) =>
    [1, 2].map((id) => `air,sensor=0x0${id} temperature=20,humidity=${40 + 10 * id} ${time}`)));
  for (const [sensor, room] of [['0x01', 'Cellar'], ['0x02', 'Living room']]) {
    const body = JSON.stringify({ stream: 'air', device: 'home', tags: { sensor }, label: 'Climate', room });
    assert((await fetch(`${gateway.url}v1/metadata`,
      { method: 'POST', headers: { 'Content-Type': 'application/json' }, body })).ok);
  }
  const page = await browser.open(`${gateway.url}#/explore`);
  const named = /Climate \(Cellar\): from 9\.2.*Climate \(Living room\): from 1[12]/;
  await click(page, 'Add a computed value');
  await choose(page, 'Compute', 'The dew point');
  await describes(page, named);
  await control(page, 'Name').fill('Dew point');
  await confirm(page, 'Save');
  await shows(page, '.chart h2', /Dew point/);
  await describes(page, named);
  await click(page.locator('.chart', { hasText: 'Dew point' }), 'Pin');
  await choose(page, 'Show as', 'Latest value');
  await confirm(page, 'Pin');
  await page.getByRole('link', { name: 'Dashboards' }).click();
  await shows(page, '.pinned-values li > span:first-child', ['Climate (Cellar)', 'Climate (Living room)']);
}, { alone: true });

scenario('a sleeping inverter counts as 0, and the form keeps that', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home' });
  await gateway.write(minutes(START - 4 * HOUR, 240, (time, n) => [`air t=20,h=50,dew_point=9 ${time}`,
    ...(n < 60 ? [`solar watts=300 ${time}`, `grid watts=200 ${time}`]
      : [`grid watts=600 ${time}`])]));
  const page = await browser.open(`${gateway.url}#/explore`);
  await click(page, 'Add a computed value');
  await choose(page, 'Field 1', 'solar · watts');
  await choose(page, 'Field 2', 'grid · watts');
  await describes(page, /from 500 to 500,/);
  const zero = page.getByLabel('Counts as 0 while silent').first();
  await zero.check();
  await describes(page, /from 500 to 600,/);
  await control(page, 'Name').fill('Dew point');
  await look(page, 'inverter-form');
  await confirm(page, 'Save');

  await page.reload();
  await click(page, 'Change');
  await shows(page, '.formula-written', ['ifnull(solar.watts, 0) + grid.watts']);
  assert(await zero.isChecked());
  await confirm(page, 'Save');

  gateway.dunlin('rule', 'add', 'view', 'dew_point.value > 1');
  gateway.dunlin('rule', 'add', 'function', 'dew_point(air.t, air.h) > 1');
  gateway.dunlin('rule', 'add', 'field', 'air.dew_point > 1');
  await click(page, 'Change');
  await click(page, 'Remove');
  await shows(page, 'dialog:last-of-type p', /will fail: the rule view\./);
}, { alone: true });

scenario('a pinned query follows the range of its dashboard', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home' });
  await gateway.write(house());
  const page = await browser.open(`${gateway.url}#/sql?q=SELECT 1`);
  const ranges = page.getByRole('group', { name: 'Time range' });
  await page.getByLabel('SQL statement').fill("SELECT ':from'");
  assert(await ranges.isHidden());
  await page.getByLabel('SQL statement').fill(`SELECT time, s.watts AS solar, s.watts + g.watts AS house
    FROM solar('1m', 'mean') s JOIN grid('1m', 'mean') g USING (time) WHERE time BETWEEN :from AND :to`);
  await click(page, 'Run');
  await shows(page, 'main [role=status]', /^119 rows/);
  await click(ranges, 'Week');
  await shows(page, 'main [role=status]', /^179 rows/);
  assert.equal((await downloadedCsv(page)).slice(1).reduce((sum, line) => sum + Number(line.split(',')[2]), 0), 60 * 800 + 119 * 1200);
  await click(page, 'Chart');
  await look(page, 'sql');
  await click(page, 'Pin');
  await confirm(page, 'Pin');

  await page.getByRole('link', { name: 'Dashboards' }).click();
  await page.locator('.dashboard .plot').waitFor();
  await describes(page, /house: from 1,200 to 1,200, .*solar: from 3,000 to 3,000,/);
  await click(page, 'Week');
  await describes(page, /house: from 800 to 1,200,/);
  await look(page, 'sql-dashboard');
  const { x, y, width } = await page.locator('.area').boundingBox();
  await page.mouse.move(x + 0.3 * width, y + 50);
  await page.mouse.down();
  await page.mouse.move(x + 0.8 * width, y + 50);
  await page.mouse.up();
  await describes(page, /house: from 800 to 800,/);
  assert.match(page.url(), /&end=\d+/);

  gateway.dunlin('stream', 'rename', 'grid', 'mains', '--yes');
  await shows(page, '.pinned .error', /no table called grid/);
  assert.equal(await page.locator('.plot').count(), 0);
}, { alone: true });

scenario('a formula joins two devices, and a view shows its rows', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const [roof, cellar] = [await fleet.agent('roof'), await fleet.agent('cellar')];
  await roof.say(...minutes(START - HOUR, 60, (time) => `solar watts=3000 ${time}`));
  await cellar.say(...minutes(START - HOUR, 60, (time) => `grid watts=-1800 ${time}`));
  await eventually(async () => (await gateway.sql('SELECT count(*) FROM samples'))[0][0] === 120);
  const page = await browser.open(`${gateway.url}#/alerts`);
  const sum = async () => {
    await choose(page, 'Field 1', 'solar · watts');
    await choose(page, 'Field 2', 'grid · watts');
  };
  await click(page, 'New rule');
  await choose(page, 'Watch', 'Arithmetic, such as a sum');
  await sum();
  await control(page, 'Limit').fill('1000');
  await shows(page, '.rule-preview li', /\b1,?200\b/);
  await confirm(page, 'Save rule');
  await shows(page, '.alert-group li a', /\b1,?200\b/);
  await click(page, 'Silence');
  await confirm(page, 'Start the silence');
  await shows(page, '.alert-group li', /Silenced by/);
  await look(page, 'fleet-alert');

  await page.getByRole('link', { name: 'Explore' }).click();
  await click(page, 'Add a computed value');
  await choose(page, 'Compute', 'An SQL query');
  const written = "SELECT time, s.watts + g.watts AS value FROM solar('1m', 'mean') s JOIN grid('1m', 'mean') g USING (time)";
  await control(page, 'Name').fill('Kilowatts');
  await control(page, 'SQL').fill('SELECT watts FROM solar');
  await click(page, 'Save');
  await shows(page, 'dialog [role=alert]', /needs a column called time/);
  await control(page, 'SQL').fill(`SELECT time, value / 1000 AS kw FROM (${written});`);
  await describes(page, /^Chart of Preview. kw: from 1.2 to 1.2,/);
  await look(page, 'sql-form');
  await confirm(page, 'Save');
  await describes(page, /Kilowatts: from 1.2 to 1.2,/);
  await shows(page, '.chart-meaning', ['Each point is a row of the view.']);
  assert.equal((await downloadedCsv(page)).length, 61);
  await click(page, 'Change');
  assert.match(await control(page, 'SQL').inputValue(), /^SELECT time, value \/ 1000/);
});
