// Tests that the pages SQL and Tables show local days, plain numbers and plain errors.
//
// check: long
import assert from 'node:assert/strict';
import { click, downloadedCsv, isAccessible, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';

const BERLIN = { timezoneId: 'Europe/Berlin' };
const rain = (time, mm) => `gauge mm=${mm} ${Date.parse(time)}`;

async function run(page, statement) {
  await page.getByLabel('SQL statement').fill(statement);
  await click(page, 'Run');
}

async function refuses(page, statement, message) {
  await run(page, statement);
  await shows(page, 'main .error', [message]);
}

scenario('SQL has the local days of charts, and so have its views, panels and downloads', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  // In Berlin, 29 March 2026 has 23 hours, and the last reading falls on the next day.
  await gateway.write([rain('2026-03-28T12:00Z', 1), rain('2026-03-29T12:00Z', 8.5), rain('2026-03-29T22:30Z', 0.8)]);
  const daily = "SELECT time, mm FROM gauge('1d', 'sum') ORDER BY time";
  const local = ['2026-03-28 00:00:00', '1', '2026-03-29 00:00:00', '8.5', '2026-03-30 00:00:00', '0.8'];
  await eventually(async () => assert.deepEqual((await gateway.sql(daily)).map(([, mm]) => mm), [1, 9.3]));
  const page = await browser.open(`${gateway.url}#/sql`, BERLIN);
  await run(page, daily);
  await shows(page, 'main td', local);
  assert.deepEqual((await downloadedCsv(page)).slice(1).map((line) => line.replace(/[ T].*,/, ',')),
    ['2026-03-28,1', '2026-03-29,8.5', '2026-03-30,0.8']);

  // A program that names no zone reads the view with the days that its author has seen.
  await click(page, 'Save as a view');
  const name = page.locator('dialog').getByLabel('Name');
  await name.fill('gauge');
  await click(page, 'Save');
  await shows(page, 'dialog .error', /^A stream has the name 'gauge' already/);
  await name.fill('daily rain');
  await isAccessible(page);
  await click(page, 'Save');
  await shows(page, '.names b', /daily_rain/);
  assert.deepEqual(await gateway.sql('SELECT mm FROM daily_rain'), [[1], [8.5], [0.8]]);
  await click(page, 'Undo');
  await eventually(() => assert.rejects(gateway.sql('SELECT mm FROM daily_rain')));

  await click(page, 'Pin');
  await click(page.locator('dialog'), 'Pin');
  await shows(page, '#notice', /Pinned/);
  const wall = await browser.open(`${gateway.url}#/dashboards`, BERLIN);
  await shows(wall, '.pinned td', local);

  await run(page, "SELECT time, mm FROM gauge('1w', 'sum') ORDER BY time");
  await shows(page, 'main td', ['2026-03-23 00:00:00', '9.5', '2026-03-30 00:00:00', '0.8']);
  await run(page, "SELECT time, mm FROM gauge('1mo', 'sum', 'Asia/Tokyo')");
  await shows(page, 'main td', ['2026-03-01 00:00:00 Asia/Tokyo', '10.3']);

  // What stays in UTC says so, with its local form.
  await run(page, 'SELECT date(time), sum(mm) FROM gauge GROUP BY 1');
  await shows(page, 'main [role=status]', /in UTC\. For local ones, write date\(time, 'Europe\/Berlin'\)\.$/);
  await run(page, "SELECT date(time, 'Europe/Berlin'), sum(mm) FROM gauge GROUP BY 1");
  await shows(page, 'main [role=status]', /^3 rows in [\d,]+ ms$/);

  // West of Greenwich, the midnight of UTC lies in the day before.
  const west = await browser.open(`${gateway.url}#/sql?chart`, { timezoneId: 'America/Los_Angeles' });
  for (const [first, last, shown] of [['2027-01-08', '2027-01-09', '2027-01-09 00:00:00'],
    ['2026-12', '2027-01', '2027-01-01 00:00:00'],
    ['2027-01-08T10:00:00Z', '2027-01-09T10:00:00+01:00', '2027-01-09 01:00:00']]) {
    await run(west, `SELECT '${first}' AS day, 2 AS mm UNION ALL SELECT '${last}', 5`);
    await eventually(async () => {
      await west.locator('.plot').press('ArrowRight');
      assert.equal(await west.locator('.chart-when').textContent(), shown);
    });
    assert.match(await west.locator('.plot').getAttribute('aria-label'), /mm: from 2 to 5/);
  }
});

