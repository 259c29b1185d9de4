// Tests the pages about data: SQL and Tables.
//
// check: long
import assert from 'node:assert/strict';
import { click, downloadedCsv, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';

const describes = (page, pattern) => eventually(async () =>
  assert.match(await page.locator('.plot').first().getAttribute('aria-label'), pattern));

scenario('SQL shows rows, charts and errors, and a link runs nothing', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await (await fleet.agent('pond')).say('water level=1 1790000000000', 'water level=4 1790000060000');
  await eventually(async () => (await gateway.sql('SELECT * FROM stream_water')).length === 2);
  const page = await browser.open(`${gateway.url}#/sql?q=INSERT INTO kv VALUES('a', 1)`);
  const editor = page.getByLabel('SQL statement');
  await editor.fill('SELECT time, level FROM ');
  await click(page, 'water');
  await page.keyboard.press('Control+Enter');
  await shows(page, 'td', ['2026-09-21 14:13:20.000', '1', '2026-09-21 14:14:20.000', '4']);
  await click(page, 'Chart');
  await describes(page, /level: from 1 to 4/);
  await editor.fill("SELECT 9007199254740993, '=1+1'");
  await click(page, 'Run');
  assert.deepEqual((await downloadedCsv(page)).slice(1), [`9007199254740993,'=1+1`]);
  await editor.fill('SELECT depth FROM stream_water');
  await click(page, 'Run');
  await shows(page, '.error', ['There is no column called depth.']);
  assert.deepEqual(await gateway.sql('SELECT * FROM kv'), []);

  await editor.fill('DELETE FROM water WHERE level > 2');
  await click(page, 'Run');
  await shows(page, 'dialog p', /changes 1 reading,/);
  assert.deepEqual(await gateway.sql('SELECT count(*) FROM water'), [[2]]);
  await click(page, 'Run the statement');
  await shows(page, 'main [role=status]', ['1 reading changed']);
  assert.deepEqual(await gateway.sql('SELECT level FROM water'), [[1]]);

  await editor.fill("INSERT INTO kv VALUES ('a', 1), ('b', 2) RETURNING key");
  await click(page, 'Run');
  await shows(page, 'dialog p', /makes 2 changes,/);
  await click(page, 'Run the statement');
  await shows(page, 'main td', ['a', 'b']);
});

scenario('SQL offers an example, unless the user is already in the editor', async (fleet, browser) => {
  const page = await browser.open(`${(await fleet.gateway()).url}#/sql`);
  const editor = page.getByLabel('SQL statement');
  await shows(page, '.names', /Examples/);
  assert.match(await editor.inputValue(), /^SELECT/);

  // The example depends on this answer, which now arrives between the click and the first key.
  let answer;
  const clicked = new Promise((resolve) => (answer = resolve));
  await page.route(/v1\/fields/, (route) => clicked.then(() => route.continue()));
  await page.reload();
  await editor.click();
  answer();
  await shows(page, '.names', /Examples/);
  await page.keyboard.type('SELECT 1');
  assert.equal(await editor.inputValue(), 'SELECT 1');
});

scenario('Tables edits rows and shows the changes of others', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const page = await browser.open(`${gateway.url}#/tables`);
  await shows(page, '.tabs a', ['kv']);
  await gateway.sql('CREATE TABLE stock(id INTEGER PRIMARY KEY, item TEXT, amount INTEGER)');
  await page.getByRole('link', { name: 'stock' }).click();
  await shows(page, 'th', /amount/);
  await click(page, 'Add row');
  await page.getByLabel('item').fill("o'ring");
  await page.getByLabel('amount').fill('many');
  await click(page, 'Save');
  await shows(page, 'dialog .error', /“many” is not a number/);
  await page.getByLabel('amount').fill('3');
  await click(page, 'Save');

  await page.getByRole('button', { name: 'Edit' }).click();
  await gateway.sql('UPDATE stock SET amount = 8');
  await shows(page, '[data-label=amount]', ['8']);
  await page.getByLabel('item').fill('007');
  await click(page, 'Save');
  await shows(page, '[data-label=item]', ['007']);
  assert.deepEqual(await gateway.sql('SELECT item, amount FROM stock'), [['007', 8]]);
  await page.getByRole('button', { name: 'Edit' }).click();
  await gateway.sql('UPDATE stock SET amount = 2');
  await page.getByLabel('amount').fill('9');
  await click(page, 'Save');
  await shows(page, 'dialog .error', /changed the row meanwhile/);
  await click(page, 'Delete');
  await click(page, 'Delete the row');
  await shows(page, 'td', []);

  await gateway.sql(`INSERT INTO stock VALUES ${
    Array.from({ length: 52 }, (_, n) => `(${n}, 'nut ${n}', 0)`)}`);
  await click(page, 'Next');
  await shows(page, '[data-label=id]', ['50', '51']);
  await page.getByLabel('Find rows').fill('NUT 17');
  await shows(page, '[data-label=id]', ['17']);
});
