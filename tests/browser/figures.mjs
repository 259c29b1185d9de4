// Prints the figures of the console as lines of JSON. Arguments name the parts; the default is all.
import fs from 'node:fs';
import http from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { click, shows, withFleet } from './browser.mjs';
import { cellsOf, crowd, introduce } from './crowd.mjs';
import { eventually, history } from './fleet.mjs';
import { subscribe } from './network.mjs';
import { pinAll, sensors } from './scenes.mjs';

const median = (values) => values.sort((a, b) => a - b)[values.length >> 1];
function print(figure, value, unit, bound) {
  console.log(JSON.stringify({ figure, value, unit, system: 'console', bound }));
  if (bound === undefined || value <= bound) return;
  console.error(`missed: ${figure} is ${value} ${unit}, and its bound is ${bound}`);
  process.exitCode = 1;
}
const memoryOf = ({ process }) =>
  /VmRSS:\s*(\d+)/.exec(fs.readFileSync(`/proc/${process.pid}/status`, 'utf8'))[1] * 1024;

async function medianOf(runs, measure) {
  const values = [];
  while (values.length < runs) values.push(await measure(values.length));
  return median(values);
}

// Runs in the page. `painted` resolves to the time after the first frame with a matching element.
function awaitPaint([selector, text]) {
  globalThis.painted = new Promise((resolve) => {
    new MutationObserver((_, observer) => {
      if (!document.querySelector(selector)?.textContent.includes(text)) return;
      observer.disconnect();
      requestAnimationFrame(() => setTimeout(() => resolve(Date.now())));
    }).observe(document, { subtree: true, childList: true, attributes: true });
  });
}

// Returns the median time from opening a page in a new browser profile until it shows an element.
const firstPaint = (browser, gateway, path, selector) => medianOf(5, async () => {
  const page = await browser.open(`${gateway.url}healthz`);
  await sleep(2000);  // the gateway drops its status when no page is open
  await page.addInitScript(awaitPaint, [selector, '']);
  await page.goto(`${gateway.url}#/${path}`);
  const took = await page.evaluate('painted.then((at) => at - performance.timeOrigin)');
  await page.context().close();
  return took;
});

// Returns the time from a click on a control until the page has painted an element with a text.
async function clickToPaint(page, control, selector, text = '') {
  await page.evaluate(awaitPaint, [selector, text]);
  return control.evaluate(async (element) => {
    const began = Date.now();
    element.click();
    return await painted - began;
  });
}

// Waits until the gateway has packed its readings, and does little else.
async function calmed({ process }) {
  const ticks = () => fs.readFileSync(`/proc/${process.pid}/stat`, 'utf8').split(' ')[13];
  for (let before = -99; ticks() - before > 50; await sleep(6000)) before = ticks();
}

const overview = (amount, bound) => async (fleet, browser) => {
  const gateway = await sensors(fleet, amount);
  await calmed(gateway);
  print(`overview_${amount}_first_paint`, await firstPaint(browser, gateway, '', '.sensor b'), 'ms', bound);
};

// Each of twelve charts has four sensors, with a reading a minute.
async function dashboard(fleet, browser) {
  const gateway = await fleet.gateway(), end = Date.now();
  const fields = Array.from({ length: 12 }, (_, n) => `f${n}`);
  for (let hour = 30 * 24; hour > 0; hour--) {
    await gateway.write(Array.from({ length: 240 }, (_, n) => {
      const minute = hour * 60 - (n >> 2);
      const values = fields.map((name, k) =>
        `${name}=${(20 + n % 4 * 2 + Math.sin(minute / 229 + k) + Math.random()).toFixed(2)}`);
      return `plant,unit=u${n % 4} ${values} ${end - minute * 60_000}`;
    }));
  }
  await pinAll(gateway, 'Plant', fields.map((name) => ['chart', name, `stream=plant&field=${name}`]));
  await calmed(gateway);
  const page = await browser.open(`${gateway.url}#/dashboards`);
  await click(page, 'Month');
  print('dashboard_from_click_to_picture', await medianOf(9, async () => {
    await page.goto(`${gateway.url}#/tables`);
    await page.reload();
    await sleep(1000);
    return clickToPaint(page, page.getByRole('link', { name: 'Dashboards' }),
      '.dashboard:has(> :nth-child(12)):not(:has([aria-busy], .legend:empty))');
  }), 'ms', 500);
}

async function nodes(fleet, browser) {
  const all = crowd(10_000);
  const gateway = await fleet.gateway({ cells: cellsOf(all) });
  await introduce(gateway, all);
  let size = 0;
  for (const file of ['', 'console.js', 'console.css', 'icon.svg']) {
    const response = await fetch(gateway.url + file, { headers: { accept: 'text/html' } });
    size += Number(response.headers.get('content-length'));
  }
  print('page_compressed', size, 'B', 200_000);
  const before = memoryOf(gateway);
  print('devices_10000_first_paint',
    await firstPaint(browser, gateway, 'devices', 'td[data-column=name] a'), 'ms', 1000);
  for (let n = 0; n < 20; n++) await shows(await browser.open(gateway.url), 'h1', /10,000/);
  print('memory_of_20_pages_10000_nodes', memoryOf(gateway) - before, 'B');
}

