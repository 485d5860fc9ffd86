// A remote request is valid only for its own attempt, unless its service is behind.
import { defineHandler, fixedBackoff, minutes, seconds, success, topic } from 'pulsework';
import { remoteStep, stepResult, workflowEvents } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { define } from '../../support/workflow/fleet-tools.js';

const charges = topic<string>('charges');

/** The step makes five attempts of a minute, 30 seconds apart. */
async function startShop(onCancel: 'stop' | 'finish' = 'stop') {
  const charged = new Set<unknown>();
  const refunded = new Set<unknown>();
  const options = {
    timeoutMs: minutes(1),
    redelivery: { maxDeliveries: 5, backoff: fixedBackoff(seconds(30)) },
    ...(onCancel === 'stop' && { onCancel }),
    compensate: (key: unknown) => void refunded.add(key),
  };
  const order = define('order', (flow) =>
    flow.scope('pay', () => flow.step('charge', { topic: charges, input: flow.id }, options), { onCancel }),
  );
  const fleet = await startFleet(running(order), { workers: 1 });
  const service = await fleet.startService((process) => ({
    handlers: [
      defineHandler({
        name: 'payments',
        subscription: 'payments',
        source: charges,
        concurrency: 1,
        publishes: [workflowEvents('order')],
        async handle(delivery) {
          const key = remoteStep(delivery)?.idempotencyKey;
          if (key === undefined) return process.sleep(seconds(10)).then(() => success());
          charged.add(key);
          return stepResult(delivery, key);
        },
      }),
    ],
  }));
  const start = () => fleet.workflows.start('order', { id: 'a', input: null });
  const outcome = async () => [(await fleet.workflows.describe('order', 'a'))?.status, charged.size, refunded.size];
  return { fleet, service, start, outcome };
}

it.each([
  ['cancel', 'stop', 'cancelled', ['cancelled', 0, 0]],
  ['terminate', 'stop', 'terminated', ['terminated', 0, 0]],
  ['terminate', 'finish', 'terminated', ['terminated', 1, 0]],
] as const)(
  'a request outlives its attempt only in cleanup: %s() with onCancel %s',
  async (stop, onCancel, status, end) => {
    const { fleet, service, start, outcome } = await startShop(onCancel);
    await service.stop();
    const order = await start();
    await fleet.advanceBy(seconds(1));
    await order[stop]();
    await fleet.advanceBy(minutes(2));
    expect(await outcome()).toEqual([status, 0, 0]);
    await service.restart();
    await fleet.advanceBy(seconds(10));

    expect(await outcome()).toEqual(end);
  },
);

it.each([
  [70, Infinity, ['completed', 1, 0]],
  [200, Infinity, ['completed', 1, 0]],
  [400, Infinity, ['completed', 1, 0]],
  [200, 100, ['cancelled', 0, 0]],
  [200, 220, ['cancelled', 1, 1]],
])('a service stays %i s behind, and the order is cancelled after %d s', async (lag, cancelAt, expected) => {
  const { fleet, start, outcome } = await startShop();
  for (let second = 0; second < lag; second += 10) await fleet.publish(charges, 'other work');
  const order = await start();
  for (let second = 0; second < 2 * lag + 30; second += 10) {
    if (second === cancelAt) await order.cancel();
    await fleet.publish(charges, 'other work');
    await fleet.advanceBy(seconds(10));
  }

  expect(await outcome()).toEqual(expected);
});