scenario('SQL lets no zone and no view surprise its user', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.write([rain('2026-01-07T13:00Z', 1), rain('2026-01-07T14:00Z', 2), rain('2026-01-08T14:00Z', 4)]);
  await eventually(async () => assert.deepEqual(await gateway.sql('SELECT count(*) FROM gauge'), [[3]]));
  const page = await browser.open(`${gateway.url}#/sql`, BERLIN), dialog = page.locator('dialog');
  const saveAs = async (name, hint) => {
    await click(page, 'Save as a view');
    await shows(page, 'dialog', hint);
    await dialog.getByLabel('Name').fill(name);
    await click(dialog, 'Save');
    await shows(page, '#notice', RegExp(`${name} is saved`));
  };

  for (const verb of ['DELETE FROM gauge', 'UPDATE gauge SET mm = 0']) {
    await run(page, `${verb} WHERE time BETWEEN '2026-01-07 14:00' AND '2026-01-07 14:30'`);
    await shows(page, 'dialog', /time >= 2026-01-07 15:00:00 and time <= 2026-01-07 15:30:00/);
    await shows(page, 'dialog', /in UTC\. For local ones, write time_of\('2026-01-07 14:00', 'Europe\/Berlin'\)/);
    await click(dialog, 'Cancel');
  }
  await run(page, "DELETE FROM gauge WHERE time = time_of('2026-01-07 14:00', 'Europe/Berlin')");
  await shows(page, 'dialog', /1 reading.*time = 2026-01-07 14:00:00/s);
  assert.doesNotMatch(await dialog.textContent(), /UTC/);
  await click(dialog, 'Cancel');

  // No server of a test has the clocks of the Chatham Islands.
  const far = await browser.open(`${gateway.url}#/sql`, { timezoneId: 'Pacific/Chatham' });
  await run(far, "SELECT date(time, 'localtime') FROM gauge");
  await shows(far, 'main [role=status]', /zone of the server.*datetime\(time, 'Pacific\/Chatham'\)/);

  await run(page, "SELECT date(time, 'Europe/Berlin') AS time, sum(mm) AS mm FROM gauge GROUP BY 1");
  await saveAs('texts', /write date_trunc\('day', time, 'Europe\/Berlin'\) AS time/);
  await gateway.sql('DROP VIEW texts; CREATE VIEW texts AS SELECT 7');
  await click(page, 'Undo');
  await shows(page, '#notice', /not undone: somebody has changed the view texts/);
  assert.deepEqual(await gateway.sql('SELECT * FROM texts'), [[7]]);
  await run(page, "SELECT date_trunc('day', time, 'Europe/Berlin') AS time, sum(mm) AS mm FROM gauge GROUP BY 1");
  await saveAs('rain', /also work in Explore/);
  await shows(page, '.names', /Computed values\s*rain/);

  const joined = (rest) => gateway.sql(`SELECT count(*) FROM rain a JOIN ${rest}`);
  for (const on of ['USING (time)', 'ON a.time = b.time'])
    await assert.rejects(joined(`gauge('1d') b ${on}`), /give both one zone, as in air\('1d', 'Europe\/Berlin'\)/);
  for (const rest of ["gauge('1d', 'Europe/Berlin') b USING (time)", "gauge('1d', 'Europe/Paris') b USING (time)",
    "gauge('1d') b ON date(a.time) = date(b.time)"]) assert.deepEqual(await joined(rest), [[2]]);
  assert.deepEqual(await joined("gauge b ON a.time = date_trunc('day', b.time)"), [[3]]);
  await gateway.sql("CREATE VIEW utc AS SELECT time, mm FROM gauge('1d')");
  await refuses(page, "SELECT * FROM utc JOIN gauge('1d') USING (time)", 'Buckets in UTC never begin with those in ' +
    "Europe/Berlin; give both one zone, as in air('1d', 'UTC') or air('1d', 'Europe/Berlin'), " +
    "or write date(a.time) = date(b.time).");

  await refuses(page, 'DELETE FROM rain', 'The view rain has no rows of its own; change the data that it reads.');
  await refuses(page, 'DROP TABLE rain', 'The view rain is no table; write DROP VIEW.');
  await gateway.sql('CREATE VIEW twice AS SELECT time, 2 * mm AS mm FROM rain');
  await shows(page, '.names', /twice/);
  await run(page, 'DROP VIEW rain');
  await shows(page, 'dialog', /These use rain, and will fail: the computed value twice\./);
  await click(dialog, 'Cancel');

  await run(page, "SELECT date(time, 'Europe/Berlin') AS day, count(*) * 60 AS run_time FROM gauge GROUP BY 1");
  await click(page, 'Chart');
  await eventually(async () =>
    assert.match(await page.locator('.plot').getAttribute('aria-label'), /run_time: from 60 to 120/));
});

