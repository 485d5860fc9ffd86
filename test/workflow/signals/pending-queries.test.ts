// A query sees the confirmed signals that no worker has recorded yet.
import { seconds } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow, type WorkflowsOptions } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { storeWith } from '../../support/workflow/store-with.js';

const tally = (run: (flow: ExtendedFlow, input: number) => Promise<unknown>, version = 1) =>
  defineWorkflow({ name: 'tally', version, input: z.number(), run: (flow, input) => run(flow as ExtendedFlow, input) });

/** Starts version 1, sends the signals while no worker can acquire the workflow, and queries it. */
async function answerAfter(signals: readonly number[], ...definitions: ReturnType<typeof tally>[]): Promise<unknown> {
  const memory = memoryWorkflowStore();
  let isFrozen = false;
  const store = storeWith(memory, { acquire: async (...args) => (isFrozen ? undefined : memory.acquire(...args)) });
  const workerWith = (own: WorkflowsOptions['definitions']) =>
    testRuntime({ workflows: { store, definitions: own }, workflowStore: store });
  await using first = await workerWith(definitions.slice(0, 1));
  await first.workflows.start('tally', { id: 'a', input: 0 });
  await first.advanceBy(seconds(1));
  isFrozen = true;
  await using second = await workerWith(definitions);
  for (const amount of signals) await second.workflows.signal('tally', 'a', 'add', amount);
  return await second.workflows.query('tally', 'a', 'sum');
}

const addingTwo = (factor: number) => async (flow: ExtendedFlow, input: number) => {
  let sum = input;
  flow.query('sum', () => sum);
  for (let n = 0; n < 2; n++) sum += factor * (await flow.signal('add', { payload: z.number() }));
  return flow.continueAsNew(sum);
};

it.each([
  ['the current run', [1, 2], 3],
  ['the next run', [1, 2, 4], 7],
  ['several later runs', [1, 2, 4, 8, 16, 32, 64], 127],
])('a query sees the signals for %s', async (_, signals, sum) => {
  expect(await answerAfter(signals, tally(addingTwo(1)))).toBe(sum);
});

it('a query uses the version with which the workflow will continue', async () => {
  expect(await answerAfter([1, 2, 4], tally(addingTwo(1)), tally(addingTwo(100), 2))).toBe(403);
});

it('a query sees a signal for the next run while the current one still waits for a step', async () => {
  const reporting = tally(async (flow, input) => {
    let sum = input;
    flow.query('sum', () => sum);
    sum += await flow.signal('add', { payload: z.number() });
    void flow.step('report', () => undefined);
    return flow.continueAsNew(sum);
  });

  expect(await answerAfter([1, 2], reporting)).toBe(3);
});

it('the current run answers a query if the next one must run a step before it reads a signal', async () => {
  const loading = tally(async (flow, input) => {
    let sum = await flow.step('load', () => input);
    flow.query('sum', () => sum);
    sum += await flow.signal('add', { payload: z.number() });
    return flow.continueAsNew(sum);
  });

  expect(await answerAfter([1, 2], loading)).toBe(1);
});

it('a query sees a condition that is met only during a publish', async () => {
  const announcing = tally(async (flow) => {
    let sum = 0;
    let pending = 0;
    flow.query('sum', () => sum);
    void flow.condition('has an amount', () => pending > 0).then(() => (sum += pending));
    pending = await flow.signal('add', { payload: z.number() });
    await flow.publish('out', pending);
    pending = 0;
    await flow.signal('close');
  });

  expect(await answerAfter([5], announcing)).toBe(5);
});
