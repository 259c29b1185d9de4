// Tests who gets into the console.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import tls from 'node:tls';
import { click, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { HOST, freePort } from './network.mjs';

const WRITE = JSON.stringify({ sql: "INSERT INTO kv VALUES('a', 1)" });
const statusOf = (page, path, body) => page.evaluate(async ([path, body]) =>
  (await fetch(path, { method: body ? 'POST' : 'GET', body })).status, [path, body]);

async function secureGateway(fleet, keys = '') {
  const port = await freePort();
  await fleet.gateway({ toml: `[https]\nlisten = "${HOST}:${port}"\n${keys}` });
  return { port, url: `https://localhost:${port}` };
}

scenario('a link signs in once, with the role of whoever asked for it', async (fleet, browser) => {
  const { url } = await secureGateway(fleet);
  const link = fleet.dunlin('console', url);
  const operator = await browser.open(link);
  await shows(operator, 'h1', ['No devices yet']);
  assert.doesNotMatch(operator.url(), /ticket/);
  const [cookie] = await operator.context().cookies();
  assert.deepEqual([cookie.httpOnly, cookie.secure, cookie.sameSite], [true, true, 'Strict']);
  assert.equal(await statusOf(operator, 'v1/sql', WRITE), 200);
  assert.equal(await statusOf(operator, 'v1/ticket', '-'), 401);

  const guest = await browser.open(link);
  await shows(guest, '.error', /already used/);
  assert.equal(await statusOf(guest, 'v1/status'), 401);
  assert.throws(() => fleet.dunlin('console', url, '--bundle', 'gateway.bundle'), /may not read/);

  fleet.dunlin('device', 'add', 'ada', '--reader');
  await guest.goto(fleet.dunlin('console', url, '--bundle', 'ada.bundle'));
  await shows(guest, '#session', /ada, read-only/);
  await guest.getByRole('link', { name: 'Tables' }).click();
  await shows(guest, 'td', ['a', '1']);
  assert.equal(await statusOf(guest, 'v1/sql', WRITE), 403);
  assert.equal(await statusOf(guest, 'v1/quarantine?action=discard&hash=00', '-'), 403);

  await operator.getByRole('link', { name: 'Events' }).click();
  fleet.dunlin('device', 'revoke', 'ada');
  await shows(operator, '.timeline-text', /authority revoked/);
  await shows(guest, 'main', /^Sign in.*revoked/);

  await click(operator, 'Sign out');
  await shows(operator, 'h1', ['Sign in']);
  await operator.context().addCookies([cookie]);
  assert.equal(await statusOf(operator, 'v1/status'), 401);
}, { certificates: true });

scenario('plain HTTP writes only after a link from the socket', async (fleet, browser) => {
  await fleet.gateway({ anonymous: false });
  const link = fleet.dunlin('console');
  const owner = await browser.open(link);
  await shows(owner, '#session', /@.*Sign out/);
  assert.deepEqual(await owner.context().cookies(), []);
  await owner.getByRole('link', { name: 'SQL' }).click();
  await owner.locator('textarea').fill(JSON.parse(WRITE).sql);
  await owner.locator('textarea').press('Control+Enter');
  await click(owner, 'Run the statement');
  await eventually(() => fleet.dunlin('get', 'a') === '1');

  const guest = await browser.open(link);
  await shows(guest, '#session', /Read-only/);
  await shows(guest, 'dialog .error', /already used/);
  assert.equal(await statusOf(guest, 'v1/sql', WRITE), 403);
  await click(owner, 'Sign out');
  await click(owner, 'Sign in');
  const [, ...words] = (await owner.locator('dialog pre').textContent()).split(' ');
  await owner.goto(fleet.dunlin(...words));
  await shows(owner, '#session', /Sign out/);
  await shows(owner, 'dialog', []);
});

scenario('browsers get their own certificate, and devices that of the fleet', async (fleet, browser) => {
  fleet.run('openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=console',
    '-addext', 'subjectAltName=DNS:console.localhost,DNS:localhost',
    '-keyout', 'console.key', '-out', 'console.crt');
  const { port, url } =
    await secureGateway(fleet, 'cert_file = "console.crt"\nkey_file = "console.key"');
  const socket = tls.connect(
    { host: HOST, port, servername: 'console.localhost', ca: fleet.read('console.crt') });
  await once(socket, 'secureConnect');
  assert(socket.authorized);
  socket.destroy();
  const link = fleet.dunlin('console', url, '--browser-url', `https://console.localhost:${port}`);
  await shows(await browser.open(link), 'h1', ['No devices yet']);
}, { certificates: true });

scenario('a page of another site cannot write through the browser', async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const site = http.createServer((_, response) => response.end('hello')).listen(0, HOST).unref();
  await once(site, 'listening');
  const page = await browser.open(`http://${HOST}:${site.address().port}/`);
  await page.evaluate(([url, body]) =>
    fetch(url, { method: 'POST', mode: 'no-cors', body }).catch(() => {}),
  [`${gateway.url}v1/sql`, WRITE]);
  assert.deepEqual(browser.faults.splice(0), [`${gateway.url}v1/sql`]);
  assert.equal(gateway.events('http_refused')[0].reason, 'foreign_origin');
});

scenario('the security policy stops an injected script', async (fleet, browser) => {
  const page = await browser.open(fleet.dunlin('console', (await fleet.gateway()).url));
  page.removeAllListeners('console');
  assert.equal(await page.evaluate(() => {
    document.body.append(Object.assign(document.createElement('script'), { text: 'ran = true' }));
    return globalThis.ran;
  }), undefined);
});
