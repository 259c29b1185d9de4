import assert from 'node:assert/strict';
import fs from 'node:fs';
import test from 'node:test';
import axe from 'axe-core';
import playwright from 'playwright-core';
import { Fleet, PASSWORD, eventually } from './fleet.mjs';

const FIREFOX = process.env.DUNLIN_BROWSER === 'firefox';

function installed(program) {
  const found = process.env.PATH.split(':').map((folder) => `${folder}/${program}`)
    .find((path) => fs.existsSync(path));
  assert(found, `${program} is not installed`);
  return found;
}

function launchChromium(env) {
  const args = ['--disable-gpu', '--disable-quic', '--no-proxy-server',
    '--host-resolver-rules=MAP *localhost 127.0.0.1, MAP *.test 127.0.0.1, ' +
      'MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'];
  return playwright.chromium.launch({ executablePath: installed('chromium'), args, env });
}

// Playwright drives an unpatched Firefox through WebDriver BiDi. The proxy is a closed port, so
// Firefox reaches nothing beyond this machine.
// package.json has the newest Playwright that sends only commands which Firefox ESR knows.
const launchFirefox = (env) => playwright.firefox.launch({
  channel: 'moz-firefox', executablePath: installed('firefox-esr'), env,
  firefoxUserPrefs: { 'network.proxy.type': 1, 'network.proxy.socks': '127.0.0.1',
    'network.proxy.socks_port': 1, 'network.proxy.socks5_remote_dns': true },
});

async function passWarning(page, url) {
  await assert.rejects(page.goto(url), /ERR_CERT_AUTHORITY_INVALID|SELF_SIGNED|UNKNOWN_ISSUER/);
  await page.locator('#details-button, #advanced-button').click();
  // Firefox disables its button for a moment.
  await page.locator('#proceed-link, #exception-button:not([disabled])').click();
  await page.locator('#connection').waitFor({ state: 'attached' });
  await page.goto('about:blank');
}

// A browser that collects script errors, violations of the security policy, and requests to other
// hosts in `faults`. It is Chromium, unless DUNLIN_BROWSER is `firefox`.
export class Browser {
  faults = [];

  // The browser has its home in the fleet's folder, and verifies certificates.
  static async start(fleet) {
    const env = { ...process.env, HOME: fleet.folder };
    let store = `${fleet.folder}/.pki/nssdb`;
    fs.mkdirSync(store, { recursive: true });
    fleet.run('certutil', '-N', '--empty-password', '-d', store);
    const engine = await (FIREFOX ? launchFirefox : launchChromium)(env);
    if (FIREFOX) store = /--profile (\S+)/.exec(fleet.run('pgrep', '-aP', `${process.pid}`))[1];
    return Object.assign(new Browser(), { engine, fleet, store });
  }

  // Installs the certificate of an authority, as the browser's settings would.
  trust(file) {
    this.fleet.run('certutil', '-A', '-a', '-d', this.store, '-t', 'C,,', '-n', file, '-i', file);
  }

  // Opens a page that shares no cookies with other pages. With `warns`, the browser must warn of an
  // unknown authority, and the user goes on.
  async open(url, { phone = false, dark = false, timezoneId = 'UTC', warns = false, login } = {}) {
    const context = await this.engine.newContext({
      httpCredentials: login,
      viewport: phone ? { width: 375, height: 760 } : { width: 1280, height: 800 },
      hasTouch: phone, colorScheme: dark ? 'dark' : 'light', timezoneId,
    });
    context.setDefaultTimeout(60_000);
    const page = await context.newPage();
    if (warns) await passWarning(page, new URL(url).origin);
    page.on('pageerror', (error) => this.faults.push(error.stack));
    page.on('console', (message) => {
      if (/Content.Security.Policy/.test(message.text())) this.faults.push(message.text());
    });
    page.on('request', (request) => {
      if (new URL(request.url()).origin !== new URL(url).origin) this.faults.push(request.url());
    });
    await page.goto(url);
    return page;
  }

  // Makes a user at `gateway`, and returns a page on which that person has signed in.
  async signedIn(gateway, options = {}) {
    const { name = 'owner', role = 'administrator', url = gateway.url, path = '' } = options;
    gateway.addUser(name, role);
    if (gateway.authority) this.trust(gateway.authority);
    const page = await this.open(url + path, options);
    await page.getByRole('button', { name: 'Sign in', exact: true }).waitFor();
    if (await page.locator('.sign-in').isHidden()) await click(page, 'Sign in');
    await signIn(page, name);
    await shows(page, '#session b, #connection', ['Live', name]);
    return page;
  }
}

// Fills in the form that signs in or creates the first user, and submits it.
export async function signIn(page, name, password = PASSWORD) {
  await page.locator('.sign-in [autocomplete=username]').fill(name);
  for (const input of await page.locator('.sign-in [type=password]').all()) await input.fill(password);
  await page.keyboard.press('Enter');
}

// Calls `work` with a new fleet and browser, and fails if the browser met a fault.
export async function withFleet(work, options) {
  const fleet = await Fleet.start(options);
  let browser;
  try {
    browser = await Browser.start(fleet);
    if (fleet.certificates) browser.trust('fleet/authority.crt');
    await work(fleet, browser);
    assert.deepEqual(browser.faults, []);
  } finally {
    await browser?.engine.close();
    fleet.stop();
  }
}

export const scenario = (name, work, options) => test(name, () => withFleet(work, options));

export const click = (page, name) => page.getByRole('button', { name, exact: true }).click();

// Downloads the CSV of a page, and returns its lines without the byte order mark.
export async function downloadedCsv(page, format) {
  await click(page, 'Download CSV');
  if (format) await page.locator('dialog select').selectOption(format);
  const [file] = await Promise.all([page.waitForEvent('download'), click(page.locator('dialog'), 'Download')]);
  const text = fs.readFileSync(await file.path(), 'utf8');
  assert(text.startsWith('\ufeff'));
  return text.slice(1).trim().split('\r\n');
}

// Clicks the button that downloads the file `name`, and returns the file's text.
export async function downloaded(page, name) {
  const [file] = await Promise.all([page.waitForEvent('download'), click(page, `Download ${name}`)]);
  assert.equal(file.suggestedFilename(), name);
  return fs.readFileSync(await file.path(), 'utf8');
}

// Waits until the elements have exactly these texts, or until their texts match a pattern.
export const shows = (page, selector, wanted) => eventually(async () => {
  const texts = await page.locator(selector).allTextContents();
  if (wanted instanceof RegExp) assert.match(texts.join('\n'), wanted);
  else assert.deepEqual(texts, wanted);
});

// Fails if axe finds a violation on the page as it is now, or if the page is wider than the screen.
export async function isAccessible(page) {
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate('axe.run()');
  assert.deepEqual(violations.map(({ id, nodes }) => `${page.url()}: ${id}: ${nodes[0].html}`), []);
  assert(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), page.url());
}
