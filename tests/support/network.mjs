// Provides free ports, a link that can be cut, and an HTTP client with keep-alive.
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import http from 'node:http';
import net from 'node:net';
import readline from 'node:readline';

export const HOST = '127.0.0.1';

let nextPort = randomInt(20_000, 30_000);

// Returns a free port below the ephemeral range, so that no client takes the port during a cut.
export async function freePort() {
  for (;;) {
    const port = nextPort++;
    const server = net.createServer().listen(port, HOST);
    try {
      await once(server, 'listening');
      await once(server.close(), 'close');
      return port;
    } catch (error) {
      if (error.code !== 'EADDRINUSE') throw error;
    }
  }
}

// Starts a TCP proxy to the port `target`. cut() drops its connections and refuses new ones until
// restore().
export async function startLink(target) {
  const sockets = new Set();
  const server = net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ host: HOST, port: target, noDelay: true });
    for (const [from, to] of [[near, far], [far, near]]) {
      sockets.add(from);
      from.on('error', () => to.destroy()).on('close', () => sockets.delete(from)).pipe(to);
    }
  });
  const link = {
    port: await freePort(),
    cut() {
      server.close();
      sockets.forEach((socket) => socket.destroy());
    },
    restore: () => once(server.listen(link.port, HOST), 'listening'),
  };
  await link.restore();
  return link;
}

// Returns the body of a request or response as text.
export async function readBody(message) {
  let body = '';
  for await (const chunk of message.setEncoding('utf8')) body += chunk;
  return body;
}

// The client closes idle connections before the servers do, so no request meets a closing socket.
const agent = new http.Agent({ keepAlive: true, noDelay: true, timeout: 1000 });

// Sends JSON and returns the parsed answer. Throws unless the status is 200.
export async function post(port, path, value = {}) {
  const headers = { 'Content-Type': 'application/json' };
  const request = http.request({ host: HOST, port, path, method: 'POST', headers, agent });
  const [response] = await once(request.end(JSON.stringify(value)), 'response');
  const body = await readBody(response);
  if (response.statusCode !== 200) throw new Error(`${path}: ${response.statusCode} ${body}`);
  return JSON.parse(body);
}

// Calls `onEvent` with each server-sent event. Returns a function that ends the subscription.
export async function subscribe(port, path, onEvent) {
  const [response] = await once(http.get({ host: HOST, port, path, agent: false }), 'response');
  if (response.statusCode !== 200) throw new Error(`${path}: ${response.statusCode}`);
  const lines = readline.createInterface({ input: response }).on('line', (line) => {
    if (line.startsWith('data: ')) onEvent(JSON.parse(line.slice(6)));
  });
  return () => {
    lines.close();
    response.destroy();
  };
}
