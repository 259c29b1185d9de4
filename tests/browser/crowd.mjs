// Imitates thousands of agents by publishing their signed Hellos (docs/reference/wire_format.md).
import crypto from 'node:crypto';
import { once } from 'node:events';
import net from 'node:net';
import { eventually } from './fleet.mjs';
import { HOST } from './network.mjs';

const join = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));

// Encodes null, unsigned integers, bytes, text and arrays.
function cbor(value) {
  const head = (type, number) => {
    if (number < 24) return [type << 5 | number];
    const size = [2 ** 8, 2 ** 16, 2 ** 32, Infinity].findIndex((limit) => number < limit);
    const digits = number.toString(16).padStart(2 << size, '0');
    return join([type << 5 | 24 + size], Buffer.from(digits, 'hex'));
  };
  if (value === null) return [0xf6];
  if (typeof value === 'boolean') return [value ? 0xf5 : 0xf4];
  if (typeof value === 'number') return head(0, value);
  if (Array.isArray(value)) return join(head(4, value.length), ...value.map(cbor));
  return join(head(typeof value === 'string' ? 3 : 2, Buffer.byteLength(value)), value);
}

// Publishes pairs of topic and payload with MQTT 3.1.1.
async function publish(fleet, messages) {
  const length = (size) => (size < 128 ? [size] : [size % 128 + 128, ...length(size >> 7)]);
  const packet = (type, body) => join([type], length(body.length), body);
  const socket = net.connect(fleet.port, HOST).resume();
  socket.write(packet(0x10, join([0, 4], 'MQTT', [4, 2, 0, 60, 0, 0])));
  for (const [topic, payload] of messages) {
    socket.write(packet(0x30, join([0, topic.length], topic, payload)));
  }
  await once(socket.end(packet(0xe0, [])), 'close');
}

const topic = ({ cell = 'default', id }, kind) => `dunlin/v1/default/${cell}/${kind}/${id}`;

function hello(node, nonce, counter) {
  const { name, down, head, skew = 0 } = node;
  const items = [1, Buffer.from(node.id, 'hex'), node.publicKey, name, 0, down ? 0 : 1,
    head ? [[1, 1, head]] : [], 1, ['columns', 'zstd'], nonce, counter, 0,
    skew ? (Date.now() + skew * 1000) * 1000 : null, Buffer.alloc(0)];
  let signature;
  do {  // gateways accept only signatures whose second half is small
    signature = crypto.sign('sha256', join('dunlin/1 hello', cbor(items)),
      { key: node.privateKey, dsaEncoding: 'ieee-p1363' });
  } while (signature[32] >= 0x7f);
  return [topic(node, 'hello'), cbor([5, 0, nonce, counter, [...items, signature]])];
}

// Makes nodes known to a gateway, and adds their `id`. A node has a `name`, and may have a `cell`,
// a clock `skew` in seconds, a `head` of entries that it never sends, `down` or `cloned`.
export async function introduce(gateway, nodes) {
  for (let first = 0; first < nodes.length; first += 250) {
    const batch = nodes.slice(first, first + 250);
    await publish(gateway.fleet, batch.flatMap((node) => {
      const { publicKey, privateKey } = crypto.generateKeyPairSync('ec',
        { namedCurve: 'P-256', publicKeyEncoding: { type: 'spki', format: 'der' } });
      const id = crypto.createHash('sha256').update(publicKey).digest('hex').slice(0, 32);
      Object.assign(node, { id, publicKey, privateKey });
      return (node.cloned ? [1, 2, 3, 4, 5, 6] : [1]).map((n) => hello(node, 1 + n % 2, n));
    }));
    await eventually(async () =>
      (await gateway.get(`v1/nodes?node=${batch.at(-1).id}`)).nodes.length > 0);
  }
  return nodes;
}

// Sends a segment that gateways must refuse and put into their quarantine.
export function sendBadSegment(fleet, node) {
  const segments = [5, 0, 0, false, [join([0x83], crypto.randomBytes(200))], []];
  return publish(fleet, [[topic(node, 'live'), cbor([5, 0, 2, 99, segments])]]);
}

// Returns `amount` nodes in cells of 200.
export const crowd = (amount) => Array.from({ length: amount },
  (_, n) => ({ name: `station-${n + 1}`, cell: `valley-${Math.floor(n / 200) + 1}` }));
export const cellsOf = (nodes) => [...new Set(nodes.map((node) => node.cell))];
