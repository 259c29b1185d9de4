// Prints the figures of the console as lines of JSON. Arguments name the parts; the default is all.
import fs from 'node:fs';
import http from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { click, shows, withFleet } from './browser.mjs';
import { cellsOf, crowd, introduce } from './crowd.mjs';
import { eventually, history } from './fleet.mjs';
import { subscribe } from './network.mjs';

const median = (values) => values.sort((a, b) => a - b)[values.length >> 1];
const print = (figure, value, unit, bound) =>
  console.log(JSON.stringify({ figure, value, unit, system: 'console', bound }));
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
    }).observe(document, { subtree: true, childList: true });
  });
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
  print('page_compressed', size, 'B', 150_000);
  const before = memoryOf(gateway);
  print('first_paint_10000_nodes', await medianOf(5, async () => {
    const page = await browser.open(`${gateway.url}healthz`);
    await sleep(2000);  // the gateway drops its status when no page is open
    await page.addInitScript(awaitPaint, ['a.tile', '']);
    await page.goto(gateway.url);
    const took = await page.evaluate('painted.then((at) => at - performance.timeOrigin)');
    await page.context().close();
    return took;
  }), 'ms', 1000);
  for (let n = 0; n < 20; n++) await shows(await browser.open(gateway.url), 'h1', /10,000/);
  print('memory_of_20_pages_10000_nodes', memoryOf(gateway) - before, 'B', 8e6);
}

async function year(fleet, browser) {
  const READINGS = 31_536_000;
  const gateway = await fleet.gateway();
  const agent = await fleet.agent('mast', { toml: history(READINGS, 1), flush: '' });
  await eventually(async () => {
    await sleep(1000);
    return (await gateway.sql('SELECT sum(readings) FROM segments'))[0][0] === READINGS;
  }, 600);
  await agent.stop();
  await gateway.stop();
  await gateway.start();  // writes the summaries now, instead of in a quarter of an hour
  const ticks = () => fs.readFileSync(`/proc/${gateway.process.pid}/stat`, 'utf8').split(' ')[13];
  for (let before = -99; ticks() - before > 50; await sleep(5000)) before = ticks();
  const page = await browser.open(`${gateway.url}#/readings?field=temperature`);
  print('year_from_click_to_picture', await medianOf(9, async () => {
    await click(page, 'Hour');
    await shows(page, 'main', /mean of 5 seconds/);
    await sleep(500);  // lets the browser finish painting the hour
    await page.evaluate(awaitPaint, ['main', 'mean of 1 day']);
    return page.getByRole('button', { name: 'Year' }).evaluate(async (button) => {
      const began = Date.now();
      button.click();
      return await painted - began;
    });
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

  const page = await browser.open(`${gateway.url}#/readings?stream=probe&span=60000`);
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
    const chart = await browser.open(`${gateway.url}#/readings`);
    await shows(chart, '.legend li', /agent/);
    request ??= new URL((await chart.waitForRequest(/v1.series/)).url());
  }
  print('live_latency_p50', calm, 'ms');
  print('live_latency_with_20_pages_drawn_here', await latency() / calm, '1');
  print('memory_of_20_pages', memoryOf(gateway) - before, 'B', 8e6);
  for (const context of browser.chromium.contexts()) await context.close();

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

const parts = { nodes, year, live }, chosen = process.argv.slice(2);
for (const part of chosen.length ? chosen : Object.keys(parts)) await withFleet(parts[part]);
