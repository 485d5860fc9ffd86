// The defaults and exceptions that the manual states beside its rules on retries, queues and stopped workflows.
import {
  days,
  defineHandler,
  dependencyDown,
  fixedBackoff,
  hours,
  minutes,
  retry,
  seconds,
  success,
  type HandlerOptions,
} from 'pulsework';
import { testRuntime, testWorkflow } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../support/story.js';

const ORDERS = { name: 'billing', source: 'orders', subscription: 'billing' };

describe('a handler with the default retry policy', () => {
  it('dead-letters a failing message after 511 s, and its last delay is 256 s', async () => {
    let attempts = 0;
    const handle = () => {
      attempts += 1;
      return retry('no answer');
    };
    await using kit = await testRuntime({ handlers: [defineHandler({ ...ORDERS, handle })] });
    await kit.publish('orders', 'A-1');

    await kit.advanceBy(seconds(256));
    expect(attempts).toBe(9);
    await kit.advanceBy(seconds(254));
    expect(attempts).toBe(9);
    await kit.advanceBy(seconds(2));
    expect(attempts).toBe(10);
    expect(kit.deadLetters('orders')).toHaveLength(1);
  });

  it.each([
    { name: 'dead-letters a message that reports an outage while others succeed', othersSucceed: true, letters: 1 },
    { name: 'dead-letters nothing while every message reports an outage', othersSucceed: false, letters: 0 },
  ])('$name', async ({ othersSucceed, letters }) => {
    const handler = defineHandler({
      ...ORDERS,
      handle: ({ payload }) => (othersSucceed && payload === 'other' ? success() : dependencyDown('bank')),
    });
    await using kit = await testRuntime({ handlers: [handler] });
    await kit.publish('orders', 'alone');

    for (let round = 0; round < 90; round++) {
      await kit.publish('orders', 'other');
      await kit.advanceBy(seconds(10));
    }

    expect(kit.deadLetters('orders')).toHaveLength(letters);
  });
});

it.each<{ name: string; options: HandlerOptions; healthyRuns: number }>([
  { name: 'has no limit of 1,000 by default', options: {}, healthyRuns: 1 },
  { name: 'stops other keys if maxLaneMessages is set to 1,000', options: { maxLaneMessages: 1_000 }, healthyRuns: 0 },
])('the queue behind a failing message $name', async ({ options, healthyRuns }) => {
  let runs = 0;
  const handler = defineHandler({
    ...ORDERS,
    type: 'key-shared',
    ordering: 'key',
    orderedNegativeAck: 'disabled',
    redelivery: { backoff: fixedBackoff(hours(1)) },
    ...options,
    handle({ key }) {
      if (key === 'failing') return retry('no answer');
      runs += 1;
      return success();
    },
  });
  await using kit = await testRuntime({ handlers: [handler] });

  for (let number = 0; number < 1_500; number++) {
    await kit.publish('orders', number, { key: 'failing' });
  }
  await kit.publish('orders', 0, { key: 'healthy' });
  await kit.advanceBy(minutes(1));

  expect(runs).toBe(healthyRuns);
});

describe('a blocked booking with a timeout', () => {
  it.each([
    { name: 'ends after graceMs if a bug blocks it', fault: 'bug', graceMs: hours(1), status: 'cancelled' },
    { name: 'stays blocked by a bug without graceMs', fault: 'bug', graceMs: undefined, status: 'blocked' },
    { name: 'stays blocked by an added step despite graceMs', fault: 'step', graceMs: hours(1), status: 'blocked' },
  ])('$name', async ({ fault, graceMs, status }) => {
    const released: string[] = [];
    const booking = (deployedFault?: string) =>
      defineWorkflow({
        name: 'booking',
        version: 1,
        input: z.null(),
        timeoutMs: days(2),
        graceMs,
        async run(flow) {
          if (deployedFault === 'step') await flow.step('check', () => true);
          await flow.step('reserve', () => 'room', { compensate: (room) => void released.push(room) });
          await flow.signal('confirmed');
          if (deployedFault === 'bug') throw new TypeError('a bug');
          await flow.signal('paid');
        },
      });
    await using test = await testWorkflow(booking());
    await test.start('booking', { id: 'B-1', input: null });
    await test.restart([booking(fault)]);
    await test.signal('booking', 'B-1', 'confirmed', null);

    await test.advanceBy(days(2) + hours(2));

    expect(await test.workflows.describe('booking', 'B-1')).toMatchObject({ status });
    expect(released).toEqual(status === 'cancelled' ? ['room'] : []);
  });
});

const orderWith = (run: (flow: ExtendedFlow) => Promise<unknown>) =>
  defineWorkflow({ name: 'order', version: 1, input: z.null(), run });

it('a TypeError inside a step is retried, and fails the workflow after the tenth attempt', async () => {
  let attempts = 0;
  const order = orderWith((flow) =>
    flow.step('call', () => {
      attempts += 1;
      return new URL('not a URL').href;
    }),
  );
  await using test = await testWorkflow(order);
  await test.start('order', { id: 'A-1', input: null });

  // The last delay is 256 seconds, to which the jitter adds up to a tenth.
  await test.advanceBy(seconds(510));
  expect(attempts).toBe(9);
  await test.advanceBy(seconds(2 + 26));

  expect(attempts).toBe(10);
  expect(await test.workflows.describe('order', 'A-1')).toMatchObject({ status: 'failed' });
});

it.each(['fail', 'hold'] as const)(
  "with onCancel: 'stop', the compensation receives the value that an aborted step returns, with onExhausted: %s",
  async (onExhausted) => {
    const refunded: string[] = [];
    const untilAborted = (signal: AbortSignal) =>
      new Promise<string>((resolve) => signal.addEventListener('abort', () => resolve('aborted')));
    const order = orderWith(async (flow) => {
      await flow.step('charge', ({ signal }) => untilAborted(signal), {
        onExhausted,
        onCancel: 'stop',
        compensate: (payment) => void refunded.push(payment),
      });
      await flow.signal('delivered');
    });
    const fleet = await startFleet(running(order));
    await fleet.workflows.start(order, { id: 'A-1', input: null });
    await fleet.advanceBy(seconds(5));

    await fleet.workflows.cancel(order, 'A-1');
    await fleet.advanceBy(minutes(1));

    expect(refunded).toEqual(['aborted']);
  },
);

it('a run that is terminated and retried on day 10 of a 14-day sleep sleeps for 14 more days', async () => {
  const order = orderWith((flow) => flow.sleep('cooling-off', days(14)));
  await using test = await testWorkflow(order);
  await test.start('order', { id: 'A-1', input: null });
  await test.advanceBy(days(10));
  await test.workflows.terminate('order', 'A-1');
  await test.advanceBy(minutes(1));

  await test.workflows.handle('order', 'A-1').retry();

  await test.advanceBy(days(14) - hours(1));
  expect(await test.workflows.describe('order', 'A-1')).toMatchObject({ status: 'running' });
  await test.advanceBy(hours(2));
  expect(await test.workflows.describe('order', 'A-1')).toMatchObject({ status: 'completed' });
});
