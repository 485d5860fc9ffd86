// Which ended children retention deletes, and which it keeps for their parents.
import { expect, it, vi } from 'vitest';
import type { WorkflowRecord } from '../../../../src/ports/workflow/workflow-store.js';
import { purgeExpiredWorkflows } from '../../../../src/workflow/worker/retention.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { storedRecord } from '../../../support/workflow/stored-workflows.js';

const yieldToEventLoop = async (): Promise<void> => undefined;

/** The workflows are created in this order. Each is a "bill" that completed at 10 ms, unless its fields differ. */
async function storeOf(...workflows: Partial<WorkflowRecord>[]) {
  const { store, records } = await memoryRecords();
  const restore = (fields: Partial<WorkflowRecord>, n = 0) => {
    const record = storedRecord('bill', n, { createdMs: n, runStartedMs: n, endedMs: 10, ...fields });
    return store.restore({ record, journal: [], inbox: [] });
  };
  for (const [n, fields] of workflows.entries()) await restore(fields, n);
  return {
    store,
    restore,
    /** @returns the ids of the remaining bills */
    purgeBills: async () => {
      await purgeExpiredWorkflows(
        'bill',
        { runs: records.runs, nowMs: 200, endedBeforeMs: 100, yieldToEventLoop },
        async () => true,
      );
      return (await records.runs.listOutlines({ name: 'bill', limit: 10 })).map(({ id }) => id).toSorted();
    },
  };
}

const RUNNING = { status: 'running', endedMs: undefined } as const;
const childOf = (id: string, name: string, parentId: string) => ({ id, parent: { name, id: parentId, run: 1, at: 0 } });

it('retention deletes the children of a completed parent, but not those of a running one or a new run with their id', async () => {
  const { store, restore, purgeBills } = await storeOf(
    { name: 'order', id: 'running', ...RUNNING },
    { name: 'order', id: 'completed' },
    childOf('kept', 'order', 'running'),
    childOf('expired', 'order', 'completed'),
    childOf('reused', 'order', 'completed'),
  );
  // A new run takes the id after retention has listed the old one.
  const get = store.get.bind(store);
  vi.spyOn(store, 'get').mockImplementation(async (key) => {
    if (key.id === 'reused') await store.delete(key).then(() => restore({ id: key.id, endedMs: 200 }));
    return get(key);
  });

  expect(await purgeBills()).toEqual(['kept', 'reused']);
  expect(await get({ name: 'bill', id: 'reused' })).toMatchObject({ endedMs: 200 });
});

it('retention tells apart two parents that have the same id', async () => {
  const { purgeBills } = await storeOf(
    { name: 'order', id: 'a' },
    { name: 'refund', id: 'a', ...RUNNING },
    childOf('of the order', 'order', 'a'),
    childOf('of the refund', 'refund', 'a'),
  );

  expect(await purgeBills()).toEqual(['of the refund']);
});
