// Channels that an administrator adds while the gateway runs.
//
// check: long
import assert from 'node:assert/strict';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import net from 'node:net';
import readline from 'node:readline';
import test from 'node:test';
import { click, isAccessible, scenario, shows } from './browser.mjs';
import { Fleet, eventually } from './fleet.mjs';
import { HOST, readBody } from './network.mjs';

async function addressOf(server) {
  await once(server.listen(0, HOST).unref(), 'listening');
  return `${HOST}:${server.address().port}`;
}

// Takes requests with the token `sesame`. A refusal repeats the secrets, as careless servers do.
async function webServer() {
  const got = [];
  const address = await addressOf(http.createServer(async (request, response) => {
    const { headers, url } = request, body = await readBody(request);
    const good = headers.authorization === 'Bearer sesame';
    if (good) got.push({ ...headers, body });
    response.writeHead(good ? 200 : 403).end(`no ${url} for ${headers.authorization}`);
  }));
  return { got, url: `http://${address}/hidden-topic` };
}

// Takes mail of the login ada:sesame.
async function mailServer() {
  const got = [];
  const address = await addressOf(net.createServer((socket) => {
    let mail;
    const say = (line) => socket.write(`${line}\r\n`);
    const replies = { EHLO: '250-hello\r\n250 AUTH PLAIN', AUTH: '334 ', MAIL: '250 ok',
      RCPT: '250 ok', DATA: '354 go on', QUIT: '221 bye', [btoa('\0ada\0sesame')]: '235 ok' };
    say('220 hello');
    readline.createInterface({ input: socket, crlfDelay: Infinity }).on('error', () => {})
      .on('line', (line) => {
        if (mail === undefined) {
          if (line === 'DATA') mail = '';
          say(replies[line.split(' ')[0]] ?? '535 Use an app password');
        } else if (line === '.') {
          got.push(mail);
          mail = undefined;
          say('250 ok');
        } else mail += `${line}\n`;
      });
  }));
  return { got, url: `smtp://${address}` };
}

// Asks through the node's socket, which gives all rights.
async function admin(node, method, path, body) {
  const [response] = await once(http.request({ method, path: `/v1/${path}`,
    socketPath: `${node.fleet.folder}/${node.name}/dunlin.sock` }).end(JSON.stringify(body)), 'response');
  const text = await readBody(response);
  assert(response.statusCode < 300, text);
  return text && JSON.parse(text);
}

scenario('a newcomer adds a channel in the rule editor', async (fleet, browser) => {
  const gateway = await fleet.gateway({ name: 'home' }), ntfy = await webServer();
  const began = Date.now() - 60_000;
  await gateway.write([`cold,id=0x1 t=-9.19999980927,shut=false ${began}`]);
  for (const row of [{ tags: { id: '0x1' }, label: 'Freezer' },
    { field: 't', label: 'Temperature', unit: 'Cel' },
    { field: 'shut', label: 'Door', kind: 'state', states: { true: 'Closed', false: 'Open' } }]) {
    await eventually(() => admin(gateway, 'POST', 'metadata', { stream: 'cold', ...row }));
  }
  const page = await browser.signedIn(gateway,
    { path: '#/alerts', timezoneId: 'Asia/Tokyo', phone: true });
  const choose = (name, label) =>
    page.getByRole('combobox', { name, exact: true }).selectOption({ label });
  await click(page, 'New rule');
  await choose('Field', 'Door');
  await choose('State', 'Open');
  assert.equal(await page.getByLabel('Condition').inputValue(), 'cold.shut == false');
  await choose('Field', 'Temperature');
  await page.getByRole('textbox', { name: 'Limit' }).fill('-15');

  await click(page.locator('dialog'), 'Add channel');
  await page.getByLabel('Address').fill(ntfy.url);
  await page.getByLabel('Access token').fill('wrong');
  await click(page, 'Send a test');
  await shows(page, 'dialog .error',
    ['The test failed: the server answered 403: no /*** for Bearer ***']);
  await isAccessible(page);
  await page.getByLabel('Access token').fill('sesame');
  assert.doesNotMatch(await page.evaluate('JSON.stringify(localStorage)'), /hidden|sesame/);
  await click(page, 'Save channel');
  await shows(page, '.rule-channels label', ['ntfy']);
  await shows(page, '.rule-preview li', /Freezer\)? is at −9.2 °C/);
  const { server, has_token, has_password, ...settings } = await admin(gateway, 'GET', 'channels/ntfy');
  await admin(gateway, 'PUT', 'channels/ntfy', { ...settings, group_wait: '0s' });
  await click(page, 'Save rule');

  const message = await eventually(() => ntfy.got[0] ?? false);
  const local = new Date(began + 9 * 3_600_000).toISOString().slice(0, 16).replace('T', ' ');
  assert.equal(message.body, 'FIRING t-high: Freezer is at −9.2 °C, above −15 °C. ' +
    `It began at ${local} (UTC+9). The condition is cold.t > -15.`);
  assert.equal(decodeURI(message.click), `${gateway.url}#/alerts?rule=t-high`);
  await shows(page, '.alert-group li :is(a, strong)', ['Freezer is at −9.2 °C, above −15 °C.']);
  assert.match(JSON.stringify(await gateway.get('v1/status')), /Freezer is at −9.2 °C/);

  await click(page, 'Change');
  await click(page, 'Send a test');
  await shows(page, 'dialog [role=status]', ['The test was delivered.']);
  await page.getByLabel('Address').fill(`${ntfy.url}-2`);
  await click(page, 'Save channel');
  await shows(page, 'dialog .error', /^Access token: must be entered again/);
  await click(page, 'Cancel');
  await click(page, 'Remove');
  await shows(page, 'dialog p', /still name it: t-high/);
  await click(page, 'Remove channel');
  await shows(page, '.alert-problem', /there is no channel called ntfy/);
  assert.deepEqual(ntfy.got.map((each) => each.title),
    ['FIRING t-high on Freezer', 'TEST of the channel ntfy']);
  await eventually(async () => assert.match(
    JSON.stringify(await gateway.get('v1/timeline?kind=channel')), /removed.*changed.*added.*owner/));
  assert.doesNotMatch(fleet.read('home.log'), /hidden-topic|sesame/);
}, { alone: true });

