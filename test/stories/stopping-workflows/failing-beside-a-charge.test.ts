// One branch fails while another waits to repeat a charge whose answer was lost.
import { fixedBackoff, minutes, poison, seconds } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../support/story.js';

test.each([
  { onCancel: 'rerun', lostAnswers: 1, status: 'failed', requests: 2, refunds: 1 },
  { onCancel: 'rerun', lostAnswers: 3, status: 'stuck', requests: 3, refunds: 0 },
  { onCancel: 'stop', lostAnswers: 1, status: 'failed', requests: 1, refunds: 0 },
] as const)(
  'with $onCancel and $lostAnswers lost answers, the run is $status after $refunds refunds',
  async ({ onCancel, lostAnswers, ...expected }) => {
    const provider = { requests: 0, refunds: 0 };
    const order = defineWorkflow({
      name: 'order',
      version: 1,
      input: z.null(),
      run: (flow) =>
        flow.all([
          flow.step(
            'charge',
            () => ++provider.requests > lostAnswers || Promise.reject(new Error('connection reset')),
            {
              onCancel,
              redelivery: { maxDeliveries: 3, backoff: fixedBackoff(seconds(10)) },
              compensate: () => {
                ++provider.refunds;
              },
            },
          ),
          flow.sleep('packing', seconds(3)).then(() => flow.step('label', () => poison('no courier'))),
        ]),
    });
    const fleet = await startFleet(running(order), { strict: true });
    const handle = await fleet.workflows.start(order, { id: 'a', input: null });
    await fleet.advanceBy(minutes(1));
    expect({ ...provider, status: (await handle.describe())?.status }).toEqual(expected);
  },
);

test('the retry of a run that was terminated while it was failing refunds every charge', async () => {
  const charged = new Set<string>();
  const refunded = new Set<string>();
  const fleet = await startFleet(
    ({ sleep }) =>
      running(
        defineWorkflow({
          name: 'order',
          version: 1,
          input: z.null(),
          run: (flow) =>
            flow.all([
              ...[seconds(5), minutes(1)].map((ms) =>
                flow.step(
                  'charge',
                  ({ idempotencyKey: key, signal }) => (charged.add(key), sleep(ms, signal).then(() => key)),
                  {
                    onCancel: 'rerun',
                    compensate: (key) => void refunded.add(key),
                  },
                ),
              ),
              flow.step('label', () => poison('no courier')),
            ]),
        }),
      ),
    { strict: true },
  );
  const handle = await fleet.workflows.start('order', { id: 'a', input: null });
  await fleet.advanceBy(seconds(10));
  await handle.terminate();
  await handle.retry();
  await fleet.advanceBy(minutes(2));
  expect([(await handle.describe())?.status, charged.size, refunded]).toEqual(['failed', 2, charged]);
});
