// The migration from pulsar-client in docs/guides/start/coming-from.md on three workers.
import { minutes, type SubscriptionType } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { ORDERS, billing, collectInto, placeOrders } from '../support/shop.js';
import { startFleet } from '../support/story.js';

/** A receive loop of the old service. It finishes `limit` orders, and leaves the others in its receiver queue. */
function startOldConsumer(fleet: TestFleet, type: SubscriptionType, charged: string[], limit: number) {
  let count = 0;
  const consumer = fleet.broker.subscribe(
    { topic: 'orders', subscription: 'billing', type, initialPosition: 'latest', consumerName: 'old' },
    {
      deliver({ ledgerId, entryId }) {
        if (++count > limit) return;
        charged.push(ORDERS[entryId]!);
        void consumer.acknowledge([
          { topic: consumer.topic, ledgerId, entryId, partition: -1, batchIndex: -1, batchSize: 0 },
        ]);
      },
      activeChanged: () => undefined,
      disconnected: () => undefined,
    },
  );
  consumer.flow(1_000);
  return consumer;
}

it.each([
  ['shared', 'shared'],
  ['key-shared', 'key-shared'],
  ['failover', 'failover'],
  ['exclusive', 'shared'],
] as const)('each order is charged once when a %s consumer hands over to %s handlers and back', async (old, type) => {
  const charged: string[] = [];
  const fleet = await startFleet({ handlers: [] });
  const consumer = startOldConsumer(fleet, old, charged, 2);
  await placeOrders(fleet, ORDERS.slice(0, 4));
  await fleet.deploy(billing(collectInto(charged), { type, ordering: 'none' }));
  await placeOrders(fleet, ORDERS.slice(4, 7));
  consumer.close();
  await fleet.advanceBy(minutes(1));
  expect(charged.toSorted()).toEqual(ORDERS.slice(0, 7));

  await fleet.scale(0);
  await placeOrders(fleet, ORDERS.slice(7));
  startOldConsumer(fleet, old, charged, Infinity);
  await fleet.advanceBy(minutes(1));
  expect(charged.toSorted()).toEqual(ORDERS);
});