test('a repaired channel sends what waits, and survives a restore', async () => {
  const fleet = await Fleet.start();
  try {
    const [east, west] = await Promise.all(['east', 'west'].map((name) => fleet.gateway({ name })));
    const smtp = await mailServer();
    const mail = { type: 'mail', url: smtp.url, from: 'a@a.test', to: 'b@a.test', username: 'ada',
      password: 'wrong', group_wait: '0s', console_url: 'https://a.test' };
    const westLists = (rows) =>
      eventually(async () => assert.deepEqual((await west.get('v1/channels')).rows, rows));
    for (const method of ['GET', 'PUT', 'POST', 'DELETE']) {
      const { status } = await fetch(`${east.url}v1/channels/post`, { method });
      assert([401, 403].includes(status), `${method} gives ${status}`);
    }
    assert.deepEqual(await admin(east, 'POST', 'channels/bus',
      { type: 'mqtt', url: `mqtt://${HOST}:${fleet.port}` }), { delivered: true });
    await admin(east, 'PUT', 'channels/post', mail);
    await westLists([['post', '', 'peer', '']]);
    assert.match((await admin(east, 'POST', 'channels/post')).error, /535: Use an app password$/);

    await east.write(['door,room=Küche shut=false']);
    await admin(east, 'POST', 'metadata', { stream: 'door', field: 'shut', label: 'Door', states: { false: 'Open' } });
    await admin(east, 'PUT', 'rules/ajar', { condition: 'door.shut == false', scope: 'fleet', notify: 'post' });
    await eventually(() => east.events('alert_not_notified').length > 0);
    await admin(east, 'PUT', 'channels/post', { ...mail, password: 'sesame' });
    await eventually(() => east.events('alert_notified').length > 0);
    const text = decodeURIComponent(smtp.got[0].replace(/\?=\n =\?utf-8\?Q\?|(?<!\?)=\n/g, '')
      .replace(/boundary=.*/, '').replace(/=([\dA-F]{2})/g, '%$1'));
    assert.match(text, /^Subject: =\?utf-8\?Q\?FIRING ajar on east \(Küche\)\?=$/m);
    assert.match(text, /: Door is Open\. It began .*\n\nhttps:\/\/a.test\/#\/alerts\?rule=ajar\n/);

    east.dunlin('snapshot', 'save', 'saved');
    await east.stop();
    fs.rmSync(`${fleet.folder}/east`, { recursive: true });
    east.dunlin('snapshot', 'restore', 'saved');
    await east.start();
    assert.equal(fs.statSync(`${fleet.folder}/east/channels.json`).mode & 0o777, 0o600);
    assert.deepEqual(await admin(east, 'POST', 'channels/post'), { delivered: true });
    await admin(east, 'DELETE', 'channels/post');
    await westLists([]);
  } finally {
    fleet.stop();
  }
});
