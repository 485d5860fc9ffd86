// The recipes of docs/guides/handlers.md on three workers.
import { defineHandler, minutes, seconds, success, topic } from 'pulsework';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { HANDLER_EVENTS, crashAll } from './events.js';
import { ORDERS, billing, collectInto, distinct, orders, placeOrders, reader, receipts, withLetters } from './shop.js';
import { ids, startFleet } from './story.js';

describe('publish messages', () => {
  it.each(HANDLER_EVENTS)('loses no receipt, and gives its copies one id, through %s', async (_, event) => {
    const fleet = await startFleet(({ sleep }) =>
      billing(({ payload }) => sleep(seconds(5)).then(() => success(receipts.message(payload)))),
    );
    await placeOrders(fleet);
    await event(fleet);
    await fleet.advanceBy(minutes(5));
    const published = fleet.published(receipts);
    expect(distinct(published.map(({ payload }) => String(payload)))).toEqual(ORDERS);
    expect(new Set(published.map(({ properties }) => properties['pulsework-message-id'])).size).toBe(ORDERS.length);
  });

  it.each(['shared', 'failover'] as const)(
    'keeps a delay on a %s subscription through a restart and a crash',
    async (type) => {
      const reminded: string[] = [];
      const fleet = await startFleet(billing(collectInto(reminded), { type }));
      await fleet.publish(orders, 'ann', { deliverAfterMs: minutes(5) });
      await fleet.restart();
      await crashAll(fleet);
      await fleet.advanceBy(minutes(4));
      expect(reminded).toEqual([]);
      await fleet.advanceBy(minutes(1));
      expect(reminded).toEqual(['ann']);
    },
  );
});

it('validate payloads: a rollback and a redrive recover the orders that a stricter release rejected', async () => {
  const read: string[] = [];
  const lenient = reader(topic('orders', { payload: z.string() }), read);
  const fleet = await startFleet(lenient);
  await fleet.deploy(reader(topic('orders', { payload: z.uuid() }), read), { workers: 2 });
  await placeOrders(fleet);
  expect(fleet.deadLetters(orders)).not.toEqual([]);
  await fleet.deploy(lenient);
  await withLetters(fleet, (letters) => letters.redrive());
  expect(read.toSorted()).toEqual(ORDERS);
});

it('concurrency: new workers take over part of the backlog of a slow worker', async () => {
  const handledBy: string[] = [];
  const fleet = await startFleet(
    ({ name, sleep }) =>
      billing(
        async () => {
          await sleep(seconds(10));
          handledBy.push(name);
          return success();
        },
        { concurrency: 2 },
      ),
    { workers: 1 },
  );
  await placeOrders(fleet, ids('order', 120));
  await fleet.scale(3);
  await fleet.advanceBy(minutes(6));
  expect(handledBy).toHaveLength(120);
});

it.each(HANDLER_EVENTS)(
  'batches: only the order that fails its batch is dead-lettered through %s',
  async (_, event) => {
    const stored: string[] = [];
    const fleet = await startFleet(({ sleep }) => ({
      handlers: [
        defineHandler({
          name: 'store',
          subscription: 'archive',
          source: orders,
          batch: { maxMessages: 500, maxWaitMs: 200 },
          redelivery: { maxDeliveries: 2 },
          async handle(deliveries) {
            const payloads = deliveries.map(({ payload }) => payload);
            await sleep(seconds(5));
            if (payloads.includes('invalid')) throw new Error('constraint violated');
            stored.push(...payloads);
            return success();
          },
        }),
      ],
    }));
    await placeOrders(fleet, ['invalid', ...ORDERS]);
    await event(fleet);
    await fleet.advanceBy(minutes(5));
    expect(distinct(stored)).toEqual(ORDERS);
    expect(distinct(fleet.deadLetters(orders).map(({ payload }) => String(payload)))).toEqual(['invalid']);
  },
);

it('consume several topics: a pattern finds a topic and partitions that appeared while the workers were down', async () => {
  const read: string[] = [];
  const handler = defineHandler({
    name: 'all',
    subscription: 'all',
    source: { pattern: /orders-[a-z]+/ },
    handle: collectInto(read),
  });
  const fleet = await startFleet({ handlers: [handler], partitions: { 'orders-eu': 2 } });
  await fleet.scale(0);
  fleet.broker.growPartitions('orders-eu', 5);
  for (const [index, id] of ORDERS.entries()) await fleet.publish(index < 6 ? 'orders-eu' : 'orders-us', id);
  await fleet.scale(3);
  await fleet.advanceBy(minutes(2));
  expect(read.toSorted()).toEqual(ORDERS);
});
