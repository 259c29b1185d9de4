// Plays a home user and an operator from start to end, on a desktop and on a phone. Both sign in,
// and reach every page by its links. The desktop's user activates them with the keyboard.
//
// check: long
import assert from 'node:assert/strict';
import fs from 'node:fs';
import http from 'node:http';
import { isAccessible, scenario, shows, signIn } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { startHome } from './home.mjs';
import { HOST, freePort, readBody } from './network.mjs';

// For a screenshot in Firefox, Playwright adds a style, which the console's policy refuses.
async function savePicture(part, path) {
  if (process.env.DUNLIN_BROWSER !== 'firefox') await part.screenshot({ path });
}

const card = (name) => `.sensor:has(h3 a:text-is("${name}"))`;

function userOf(page, phone) {
  const use = (control) => (phone ? control.first().click() : control.first().press('Enter'));
  return {
    use,
    press: (name) => use(page.getByRole('button', { name, exact: true, disabled: false })),
    async confirm(name) {
      await use(page.locator('dialog').getByRole('button', { name, exact: true, disabled: false }));
      await page.locator('dialog').waitFor({ state: 'detached' });
    },
    async visit(name) {
      const link = page.locator('#pages a', { hasText: name });
      await link.waitFor({ state: 'attached' });
      if (await link.isHidden()) await use(page.locator('#pages .more'));
      await use(link);
    },
  };
}

