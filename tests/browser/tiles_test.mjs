// Tests the tiles and titles of dashboards, their layout, and two people who edit one dashboard.
//
// check: long
import assert from 'node:assert/strict';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';
import { pinAll } from './scenes.mjs';

const MINUTE = 60_000, HOUR = 60 * MINUTE, DAY = 24 * HOUR, NOW = Date.now();
// A zone other than UTC in which it is about noon, so that no day ends during the test.
const OFFSET = 12 - new Date(NOW).getUTCHours() || 1;
const timezoneId = `Etc/GMT${OFFSET > 0 ? '-' : '+'}${Math.abs(OFFSET)}`;
const local = new Date(NOW + OFFSET * HOUR);
const midnight = (months, day) =>
  Date.UTC(local.getUTCFullYear(), local.getUTCMonth() + months, day) - OFFSET * HOUR;
const TODAY = midnight(0, local.getUTCDate()), MONTH = midnight(0, 1), LAST_MONTH = midnight(-1, 1);
const TITLES = '.dashboard h2 a';

// The meter counts 1 kWh an hour, and 3 since midnight.
const meter = (time) => 9000 + (time - TODAY) / HOUR * (time > TODAY ? 3 : 1);
const hoursSince = (start) =>
  [...Array.from({ length: Math.ceil((NOW - start) / HOUR) }, (_, n) => start + n * HOUR), NOW];
const describe = (gateway, row) => post(gateway.port, '/v1/metadata', row);
const confirm = (page, name) => click(page.locator('dialog'), name);
const tileOf = (page, title) => page.locator('.pinned', { has: page.getByRole('link', { name: title, exact: true }) });

async function furnish(fleet) {
  const gateway = await fleet.gateway();
  await gateway.write([
    ...hoursSince(LAST_MONTH - 2 * DAY).map((time) => `meter energy=${meter(time)} ${time}`),
    ...hoursSince(TODAY - DAY).flatMap((time) => [['hall', 20], ['loft', 24]].map(([room, t]) =>
      `air,room=${room} t=${time < TODAY ? t + 1.5 : t} ${time}`)),
    ...[3, 2, 1].map((days) => `gauge rain=${days} ${TODAY - days * DAY + HOUR}`),
    ...[5.5, 5.6, 5.7, 5.8, 5.9].map((hours) => `shed t=7 ${NOW - hours * HOUR}`),
    `door state="shut" ${TODAY - 2 * DAY}`, `door state="open" ${TODAY + 9 * HOUR}`]);
  await eventually(async () => (await gateway.sql('SELECT count(*) FROM door'))[0][0] === 2);
  await describe(gateway, { stream: 'meter', field: 'energy', unit: 'kWh', kind: 'counter' });
  await describe(gateway, { stream: 'gauge', field: 'rain', unit: 'mm', kind: 'amount' });
  await describe(gateway, { stream: 'air', field: 't', unit: '°C' });
  gateway.dunlin('formula', 'add', 'cost', `increase(meter.energy, 1d) * 0.25 in ${timezoneId}`);
  await describe(gateway, { stream: 'cost', field: 'value', label: 'Cost', unit: '€' });
  return gateway;
}

async function pinChart(page, form, title = '') {
  await click(page, 'Pin');
  await page.getByLabel('Show as').selectOption({ label: form });
  if (title) await page.getByLabel('Title').fill(title);
  await confirm(page, 'Pin');
  await page.locator('dialog').waitFor({ state: 'detached' });
}

const showsAbout = (tile, selector, wanted, within) => eventually(async () => {
  const text = await tile.locator(selector).textContent();
  assert(Math.abs(/[\d.]+/.exec(text.replace(',', '')) - wanted) <= within, `${text} is not ${wanted}`);
});

// Waits until the panels cover their dashboard without a gap or an overlap.
const isFull = (page) => eventually(() => page.locator('.dashboard').evaluate((grid) => {
  const boxes = [...grid.children].map((each) => each.getBoundingClientRect());
  const { left, right, top, bottom } = grid.getBoundingClientRect();
  for (let x = left + 7.3; x < right; x += 20) {
    for (let y = top + 7.3; y < bottom; y += 20) {
      if (boxes.filter((box) => box.left <= x && x < box.right && box.top <= y && y < box.bottom).length !== 1) return false;
    }
  }
  return true;
}));

