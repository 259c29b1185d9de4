// Tests Overview: the cards of sensors, and the list of problems.
//
// check: long
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { crowd, introduce, sendBadSegment } from './crowd.mjs';
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';
import { house, sensors } from './scenes.mjs';

const HOUR = 3_600_000;
const card = (name) => `.sensor:has(h3 a[title="${name}"])`;
const group = (title) => `.sensor-group:has(h2 > :text-is("${title}"))`;
const addressOf = async (link) =>
  [...new URLSearchParams((await link.getAttribute('href')).split('?')[1])];

scenario('a home has a live card for each sensor', async (fleet, browser) => {
  const gateway = await house(fleet);
  const page = await browser.open(gateway.url);
  await shows(page, 'h1', ['14 sensors; 1 silent']);
  await shows(page, '.sensor-group h2 > :first-child', ['Needs attention', 'Bathroom', 'Bedroom',
    'Garden', 'Kitchen', 'Living room', 'Office', 'Others']);
  await shows(page, `${group('Needs attention')} :is(h3, .badge)`, ['Shed', 'Silent']);
  for (const [room, value] of await gateway.sql(
    "SELECT tags ->> 'room', value FROM latest('climate', 'temperature')")) {
    await shows(page, `${card(`${room}, climate`)} .sensor-main b`, [`${value.toFixed(1)} °C`]);
  }
  await eventually(async () => await page.locator('.sensor-trend svg').count() === 14);
  assert.deepEqual(await addressOf(page.locator(`${card('Kitchen, freezer')} h3 a`)), [
    ['stream', 'freezer'], ['node', gateway.id], ['tag.room', 'Kitchen'],
    ['span', String(24 * HOUR)]]);

  await fetch(`${gateway.url}v1/rules/damp`,
    { method: 'PUT',
      body: JSON.stringify({ condition: 'climate.humidity > 80', scope: 'fleet' }) });
  await page.locator(`${card('Bathroom, climate')} h3 a`).focus();
  await eventually(async () => {
    await gateway.write(['climate,room=Bathroom temperature=22.9,humidity=88']);
    return (await gateway.get('v1/status')).attention === 1;
  });
  await shows(page, 'h1', ['14 sensors; 1 alarm, 1 silent']);
  await shows(page, '.sensor.critical :is(.sensor-main, [href="#/alerts?rule=damp"])',
    ['88 % humidity', 'damp fires']);
  await shows(page, `${group('Needs attention')} h3`, ['Bathroom', 'Shed']);
  await shows(page, ':focus', ['Bathroom']);
  await shows(page, '.problems a[href="#/alerts"]', ['Alerts']);
  assert.doesNotMatch(await page.locator('main').innerText(), /\b(cell|gateway|broker)/i);
  await isAccessible(page);

  const phone = await browser.open(gateway.url, { phone: true, dark: true });
  await shows(phone, 'h1', ['14 sensors; 1 alarm, 1 silent']);
  const { y, height } = await phone.locator('.sensor').first().boundingBox();
  assert(y + height < (await phone.locator('#pages').boundingBox()).y);
  await isAccessible(phone);
}, { alone: true });

scenario('sensors get names, and are silent by their own rhythm', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const page = await browser.open(gateway.url);
  await shows(page, 'h1', ['No readings yet']);
  await shows(page, 'main a[href="#/add-device"]', ['Add a device']);

  const now = Date.now(), every = (hours, last, line) => Array.from({ length: 20 },
    (_, n) => `${line} ${Math.round(now - (last + n * hours) * HOUR)}`);
  const lines = [
    '°C,domain=sensor,entity_id=hall_t value=21.5,friendly_name_str="Hall"',
    'binary_sensor.door,domain=binary_sensor,entity_id=door state="on",value=1',
    'cpu,cpu=cpu0,host=pi usage_idle=90,usage_user=3',
    'cpu,cpu=cpu1,host=pi usage_idle=92,usage_user=7',
    'zigbee,__proto__=<img>,room=attic battery=97,linkquality=120,humidity=48',
    ...every(0.1, 2, 'quick level=1'), ...every(6, 9, 'slow level=2'),
    ...every(24 * 7, 24 * 8, 'weekly level=3')];
  await gateway.write(lines, 'home');
  await gateway.write(['twin level=4'], 'first');
  await gateway.write(['twin level=5'], 'second');
  await page.getByLabel('Group by').selectOption('none');
  await shows(page, '.sensor :is(header, .sensor-main b)', [
    ['quick', '1'], ['attic', 'zigbee · <img>', '48'], ['cpu0', 'cpu · pi', '3'],
    ['cpu1', 'cpu · pi', '7'], ['door', 'on'], ['Hall', 'hall_t', '21.5 °C'],
    ['slow', '2'], ['twin', 'first', '4'], ['twin', 'second', '5'], ['weekly', '3'],
  ].flatMap((texts) => [texts.slice(0, -1).join(''), texts.at(-1)]));
  await shows(page, '.sensor.warning h3', ['quick']);
  await gateway.write(['quick level=6'], 'home');
  await shows(page, 'h1', ['10 sensors; all is well']);
}, { alone: true });

