// Runs the comparison: DUNLIN_BIN=FOLDER node main.mjs CUT_SECONDS
// The folder `data` keeps the databases and logs until the next run.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { startDunlin } from './dunlin.mjs';
import { startEtcd } from './etcd.mjs';
import { measureOnline, measureRecovery, writeDuringCut } from './phases.mjs';
import { startPouchdb } from './pouchdb.mjs';
import { DEVICES, makeWorkload } from './workload.mjs';

const bin = process.env.DUNLIN_BIN;
const seconds = Number(process.argv[2]);
const work = makeWorkload(seconds);
const version = execFileSync(`${bin}/dunlin-agent`, ['version'], { encoding: 'utf8' });
const revision = version.match(/\((.+)\)/)?.[1] ?? 'unknown';
const setting = `${DEVICES} devices; ${work.steps.flat().length} writes in a cut of ${seconds} s`;

// Returns a function that prints a figure of the system, as tests/bench/figures.cc does.
function printer({ name, mode, note }) {
  return (figure, value, unit, bound) => console.log(JSON.stringify({
    figure, value: Number(value.toFixed(3)), unit, system: name, mode, revision, bound,
    better: unit === '1/s' ? 'higher' : 'lower', note: `${setting}; ${note}`,
  }));
}

function emptyFolder(name) {
  const folder = path.resolve('data', name);
  fs.rmSync(folder, { recursive: true, force: true });
  fs.mkdirSync(folder, { recursive: true });
  return folder;
}

setTimeout(() => {
  throw new Error('the benchmark hangs');
}, 1000 * (seconds + 1800));

// The cuts begin together and end in this order, so Dunlin has the longest cut.
const systems = [
  await startEtcd(emptyFolder('etcd')),
  await startPouchdb(emptyFolder('pouchdb-stock'), 'stock'),
  await startPouchdb(emptyFolder('pouchdb-careful'), 'careful'),
  await startDunlin(emptyFolder('dunlin')),
];
for (const system of systems) await measureOnline(system, work, printer(system));
console.error(`cutting the links for ${seconds} s`);
const cuts = await Promise.all(systems.map((system) => writeDuringCut(system, work, seconds)));
for (const [i, system] of systems.entries()) {
  await measureRecovery(system, work, cuts[i], printer(system));
}
process.exit(0);
