// Runs one etcd member at the centre, and a gRPC client for each device.
//
// Each field is a key of its own, ROW/FIELD, so updates of different fields do not collide. An
// update is a transaction that checks that the row exists, so it cannot bring a deleted row back.
import { noop } from 'cockatiel';
import { Etcd3, Range } from 'etcd3';
import { HOST, RETRY_MS, freePort, startLink } from './network.mjs';
import { launch, waitFor } from './processes.mjs';
import { DEVICES } from './workload.mjs';

function operation({ kind, key, field, value }) {
  if (kind === 'delete') {
    const { start, end } = Range.prefix(`${key}/`);
    return { request_delete_range: { key: start, range_end: end } };
  }
  const put = { request_put: { key: Buffer.from(`${key}/${field}`), value: Buffer.from(value) } };
  if (kind === 'insert') return put;
  const body = Buffer.from(`${key}/body`);
  const exists = { key: body, target: 'Version', result: 'Greater', version: 0 };
  return { request_txn: { compare: [exists], success: [put] } };
}

function client(port) {
  const etcd = new Etcd3({
    hosts: `http://${HOST}:${port}`,
    // The outbox retries writes. The library's circuit breaker would only delay the reconnect.
    faultHandling: { host: () => noop, global: noop },
    grpcOptions: {
      'grpc.enable_http_proxy': 0,
      'grpc.use_local_subchannel_pool': 1,
      'grpc.max_reconnect_backoff_ms': RETRY_MS,
    },
  });
  const writeBatch = (writes) => etcd.kv.txn({ success: writes.map(operation) });
  return {
    writeBatch,
    write: (write) =>
      write.kind === 'insert' ? etcd.kv.put(operation(write).request_put) : writeBatch([write]),
    async read() {
      const copy = {};
      for (const [path, value] of Object.entries(await etcd.getAll().strings())) {
        const [key, field] = path.split('/');
        (copy[key] ??= {})[field] = value;
      }
      return copy;
    },
    async watch(onChange) {
      const watcher = await etcd.watch().prefix('').create();
      const tell = (exists) => ({ key }) => onChange(key.toString().split('/')[0], exists);
      watcher.on('put', tell(true)).on('delete', tell(false));
      return () => watcher.cancel();
    },
  };
}

export async function startEtcd(folder) {
  const port = await freePort();
  const url = `http://${HOST}:${port}`;
  const peer = `http://${HOST}:${await freePort()}`;
  launch(folder, 'etcd', 'etcd', [
    '--name', 'centre', '--initial-cluster', `centre=${peer}`,
    '--listen-client-urls', url, '--advertise-client-urls', url,
    '--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer,
  ]);
  const centre = client(port);
  await waitFor('etcd', centre.read);
  const links = [];
  for (let i = 0; i < DEVICES; i++) links.push(await startLink(port));
  const devices = links.map((link) => client(link.port));
  const note = '1 copy; fsync; refused writes wait in memory; reconnects every second';
  return { name: 'etcd', note, centre, devices, copies: [centre], links };
}
