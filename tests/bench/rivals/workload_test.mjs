// Checks that the counters notice each kind of fault, even if only one copy has the fault.
import assert from 'node:assert/strict';
import { countFaults, makeWorkload } from './workload.mjs';

const { all } = makeWorkload(10);
assert.deepEqual(all, makeWorkload(10).all);

const correct = {};
for (const { kind, key, field, value } of all) {
  if (kind === 'insert') correct[key] = { [field]: value };
  else if (kind === 'delete') delete correct[key];
  else if (key in correct) correct[key][field] = value;
}

function faultsAfter(damage) {
  const damaged = structuredClone(correct);
  damage(damaged);
  return countFaults(all, [correct, damaged]);
}

assert.deepEqual(faultsAfter(() => {}), { lost: 0, returned: 0 });
assert.deepEqual(faultsAfter((rows) => delete rows['cut-0-device']), { lost: 1, returned: 0 });
assert.deepEqual(faultsAfter((rows) => delete rows['cut-1'].centre), { lost: 1, returned: 0 });
assert.deepEqual(faultsAfter((rows) => (rows['burst-0'].body = '')), { lost: 1, returned: 0 });
assert.deepEqual(faultsAfter((rows) => (rows['cut-2'] = {})), { lost: 0, returned: 1 });
