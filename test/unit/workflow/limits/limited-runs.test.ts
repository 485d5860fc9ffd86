// What a limiter learns about, and does to, the workflows that hold its permits.
import { expect, it, vi } from 'vitest';
import { FakeClock } from '../../../../src/testing.js';
import { LimitedRuns } from '../../../../src/workflow/limits/limited-runs.js';
import { hasNoRunningWorkflow } from '../../../../src/workflow/limits/start-order.js';
import { recordKeyOf } from '../../../../src/workflow/storage/internal/record-kinds.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { storedRecord } from '../../../support/workflow/stored-workflows.js';
import { intakeParts } from '../../../support/workflow/worker-parts.js';

const WRITER = { owner: 'me', leaseMs: 1_000 };
const JOB = { name: 'job', id: 'a' };

it('a version counts as deployed only if the newest running workflows have it', async () => {
  const { store, records, clock } = await memoryRecords();
  for (let n = 0; n < 100; n++) {
    const record = storedRecord('job', n, { status: 'running', version: n < 50 ? 1 : 2 });
    await store.restore({ record, journal: [], inbox: [] });
  }
  const runs = new LimitedRuns('job', intakeParts(records, new FakeClock(clock.now())));

  expect([await runs.isDeployed(2), await runs.isDeployed(1)]).toEqual([true, false]);
});

it('each revocation of a permit is stored, but none while the workflow is running', async () => {
  const { records, start, lease } = await memoryRecords();
  await start(JOB);
  const revoke = async () => records.permits.revoke((await records.runs.get(JOB))!, 'type', WRITER);

  expect([await revoke(), await revoke(), await lease(JOB).then(revoke)]).toEqual([true, true, false]);
  expect(await records.permits.read(JOB)).toHaveLength(2);
});

it('a page of waiters can be deleted again after a crash', async () => {
  const { records, store } = await memoryRecords();
  const write = vi.spyOn(store, 'write');
  await records.limiterPages.create('job', 'p', [{ id: 'a', ticket: 't' }], WRITER);
  for (let repeat = 0; repeat < 2; repeat++) await records.limiterPages.delete('p', WRITER);

  expect([await records.limiterPages.read('p'), write.mock.calls.length]).toEqual([[], 2]);
});

it('the order of starts is kept until no workflow of the type is running', async () => {
  const { records, start, end } = await memoryRecords();
  const isUnused = () => hasNoRunningWorkflow(recordKeyOf('arrivals', 'job', 'all'), intakeParts(records));
  await start(JOB);

  expect([await isUnused(), await end(JOB).then(isUnused)]).toEqual([false, true]);
});