scenario('a tile shows the last value of its chart, its course and its change', async (fleet, browser) => {
  const gateway = await furnish(fleet);
  await gateway.sql('CREATE VIEW doubled AS SELECT time, 2 * t AS t FROM air WHERE room = \'hall\'');
  const page = await browser.open(`${gateway.url}#/explore?stream=cost&field=value&period=1mo&span=${365 * DAY}`, { timezoneId });
  await page.getByRole('img', { name: /bars: 3/ }).waitFor();
  await pinChart(page, 'Latest value', 'Month');
  await page.goto(`${gateway.url}#/explore?stream=meter&field=energy&span=${7 * DAY}`);
  await page.getByRole('img', { name: /bars: 7/ }).waitFor();
  await pinChart(page, 'Latest value', 'Day');
  await page.getByRole('link', { name: 'Dashboards' }).click();

  const [month, day] = ['Month', 'Day'].map((title) => tileOf(page, title));
  const cost = (meter(NOW) - meter(MONTH)) / 4;
  await showsAbout(month, 'b', cost, 0.06);
  await shows(month, '.tile-when, .tile-change', /^this month\n▲ [\d.]+ € vs this time last month$/);
  await showsAbout(month, '.tile-step', cost - Math.min(NOW - MONTH, MONTH - LAST_MONTH) / HOUR / 4, 0.6);
  await showsAbout(day, 'b', meter(NOW) - meter(TODAY), 0.01);
  await shows(day, '.tile-when, .tile-change', /^today\n▲ [\d.]+ kWh vs this time yesterday$/);
  await showsAbout(day, '.tile-step', 2 * (NOW - TODAY) / HOUR, 0.02);
  assert.equal((await day.locator('.bars').getAttribute('d')).split('M').length - 1, 13);

  const relatives = [
    ['Counter', 'stream=meter&field=energy', /^\d\d(\.\d+)? kWh\ntoday\n/],
    ['Total', 'stream=meter&field=energy&aggregate=mean', /^9,0\d\d(\.\d)? kWh\n/],
    ['Rain', 'stream=gauge&field=rain', /^1 mm\nyesterday\nnothing today yet$/],
    ['Hall', 'stream=air&field=t&tag.room=hall', /^20 °C\n.*\n▼ 1.5 °C vs 24 hours before$/],
    ['Peak', 'stream=air&field=t&tag.room=loft&aggregate=max&period=1d', /^24 °C\nmaximum today\nyesterday: 25.5 °C$/],
    ['Joined', 'stream=air&field=t&group=', /^22 °C\nmean of 10 minutes\n▼ 1.5 °C/],
    ['View', 'stream=doubled&field=t', /^40\n.*\n▼ 3 vs 24 hours before$/],
    ['Shed', 'stream=shed&field=t', /^7\n5 hours ago\n$/],
    ['Door', 'stream=door&field=state', /^open\n.*\nsince 09:00$/],
    ['Rooms', 'stream=air&field=t', /^20 °C\n▼ 1.5 °C\n24 °C\n▼ 1.5 °C$/]];
  const panels = relatives.map(([title, query]) => ['value', title, query]);
  for (const place of [7, 10]) panels.splice(place, 0, ['chart', `Chart ${place}`, 'stream=air&field=t']);
  await pinAll(gateway, 'Relatives', panels);
  await page.getByRole('link', { name: 'Relatives' }).click();
  for (const [title, , wanted] of relatives) await shows(tileOf(page, title), 'b, .tile-when, .tile-change', wanted);
  await shows(page, '.stale b', ['7']);
  for (const width of [390, 800, 1440]) {
    await page.setViewportSize({ width, height: 900 });
    await isFull(page);
    await isAccessible(page);
  }
  await click(page, 'Wall screen');
  await isFull(page);
  assert(await page.evaluate('document.documentElement.scrollHeight <= innerHeight'));
  await gateway.write([`gauge rain=4 ${Date.now()}`]);
  await shows(tileOf(page, 'Rain'), 'b, .tile-when', ['4 mm', 'today']);
}, { alone: true });

