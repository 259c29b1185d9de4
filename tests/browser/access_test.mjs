// Tests who gets into the console.
//
// check: long packages=caddy,nginx-light,openssl
import assert from 'node:assert/strict';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import tls from 'node:tls';
import { click, isAccessible, scenario, shows, signIn } from './browser.mjs';
import { PASSWORD, eventually } from './fleet.mjs';
import { HOST, freePort } from './network.mjs';

const WRITE = JSON.stringify({ sql: "INSERT INTO kv VALUES('a', 1)" });
const statusOf = (page, path, body) => page.evaluate(async ([path, body]) =>
  (await fetch(path, { method: body ? 'POST' : 'GET', body })).status, [path, body]);

async function secureGateway(fleet, keys = '') {
  const port = await freePort();
  const gateway =
    await fleet.gateway({ locked: true, toml: `[https]\nlisten = "${HOST}:${port}"\n${keys}` });
  return { gateway, port, url: `https://localhost:${port}/` };
}

const sessionCookies = async (page) =>
  (await page.context().cookies()).filter(({ name }) => name.startsWith('__Host-'));
const setupLink = (gateway, url) => url + /#setup=\S+/.exec(gateway.dunlin('console'))[0];
const write = async (gateway, token, line) => (await fetch(`${gateway.url}write?db=home`,
  { method: 'POST', headers: token ? { Authorization: `Token ${token}` } : {}, body: line })).status;

async function inAccount(page, action) {
  await page.getByTitle('Signed-in user').click();
  await click(page, action);
}

scenario('a link makes the first user, whose session outlives a restart', async (fleet, browser) => {
  const { gateway, url } = await secureGateway(fleet);
  const guest = await browser.open(url, { warns: true });
  await shows(guest, 'h1', ['There is no user yet']);
  assert.equal(await write(gateway, '', 'air t=1'), 204);
  const link = setupLink(gateway, url);
  const owner = await browser.open(link, { phone: true, warns: true });
  await signIn(owner, 'eve');
  await shows(owner, '.caution', /locks them out: \w/);
  await isAccessible(owner);
  await owner.getByLabel('Lock them out').check();
  await click(owner, 'Create the user');
  await shows(owner, '.sensor-main b', ['1']);
  assert.doesNotMatch(owner.url(), /setup/);
  const [cookie] = await sessionCookies(owner);
  assert.deepEqual([cookie.httpOnly, cookie.secure, cookie.sameSite], [true, true, 'Strict']);
  assert(cookie.expires > Date.now() / 1000 + 7 * 86_400);

  await gateway.stop();
  await shows(owner, '#connection', ['Reconnecting']);
  await gateway.start();
  await shows(owner, '#connection', ['Live']);
  assert.equal(await statusOf(owner, 'v1/sql', WRITE), 200);

  await guest.goto(link);
  await shows(guest, '.sign-in p', /exists already/);
  await signIn(guest, 'eve', 'not her password');
  await shows(guest, '.error', /password/);
  await isAccessible(guest);
  assert.equal(await statusOf(guest, 'v1/status'), 401);
  await signIn(guest, 'eve');
  await shows(guest, '#connection', ['Live']);

  await inAccount(owner, 'Change your password');
  await owner.getByLabel('Current password').fill(PASSWORD);
  await owner.getByLabel('New password').fill('the tide covers the mud');
  await owner.getByLabel('Repeat').fill('the tide covers the mud');
  assert.doesNotMatch(await owner.evaluate(() => JSON.stringify(localStorage)), /mud/);
  await click(owner, 'Change the password');
  await shows(guest, '.sign-in p', /session has ended/);
  await signIn(guest, 'eve', 'the tide covers the mud');
  await shows(guest, '.sensor-main b', ['1']);

  const cookies = await owner.context().cookies();
  await inAccount(owner, 'Sign out');
  await shows(owner, '.sign-in :is(h1, p)', ['Sign in']);
  await owner.context().addCookies(cookies);
  assert.equal(await statusOf(owner, 'v1/status'), 401);
}, { alone: true });

