// The workflow encryption of docs/guides/production/personal-data.md on three workers.
import { aesGcmCodec, days, minutes, seconds } from 'pulsework';
import { defineWorkflow, signalOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { ORDERS, orders, placeOrders, results, startOrders } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

const [k1, k2] = [1, 2].map((byte) => Buffer.alloc(32, byte).toString('base64'));
const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.string(),
  limits: { concurrency: 5 },
  triggers: [signalOn(orders, { signal: 'paid', id: ({ payload }) => payload })],
  async run(flow, id) {
    for (let round = 0; round < 4; round++) {
      await flow.step('poll', () => id);
      await flow.sleep('wait', seconds(7));
    }
    return flow.signal('paid');
  },
});
const plain = running(order);
const withKeys = (keys: Record<string, string | undefined>, encryptWith: string) => ({
  ...plain,
  workflowCodec: aesGcmCodec({ keys, encryptWith }),
});

it.each([
  ['switches encryption on', plain, withKeys({ k1 }, 'k1')],
  ['rotates the key', withKeys({ k1, k2 }, 'k1'), withKeys({ k1, k2 }, 'k2')],
  ['adds a key and uses it at once', withKeys({ k1 }, 'k1'), withKeys({ k1, k2 }, 'k2')],
])('every order finishes through a slow rollout that %s', async (_, before, after) => {
  const fleet = await startFleet(before);
  await startOrders(fleet, 'order');
  await fleet.deploy(after, { workers: 1 });
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(20));
  await fleet.deploy(after);
  expect(await results(fleet, 'order')).toEqual(ORDERS);
});

it.each([
  ['the codec', plain],
  ['the old key', withKeys({ k2 }, 'k2')],
])('orders and their payments wait while a release lacks %s, and finish afterwards', async (_, mistake) => {
  const fleet = await startFleet(withKeys({ k1 }, 'k1'));
  await startOrders(fleet, 'order');
  await fleet.deploy(mistake);
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(20));
  await fleet.deploy(withKeys({ k1, k2 }, 'k2'));
  expect(await results(fleet, 'order')).toEqual(ORDERS);
});

it('a monthly schedule still ticks after the three steps of a key rotation', async () => {
  const release = (keys: Record<string, string | undefined>, encryptWith: string) => ({
    ...withKeys(keys, encryptWith),
    workflows: { ...plain.workflows, retentionMs: days(1) },
  });
  const fleet = await startFleet(release({ k1 }, 'k1'));
  await fleet.workflows.schedules.set(order, 'monthly', { cron: '0 0 3 * *', input: 'rent' });
  await fleet.deploy(release({ k1, k2 }, 'k1'));
  await fleet.deploy(release({ k1, k2 }, 'k2'));
  await fleet.advanceBy(days(1));
  await fleet.deploy(release({ k2 }, 'k2'));
  await fleet.advanceBy(days(1));
  expect(await fleet.workflows.list({ name: 'order' })).toMatchObject([{ input: 'rent', waits: [{ name: 'paid' }] }]);
});