scenario('each panel of a wall stays readable on any screen', async (fleet, browser) => {
  const gateway = await furnish(fleet);
  await gateway.write([2, 7].flatMap((rooms) =>
    Array.from({ length: rooms }, (_, n) => `rooms${rooms},room=r${n} t=2${n} ${NOW}`)));
  const panels = [['value', 'meter&field=energy'], ['value', 'rooms2&field=t'], ['chart', 'door&field=state'],
    ['chart', 'meter&field=energy'], ['chart', 'air&field=t'], ['value', 'rooms7&field=t']];
  await pinAll(gateway, 'Wall', [...panels, ...panels].map(([kind, query]) => [kind, '', `stream=${query}`]));
  const page = await browser.open(`${gateway.url}#/dashboards?name=Wall&wall`, { timezoneId });
  await page.locator('.changes li').first().waitFor();
  for (const [width, height] of [[1440, 900], [800, 480], [390, 844]]) {
    await page.setViewportSize({ width, height });
    await eventually(async () => assert.deepEqual(await page.locator('.dashboard').evaluate((grid) => {
      const all = (selector) => [...grid.querySelectorAll(selector)];
      const isCut = (each) => each.getBoundingClientRect().bottom >
        each.closest('.pinned-values, .card').getBoundingClientRect().bottom + 1;
      return {
        values: all('.pinned-values b').length,
        cut: all('.pinned-values b, .tile-change, .legend, .area').filter(isCut).length,
        plots: all('.area').filter((each) => each.clientHeight >= 60).length,
        fonts: new Set(all('.several').map((each) => getComputedStyle(each).fontSize)).size,
      };
    }), { values: 20, cut: 0, plots: 6, fonts: 1 }));
    await isAccessible(page);
  }
}, { alone: true });

