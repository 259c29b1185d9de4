// Tests Explore and its charts.
//
// check: long
import assert from 'node:assert/strict';
import { click, downloadedCsv, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';

const MINUTE = 60_000, HOUR = 60 * MINUTE, DAY = 24 * HOUR;
const START = Date.UTC(2025, 9, 24), ALONE = { alone: true };
const times = (length, make) => Array.from({ length }, (_, n) => make(n));
const paramsOf = (page) => new URLSearchParams(page.url().split('?')[1]);
const describes = (page, pattern) => eventually(async () =>
  assert.match(await page.locator('.plot').first().getAttribute('aria-label'), pattern));

// Types into a combobox, and takes its first choice with the keyboard.
async function choose(page, name, text, first) {
  await page.getByRole('combobox', { name }).fill(text);
  await shows(page, '[role=option][aria-selected=true]:visible', first);
  await page.keyboard.press('Enter');
}

// Returns the place of the first plot at these shares of its width and height.
async function at(page, across, down) {
  const { x, y, width, height } = await page.locator('.plot').first().boundingBox();
  return { x: x + across * width, y: y + down * height };
}

async function drag(page, from, to) {
  await page.mouse.move(from.x, from.y);
  await page.mouse.down();
  await page.mouse.move(to.x, to.y);
  await page.mouse.up();
}

// Returns whether a line or a bar crosses the middle of the first chart. Grid lines are grey.
const drawnInMiddle = (page) => page.locator('canvas').first().evaluate((canvas) => {
  const { data } = canvas.getContext('2d').getImageData(canvas.width / 2, 0, 1, canvas.height);
  return data.some((alpha, n) => n % 4 === 3 && alpha > 100 && Math.abs(data[n - 1] - data[n - 3]) > 40);
});

scenario('a chart moves live, fills a gap, and shades silent time', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const page = await browser.open(`${gateway.url}#/explore?span=${HOUR}`);
  await shows(page, '.placeholder', /No readings yet/);
  const pond = await fleet.agent('pond');
  const start = Date.now() - 55 * MINUTE;
  const lines = times(55, (n) => `water level=${n}.5 ${start + n * MINUTE}`);
  await pond.say(...lines.slice(0, 18), ...lines.slice(42));
  await describes(page, /pond: from 0.5 to 54.5, gaps: 1/);
  assert(!await drawnInMiddle(page));
  await pond.say('water level=60.25');
  await shows(page, '.legend li', ['pond 60.25']);
  await pond.say(...lines.slice(18, 42));
  await describes(page, /gaps: 0/);
  assert(await drawnInMiddle(page));

  // The download also has the buckets through which a value holds.
  const { rows } = await gateway.get('v1/series?stream=water&bucket=5s&values=count,auto');
  const held = rows.filter(([, , , , count]) => count === 0).map(([time, , , , , mean]) =>
    `${new Date(time / 1000).toJSON().slice(0, 19).replace('T', ' ')},${mean}`);
  const [header, ...downloaded] = await downloadedCsv(page);
  assert.equal(header, 'time,level');
  assert(held.length > 500);
  assert.deepEqual(held.filter((line) => !downloaded.includes(line)), []);

  await page.locator('.unsettled').waitFor({ state: 'hidden' });
  await pond.stop();
  await page.getByText('pond is silent since').waitFor();
  await page.locator('.unsettled').waitFor();
  await pond.start();
  await page.locator('.unsettled').waitFor({ state: 'hidden' });
});

