// Walks the main job with default settings: a server, two devices that join, a Python script as a
// sensor, an outage, and the readings in a browser that verifies the server's certificate.
//
// check: medium packages=python3
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { scenario, shows, signIn } from './browser.mjs';
import { eventually } from './fleet.mjs';

// The script never flushes its output. It copies each line to a file, which is the truth.
const SENSOR = `
import itertools, json, os, sys, time
for n in itertools.count(1):
    while os.path.exists(sys.argv[1] + ".pause"):
        time.sleep(0.1)
    free = int(open("/proc/meminfo").read().split()[4])
    line = json.dumps({"n": n, "load": os.getloadavg()[0], "free": free})
    with open(sys.argv[1], "a") as truth:
        print(line, file=truth)
    print(line)
    time.sleep(1)
`;

scenario('the readings of two devices reach the console through an outage', async (fleet, browser) => {
  const server = await fleet.server();
  const [, token, link] = /dunlin join (\S+).*?(https:\S+#setup=\S+)/s.exec(fleet.read('server.log'));
  const save = (file, text) => fs.writeFileSync(`${fleet.folder}/${file}`, text);
  const printed = () => fleet.read('truth').split('\n').slice(0, -1).map((line) => JSON.parse(line));
  fs.mkdirSync(`${fleet.folder}/shed/agent.d`, { recursive: true });
  save('sensor.py', SENSOR);
  save('shed/agent.d/machine.toml', `[[input]]\ntype = "exec"\nstream = "machine"
    command = ["python3", "${fleet.folder}/sensor.py", "${fleet.folder}/truth"]`);
  for (const name of ['shed', 'pond']) {
    fleet.launch(name, 'env', ['-u', 'PYTHONUNBUFFERED', `${process.env.DUNLIN_BIN}/dunlin`,
      'join', token, '--name', name, '--dir', name, '--foreground']);
  }

  browser.trust(server.authority);
  const page = await browser.open(link);
  await signIn(page, 'eve');
  await shows(page, 'h1', /^2 devices report/);
  await shows(page, '.sensor h3', ['machine']);
  await page.getByRole('link', { name: 'Devices' }).click();
  await page.getByRole('link', { name: 'pond' }).click();
  await shows(page, '.sensor h3', ['host']);
  await page.getByRole('link', { name: 'Overview' }).click();

  const before = printed().length;
  await server.stop();
  await shows(page, '#connection', ['Reconnecting']);
  fleet.dunlin('reading', 'append', 'water', 'level=1.25', '--data-dir', 'pond/agent');
  await eventually(() => printed().length > before + 8);
  save('truth.pause', '');
  await server.start();
  assert.doesNotMatch(fleet.read('server.log'), /dunlin join|#setup/);

  // The page that was open catches up by itself, and has each printed line once.
  await shows(page, '#connection', ['Live']);
  await shows(page, '.sensor-main b', /^1\.25$/m);
  const ask = (path, body) => page.evaluate(async ([path, body]) =>
    (await fetch(path, body && { method: 'POST', body: JSON.stringify(body) })).json(), [path, body]);
  const sql = 'SELECT device, n, load, free FROM machine ORDER BY time';
  await eventually(async () => assert.deepEqual((await ask('v1/sql', { sql })).rows,
    printed().map(({ n, load, free }) => ['shed', n, load, free])));
  await shows(page, '.sensor:has-text("machine") :is(b, dd)', new RegExp(`^${printed().length}$`, 'm'));
  await eventually(async () => assert.deepEqual(
    (await ask('v1/status')).problems, []));
}, { alone: true });
