// Failures that must leave a workflow, or a caller that waits for it, able to go on.
import { minutes, seconds } from 'pulsework';
import { testFleet, testWorkflow } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, vi } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';

const job = defineWorkflow({
  name: 'job',
  version: 1,
  input: z.null(),
  async run(flow) {
    flow.query('size', () => 1);
    await flow.sleep('work', minutes(1));
  },
});

it('corrected code recovers a workflow that passed continueAsNew an invalid input', async () => {
  let sentCount = 0;
  const pager = (next: unknown) =>
    defineWorkflow({
      name: 'pager',
      version: 1,
      input: z.number(),
      async run(flow, page) {
        if (page === 2) return 'done';
        await flow.step('send', () => {
          sentCount++;
        });
        return flow.continueAsNew(next as number);
      },
    });
  const test = closedAfterTest(await testWorkflow(pager('2')));
  await test.start('pager', { id: 'a', input: 1 });
  expect(await test.describe('pager', 'a')).toMatchObject({ status: 'blocked', run: 1 });

  await test.restart(pager(2));

  expect([await test.result('pager', 'a'), sentCount]).toEqual(['done', 1]);
});

it('events() outlasts a store outage', async () => {
  const test = closedAfterTest(await testWorkflow(job));
  await test.start(job, { id: 'a', input: null });
  const endOutage = test.isolateStore();
  const kinds: string[] = [];
  const following = (async () => {
    for await (const { kind } of test.workflows.handle(job, 'a').events()) kinds.push(kind);
  })();

  await test.advanceBy(seconds(50));
  endOutage();
  await test.advanceBy(minutes(2));
  await following;

  expect([kinds[0], kinds.at(-1)]).toEqual(['started', 'ended']);
});

it('a query times out if the worker finds its request expired', async () => {
  const workflowStore = memoryWorkflowStore();
  const fleet = closedAfterTest(
    await testFleet(
      { handlers: [], workflows: { store: workflowStore, definitions: [job] } },
      { workers: 1, workflowStore },
    ),
  );
  const handle = await (await fleet.connectClient([job])).start(job, { id: 'a', input: null });
  await fleet.settled();
  // The client's clock is behind, and the client reads the request before the worker has deleted it.
  const start = workflowStore.start.bind(workflowStore);
  vi.spyOn(workflowStore, 'start').mockImplementation((key, request, ...rest) =>
    start(key, { ...request, input: { ...(request.input as object), expiresMs: 0 } }, ...rest),
  );
  vi.spyOn(workflowStore, 'delete').mockRejectedValue(new Error('connection reset'));

  await expect(handle.query('size')).rejects.toMatchObject({ code: 'CALL_TIMED_OUT' });
});