scenario('typing finds fields, cursors agree, and Back undoes a zoom', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write([
    ...times(300, (n) => `machine${n} speed=${n} ${START}`),
    ...times(61, (n) => [`climate,room=hall warmth=${n},x\\,y=1`, 'climate,room=attic warmth=100',
      `water level=${2 * n}`, 'shed warmth=7'].map((line) => `${line} ${START + n * MINUTE}`))
        .flat()]);
  const page = await browser.open(`${gateway.url}#/explore?span=${HOUR}&end=${START + HOUR}`);
  await choose(page, 'Find a field', 'machine217', /speed machine217/);
  await shows(page, '.legend li', ['machine217 217']);
  await choose(page, 'Find a field', 'lev', /level water/);
  await page.getByRole('button', { name: 'Remove the chart' }).last().click();
  await choose(page, 'Find a field', 'hall warm', /warmth, hall/);
  await shows(page, '.legend li', ['hall 60', 'water 120']);

  await page.locator('.plot').first().focus();
  for (let n = 0; n < 5; n++) await page.keyboard.press('ArrowLeft');
  const [warmth, level] = (await page.locator('.legend b').allTextContents()).map(Number);
  assert(warmth < 60);
  assert.equal(level, 2 * warmth);
  await page.getByRole('combobox', { name: 'Find a field' }).fill('speed');
  await shows(page, '.combobox', /first 40 matches/);
  await isAccessible(page);
  await page.keyboard.press('Escape');

  const plot = await page.locator('.plot').first().elementHandle();
  await drag(page, await at(page, 0.4, 0.5), await at(page, 0.6, 0.5));
  await eventually(() => Number(paramsOf(page).get('span')) < HOUR / 3);
  await describes(page, /from [12]\d to 3\d/);
  await page.goBack();
  await describes(page, /from 0 to 60/);
  assert(await plot.evaluate((element) => element.isConnected));

  await page.mouse.move(0, 0);
  await choose(page, 'Filter by tag, device or label', 'att', /room=attic/);
  await shows(page, '.legend li', ['attic 100', 'hall 60', 'water 120']);
  await page.getByLabel('Group by').selectOption('all');
  await shows(page, '.legend li', ['All series 80', 'All series 120']);
  await page.getByLabel('Aggregate').selectOption('max');
  await shows(page, '.legend li', ['All series 100', 'All series 120']);
  await page.reload();
  await shows(page, '.legend li', ['All series 100', 'All series 120']);

  await page.goto(`${gateway.url}#/explore?stream=climate&field=warmth&field=x,y&with=shed`);
  await shows(page, '.legend li',
    ['attic 100', 'hall 60', 'shed 7', 'hall 1']);
  await shows(page, '.error', []);
}, ALONE);

scenario('counters get bars, states lanes, and many series a band', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  // The meter counts 1 in each hour and has one reset. Summer time ends on the third day.
  const midnight = START - 2 * HOUR;
  await gateway.write([
    ...times(98, (n) =>
      `power energy=${n < 30 ? 500 + n : n - 29},rain_rate=${5 + n % 3} ${midnight + n * HOUR}`),
    ...[[-5, false, 'eco'], [2, true, 'eco'], [5, false, 'away']].map(([hour, open, mode]) =>
      `door,name=front open=${open},mode="${mode}" ${START + hour * HOUR}`),
    `door,name=back open=true ${START - DAY}`,
    ...times(300 * 100, (n) => {
      const unit = n % 300, step = Math.floor(n / 300);
      const value = unit === 17 && step === 50 ? 90 : unit === 99 ? -40 : unit % 11;
      return `freezer,unit=f${unit} cold=${value} ${START + step * MINUTE}`;
    })]);
  const explore = `${gateway.url}#/explore?`;
  const page = await browser.open(`${explore}stream=power`, { timezoneId: 'Europe/Berlin' });
  await shows(page, '.chart-meaning',
    /bar is the increase of a local day. The total covers .*: 2025-10-24 to 2025-10-28.\nEach point is the mean/);
  const [heading, ...lines] = (await downloadedCsv(page, ',')).map((line) => line.split(';'));
  assert.equal(heading[1], 'energy (increase of 1 day)');
  assert.match(heading[2], /^rain_rate \(mean of \d+ (minute|hour)s?\)$/);
  assert.deepEqual(lines.filter((row) => parseFloat(row[1]) > 0).map((row) => [row[0].slice(5, 16), row[1]]),
    [['10-24 00:00', '24'], ['10-25 00:00', '24'], ['10-26 00:00', '25'], ['10-27 00:00', '24']]);
  const { x, y } = await at(page, 0.55, 0.5);
  await page.mouse.move(x, y);
  await shows(page, '.chart:first-child :is(.chart-when, .legend b)', ['2025-10-26', '25']);
  await page.mouse.move(0, 0);
  await click(page, 'Zoom in');
  await shows(page, '.chart-meaning', /increase of a local hour/);
  await page.getByLabel('Aggregate').selectOption('mean');
  await shows(page, '.chart-meaning', /^Each point is the mean/);

  await page.goto(`${explore}stream=door&span=${DAY}&end=${START + DAY}`);
  await describes(page, /back: on for 1 day. front: off for 21 hours, on for 3 hours/);
  await page.getByRole('img', { name: 'front: away for 19 hours, eco for 5 hours' }).waitFor();
  assert(await drawnInMiddle(page));

  await page.goto(`${explore}stream=freezer&span=${100 * MINUTE}&end=${START + 100 * MINUTE}`);
  await shows(page, '.legend li',
    ['Median 5', '10–90 % 1 to 9', 'All 300 -40 to 10', 'f17 6', 'f99 -40']);
  await isAccessible(page);
  await page.getByRole('link', { name: 'f17' }).click();
  await describes(page, /cold. f17: from 6 to 90/);
}, ALONE);

