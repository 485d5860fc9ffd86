// The engine's operations on an open memory store, for tests that stage a race or a store fault.
import { PulseworkError } from '../../../src/index.js';
import type { WorkflowKey, WorkflowStore } from '../../../src/ports/workflow/workflow-store.js';
import { memoryWorkflowStore } from '../../../src/workflow.js';
import { createRecordWrite } from '../../../src/workflow/storage/stored-records.js';
import { WorkflowRecords } from '../../../src/workflow/storage/workflow-records.js';

export const storeIsDown = () => Promise.reject(new PulseworkError('STORE_UNREACHABLE', 'the database is down'));

/** Replace a method of `store` to stage a fault. */
export async function memoryRecords(overrides: object = {}) {
  const store: WorkflowStore = Object.assign(memoryWorkflowStore(), overrides);
  await store.open();
  const time = { nowMs: 1_000 };
  const clock = { now: () => time.nowMs };
  const lease = (key: WorkflowKey) => store.acquire(key, { owner: 'other', nowMs: time.nowMs, leaseMs: 60_000 });
  return {
    store,
    time,
    clock,
    lease,
    records: WorkflowRecords.of(store, { clock }),
    start: (key: WorkflowKey, seed = 'seed') => store.start(key, { version: 1, seed, attributes: {} }, time.nowMs),
    end: async (key: WorkflowKey) =>
      store.write(key, createRecordWrite((await lease(key))!, time.nowMs, { change: { status: 'completed' } })),
  };
}