scenario('people describe the fields of one sensor or of its stream', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write(['a', 'b'].map((name) => `pump,name=${name} value=350,mode=2`));
  const page = await browser.open(gateway.url);
  const control = (name) => page.locator(`dialog label:has(> :text-is("${name}")) > :last-child`);
  async function edit(field, texts, choices, wanted, first = false) {
    await page.locator(`${card('a, pump')} h3 a`).click();
    await click(page, `Edit the field ${field}`);
    for (const name in choices) await control(name).selectOption(choices[name]);
    for (const name in texts) await control(name).fill(texts[name]);
    await page.getByLabel('Show first').setChecked(first);
    await click(page, 'Save');
    await page.locator('dialog').waitFor({ state: 'detached' });
    await page.goBack();
    await shows(page, '.sensor-main', wanted);
  }
  await edit('value', { Name: 'Flow', Unit: 'L' }, {}, ['350 L Flow', '350 value']);
  await edit('value', {}, { 'Applies to': 'stream' }, ['350 L Flow', '350 L Flow']);
  await edit('value', { Name: '', Unit: '' }, {}, ['350 value', '350 value']);
  assert.deepEqual((await gateway.get('v1/metadata')).rows, []);
  await edit('mode', { 'Names of the states': '2 = <Heating>' }, { Kind: 'state' },
    ['<Heating> mode', '350 value'], true);
  await edit('value', {}, { Kind: 'direction' }, ['N 350° value', '350 value'], true);

  // In this zone it is between 12:00 and 13:00, so only the last 7 belong to today.
  const ten = (Math.floor(Date.now() / HOUR) - 2) * HOUR, west = (ten / HOUR + 2) % 24 - 12;
  await gateway.write([[30, 100], [15, 300], [11, 300], [0, 307]].map(([age, total]) =>
    `gas total=${total} ${Date.now() - age * HOUR}`));
  await gateway.write([`rain total=25 ${ten}`, 'rain total=27', 'meter total=50']);
  for (const stream of ['gas', 'rain', 'meter']) {
    await post(gateway.port, '/v1/metadata', { stream, field: 'total', kind: 'counter' });
  }
  const noon = await browser.open(gateway.url, { timezoneId: `Etc/GMT${west < 0 ? '' : '+'}${west}` });
  await shows(noon, `${card('gas')} .sensor-main`, ['7 total today']);
  await shows(noon, `${card('rain')} .sensor-main`, ['2 total since 10:00']);
  await noon.locator(`${card('meter')} h3 a`).click();
  await eventually(async () => assert.match(await noon.locator('.blank .area')
    .evaluate((area) => getComputedStyle(area, '::after').content), /Too few readings/));
}, { alone: true });

scenario('imported history is not silent, but a sensor that died is', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const ago = (hours) => Date.now() - hours * HOUR;
  await gateway.write([`air,room=died t=1 ${ago(50)}`]);
  fs.writeFileSync(`${fleet.folder}/old.csv`, `time,room,t\n${ago(60)},died,2\n${ago(40)},old,3\n`);
  gateway.dunlin('reading', 'import', 'old.csv', '--stream', 'air', '--tag', 'room', '--yes');
  const page = await browser.open(gateway.url);
  await shows(page, '.sensor-group :is(h2, h3)', ['Needs attention ', 'died', 'Imported history ', 'old']);
  await shows(page, 'h1', ['2 sensors; 1 silent']);
  assert(await page.locator('.sensor-group').evaluateAll(([a, b]) => a.offsetTop < b.offsetTop));
}, { alone: true });