scenario('a chart of states lists their exact changes', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  // The door opens twice within one bucket of the chart, and repeats its state.
  await gateway.write([
    ...[[-DAY, true], [2 * DAY + 5000, false], [2 * DAY + 9000, false], [2 * DAY + 25_000, true],
      [2 * DAY + MINUTE, false], [2 * DAY + 3 * MINUTE, true], [5 * DAY, false], [6 * DAY, true],
      [8 * DAY, false]].map(([time, closed]) => `home,sensor=Door contact=${closed} ${START + time}`),
    ...[[-DAY, false], [3 * DAY, true], [3.5 * DAY, false]].flatMap(([time, wet]) => [
      `home,sensor=Cellar water_leak=${wet},smoke=false ${START + time}`,
      `home,sensor=Boiler mode="${wet ? 'away' : 'eco'}" ${START + time + DAY / 2}`])]);
  for (const [field, label, yes, no] of [['contact', 'Contact', 'Closed', 'Open'],
    ['water_leak', 'Leak', 'Wet', 'Dry'], ['smoke', 'Smoke', 'Smoke', 'Clear']]) {
    await post(gateway.port, '/v1/metadata', { stream: 'home', field, label, states: { true: yes, false: no } });
  }
  const week = `${gateway.url}#/explore?span=${7 * DAY}&end=${START + 7 * DAY}&stream=home&field=contact`;
  const page = await browser.open(week, { timezoneId: 'UTC' });
  const look = async (name) => {
    for (const [screen, width] of [['phone', 375], ['desktop', 1280]]) {
      await page.setViewportSize({ width, height: 900 });
      await eventually(() => isAccessible(page));
      await page.locator('.chart').screenshot({ path: `shots/states-${name}-${screen}.png` });
    }
  };
  await click(page, 'Show all 7 changes');
  await shows(page, '.changes b', ['Closed', 'Open', 'Closed', 'Open', 'Closed', 'Open', 'Closed']);
  await shows(page, '.changes li .muted', ['at least 1 day', '1 day', '2 days 23 hours', '2 minutes',
    '35 seconds', '20 seconds', 'at least 2 days']);
  await shows(page, '.changes li:nth-last-child(-n + 2) time',
    [new Date(START + 2 * DAY + 5000).toISOString().slice(0, 19).replace('T', ' '), 'Before this range']);
  await look('one');

  await page.goto(week + ['water_leak', 'smoke', 'mode'].map((name) => `&with=home&with_field=${name}`).join(''));
  await shows(page, '.changes b', ['Closed', 'Open', 'eco', 'Dry', 'away']);
  await shows(page, '.change-name',
    ['Door · Contact', 'Door · Contact', 'Boiler · mode', 'Cellar · Leak', 'Boiler · mode']);
  await look('several');
  await shows(page, '.legend li:has(.state-off)', ['Dry, Clear, Closed ']);
}, ALONE);

