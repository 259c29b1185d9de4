// Plays a home user and an operator from start to end, on a desktop and on a phone. Both sign in,
// and reach every page by its links. The desktop's user activates them with the keyboard.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { isAccessible, scenario, shows, signIn } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { furnish } from './house.mjs';
import { HOST, freePort } from './network.mjs';

const card = (name) => `.sensor:has(h3 a[title="${name}"])`;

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

  scenario(`a home user cleans, watches and pins a freezer on ${screen}`, async (fleet, browser) => {
    const home = await fleet.gateway({ name: 'home', anonymous: false });
    const page = await browser.open(fleet.dunlin('console', '--data-dir', 'home'),
      { phone, dark: phone });
    const { use, press, confirm, visit } = userOf(page, phone);
    async function isFine() {
      assert.doesNotMatch(await page.locator('body').innerText(), /\b(cell|gateway|broker)/i);
      await shows(page, '.error', []);
      await isAccessible(page);
    }
    await signIn(page, 'eve');
    await shows(page, 'h1', ['No readings yet']);
    await furnish(home);
    await shows(page, 'h1', /^\d+ sensors; 1 silent$/);
    await isFine();

    await use(page.locator(`${card('Kitchen, freezer')} h3 a`));
    await page.getByRole('img', { name: /to 85 °C/ }).waitFor();
    const plot = await page.locator('.plot').boundingBox();
    assert(plot.y + plot.height < page.viewportSize().height);
    await press('Delete values');
    await page.locator('.selection').waitFor();
    await press('Preview the deletion');
    await confirm('Delete 1 value');
    await page.getByRole('img', { name: /to -1\d[.\d]* °C/ }).waitFor();
    assert.deepEqual(await home.sql('SELECT count(temperature) FROM freezer'), [[432]]);
    await press('Close the notice');

    await press('Make a rule');
    await page.getByLabel('Limit', { exact: true }).fill('-10');
    await page.getByLabel('Name', { exact: true }).fill('thaw');
    await shows(page, '.rule-preview', /not have fired|never/);
    await isFine();
    await confirm('Save rule');
    await press('Pin');
    await confirm('Pin');
    await visit('Dashboards');
    await shows(page, '.dashboard h2 a', ['temperature, Kitchen']);
    await home.write(['freezer,room=Kitchen temperature=-4.5']);
    await shows(page, '.legend b', /°C/);
    await isFine();

    await visit('Overview');
    await use(page.getByRole('link', { name: 'thaw fires' }));
    await shows(page, '.alert-group li strong', ['-4.5 °C']);
    await press('Acknowledge');
    await confirm('Acknowledge 1 alert');
    await shows(page, '.alert-group li', /Acknowledged by eve/);
    await isFine();
    await visit('Events');
    for (const story of [/eve corrected readings/, /eve .*rule thaw/, /thaw fired/]) {
      await shows(page, '.timeline-text', story);
    }
    await isFine();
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
    await shows(page, '.alert-group li :is(a, strong)', ['pond · water', '7']);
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
