// Measures a system. All systems run through this same code.
//
// A system has a client at the `centre`, one for each of the `devices`, and one for each of the
// stored `copies`. Its `links` connect the devices with the centre. A client has these functions:
//   write(write)     returns when the system has accepted the write
//   read()           returns all rows by key
//   watch(onChange)  calls onChange(key, exists) for each change; returns a function to stop
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { Outbox } from './outbox.mjs';
import { waitFor } from './processes.mjs';
import { DEVICES, countFaults } from './workload.mjs';

const QUIET_MS = 2000;
const now = () => performance.now();
const readCopies = (system) => Promise.all(system.copies.map((copy) => copy.read()));
const agree = (copies) => copies.every((rows) => isDeepStrictEqual(rows, copies[0]));

// Waits until all copies agree, so that no work spills into the next measurement.
function settle(system) {
  return waitFor(`the copies of ${system.name}`, async () => {
    if (agree(await readCopies(system))) return true;
    await sleep(1000);
    return false;
  });
}

// Lets all devices write at once. Each device waits for an answer before its next write.
function writeFromDevices(system, writes) {
  return Promise.all(system.devices.map(async (device, first) => {
    for (let i = first; i < writes.length; i += DEVICES) await device.write(writes[i]);
  }));
}

// Notes when a client first sees each key. lastOf() waits for writes and returns the latest time.
async function watchArrivals(client) {
  const times = new Map();
  const stop = await client.watch((key) => times.has(key) || times.set(key, now()));
  async function lastOf(writes) {
    await waitFor('writes to arrive', () => writes.every(({ key }) => times.has(key)));
    return Math.max(...writes.map(({ key }) => times.get(key)));
  }
  return { lastOf, stop };
}

// Makes one write at a time. Returns the milliseconds until each was accepted and was visible.
async function probe(writers, reader, writes) {
  const arrivals = await watchArrivals(reader);
  const accepted = [];
  const visible = [];
  for (const [i, write] of writes.entries()) {
    await sleep(30);
    const begin = now();
    await writers[i % writers.length].write(write);
    accepted.push(now() - begin);
    visible.push((await arrivals.lastOf([write])) - begin);
  }
  await arrivals.stop();
  return { accepted, visible };
}

// Measures throughput and latency while the links work.
export async function measureOnline(system, work, print) {
  await writeFromDevices(system, [...work.warmUp, ...work.shared]);
  await settle(system);

  const arrivals = await watchArrivals(system.centre);
  const begin = now();
  const rateUntil = (end) => (1000 * work.burst.length) / (end - begin);
  await writeFromDevices(system, work.burst);
  print('accepted_writes_per_second', rateUntil(now()), '1/s');
  print('delivered_writes_per_second', rateUntil(await arrivals.lastOf(work.burst)), '1/s');
  await arrivals.stop();
  await settle(system);
  print('burst_in_all_copies', Math.round((now() - begin) / 1000), 's'); // polled once a second

  function printPercentiles(name, times) {
    times.sort((a, b) => a - b);
    for (const rank of [50, 95]) {
      print(`${name}_p${rank}`, times[Math.ceil((times.length * rank) / 100) - 1], 'ms');
    }
  }
  const up = await probe(system.devices, system.centre, work.up);
  const down = await probe([system.centre], system.devices[0], work.down);
  printPercentiles('write_accepted', up.accepted);
  printPercentiles('visible_at_centre', up.visible);
  printPercentiles('visible_at_device', down.visible);
  await settle(system);
}

// Cuts the links, and lets both sides write. Returns the state that measureRecovery() needs.
export async function writeDuringCut(system, work, seconds) {
  const seen = { changedAt: 0, returned: new Set() };
  for (const copy of system.copies) {
    const deleted = new Set();
    await copy.watch((key, exists) => {
      seen.changedAt = now();
      if (!exists) deleted.add(key);
      else if (deleted.has(key)) seen.returned.add(key);
    });
  }
  const centre = new Outbox(system.centre);
  const devices = system.devices.map((device) => new Outbox(device));
  system.links.forEach((link) => link.cut());
  const begin = now();
  for (const [i, step] of work.steps.entries()) {
    await sleep(Math.max(0, begin + (1000 * seconds * (i + 1)) / work.steps.length - now()));
    for (const write of step) {
      await (write.side === 'centre' ? centre : devices[i % DEVICES]).write(write);
    }
  }
  const rows = await system.centre.read();
  assert(!Object.values(rows).some((row) => row.device), `a write of ${system.name} got through`);
  return { seen, outboxes: [centre, ...devices] };
}

// Restores the links, waits until all copies agree, and counts faults. The time ends with the last
// change of any copy. The comparison waits for a quiet moment, so that it does not slow the system.
export async function measureRecovery(system, work, { seen, outboxes }, print) {
  const begin = now();
  await Promise.all(system.links.map((link) => link.restore()));
  const connectedAt = () => Math.max(...system.links.map((link) => link.connectedAt ?? Infinity));
  const activeAt = () =>
    Math.max(connectedAt(), seen.changedAt, ...outboxes.map((outbox) => outbox.drainedAt));
  let copies;
  await waitFor(`${system.name} to agree after the cut`, async () => {
    const last = activeAt();
    if (now() - last < QUIET_MS || outboxes.some(({ queue }) => queue.length > 0)) return false;
    copies = await readCopies(system);
    if (agree(copies)) return activeAt() === last;
    await sleep(QUIET_MS);
    return false;
  });
  const { lost, returned } = countFaults(work.all, copies);
  const bound = system.name === 'dunlin' ? 0 : undefined;
  print('connected_after_cut', (connectedAt() - begin) / 1000, 's');
  print('agreed_after_cut', (activeAt() - begin) / 1000, 's');
  print('refused_writes', outboxes.reduce((sum, { refused }) => sum + refused, 0), '1', bound);
  print('lost_writes', lost, '1', bound);
  print('returned_rows', returned, '1', bound);
  print('returned_rows_at_any_time', seen.returned.size, '1', bound);
}