scenario('the node names the aggregates, and a stray 0 does not count', async (fleet, browser) => {
  const gateway = await fleet.gateway(), start = Math.floor(Date.now() / HOUR - 20) * HOUR;
  await gateway.write(times(40, (n) => [`meter energy=${n === 17 ? 0 : 500 + n}`,
    `wind angle=${n % 2 ? 350 : 30}`].map((line) => `${line} ${start + n * HOUR / 2}`)).flat());
  await gateway.write([`wind angle="unavailable" ${start + 20 * HOUR}`]);
  const page = await browser.open(gateway.url);
  await page.locator('.sensor', { hasText: 'energy' }).locator('.bars').waitFor();
  await shows(page, '.sensor-main', /unavailable/);

  await page.goto(`${gateway.url}#/explore?stream=meter&span=${DAY}`);
  await shows(page, '.legend li', /39 in all/);

  const wind = `${gateway.url}#/explore?stream=wind&span=${DAY}&period=1h`;
  await page.goto(`${wind}&aggregate=percentile(0)`);
  await shows(page, '.legend b', ['30']);
  for (const [label, value] of [['Mean direction', /^N 10°$/], ['Standard deviation', /^226/],
    ['95th percentile', /^3\d\d/]]) {
    await page.getByLabel('Aggregate').selectOption({ label });
    await shows(page, '.chart-meaning', new RegExp(label, 'i'));
    await shows(page, '.legend b', value);
  }
}, ALONE);

scenario('the owner marks the exchange of a meter in its chart', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write(times(12, (n) => `gas,at=hall m3=${800 + n + (n > 5 ? 50 : 0)} ${START + n * HOUR}`));
  const used = async () => (await gateway.sql("SELECT m3 FROM gas('all', 'increase')"))[0][0];
  const page = await browser.open(
    `${gateway.url}#/explore?stream=gas&field=m3&aggregate=increase&span=${DAY}&end=${START + DAY}`);
  await click(page, 'Mark the exchange of a meter');
  await shows(page, 'dialog', /went from 805 to 856/);
  await click(page, 'Mark the exchange');
  await shows(page, '#notice', /is marked/);
  assert.equal(await used(), 10);
  await click(page, 'Undo');
  await shows(page, '#notice', /is undone/);
  assert.equal(await used(), 61);
}, ALONE);

