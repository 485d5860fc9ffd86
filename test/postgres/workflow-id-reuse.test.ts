// A worker that stalls while its workflow is removed and started again cannot affect the new workflow.
import { expect } from 'vitest';
import {
  KEY,
  LEASE_REQUEST,
  startAndAcquire,
  entry,
  writeOf,
} from '../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { onEveryStore } from '../support/workflow/every-store.js';

for (const removal of ['delete', 'purge'])
  onEveryStore(`a lease from before a ${removal} is rejected after the id is reused`, async (fleet) => {
    const [old, store] = [fleet.newStore(), fleet.newStore()];
    await old.open();
    const stalled = await startAndAcquire(old);
    const last = (await old.acquire(KEY, { ...LEASE_REQUEST, nowMs: 2_000 }))!;
    await old.write(KEY, writeOf(last, { change: { status: 'completed', result: 1 } }));
    await (removal === 'delete' ? old.delete?.(KEY) : old.purge({ nowMs: 1, endedBeforeMs: 1, limit: 1 }));
    await old.close();
    await store.open();
    const current = await startAndAcquire(store);

    await expect(store.write(KEY, writeOf(stalled, { entries: [entry(9)] }))).rejects.toMatchObject({
      code: 'WORKFLOW_LEASE_LOST',
    });
    expect(await store.renew(KEY, stalled.epoch, LEASE_REQUEST)).toBeUndefined();
    expect(current.epoch).toBeGreaterThan(last.epoch);
    await store.write(KEY, writeOf(current, { entries: [entry(0)] }));
    expect((await store.read(KEY))?.journal).toEqual([entry(0)]);
    await store.close();
  });