scenario('SQL and Tables show plain errors and numbers', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  await gateway.sql(`CREATE TABLE stock(item TEXT PRIMARY KEY, bin TEXT UNIQUE, kg REAL NOT NULL CHECK(kg >= 0),
    pieces INTEGER); INSERT INTO stock VALUES('flour', 'a', 12345.6 - 12337.4, 1)`);
  const [[stored]] = await gateway.sql('SELECT kg FROM stock');
  assert.notEqual(stored, 8.2);
  const page = await browser.open(`${gateway.url}#/sql`, BERLIN);
  await run(page, 'SELECT kg, 0.1 + 0.2, 1700000000.125, 9007199254740993 FROM stock');
  await shows(page, 'main td', ['8.2', '0.3', '1700000000.125', '9007199254740993']);
  await run(page, 'SELECT kg, 1 / 3.0, 52.52000812345678, 1234567.1 - 1234000.05 FROM stock');
  await shows(page, 'main td', /^8.2\n0.3+\n/);
  assert.equal((await downloadedCsv(page))[1], (await page.locator('main td').allTextContents()).join());
  await refuses(page, 'SELECT kg FORM stock', 'The SQL has a mistake at "stock", after "SELECT kg FORM".');
  await refuses(page, 'SELECT * FROM stok', 'There is no table called stok.');
  await refuses(page, 'UPDATE stock SET mass = 1', 'There is no column called mass.');
  await refuses(page, 'CREATE VIEW stock AS SELECT 1', "A table or a view has the name 'stock' already.");
  await refuses(page, 'CREATE TABLE order(id INTEGER PRIMARY KEY)', 'The SQL has a mistake at "order", after ' +
    '"CREATE TABLE"; SQL reserves this word, so as a name it needs double quotes.');

  await gateway.sql('CREATE VIEW "order" AS SELECT item FROM stock');
  await page.getByLabel('SQL statement').fill('SELECT * FROM ');
  await click(page, 'order');
  await click(page, 'Run');
  await shows(page, 'main td', ['flour']);

  await page.goto(`${gateway.url}#/tables?table=stock`);
  await shows(page, '[data-label=kg]', ['8.2']);
  const save = async (values) => {
    for (const [column, value] of Object.entries(values)) await page.locator('dialog').getByLabel(column).fill(value);
    await click(page, 'Save');
  };
  await click(page, 'Add row');
  for (const [values, message] of [
    [{ item: 'flour', kg: '1' }, 'A row of stock has this item already.'],
    [{ item: 'salt', bin: 'a' }, 'The row [flour] of stock has this bin already.'],
    [{ bin: 'b', kg: '' }, /^(A|The) row .*of stock needs a value for kg\.$/],
    [{ kg: '-1' }, 'The row [salt] of stock must meet the condition kg >= 0.'],
    [{ kg: '2,5', pieces: '1,5' }, 'The column pieces of stock takes only whole numbers.'],
    [{ kg: '02,5', pieces: '12.000' }, '“12.000” can mean 12000 or 12. Write one of these.']]) {
    await save(values);
    await shows(page, 'dialog .error', message instanceof RegExp ? message : [message]);
  }
  await save({ pieces: 'true' });
  await shows(page, '[data-label=kg]', ['8.2', '2.5']);

  await click(page, 'Edit flour');
  assert.equal(await page.locator('dialog').getByLabel('kg').inputValue(), '8.2');
  await save({ pieces: '7' });
  await shows(page, '[data-label=pieces]', ['7', '1']);
  assert.deepEqual(await gateway.sql("SELECT kg FROM stock WHERE item = 'flour'"), [[stored]]);
});
