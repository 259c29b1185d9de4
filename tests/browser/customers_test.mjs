// Tests the console of a viewer who is limited to a label.
//
// check: long
import assert from 'node:assert/strict';
import { click, isAccessible, scenario, shows, signIn } from './browser.mjs';
import { PASSWORD, eventually } from './fleet.mjs';
import { round, wander } from './house.mjs';

const HOUR = 3_600_000;
const day = (unit, seed) => Array.from({ length: 48 }, (_, n) =>
  `freezer,unit=${unit} temperature=${round(-19 + wander(n / 2, seed))} ${Date.now() - (48 - n) * HOUR / 2}`);

// Checks the page on a desktop and on a phone, and saves a picture of each.
async function look(page, name) {
  for (const [screen, width, height] of [['phone', 375, 760], ['desktop', 1280, 800]]) {
    await page.setViewportSize({ width, height });
    await eventually(() => isAccessible(page));
    await page.screenshot({ path: `shots/customer-${name}-${screen}.png` });
  }
  await shows(page, '[role=alert] .error', []);
  assert.doesNotMatch(await page.content(), /butcher/i);
}

scenario('the baker sees the sensors, charts and alerts of the bakery alone', async (fleet, browser) => {
  const gateway = await fleet.gateway({ locked: true });
  const [baker, butcher] = [await fleet.agent('bakery-pi'), await fleet.agent('butcher-pi')];
  await baker.say(...day('front', 1), ...day('cellar', 2));
  await butcher.say(...day('butcher-1', 3));
  for (const label of ['bakery', 'butcher']) {
    await eventually(() => gateway.dunlin('label', 'add', `${label}-pi`, label));
  }
  gateway.dunlin('rule', 'add', 'warm', 'freezer.temperature > -12');

  const owner = await browser.signedIn(gateway, { path: '#/access' });
  await shows(owner, 'td', /owner/);
  await click(owner, 'Add a user');
  await owner.getByLabel('Name').fill('bea');
  await owner.getByLabel('Password').fill(PASSWORD);
  await owner.getByLabel('Sees').selectOption('some');
  await click(owner, 'Add');
  await shows(owner, 'dialog .error', /at least one label/);
  await owner.getByLabel('bakery').check();
  await owner.screenshot({ path: 'shots/customer-form.png' });
  await click(owner, 'Add');
  await shows(owner, 'td', /viewer of bakery/);

  const page = await browser.open(gateway.url), refused = [];
  await signIn(page, 'bea');
  page.on('response', (answer) => answer.status() >= 400 && refused.push(answer.url()));
  await shows(page, 'h1', ['2 sensors; all is well']);
  await shows(page, '#pages a', ['Overview', 'Explore', 'Alerts']);
  await butcher.say(`freezer,unit=butcher-1 temperature=-3 ${Date.now()}`);
  await baker.say(`freezer,unit=front temperature=-9 ${Date.now()}`);
  await shows(page, 'h1', ['2 sensors; 1 alarm']);
  await look(page, 'overview');

  await page.locator('.sensor h3 a', { hasText: 'front' }).click();
  await shows(page, '[aria-label=Alerts] .badge', ['Firing']);
  await page.locator('canvas').first().waitFor();
  await look(page, 'sensor');

  await page.locator('#pages a', { hasText: 'Alerts' }).click();
  await shows(page, '.alert-group .alert-list a', /front/);
  await look(page, 'alerts');

  await page.locator('#pages a', { hasText: 'Explore' }).click();
  await page.getByRole('combobox', { name: 'Find a field' }).fill('freezer temp');
  await page.getByRole('option').first().click();
  await shows(page, '.explore-charts', /cellar[^]*front/);
  await look(page, 'explore');

  await page.goto(`${gateway.url}#/devices`);
  await baker.stop();
  await shows(page, '.problems b', ['bakery-pi']);
  await look(page, 'offline');
  assert.deepEqual(refused, []);
});
