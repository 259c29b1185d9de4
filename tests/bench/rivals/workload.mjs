// Makes the writes that all systems get, and checks the rows that result.
//
// A write is {kind, key, field, value}; its kind is insert, update or delete. A row has the fields
// `body`, `device` and `centre`. No field is written twice, so no later write can hide a loss.

export const DEVICES = 8;
const WARM_UP_WRITES = 1000;
const BURST_WRITES = 2000;
const PROBES = 100;
const CUT_STEPS_PER_SECOND = 2;

// Returns the writes of each phase. In a step of the cut, one device and the centre write once.
export function makeWorkload(cutSeconds) {
  let state = 20_240_229;
  const random = (below) => (state = (state * 48_271) % 2_147_483_647) % below;
  const text = () => Array.from({ length: 64 }, () => random(36).toString(36)).join('');
  const insert = (key) => ({ kind: 'insert', key, field: 'body', value: text() });
  const update = (key, field) => ({ kind: 'update', key, field, value: text() });
  const inserts = (name, length) => Array.from({ length }, (_, i) => insert(`${name}-${i}`));

  const warmUp = inserts('warm', WARM_UP_WRITES);
  const burst = inserts('burst', BURST_WRITES);
  const up = inserts('up', PROBES);
  const down = inserts('down', PROBES);
  const shared = [];
  const steps = [];
  for (let i = 0; i < Math.max(3 * DEVICES, cutSeconds * CUT_STEPS_PER_SECOND); i++) {
    const key = `cut-${i}`;
    const sides = random(2) ? ['device', 'centre'] : ['centre', 'device'];
    const ownKeys = i % 3 === 0;
    const writes = sides.map((side) => (ownKeys ? insert(`${key}-${side}`) : update(key, side)));
    if (!ownKeys) shared.push(insert(key));
    if (i % 3 === 2) writes[random(2)] = { kind: 'delete', key };
    steps.push(writes.map((write, n) => ({ ...write, side: sides[n] })));
  }
  const all = [warmUp, burst, up, down, shared, ...steps].flat();
  return { warmUp, burst, up, down, shared, steps, all };
}

// Counts the writes that any copy lacks, and the deleted rows that any copy has. A copy maps keys
// to rows. A delete is meant to win, so writes to a deleted row do not count as lost.
export function countFaults(writes, copies) {
  const deleted = new Set(writes.filter(({ kind }) => kind === 'delete').map(({ key }) => key));
  const isMissing = ({ key, field, value }) => copies.some((rows) => rows[key]?.[field] !== value);
  return {
    lost: writes.filter((write) => !deleted.has(write.key) && isMissing(write)).length,
    returned: [...deleted].filter((key) => copies.some((rows) => key in rows)).length,
  };
}