async function year(fleet, browser) {
  const READINGS = 31_536_000;
  const gateway = await fleet.gateway();
  const agent = await fleet.agent('mast', { toml: history(READINGS, 1), flush: '' });
  await eventually(async () => {
    await sleep(1000);
    return (await gateway.sql('SELECT sum(readings) FROM log_spans'))[0][0] === READINGS;
  }, 600);
  await agent.stop();
  await gateway.stop();
  await gateway.start();  // writes the summaries now, instead of in a quarter of an hour
  await calmed(gateway);
  const page = await browser.open(`${gateway.url}#/explore?field=temperature`);
  print('year_from_click_to_picture', await medianOf(9, async () => {
    await click(page, 'Hour');
    await shows(page, 'main', /mean of 5 seconds/);
    await sleep(500);  // lets the browser finish painting the hour
    return clickToPaint(page, page.getByRole('button', { name: 'Year' }), 'main', 'mean of 1 day');
  }), 'ms', 100);
}

// Ten agents flush ten readings a second each, while the pages chart six of them.
async function live(fleet, browser) {
  const gateway = await fleet.gateway({ level: 'debug' });
  const flush = 'flush_readings = 1';
  for (let n = 0; n < 10; n++) {
    await fleet.agent(`agent-${n}`, { flush, toml: '[[input]]\ntype = "model"\nperiod = "100ms"' });
  }
  const probe = await fleet.agent('probe', { flush });
  let sent = 0;
  const send = async () => {
    const at = performance.timeOrigin + performance.now();
    await probe.say(`probe n=${++sent}`);
    return at;
  };
  await send();
  // Returns the median time from a reading until it is durable at the gateway.
  const latency = async () => {
    const from = Date.now() * 1000;
    await sleep(15_000);
    const taken = new Map(await gateway.sql(`SELECT substr(node, 1, 8) || seq, time
      FROM stream_greenhouse_model WHERE time > ?`, from));
    return median(gateway.events('replicated')
      .map(({ log, last, durable_us }) => (durable_us - taken.get(log.slice(0, 8) + last)) / 1000)
      .filter((took) => took > 0));
  };
  const calm = await latency(), before = memoryOf(gateway);

  const page = await browser.open(`${gateway.url}#/explore?stream=probe&span=60000`);
  await shows(page, '.legend li', /probe/);
  print('flush_to_dot_p50', await medianOf(25, async () => {
    await sleep(200 + 300 * Math.random());
    await page.evaluate(awaitPaint, ['.legend b', `${sent + 1}`]);
    const at = await send();
    return await page.evaluate('painted') - at;
  }), 'ms', 300);
  await page.context().close();

  let request;
  for (let n = 0; n < 20; n++) {
    const chart = await browser.open(`${gateway.url}#/explore`);
    await shows(chart, '.legend li', /agent/);
    request ??= new URL((await chart.waitForRequest(/v1.series/)).url());
  }
  print('live_latency_p50', calm, 'ms');
  print('live_latency_with_20_pages_drawn_here', await latency() / calm, '1');
  print('memory_of_20_pages', memoryOf(gateway) - before, 'B', 8e6);
  for (const context of browser.engine.contexts()) await context.close();

  const alone = await latency(), remote = { requests: 0 }, ends = [];
  while (ends.length < 20) ends.push(await imitatePage(gateway, request, remote));
  print('live_latency_with_20_pages_elsewhere', await latency() / alone, '1', 1.2);
  print('requests_of_these_pages', remote.requests / 15, '1/s');
  ends.forEach((end) => end());
  await sleep(1000);
}

// Makes the requests of a live chart, as a browser on another machine would, and draws nothing.
// Unlike the real page, it never rests. Returns a function that ends it.
function imitatePage(gateway, request, counts) {
  const agent = new http.Agent({ keepAlive: true });
  let waits = false;
  return subscribe(gateway.port, '/v1/stream', () => {
    if (waits) return;
    waits = true;
    counts.requests++;
    request.searchParams.set('from', `${Date.now() - 300}000`);
    request.searchParams.set('to', `${Date.now() + 1000}000`);
    http.get(request, { agent }, (response) => response.resume().on('end', () => (waits = false)));
  });
}

const parts = { overview: overview(1000, 1000), crowded: overview(5000, 1000), dashboard, nodes, year, live };
const chosen = process.argv.slice(2);
for (const part of chosen.length ? chosen : Object.keys(parts)) await withFleet(parts[part]);