scenario('an administrator gives and takes access', async (fleet, browser) => {
  const gateway = await fleet.gateway({ locked: true });
  const owner = await browser.signedIn(gateway, { path: '#/access' });
  assert.deepEqual(await sessionCookies(owner), []);
  await click(owner, 'Add a user');
  await owner.getByLabel('Name').fill('ada');
  await owner.getByLabel('Password').fill(PASSWORD);
  await click(owner, 'Add');
  await shows(owner, 'td[data-label=Role]', ['viewer', 'administrator']);
  const ada = await browser.open(`${gateway.url}#/tables`);
  await signIn(ada, 'ada');
  await shows(ada, 'th', /key/);
  await shows(ada, 'a[href="#/access"], button:text("Add row")', []);

  await click(owner, 'Edit ada');
  await owner.getByLabel('Role').selectOption('operator');
  await click(owner, 'Save');
  await shows(owner, 'td[data-label=Role]', ['operator', 'administrator']);
  await ada.getByRole('link', { name: 'kv' }).click();
  await shows(ada, 'a[href="#/access"], button:text("Add row")', ['Add row']);

  await click(owner, 'Add a token');
  await owner.getByLabel('Name').fill('telegraf');
  await click(owner, 'Add');
  const token = await owner.locator('dialog code').textContent();
  await click(owner, 'Close');
  assert.equal(await write(gateway, token, 'air t=1'), 204);
  await isAccessible(owner);
  await click(owner, 'Revoke telegraf');
  await click(owner, 'Revoke');
  await shows(owner, 'td[data-label=Rights]', []);
  assert.equal(await write(gateway, token, 'air t=2'), 401);

  await click(owner, 'Admit a sensor');
  await owner.getByLabel('Name').fill('cellar');
  await owner.getByLabel('Addresses').fill('127.0.0.1');
  await owner.getByLabel('Password').fill('old');
  await click(owner, 'Admit');
  await shows(owner, 'td[data-label=Needs]', ['password and address 127.0.0.1']);
  assert.equal(await write(gateway, 'old', 'air t=3'), 204);

  // The next person at a browser does not get the form of the person before.
  await click(ada, 'Add row');
  await ada.getByLabel('key', { exact: true }).fill('private');
  await click(owner, 'Remove ada');
  await click(owner, 'Remove');
  await signIn(ada, 'owner');
  await click(ada, 'Add row');
  assert.equal(await ada.getByLabel('key', { exact: true }).inputValue(), '');

  await owner.getByRole('link', { name: 'Events' }).click();
  for (const story of [/owner removed .*ada/, /owner .*token telegraf/]) {
    await shows(owner, '.timeline-text', story);
  }
}, { alone: true });

