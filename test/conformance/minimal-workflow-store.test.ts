// A custom workflow store may leave out the optional members.
import { testFleet, workflowStoreCases } from 'pulsework/testing';
import { memoryWorkflowStore, type WorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { define } from '../support/workflow/fleet-tools.js';

const STORES: Readonly<Record<string, [RegExp, (inner: WorkflowStore) => object]>> = {
  'has no readStream': [/^a page of stream batches/, () => ({ readStream: undefined })],
  'has no takeExpiredSignals': [/^takeExpiredSignals/, () => ({ takeExpiredSignals: undefined })],
  'ignores maxBytes': [
    /^a page of stream batches/,
    (inner) => {
      const read = inner.readStream!.bind(inner);
      return { readStream: (...[key, { fromSeq, limit }]: Parameters<typeof read>) => read(key, { fromSeq, limit }) };
    },
  ],
  'ignores since': [
    /since/,
    (inner) => {
      const read = inner.read.bind(inner);
      return { read: (...[key, limits]: Parameters<typeof read>) => read(key, { matching: limits?.matching }) };
    },
  ],
};

it.each(Object.entries(STORES))('a store that %s passes the cases for that member', async (_, [pattern, change]) => {
  const cases = workflowStoreCases.filter(({ description }) => pattern.test(description));
  expect(cases).not.toEqual([]);
  for (const { run } of cases) {
    const store = memoryWorkflowStore();
    await Object.assign(store, change(store)).open();

    await expect(run(store)).resolves.toBeUndefined();
  }
});

it('a store without delete rejects a purge and the pause of a type, and the workflow goes on', async () => {
  const workflowStore = Object.assign(memoryWorkflowStore(), { delete: undefined }) as unknown as WorkflowStore;
  const definitions = [define('job', (flow) => flow.signal('go'))];
  await using fleet = await testFleet(
    { workflows: { store: workflowStore, definitions } },
    { workers: 1, workflowStore },
  );
  const job = await fleet.workflows.start('job', { id: 'a', input: null });

  await expect(fleet.workflows.pauseType('job')).rejects.toMatchObject({ code: 'NOT_SUPPORTED' });
  await expect(fleet.workflows.purge('job', 'a')).rejects.toMatchObject({ code: 'NOT_SUPPORTED' });
  await job.signal('go', 1);
  expect(await job.result()).toBe(1);
});
