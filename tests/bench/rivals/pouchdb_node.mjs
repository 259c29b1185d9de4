// Runs one PouchDB node: node pouchdb_node.mjs centre|site stock|careful PORT SYNC_PORT
// Clients use a thin HTTP server on PORT, so that a write takes one request, as with Dunlin.
import fs from 'node:fs';
import http from 'node:http';
import expressPouchdb from 'express-pouchdb';
import leveldown from 'leveldown';
import PouchDB from 'pouchdb-node';
import { HOST, RETRY_MS, readBody } from './network.mjs';

const [side, mode, port, syncPort] = process.argv.slice(2);
const careful = mode === 'careful';

// Opens a LevelDB that waits for the disk, because PouchDB has no option for fsync. Replication
// checkpoints do not wait: a lost checkpoint loses no data.
function durableLevel(path) {
  const level = leveldown(path);
  const batch = level._batch.bind(level);
  level._batch = (operations, options, done) => {
    const sync = operations.some(({ key }) => key.includes('document-store'));
    batch(operations, { ...options, sync }, done);
  };
  return level;
}

fs.mkdirSync(side);
const Local = PouchDB.defaults({ prefix: `${side}/`, ...(careful && { db: durableLevel }) });
const db = new Local('items');
await db.info();

// Merges the fields of conflicting revisions, or deletes the row if one side has deleted it.
// PouchDB's guide leaves this to the application. `merged` marks the tombstones of a merge.
async function resolveConflict(id) {
  const leaves = (await db.get(id, { open_revs: 'all' })).map(({ ok }) => ok);
  const live = leaves.filter((leaf) => !leaf._deleted);
  const tombstone = ({ _id, _rev }) => ({ _id, _rev, _deleted: true, merged: true });
  if (live.length > 0 && leaves.some((leaf) => leaf._deleted && !leaf.merged)) {
    await db.bulkDocs(live.map(tombstone));
  } else if (live.length > 1) {
    await db.bulkDocs([Object.assign({}, ...live), ...live.slice(0, -1).map(tombstone)]);
  }
}

if (side === 'centre') {
  const options = { mode: 'minimumForPouchDB', overrideMode: { exclude: ['compression'] } };
  expressPouchdb(Local, options).listen(Number(syncPort), HOST);
  if (careful) {
    db.changes({ live: true, style: 'all_docs' }).on('change', ({ id, changes }) => {
      if (changes.length > 1) resolveConflict(id);
    });
  }
} else {
  const agent = new http.Agent({ keepAlive: true, noDelay: true });
  const remote = new PouchDB(`http://${HOST}:${syncPort}/items`, {
    fetch: (url, options) => PouchDB.fetch(url, { ...options, agent }),
  });
  db.sync(remote, { live: true, retry: true, back_off_function: () => RETRY_MS });
}

async function write({ kind, key, field, value }) {
  if (kind === 'insert') return db.put({ _id: key, [field]: value });
  const row = await db.get(key);
  return kind === 'delete' ? db.remove(row) : db.put({ ...row, [field]: value });
}

async function read() {
  const { rows } = await db.allDocs({ include_docs: true });
  return Object.fromEntries(rows.map(({ id, doc }) => [id, doc]));
}

http.createServer(async (request, response) => {
  if (request.url === '/changes') {
    const feed = db.changes({ live: true, since: (await db.info()).update_seq });
    feed.on('change', (change) => response.write(`data: ${JSON.stringify(change)}\n\n`));
    response.on('close', () => feed.cancel()).flushHeaders();
  } else {
    const body = JSON.parse(await readBody(request));
    response.end(JSON.stringify(await (request.url === '/write' ? write(body) : read())));
  }
}).listen(Number(port), HOST);
