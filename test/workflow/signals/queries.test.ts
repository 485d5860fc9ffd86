// Queries whose handlers are asynchronous or whose store fails, on a worker and from a client.
import { PulseworkError, minutes, seconds } from 'pulsework';
import { testRuntime, type TestRuntime } from 'pulsework/testing';
import { WorkflowClient, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { storeWith } from '../../support/workflow/store-with.js';

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  async run(flow) {
    const payment = flow.signal('paid');
    flow.query('payment', () => payment);
    flow.query('status', async () => 'unpaid');
    await payment;
  },
});

it.each(['worker', 'client'] as const)(
  "a %s's query that awaits an open operation times out, and does not hold up later queries",
  async (caller) => {
    const store = memoryWorkflowStore();
    await using kit = await testRuntime({
      workflows: { store, definitions: [order], concurrency: 2, scanIntervalMs: seconds(5) },
      workflowStore: store,
    });
    const client = await WorkflowClient.connect({ runtime: kit.runtime, store, contracts: [order] });
    const workflows = { worker: kit.workflows, client }[caller];
    const options = { worker: { timeoutMs: seconds(30) }, client: {} }[caller];
    const answers: unknown[] = [];
    const ask = (name: string): void =>
      void workflows.query(order, 'a', name, undefined, options).then(
        (answer) => answers.push(answer),
        (error: unknown) => answers.push(error),
      );
    await workflows.start(order, { id: 'a', input: null });
    for (let i = 0; i < 3; i++) ask('payment');
    await kit.advanceBy(minutes(1));
    ask('status');
    await kit.advanceBy(minutes(1));

    const timedOut = { code: 'CALL_TIMED_OUT' };
    expect(answers).toMatchObject([timedOut, timedOut, timedOut, 'unpaid']);
  },
);

it("a worker's own query has no time limit by default", async () => {
  const slow = defineWorkflow({
    name: 'slow',
    version: 1,
    input: z.null(),
    async run(flow) {
      flow.query('report', () => new Promise((resolve) => kit.clock.setTimer(minutes(2), () => resolve('done'))));
      await flow.signal('close');
    },
  });
  const store = memoryWorkflowStore();
  await using kit: TestRuntime = await testRuntime({ workflows: { store, definitions: [slow] }, workflowStore: store });
  await kit.workflows.start(slow, { id: 'a', input: null });
  await kit.advanceBy(seconds(1));

  const [answer] = await Promise.all([kit.workflows.query(slow, 'a', 'report'), kit.advanceBy(minutes(3))]);

  expect(answer).toBe('done');
});

it.each([
  ['outlasts an outage of', new Error('connection lost'), 'unpaid'],
  ['reports a permanent error of', new PulseworkError('STORE_FORMAT_UNKNOWN', 'no key'), 'STORE_FORMAT_UNKNOWN'],
])("a client's query %s the worker's store", async (_, error, expected) => {
  const store = memoryWorkflowStore();
  let failures = 0;
  const failing = storeWith(store, { read: (key) => (failures-- > 0 ? Promise.reject(error) : store.read(key)) });
  await using kit = await testRuntime({
    workflows: { store: failing, definitions: [order], scanIntervalMs: seconds(5) },
    workflowStore: failing,
  });
  const client = await WorkflowClient.connect({ runtime: kit.runtime, store, contracts: [order] });
  await client.start(order, { id: 'a', input: null });
  await kit.advanceBy(seconds(10));
  failures = 2;

  const asking = client.query(order, 'a', 'status').catch((thrown: unknown) => (thrown as PulseworkError).code);
  await kit.advanceBy(minutes(1));

  expect(await asking).toBe(expected);
});
