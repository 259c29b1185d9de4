// Runs a broker and a gateway at the centre, and an agent for each device.
import { Fleet } from './fleet.mjs';
import { post, subscribe } from './network.mjs';
import { waitFor } from './processes.mjs';
import { DEVICES } from './workload.mjs';

function client(port) {
  const run = (sql, ...params) => post(port, '/v1/sql', { sql, params });
  return {
    run,
    write({ kind, key, field, value }) {
      if (kind === 'insert') return run('INSERT INTO items(id, body) VALUES (?, ?)', key, value);
      if (kind === 'update') return run(`UPDATE items SET ${field} = ? WHERE id = ?`, value, key);
      return run('DELETE FROM items WHERE id = ?', key);
    },
    async read() {
      const copy = {};
      for (let after = ''; ; ) {
        const { rows, truncated } = await run(
          'SELECT id, body, device, centre FROM items WHERE id > ? ORDER BY id', after);
        for (const [id, body, device, centre] of rows) copy[id] = { body, device, centre };
        if (!truncated) return copy;
        after = rows.at(-1)[0];
      }
    },
    watch: (onChange) => subscribe(port, '/v1/changes?table=items',
      ({ before, after }) => onChange((after ?? before)?.id, Boolean(after))),
  };
}

export async function startDunlin(folder) {
  const fleet = await Fleet.start({ folder });
  const centre = client((await fleet.gateway()).port);
  await waitFor('the gateway', () =>
    centre.run('CREATE TABLE items(id TEXT PRIMARY KEY, body TEXT, device TEXT, centre TEXT)'));
  const links = [];
  const devices = [];
  for (let i = 0; i < DEVICES; i++) {
    const agent = await fleet.agent(`agent-${i}`, { cuttable: true, flush: '', toml: '[tables]' });
    links.push(agent.link);
    devices.push(client(agent.port));
  }
  for (const device of devices) await waitFor('the table at an agent', device.read);
  const note = '9 copies; fsync; reconnects with a random back-off of up to 20 s';
  return { name: 'dunlin', note, centre, devices, copies: [centre, ...devices], links };
}
