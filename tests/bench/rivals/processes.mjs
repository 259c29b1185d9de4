// Starts servers, and kills them when this program ends.
import { spawn } from 'node:child_process';
import fs from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

const children = [];
process.on('exit', () => children.forEach((child) => child.kill('SIGKILL')));
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1));

// Runs a server in `folder`, with its output in NAME.log. The benchmark fails if the server ends.
export function launch(folder, name, program, args) {
  const path = `${folder}/${name}.log`;
  const log = fs.openSync(path, 'w');
  const child = spawn(program, args, { cwd: folder, stdio: ['ignore', log, log] });
  fs.closeSync(log);
  children.push(child);
  child.on('exit', (code, signal) => {
    throw new Error(`${name} ended with ${signal ?? code}; see ${path}`);
  });
}

// Calls `check` until it returns a true value without an error. Throws after six minutes,
// because an agent may take five minutes to ask its gateway for changes that it missed.
export async function waitFor(what, check) {
  let cause;
  for (const end = performance.now() + 360_000; performance.now() < end; await sleep(20)) {
    try {
      if (await check()) return;
    } catch (error) {
      cause = error;
    }
  }
  throw new Error(`timed out waiting for ${what}`, { cause });
}
