// A worker that stalls while its workflow is removed and started again cannot affect the new workflow.
import { expect } from 'vitest';
import {
  WORKFLOW_KEY,
  LEASE_REQUEST,
  startAndAcquireLease,
  createStepJournalEntry,
  createWorkflowWrite,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { onEveryStore } from '../../support/workflow/every-store.js';

for (const removal of ['delete', 'purge']) {
  onEveryStore(`a lease from before a ${removal} is rejected after the id is reused`, async (fleet) => {
    const old = fleet.newStore();
    const store = fleet.newStore();
    await old.open();
    const stalled = await startAndAcquireLease(old);
    const last = (await old.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, nowMs: 2_000 }))!;
    await old.write(WORKFLOW_KEY, createWorkflowWrite(last, { change: { status: 'completed', result: 1 } }));
    await (removal === 'delete' ? old.delete(WORKFLOW_KEY) : old.purge({ nowMs: 1, endedBeforeMs: 1, limit: 1 }));
    await old.close();
    await store.open();
    const current = await startAndAcquireLease(store);

    await expect(
      store.write(WORKFLOW_KEY, createWorkflowWrite(stalled, { entries: [createStepJournalEntry(9)] })),
    ).rejects.toMatchObject({
      code: 'WORKFLOW_LEASE_LOST',
    });
    expect(await store.renew(WORKFLOW_KEY, stalled.epoch, LEASE_REQUEST)).toBeUndefined();
    expect(current.epoch).toBeGreaterThan(last.epoch);
    await store.write(WORKFLOW_KEY, createWorkflowWrite(current, { entries: [createStepJournalEntry(0)] }));
    expect((await store.read(WORKFLOW_KEY))?.journal).toEqual([createStepJournalEntry(0)]);
    await store.close();
  });
}