// Each proxy serves `target` over HTTPS below /dunlin/, and otherwise keeps its defaults.
const PROXIES = {
  nginx: (folder, port, target) => [['nginx', '-e', 'stderr', '-p', folder, '-c', 'proxy.conf'], `
    daemon off; master_process off; pid nginx.pid; events {}
    http { access_log off;
      ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path tmp;`).join('')}
      server { listen ${HOST}:${port} ssl; ssl_certificate proxy.crt; ssl_certificate_key proxy.key;
        location /dunlin/ { proxy_pass http://${target}/; } } }`],
  Caddy: (folder, port, target) => [
    [`HOME=${folder}`, 'caddy', 'run', '--adapter', 'caddyfile', '--config', 'proxy.conf'], `{
      admin off
      auto_https off
    }
    https://:${port} {
      bind ${HOST}
      tls proxy.crt proxy.key
      handle_path /dunlin/* {
        reverse_proxy ${target}
      }
    }`],
};

for (const [name, proxy] of Object.entries(PROXIES)) {
  scenario(`a phone acknowledges an alert behind ${name}, below a path`, async (fleet, browser) => {
    const gateway = await fleet.gateway({ locked: true }), port = await freePort();
    fleet.run('openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=home.test',
      '-addext', 'subjectAltName=DNS:home.test', '-keyout', 'proxy.key', '-out', 'proxy.crt');
    browser.trust('proxy.crt');
    const [command, config] = proxy(fleet.folder, port, `${HOST}:${gateway.port}`);
    fs.writeFileSync(`${fleet.folder}/proxy.conf`, config);
    fleet.launch('proxy', 'env', command);
    await eventually(() => fetch(`http://${HOST}:${port}/`));
    const base = `https://home.test:${port}/dunlin/`;
    const page = await browser.open(setupLink(gateway, base), { phone: true });
    page.on('request', (each) => each.url().startsWith(base) || browser.faults.push(each.url()));
    await signIn(page, 'eve');
    await page.getByRole('link', { name: 'Add a device' }).click();
    await shows(page, '.arrival b', ['Waiting for a new sensor']);
    await click(page, 'Add a token');
    await click(page, 'Add');
    fleet.run('sh', '-ec', await page.locator('code', { hasText: 'Token dunlin_' }).textContent());
    await shows(page, '.arrival b', ['A new sensor reports']);

    gateway.dunlin('rule', 'add', 'warm', 'climate.temperature > 20');
    await page.reload();
    await page.getByRole('link', { name: 'Alerts' }).click();
    await click(page, 'Acknowledge');
    await click(page, 'Acknowledge 1 alert');
    await shows(page, '.alert-group li', /Acknowledged by eve/);
    await isAccessible(page);
    await shows(await browser.open(base), 'h1', ['Sign in']);
  }, { alone: true });
}

for (const [kind, trusted, lines] of [
  ['passes its password on', '', ''],
  ['is trusted and keeps its password', '127.0.0.2', `proxy_bind 127.0.0.2;
    proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header Authorization "";`],
]) {
  scenario(`the console works behind a proxy that ${kind}`, async (fleet, browser) => {
    const gateway = await fleet.gateway({ locked: true, httpKeys: trusted && `trusted_proxies = ["${trusted}"]` });
    const port = await freePort(), base = `http://home.test:${port}/dunlin/`;
    const [command, config] = PROXIES.nginx(fleet.folder, port, `${HOST}:${gateway.port}`);
    fs.writeFileSync(`${fleet.folder}/passwords`, 'family:{PLAIN}sesame\n');
    fs.writeFileSync(`${fleet.folder}/proxy.conf`, config.replace(/ ssl; .*/, ';')
      .replace('proxy_pass', () => `auth_basic home; auth_basic_user_file passwords; ${lines} proxy_pass`));
    fleet.launch('proxy', 'env', command);
    await eventually(() => fetch(`http://${HOST}:${port}/`));
    const page = await browser.signedIn(gateway, { url: base, login: { username: 'family', password: 'sesame' } });
    await page.reload();
    await shows(page, '#session b, #connection', ['Live', 'owner']);
    assert.equal(await statusOf(page, 'metrics'), 200);
    await inAccount(page, 'Sign out');
    await shows(page, '.sign-in h1', ['Sign in']);
    assert.equal(await statusOf(page, 'metrics'), 401);
  }, { alone: true });
}

scenario('clients get the own certificate, and members that of the fleet', async (fleet, browser) => {
  fleet.run('openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=console',
    '-addext', 'subjectAltName=DNS:console.localhost,DNS:localhost',
    '-keyout', 'console.key', '-out', 'console.crt');
  browser.trust('console.crt');
  const { gateway, port } =
    await secureGateway(fleet, 'cert_file = "console.crt"\nkey_file = "console.key"');
  const socket = tls.connect(
    { host: HOST, port, servername: 'localhost', ca: fleet.read('console.crt') });
  await once(socket, 'secureConnect');
  assert(socket.authorized);
  socket.destroy();
  fleet.dunlin('sql', 'SELECT 1', '--url', `https://localhost:${port}`);
  const page = await browser.signedIn(gateway, { url: `https://console.localhost:${port}/` });
  await shows(page, 'h1', ['No devices yet']);
  const shared = await (await page.context().newPage()).goto(`https://localhost:${port}/icon.svg`);
  assert.equal((await shared.securityDetails()).subjectName, 'console');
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
  const page = await browser.open((await fleet.gateway()).url);
  page.removeAllListeners('console');
  assert.equal(await page.evaluate(() => {
    document.body.append(Object.assign(document.createElement('script'), { text: 'ran = true' }));
    return globalThis.ran;
  }), undefined);
});

scenario("a link with a session's token signs in, but replaces no session", async (fleet, browser) => {
  const gateway = await fleet.gateway({ locked: true });
  async function linkOf(name) {
    gateway.addUser(name, 'viewer');
    const answer = await fetch(`${gateway.url}v1/sign-in`,
      { method: 'POST', body: JSON.stringify({ name, password: PASSWORD }) });
    return `${gateway.url}#token=${(await answer.json()).token}`;
  }
  const page = await browser.open(await linkOf('ada'));
  await shows(page, '#session b', ['ada']);
  await page.goto(await linkOf('eve'));
  await eventually(() => !page.url().includes('token'));
  await shows(page, '#session b', ['ada']);
}, { alone: true });
