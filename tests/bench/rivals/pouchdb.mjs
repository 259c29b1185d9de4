// Runs two PouchDB nodes with live sync: one at the centre, and one that all devices share.
import { fileURLToPath } from 'node:url';
import { freePort, post, startLink, subscribe } from './network.mjs';
import { launch, waitFor } from './processes.mjs';
import { DEVICES } from './workload.mjs';

const PROGRAM = fileURLToPath(new URL('pouchdb_node.mjs', import.meta.url));
const NOTES = {
  stock: '2 copies; no fsync; no conflict handler; reconnects every second',
  careful: '2 copies; fsync; a handler resolves conflicts; reconnects every second',
};

// Starts the pair in the mode `stock` or `careful`.
export async function startPouchdb(folder, mode) {
  async function startNode(side, syncPort) {
    const port = await freePort();
    launch(folder, side, process.execPath, [PROGRAM, side, mode, port, syncPort]);
    const client = {
      write: (write) => post(port, '/write', write),
      read: () => post(port, '/read'),
      watch: (onChange) => subscribe(port, '/changes', ({ id, deleted }) => onChange(id, !deleted)),
    };
    await waitFor('a PouchDB node', client.read);
    return client;
  }

  const syncPort = await freePort();
  const centre = await startNode('centre', syncPort);
  const links = [await startLink(syncPort)];
  const site = await startNode('site', links[0].port);
  const devices = Array(DEVICES).fill(site);
  const note = NOTES[mode];
  return { name: 'pouchdb', mode, note, centre, devices, copies: [centre, site], links };
}