scenario('tiles guess counters, compare like with like, and know who sleeps', async (fleet, browser) => {
  const gateway = await fleet.gateway(), hours = hoursSince(TODAY - 24 * DAY), clock = (time) => (time - TODAY) / HOUR;
  // The inverter counts 1 kWh an hour, and sleeps from 08:00 to 20:00. Nobody has set a kind.
  const isAwake = (time) => (clock(time) + 2400 + 4) % 24 <= 12;
  const sun = (time) => 5000 + Math.floor((clock(time) + 4) / 24) * 12 + (clock(time) + 2400 + 4) % 24;
  const gasRead = NOW - 2 * DAY;
  await gateway.write([
    ...hours.flatMap((time) => [`grid energy=${9000 + 3 * clock(time)} ${time}`,
      ...['a', 'b'].map((name) => `plug,name=${name} energy=${900 + clock(time)} ${time}`),
      `water volume=${900 + Math.min(clock(time), 5)} ${time}`]),
    ...[...hours.filter(isAwake), ...Array.from({ length: 24 }, (_, n) => TODAY + 6 * HOUR + 5 * n * MINUTE).filter((time) => time % HOUR)]
      .map((time) => `solar yield=${sun(time)} ${time}`),
    ...Array.from({ length: 110 }, (_, n) => `gas volume=${9000 - 7 * n} ${gasRead - 7 * n * DAY}`),
    ...hours.slice(0, -8).map((time) => `dead energy=${900 + clock(time)} ${time}`)]);
  await eventually(async () => (await gateway.sql('SELECT count(*) FROM dead'))[0][0] === hours.length - 8);
  for (const [stream, field, unit] of [['grid', 'energy', 'kWh'], ['plug', 'energy', 'kWh'], ['solar', 'yield', 'kWh'],
    ['gas', 'volume', 'm3'], ['water', 'volume', 'm3']]) await describe(gateway, { stream, field, unit });
  for (const [name, formula] of Object.entries({ net: 'increase(grid.energy, 1d) - increase(solar.yield, 1d)',
    bill: 'increase(gas.volume, 1d) * 1.2', fee: 'increase(grid.energy, 1d) * 0.1234 + 1', both: 'grid.energy + solar.yield' })) {
    gateway.dunlin('formula', 'add', name, formula + (name === 'both' ? '' : ` in ${timezoneId}`));
  }
  for (const stream of ['bill', 'fee']) await describe(gateway, { stream, field: 'value', unit: '€' });

  const page = await browser.open(gateway.url, { timezoneId });
  await shows(page, 'h1', ['7 sensors; 1 silent']);
  await shows(page, '.sensor.warning h3', ['dead']);
  const explore = async (query, meaning) => {
    await page.goto(`${gateway.url}#/explore?${query}`);
    await page.reload();
    await shows(page, '.chart-meaning', meaning);
  };
  await explore(`stream=plug&field=energy&group=&span=${7 * DAY}`, /increase of a local day/);
  await explore(`stream=both&field=value&span=${7 * DAY}`, /increase of a local day/);
  await explore(`stream=bill&field=value&span=${1000 * DAY}`, /sum of a local month/);
  assert.doesNotMatch(await page.locator('.chart-note').textContent(), /only a part/);
  await explore(`stream=water&field=volume&span=${HOUR}`, /bar is the increase/);
  await pinChart(page, 'Latest value');
  await explore(`stream=grid&field=energy&span=${DAY}`, /increase of a local hour/);
  await pinChart(page, 'Latest value');
  await page.getByRole('link', { name: 'Dashboards' }).click();
  await shows(page, TITLES, ['volume, water', 'energy, grid']);
  await shows(page, '.tile-when', ['today', 'today']);
  await shows(tileOf(page, 'volume, water'), 'b', ['5 m³']);

  // Each meter counts evenly, so a change would come from unequal spans.
  const tiles = [
    ['Net', 'stream=net&field=value', /^16 kWh\ntoday until 08:00\n±0 vs/],
    ['Solar', 'stream=solar&field=yield', /^8 kWh\ntoday until 08:00\n±0 vs/],
    ['Both', 'stream=both&field=value', /^32 kWh\ntoday until 08:00\n/],
    ['Sum', 'stream=both&field=value&aggregate=last', /^14,0\d\d kWh\n\d hours ago\n/],
    ['Fee', 'stream=fee&field=value', /^\d\.\d\d €\ntoday\nyesterday: 9.88 €$/],
    ['Plugs', 'stream=plug&field=energy&group=', /^2\d(\.\d+)? kWh\ntoday\n±0 vs/],
    ['Meters', 'stream=grid&field=energy&with=solar&with_field=yield', /kWh\n±0\n8 kWh\nuntil 08:00\n$/],
    ['Dead', 'stream=dead&field=energy', /\ntoday\nlast reading \d hours ago$/],
    // In the first days of a month, the meter has not been read in it.
    ['Gas', 'stream=bill&field=value&period=1mo', gasRead > MONTH + HOUR && gasRead - MONTH < MONTH - LAST_MONTH
      ? /^\d+\.\d\d €\nthis month until \d{4}-.*\n(±0|[▲▼] 0.01 €) vs/ : /^\d+\.\d\d €\n/]];
  await pinAll(gateway, 'Energy', tiles.map(([title, query]) => ['value', title, query]));
  await page.getByRole('link', { name: 'Energy', exact: true }).click();
  for (const [title, , wanted] of tiles) await shows(tileOf(page, title), 'b, .tile-when, .tile-change', wanted);
  await shows(page, '.tile:has(.stale) h2', ['Sum', 'Dead']);
}, { alone: true });

