// Walks the pages and their dialogs, and fails where a word has a second meaning.
//
// check: long
import assert from 'node:assert/strict';
import { click, scenario } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';
import { pagesOf, trouble, visit } from './scenes.mjs';

// Each pattern is wrong everywhere, or at the places that the second pattern matches.
const WRONG = [
  [/\b(nodes?|agents?|members?)\b/i],
  [/\bjoin tokens?\b|\brules? of retention\b|\bretention rules?\b|\bmerge rules?\b/i],
  [/\blabels?\b/i, /^(sensor|explore): Edit/],
  [/\brules?\b/i, /^storage/],
  [/\btokens?\b/i, /^add-device$|: (Make the code|Replace)/],
];
const OF_LARGE_FLEETS = [/\b(cells?|class(es)?)\b/i];

// Returns the texts that a user can read or hear. Commands, names of files and keys, and the
// columns of SQL keep their spelling, and the reference of keys speaks of members of JSON.
const textsOf = (page) => page.evaluate(() => {
  const copy = document.body.cloneNode(true);
  copy.querySelectorAll('code, pre, textarea, script, [hidden], .names, .input-keys, #pages .dot').forEach((each) => each.remove());
  const walker = document.createTreeWalker(copy, NodeFilter.SHOW_TEXT), texts = [];
  while (walker.nextNode()) texts.push(walker.currentNode.data);
  for (const name of ['aria-label', 'title', 'placeholder']) {
    copy.querySelectorAll(`[${name}]`).forEach((each) => texts.push(each.getAttribute(name)));
  }
  return texts.map((text) => text.replace(/`[^`]*`|\[\w+\]|\w+([-_.]\w+)+/g, ''));
});

// Collects the wrong words of the places that a test visits.
class Proofreader {
  found = new Set();

  constructor(page, wrong) {
    Object.assign(this, { page, wrong });
  }

  async read(place) {
    for (const text of await textsOf(this.page)) {
      const isWrong = ([word, where = /./]) => where.test(place) && word.test(text);
      if (this.wrong.some(isWrong)) this.found.add(`${place}: ${text}`);
    }
  }

  async readDialogs(place, buttons) {
    for (const name of buttons) {
      await this.page.getByRole('button', { name, exact: true }).first().click();
      await this.page.locator('dialog').waitFor();
      await this.read(`${place}: ${name}`);
      await click(this.page.locator('dialog'), 'Cancel');
    }
  }

  // `dialogs` has the buttons to press on each page.
  async readPages(gateway, dialogs = {}) {
    for (const [name, url] of await pagesOf(gateway)) {
      await visit(this.page, name, url);
      if (name === 'sql') continue;  // the example's columns are those of SQL
      await this.read(name);
      await this.readDialogs(name, dialogs[name] ?? []);
    }
  }
}

scenario('a fleet in trouble calls each thing by one word', async (fleet, browser) => {
  const gateway = await trouble(fleet);
  const reader = new Proofreader(await browser.open(gateway.url), WRONG), { page } = reader;
  await reader.readPages(gateway);
  await page.goto(gateway.url);
  await page.getByRole('button', { name: /^Show \d+ more/ }).click();
  await reader.read('problems');
  assert.deepEqual([...reader.found], []);
});

scenario('a fleet with one cell and one class never names them', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const pond = await fleet.agent('pond', { toml: '[manage]\nclass = "buoy"' });
  await pond.say('water level=3');
  await eventually(async () => (await gateway.sql("SELECT * FROM latest('water')")).length === 1);
  await eventually(async () => JSON.stringify(await gateway.get('v1/devices')).includes('buoy'));
  await post(gateway.port, '/v1/retention', { streams: '*', raw: '90d', hourly: 'forever' });
  const reader = new Proofreader(await browser.signedIn(gateway), [...WRONG, OF_LARGE_FLEETS]);
  await reader.readPages(gateway, {
    sensor: ['Edit the name and room', 'Edit the field level', 'Attach a history', 'Retire',
      'Edit the input line_protocol'],
    alerts: ['New rule', 'Add channel'], device: ['Rename the device', 'Labels', 'Add a sensor'],
    storage: ['Add a policy'],
  });
  for (const [tab, sign] of [['settings', '.device-more'], ['commands', 'button:text-is("Diagnose")']]) {
    await reader.page.goto(`${gateway.url}#/device?id=${pond.id}&tab=${tab}`);
    await reader.page.locator(sign).first().waitFor();
    await reader.read(tab);
  }
  assert.deepEqual([...reader.found], []);
});

scenario('a device joins with a code, and a program signs in with a token', async (fleet, browser) => {
  const gateway = await fleet.server();
  const page = await browser.signedIn(gateway, { path: '#/add-device' });
  const reader = new Proofreader(page, [...WRONG, OF_LARGE_FLEETS]);
  await click(page, 'Make the code');
  await page.getByText('Keep the join code secret').waitFor();
  await reader.read('add-device: Make the code');
  await page.getByRole('link', { name: 'Access' }).click();
  await page.locator('[aria-label="Join codes"] td').first().waitFor();
  await reader.read('access');
  await page.getByRole('link', { name: 'Events' }).click();
  await page.getByText('added a join code').first().waitFor();
  await reader.read('events');
  assert.deepEqual([...reader.found], []);
}, { alone: true });