scenario('search, filter and pages reach any of a thousand sensors', async (fleet, browser) => {
  const gateway = await sensors(fleet, 1000);
  const page = await browser.open(gateway.url);
  await shows(page, `${group('Needs attention')} h3`, ['s-7', 's-507']);
  await click(page, 'Next');
  await shows(page, '.sensor-pager span', ['49 to 96 of 1,000']);
  await eventually(async () => await page.locator('.sensor-trend svg').count() === 48);
  await page.getByLabel('Find a sensor').fill('s-777');
  await shows(page, '.sensor-group :is(h2, h3)', ['floor 16 ', 's-777']);
  await page.getByLabel('Find a sensor').fill('');
  await page.getByLabel('Group by').selectOption('stream');
  await click(page, 'Silent 2');
  await page.reload();
  await shows(page, '.sensor-group :is(h2, h3)', ['climate ', 's-7', 's-507']);
  await page.goto(gateway.url);
  await shows(page, '.sensor-group h2', ['Needs attention ', 'climate 998']);
}, { alone: true });

scenario('an alarm names its device once', async (fleet, browser) => {
  const gateway = await fleet.gateway(), pond = await fleet.agent('pond');
  const page = await browser.open(gateway.url, { timezoneId: 'Europe/Berlin' });
  gateway.dunlin('rule', 'add', 'deep', 'cellar.water > 1');
  await eventually(async () => {
    await pond.say('cellar water=2');
    return (await gateway.get('v1/status')).attention === 1;
  });
  await shows(page, '.problems p', /^pond(?![^]*pond)[^]*The rule deep fires/);
});

scenario('each problem links to its cause, and equal ones share a line', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const page = await browser.open(gateway.url);
  await shows(page, 'h1', ['No devices yet']);
  const pond = await fleet.agent('pond', { toml: '[[input]]\ntype = "csv"\nfile = "missing.csv"' });
  await introduce(gateway, crowd(120).map(({ name }) => ({ name, down: true })));
  await shows(page, 'h1', ['1 of 121 devices report; 121 need attention']);
  await shows(page, '.problems b', ['pond', '120 devices are offline']);
  await shows(page, '.overview-head [href="#/devices?state=offline"]', ['Offline 120']);
  await page.locator('.problems li', { hasText: 'missing.csv' }).click();
  await eventually(() => page.url().endsWith(`#/device?id=${pond.id}&tab=sensors`));

  await page.goBack();
  const [node] = await introduce(gateway, [{ name: 'twin', cloned: true }]);
  await sendBadSegment(fleet, node);
  await shows(page, '.problems li:has([href="#/events"]) p', /quarantine/);
  await isAccessible(page);
  await page.getByRole('button', { name: /^Show \d+ more/ }).click();
  await eventually(async () => {
    const { problems, problems_total: total } = await gateway.get('v1/status');
    const texts = await page.locator('.problems p').allTextContents();
    assert.equal(texts.length, problems.length);
    problems.forEach(({ name, cause }, n) =>
      assert(texts[n].startsWith(`${name} ${cause.split(/`|\d{4}-/)[0]}`)));
    assert.equal(await page.getByText(`${total - texts.length} more are less urgent.`).count(), 1);
  });
});

scenario('a correction or a draft never reaches a namesake', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write(['air,room=hall t=1,T=2', 'soil,room=hall t=3']
    .map((line) => `${line} ${Date.now() - 1000}`));
  const page = await browser.open(gateway.url);
  const edit = async (name) => {
    await page.goto(gateway.url);
    await page.locator(`${card(name)} h3 a`).click();
    await click(page, 'Edit the name and room');
  };
  await edit('hall, air');
  await page.getByLabel('Name', { exact: true }).fill('lobby');
  await edit('hall, soil');
  assert.equal(await page.getByLabel('Name', { exact: true }).inputValue(), '');
  await click(page, 'Cancel');

  await page.goto(`${gateway.url}#/explore?stream=air&field=T`);
  await click(page, 'Delete values');
  await page.locator('.selection').waitFor();
  await click(page, 'Preview the deletion');
  await shows(page, 'dialog .error', /“T” also names another column/);
}, { alone: true });