scenario('mouse, finger and keyboard delete only a spike', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const warmth = (n) => (n === 300 ? 85 : n === 450 ? -60 : 20);
  await gateway.write(times(600, (n) => [`air,room=hall warmth=${warmth(n)},damp=90`,
    'air,room=cellar warmth=10,damp=90'].map((line) => `${line} ${START + n * 1000}`)).flat());
  const address = `${gateway.url}#/explore?stream=air&field=warmth` +
    `&span=${20 * MINUTE}&end=${START + 15 * MINUTE}`;
  const stored = async () =>
    (await gateway.sql('SELECT count(warmth), count(damp), min(warmth), max(warmth) FROM air'))[0];

  const page = await browser.open(address);
  await click(page, 'Delete values');
  await page.locator('.selection').waitFor();
  await drag(page, await at(page, 0.3, 0.25), await at(page, 0.8, -0.05));
  await isAccessible(page);
  await click(page, 'Preview the deletion');
  await click(page, 'Delete 1 value');
  await describes(page, /hall: from -60 to 20/);
  assert.deepEqual(await stored(), [1199, 1200, -60, 20]);
  await click(page, 'Undo');
  await describes(page, /hall: from -60 to 85/);

  // The keyboard takes the suggestion, which is the largest jump.
  await page.getByRole('button', { name: 'Delete values' }).press('Enter');
  await page.locator('.selection').waitFor();
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: 'Delete 1 value' }).press('Enter');
  await describes(page, /hall: from 20 to 85/);

  const phone = await browser.open(`${address}&tag.room=hall`, { phone: true });
  await describes(phone, /from 20 to 85/);
  assert((await at(phone, 0, 1)).y < (await phone.locator('#pages').boundingBox()).y);
  await phone.getByRole('button', { name: 'Delete values' }).tap();
  await phone.locator('.selection').waitFor();
  const finger = await phone.context().newCDPSession(phone);
  for (const [type, ...touchPoints] of [['touchStart', await at(phone, 0.4, 0.5)],
    ['touchMove', await at(phone, 0.7, 0.01)], ['touchEnd']]) {
    await finger.send('Input.dispatchTouchEvent', { type, touchPoints });
  }
  await eventually(async () => Number(await phone.getByLabel('At most').inputValue()) > 85);
  await isAccessible(phone);
  await click(phone, 'Preview the deletion');
  await click(phone, 'Delete 1 value');
  await describes(page, /hall: from 20 to 20/);  // the other page drops its points too
  assert.deepEqual(await stored(), [1198, 1200, 10, 20]);

  await click(phone, 'Pin');
  assert.equal(await phone.getByLabel('Title').getAttribute('placeholder'), 'warmth, hall');
  await phone.keyboard.press('Escape');
  await click(phone, 'Make a rule');
  const inputs = phone.locator('dialog :is(input, textarea)');
  await eventually(async () => /room.*hall/.test(await inputs
    .evaluateAll((all) => all.map((input) => input.value).join(' '))));
}, ALONE);

scenario('a chart shows summaries, and fetches their raw readings', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const pump = await fleet.agent('pump', { toml: '[link]\nbudget = "500kB/month"' });
  const start = Date.now() - 50 * MINUTE;
  for (const first of [0, 1500]) {
    await pump.say(...times(1500, (n) =>
      `water level=${Math.floor(Math.random() * 2 ** 50)}i ${start + (first + n) * 1000}`));
    await eventually(async () =>
      (await pump.sql('SELECT count(*) FROM water'))[0][0] === first + 1500);
    await eventually(() => fleet.dunlin('command', 'run', 'pump', 'flush', '--config', 'gateway.toml'));
  }
  const counted = "SELECT sum(count) FROM series('water', 'level', '1d')";
  await eventually(async () => (await gateway.sql(counted))[0][0] === 3000);
  const page = await browser.open(`${gateway.url}#/explore?span=${HOUR}`);
  await shows(page, '.chart-note', /Fetch raw readings/);
  await click(page, 'Fetch raw readings');
  await shows(page, 'dialog p', /cost about .* kB. The budget can spare/);
  await isAccessible(page);
  await click(page, 'Fetch');
  await shows(page, '.chart-note', /^(?!.*Fetch raw)/);
  await eventually(async () => (await gateway.sql('SELECT count(*) FROM water'))[0][0] === 3000);
});

scenario('a missing unit disagrees with no other unit', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const write = async (stream, type) => {
    const token = await fleet.dunlin('token', 'add', `${stream}-${type.length}`, '--write',
      '--config', 'gateway.toml');
    const answer = await fetch(`${gateway.url}v1/readings`, {
      method: 'POST',
      headers: { 'Content-Type': 'application/json', Authorization: `Bearer ${token.trim()}` },
      body: JSON.stringify({ stream, columns: ['t'], types: [type], rows: [[20]] }),
    });
    assert.ok(answer.ok, await answer.text());
  };
  for (const [stream, type] of [['air', 'double'], ['oven', 'double:K']]) {
    await write(stream, type);
    await write(stream, 'double:Cel');
  }
  const page = await browser.open(`${gateway.url}#/explore?stream=oven&field=t&span=${HOUR}`);
  await shows(page, '.chart-note', /units|disagree/);
  await page.goto(`${gateway.url}#/explore?stream=air&field=t&span=${HOUR}`);
  await shows(page, '.legend li', /°C/);
  await shows(page, '.chart-note', /^$/);
});
