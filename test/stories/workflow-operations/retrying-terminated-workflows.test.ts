// A step that a termination interrupts may have charged the card. The provider deduplicates by idempotency key.
import {
  days,
  defineHandler,
  fixedBackoff,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  poison,
  seconds,
  topic,
} from 'pulsework';
import { defineWorkflow, remoteStep, stepResult, workflowEvents } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../support/story.js';

const base = { name: 'order', version: 1, input: z.null() };

async function terminateCharge(answer: 'slow' | 'lost' | 'declined' | 'paid') {
  const provider = { keys: new Set<string>(), answer };
  const fleet = await startFleet(({ sleep }) =>
    running(
      defineWorkflow({
        ...base,
        async run(flow) {
          await flow.step('quote', () => 5);
          await flow.step(
            'charge',
            async ({ idempotencyKey, signal }) => {
              provider.keys.add(idempotencyKey);
              if (provider.answer === 'slow') await sleep(minutes(5), signal);
              if (provider.answer === 'lost') throw new Error('connection reset');
              return provider.answer === 'declined' ? poison('declined') : 'paid';
            },
            { redelivery: { backoff: fixedBackoff(minutes(5)) } },
          );
          await flow.sleep('clearing', minutes(1));
        },
      }),
    ),
  );
  const handle = await fleet.workflows.start('order', { id: 'a', input: null });
  async function terminate() {
    await fleet.advanceBy(seconds(10));
    await handle.terminate();
    await fleet.advanceBy(seconds(10));
  }
  await terminate();
  return { fleet, handle, provider, terminate };
}

test.each(['slow', 'lost'] as const)('a step with a %s answer keeps its key through two retries', async (answer) => {
  const { handle, provider, terminate } = await terminateCharge(answer);
  await handle.retry();
  await terminate();
  provider.answer = 'paid';
  await handle.retry();
  await handle.result();
  expect(provider.keys.size).toBe(1);
});

test('a retry that is terminated before it reaches the step passes the key on', async () => {
  const { fleet, handle, provider, terminate } = await terminateCharge('slow');
  await fleet.workflows.pauseType('order');
  await fleet.advanceBy(minutes(1));
  await handle.retry();
  await terminate();
  await fleet.workflows.resumeType('order');
  await handle.retry();
  await handle.result();
  expect(provider.keys.size).toBe(1);
});

test('a fork and a retry with "from" get new keys, as the preview says', async () => {
  const { fleet, handle, provider } = await terminateCharge('slow');
  expect(await fleet.workflows.previewRetry('order', 'a', { from: 'charge' })).toEqual([
    'step "charge" may have had its effect',
  ]);
  await expect(handle.fork({ id: 'b' })).rejects.toThrow('step "charge" may have had its effect');
  await (await handle.fork({ id: 'b', from: 'charge' })).result();
  await handle.retry({ from: 'charge' });
  await handle.result();
  expect(provider.keys.size).toBe(3);
});

test('a step that is declined with its kept key gets a new one', async () => {
  const { handle, provider } = await terminateCharge('slow');
  provider.answer = 'declined';
  await handle.retry();
  await expect(handle.result()).rejects.toThrow('declined');
  provider.answer = 'paid';
  await handle.retry();
  await handle.result();
  expect(provider.keys.size).toBe(2);
});

test.each([
  ['during a pause before the termination', minutes(2), 0],
  ['before the retry', 0, minutes(2)],
  ['after the retry', 0, 0],
])('a retry receives the recorded reply that an idempotent service sent %s', async (_, pausedMs, endedMs) => {
  const charges = topic<null>('charges');
  const order = defineWorkflow({ ...base, run: (flow) => flow.step('charge', { topic: charges, input: null }) });
  const store = memoryIdempotencyStore();
  let count = 0;
  const fleet = await startFleet(({ sleep }) => ({
    ...running(order),
    handlers: [
      defineHandler({
        source: charges,
        name: 'payments',
        subscription: 'payments',
        publishes: [workflowEvents(order)],
        idempotent: idempotent(charges, {
          key: (each) => remoteStep(each)?.idempotencyKey ?? '',
          scope: 'payments',
          store,
          ttlMs: days(1),
        }),
        async handle(delivery) {
          await sleep(seconds(20));
          return stepResult(delivery, `payment ${++count}`);
        },
      }),
    ],
  }));
  const handle = await fleet.workflows.start(order, { id: 'a', input: null });
  await fleet.advanceBy(seconds(5));
  await fleet.workflows.pause(order, 'a');
  await fleet.advanceBy(pausedMs);
  await handle.terminate();
  await fleet.advanceBy(endedMs);
  const warningsBeforeRetry = fleet.logs.length;
  await handle.retry();
  await fleet.advanceBy(minutes(5));
  expect(await handle.describe()).toMatchObject({ status: 'completed', result: 'payment 1' });
  expect([count, fleet.logs.slice(warningsBeforeRetry)]).toEqual([1, []]);
});
