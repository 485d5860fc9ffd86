// Conformance cases for the searches and figures that operators and alerts rely on.
import {
  WORKFLOW_KEY,
  NEW_WORKFLOW,
  startAndAcquireLease,
  createWorkflowWrite,
  type StoreCase,
} from './workflow-store-case.js';
import { expectEqual } from './workflow-store-expectations.js';

const QUEUED_WRITE = {
  change: { status: 'running', waits: [{ command: 'sleep', name: 'the limit', limiter: 'type' }] },
  release: { seen: 0 },
} as const;

export const SEARCH_CASES: readonly StoreCase[] = [
  {
    description: 'a write replaces the search attributes',
    run: async (store) => {
      const attributes = { stage: 'paid' };
      await store.write(WORKFLOW_KEY, createWorkflowWrite(await startAndAcquireLease(store), { attributes }));
      expectEqual(
        (await store.list({ attributes, limit: 9 })).map((record) => record.attributes),
        [attributes],
      );
      expectEqual(await store.list({ attributes: NEW_WORKFLOW.attributes, limit: 9 }), []);
    },
  },
  {
    description: 'a newest-first listing pages through workflows with equal creation times',
    run: async (store) => {
      for (const [id, nowMs] of Object.entries({ a: 2, b: 1, c: 1 })) {
        await store.start({ ...WORKFLOW_KEY, id }, NEW_WORKFLOW, nowMs);
      }
      const first = await store.list({ order: 'newest', limit: 2 });
      const second = await store.list({ order: 'newest', limit: 2, after: first.at(-1) });
      expectEqual(
        [...first, ...second].map(({ id }) => id),
        ['a', 'c', 'b'],
      );
    },
  },
  {
    description: 'count reports the workflows that wait for a worker or for a limit, and their longest wait',
    run: async (store) => {
      await store.write(WORKFLOW_KEY, createWorkflowWrite(await startAndAcquireLease(store), QUEUED_WRITE));
      await store.start({ ...WORKFLOW_KEY, id: 'overdue' }, NEW_WORKFLOW, 10_000);
      const [counted] = await store.count([WORKFLOW_KEY.name], 60_000);
      expectEqual(counted?.waiting, { worker: { count: 1, oldestMs: 50_000 }, limit: { count: 1, oldestMs: 60_000 } });
    },
  },
  {
    description: 'countAhead counts the earlier runs that have the same wait',
    run: async (store) => {
      await store.start({ ...WORKFLOW_KEY, id: 'not queued' }, NEW_WORKFLOW, 0);
      const keys = ['first', 'second', 'third'].map((id) => ({ ...WORKFLOW_KEY, id }));
      for (const [index, key] of keys.entries()) {
        await store.write(key, createWorkflowWrite(await startAndAcquireLease(store, key, index + 1), QUEUED_WRITE));
      }
      for (const [index, key] of keys.entries()) {
        const record = await store.get(key);
        expectEqual(record && (await store.countAhead(record)), index);
      }
    },
  },
];
