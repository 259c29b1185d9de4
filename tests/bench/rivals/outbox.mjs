import { setTimeout as sleep } from 'node:timers/promises';
import { RETRY_MS } from './network.mjs';

const BATCH = 100; // etcd allows 128 operations in a transaction.

// Queues the writes that a client cannot make at once, and retries them in order.
export class Outbox {
  queue = [];
  refused = 0;
  drainedAt = 0;

  constructor(client) {
    this.client = client;
  }

  // Writes or queues. A write that must wait behind a refused one also counts as refused.
  async write(write) {
    if (this.queue.length === 0) {
      try {
        await this.client.write(write);
        return;
      } catch {
        this.#drainLater();
      }
    }
    this.refused++;
    this.queue.push(write);
  }

  async #drainLater() {
    const { write, writeBatch } = this.client;
    await sleep(RETRY_MS);
    while (this.queue.length > 0) {
      const writes = this.queue.slice(0, writeBatch ? BATCH : 1);
      try {
        await (writeBatch ? writeBatch(writes) : write(writes[0]));
        this.queue.splice(0, writes.length);
      } catch {
        await sleep(RETRY_MS);
      }
    }
    this.drainedAt = performance.now();
  }
}