for (const phone of [false, true]) {
  const screen = phone ? 'a phone' : 'a desktop';

  scenario(`a new user follows docs/guides/home.md on ${screen}`, async (fleet, browser) => {
    const home = await startHome(fleet), messages = [], ntfy = await freePort();
    http.createServer(async (request, response) => {
      messages.push(`${JSON.stringify(request.headers)} ${await readBody(request)}`);
      response.end('{}');
    }).listen(ntfy, HOST).unref();
    // In this zone it is evening, so the counters have a day to show.
    const west = (new Date().getUTCHours() + 17) % 24 - 12;
    const page = await browser.open(home.link,
      { warns: true, phone, dark: phone, timezoneId: `Etc/GMT${west < 0 ? '' : '+'}${west}` });
    const { use, press, confirm, visit } = userOf(page, phone);
    async function isFine(step) {
      assert.doesNotMatch(await page.locator('body').innerText(),
        /\b(cells?\b|gateway|broker)|(?<!{)sensor=/i);
      await shows(page, '.error', []);
      await isAccessible(page);
      await savePicture(page, `shots/guide-${step}-${phone ? 'phone' : 'desktop'}.png`);
    }
    await signIn(page, 'eve');
    await shows(page, 'h1', ['No readings yet']);
    await home.hearSensors();
    await shows(page, 'h1', ['25 sensors; all is well']);
    for (const [name, value] of [['Kitchen', '21.9 °C'], ['Front door', 'Closed'], ['Sink', 'Dry'],
      ['Office', '742 ppm'], ['Washer', '3 W'], ['House', '2,874 W'], ['Garage', '11.2 °C']]) {
      await shows(page, `${card(name)} .sensor-main b`, [value]);
    }
    await shows(page, card('Outdoor'), /9\.2 °C.*SW 228°.*Rain/);
    home.importPast();
    await use(page.locator(`${card('Outdoor')} h3 a`));
    await shows(page, '.chart h2', /Rain/);
    await visit('Overview');
    await use(page.locator(`${card('0x00158d0004a1b2c3')} h3 a`));
    await press('Edit the name and room');
    await page.getByLabel('Name', { exact: true }).fill('Freezer');
    await isFine('edit');
    await confirm('Save');
    await visit('Overview');
    await shows(page, card('House'), /Energy today \d\d(\.\d)? kWh/);

    await use(page.locator(`${card('House')} h3 a`));
    await press('Week');
    const energy = page.locator('figure', { hasText: 'Energy' });
    await energy.getByRole('img', { name: /bars: 7/ }).waitFor();
    if (!phone) await savePicture(energy, 'shots/energy.png');
    await use(energy.getByRole('button', { name: 'Pin' }));
    await confirm('Pin');
    await visit('Dashboards');
    await page.locator('.dashboard').getByRole('img', { name: /kWh, bars: 7/ }).waitFor();
    await isFine('dashboard');

    await visit('Overview');
    await use(page.locator(`${card('Freezer')} h3 a`));
    await page.getByRole('img', { name: /°C/ }).waitFor();
    await shows(page, 'h1', ['Freezer']);
    for (const name of ['Make a rule', 'Pin']) await page.getByText(name, { exact: true }).first().waitFor();
    await press('Make a rule');
    assert.equal(await page.getByLabel('Only sensor').inputValue(), 'Freezer (0x00158d0004a1b2c3)');
    await page.getByLabel('Only sensor').fill('Freezer');
    await page.getByLabel('Limit', { exact: true }).fill('-12');
    await page.getByLabel('Name', { exact: true }).fill('thaw');
    await press('Add channel');
    const channel = page.getByRole('dialog', { name: 'Add a channel' });
    await channel.getByLabel('Name', { exact: true }).fill('phone');
    await channel.getByLabel('Address', { exact: true }).fill(`http://${HOST}:${ntfy}/topic`);
    await press('Send a test');
    await eventually(() => messages.length === 1);
    await press('Save channel');
    await channel.waitFor({ state: 'detached' });
    await shows(page, '.rule-preview', /not have fired|never/);
    await isAccessible(page);
    if (!phone) {
      await page.setViewportSize({ width: 1440, height: 1304 });  // the pictures need no scrolling
      await savePicture(page.locator('dialog'), 'shots/rule.png');
    }
    await confirm('Save rule');

    await visit('Storage');
    await shows(page, 'tr:has-text("shelly") [data-label=Retention]', ['forever']);
    await shows(page, 'main p', /The last backup was saved/);
    const stamps = () => fs.readdirSync(`${fleet.folder}/home/backups`).filter(name => /\d$/.test(name))
      .map(name => fs.statSync(`${fleet.folder}/home/backups/${name}`, { throwIfNoEntry: false })?.mtimeMs);
    const [nightly] = stamps();
    await press('Back up now');
    await eventually(async () => stamps()[0] > nightly);
    await shows(page, 'main p', /The last backup was saved/);
    await press('Close the notice');
    await isFine('storage');

    await visit('Overview');
    await eventually(async () => await page.locator('.sensor-trend svg').count() === 25);
    await shows(page, 'h1', ['25 sensors; all is well']);
    if (!phone) {
      await page.locator('.sensor-grid[style="--columns: 5;"]').waitFor();
      await savePicture(page, 'shots/console.png');  // for docs/guides/home.md
    }
    home.publish('zigbee2mqtt/0x00158d0004a1b2c3', { temperature: -4.5 });
    await eventually(() => assert.match(messages.join(), /Freezer is at −4\.5 °C/));
    await shows(page, '.sensor.critical :is(h3, .sensor-main b)', ['Freezer', '-4.5 °C']);
    await isFine('alarm');
    await use(page.getByRole('link', { name: 'thaw fires' }));
    await press('Acknowledge');
    await confirm('Acknowledge 1 alert');
    await shows(page, '.alert-group li', /Acknowledged by eve/);
    await visit('Events');
    for (const story of [/eve .*rule thaw/, /thaw fired/]) await shows(page, '.timeline-text', story);
  }, { alone: true });

  scenario(`an operator finds and removes three faults on ${screen}`, async (fleet, browser) => {
    const port = await freePort(), url = `https://localhost:${port}`;
    const gateway =
      await fleet.gateway({ manages: true, anonymous: false, toml: `[https]\nlisten = "${HOST}:${port}"` });
    const page = await browser.signedIn(gateway, { url, phone, name: 'otto', role: 'operator' });
    const { use, press, confirm, visit } = userOf(page, phone);
    // One click leads from Overview to the cause of a problem.
    async function follow(problem) {
      await visit('Overview');
      const line = page.locator('.problems li', { hasText: problem });
      await (phone ? line.click() : line.locator('a').last().press('Enter'));
    }
    await shows(page, 'h1', ['No devices yet']);
    await shows(page, 'a[href="#/add-device"], a[href="#/access"]', []);
    const pond = await fleet.agent('pond', { toml: '[[input]]\ntype = "csv"\nfile = "meter.csv"' });
    await pond.say('water level=7');

    await follow('meter.csv');
    await shows(page, 'td[data-label="Last error"]', /meter\.csv/);
    await isAccessible(page);
    fs.writeFileSync(`${fleet.folder}/meter.csv`, 'time,level\n');
    await press('Restart csv');
    await confirm('Restart');
    await shows(page, 'td[data-label=State]', ['Ended', 'OK']);

    await use(page.locator('.device-tabs').getByRole('link', { name: 'Settings' }));
    await press('Change a setting');
    await page.getByLabel('Key', { exact: true }).fill('log.level');
    await page.getByLabel('Value', { exact: true }).fill('loud');
    await press('Set on 1 device');
    await shows(page, 'dialog .error', /not saved.*level/i);
    await page.getByLabel('Value', { exact: true }).fill('warn');
    await confirm('Set on 1 device');
    await shows(page, 'td[data-label=Reported]', ['warn']);
    await use(page.locator('.device-tabs').getByRole('link', { name: 'Commands' }));
    await press('Diagnose');
    await shows(page, 'details[open] pre', /^version: /);

    await visit('Alerts');
    await press('New rule');
    await page.getByLabel('Condition', { exact: true }).fill('water.level > 5');
    await page.getByLabel('Name', { exact: true }).fill('flood');
    await confirm('Save rule');
    await follow('flood fires');
    await shows(page, '.alert-group li a', ['pond: level is at 7, above 5.']);
    await isAccessible(page);

    // A viewer sees the same pages, and no control that changes anything.
    const reader = await browser.signedIn(gateway, { url, phone, name: 'ada', role: 'viewer' });
    for (const [path, sign] of [['', '.sensor'], ['explore', '.legend li'], ['alerts', '.alert-group li'],
      ['devices', 'td a'], [`device?id=${pond.id}&tab=settings`, 'td'], ['events', '.timeline-text'],
      [`device?id=${pond.id}&tab=commands`, 'summary'], ['tables', 'th']]) {
      await reader.evaluate((hash) => (location.hash = hash), `#/${path}`);
      await reader.locator(sign).first().waitFor();
      await shows(reader, '.error', []);
      assert.deepEqual(await reader.locator('main').getByRole('button', {
        name: /rename|delete|rule|pin|acknowledge|^silence|edit|change|restart|diagnose|undo|add|label/i,
      }).allTextContents(), [], path);
    }

    await pond.say('water level=2');
    await visit('Overview');
    await shows(page, 'h1', /^1 device reports; (all is well|1 note)$/);
    await visit('Events');
    await shows(page, '.timeline-text', /set log.level to warn for pond/);
  }, { certificates: true });
}