scenario('a suggested title follows a rename, which can be undone', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write([`air,sensor=a1 t=4 ${Date.now()}`]);
  const page = await browser.open(gateway.url, { timezoneId: 'Europe/Berlin' });
  const save = async (opener, name) => {
    await click(page, opener);
    await page.getByLabel('Name', { exact: true }).fill(name);
    await confirm(page, 'Save');
    await page.locator('dialog').waitFor({ state: 'detached' });
  };
  await page.locator('.sensor h3 a').click();
  await save('Edit the name and room', 'Fridge');
  await shows(page, '.legend li', /Fridge/);
  await pinChart(page, 'Chart');
  await pinChart(page, 'Latest value');
  await pinChart(page, 'Latest value', 'Mine');
  const wall = await browser.open(`${gateway.url}#/dashboards`, { timezoneId: 'Europe/Berlin' });
  const titled = (title) => shows(wall, TITLES, [title, title, 'Mine']);
  await titled('t, Fridge');

  await save('Edit the name and room', 'Cellar');
  await titled('t, Cellar');
  await click(page, 'Undo');
  await titled('t, Fridge');
  await shows(page, 'h1', ['Fridge']);
  await save('Edit the field t', 'Warmth');
  await titled('Warmth, Fridge');
  await click(page, 'Undo');
  await titled('t, Fridge');

  // An undo leaves alone what somebody else has changed since.
  await save('Edit the field t', 'Cold');
  await describe(gateway, { stream: 'air', device: 'gateway', tags: { sensor: 'a1' }, field: 't', label: 'Chill' });
  await click(page, 'Undo');
  await shows(page, '#notice', /not undone: Somebody has changed/);
  await titled('Chill, Fridge');

  gateway.dunlin('formula', 'add', 'twice', '2 * air.t');
  await page.goto(`${gateway.url}#/explore?stream=twice&field=value`);
  await save('Change', 'Double');
  await shows(page, '.chart h2', /^Double/);
  await pinChart(page, 'Latest value');
  await save('Change', 'Twofold');
  await shows(wall, TITLES, /\nTwofold, Fridge$/);
  await click(page, 'Undo');
  await shows(wall, TITLES, /\nDouble, Fridge$/);
}, { alone: true });

scenario('two people who edit a dashboard do not undo each other', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write([`air t=4 ${Date.now()}`]);
  await eventually(() => pinAll(gateway, 'Home', [...'ABCD'].map((title) => ['value', title, 'stream=air&field=t'])));
  const open = () => browser.open(`${gateway.url}#/dashboards`, { timezoneId: 'Europe/Berlin' });
  const [ann, bob] = [await open(), await open()];
  for (const page of [ann, bob]) await click(page, 'Arrange');

  // Bob's page has not yet learned of Ann's move.
  const { promise: released, resolve: release } = Promise.withResolvers();
  await bob.route('**/v1/panels', (route) => released.then(() => route.continue()));
  await click(ann, 'Move B earlier');
  await shows(ann, TITLES, [...'BACD']);
  await click(bob, 'Move C later');
  await shows(ann, TITLES, [...'BADC']);
  release();

  for (const page of [ann, bob]) await click(page, 'Edit A');
  await ann.getByLabel('Title').fill('Air');
  await confirm(ann, 'Save');
  await shows(bob, TITLES, ['B', 'Air', 'D', 'C']);
  await bob.getByLabel('Title').fill('Attic');
  await confirm(bob, 'Save');
  await shows(bob, 'dialog .present b', ['Air']);
  await click(bob.getByRole('dialog', { name: /Somebody has changed/ }), 'Cancel');
  await shows(bob, 'dialog .error', /Nothing was saved/);
  await bob.getByLabel('Title').fill('A');
  await bob.getByLabel('Twice as wide').check();
  await confirm(bob, 'Save');
  const stored = async (wanted) => eventually(async () =>
    assert.deepEqual(await gateway.sql("SELECT title, wide FROM fleet_dashboards WHERE id = 'Home0'"), [wanted]));
  await stored(['Air', 1]);
  await click(ann, 'Undo');
  await stored(['A', 1]);

  await click(ann, 'Rename or delete');
  await ann.getByLabel('Name', { exact: true }).fill('House');
  await confirm(ann, 'Save');
  await shows(bob, 'h1', ['House']);
  await shows(ann, TITLES, [...'BADC']);
  await click(ann, 'Undo');
  for (const page of [ann, bob]) await shows(page, 'h1', ['Home']);
}, { alone: true });
