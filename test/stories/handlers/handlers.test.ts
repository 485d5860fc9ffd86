// The recipes of docs/guides/handlers/handlers.md on three workers.
import { defineHandler, minutes, poison, retry, seconds, success, topic } from 'pulsework';
import { type FleetProcess } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { HANDLER_EVENTS, crashAll } from '../support/events.js';
import {
  ORDERS,
  billing,
  collectInto,
  distinct,
  orders,
  placeOrders,
  reader,
  receipts,
  withLetters,
} from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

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

it.each(HANDLER_EVENTS)(
  'batches: no order is missing from the summaries after they were rejected during %s',
  async (_, event) => {
    const summaries = topic<string[]>('summaries');
    const fleet = await startFleet({
      handlers: [
        defineHandler({
          name: 'summarize',
          subscription: 'archive',
          source: orders,
          batch: { maxMessages: 500, maxWaitMs: 200 },
          handle(deliveries) {
            const valid = deliveries.filter(({ payload }) => payload !== 'invalid');
            const summary = summaries.message(valid.map(({ payload }) => payload));
            return outcomeOfEach(deliveries, (delivery) => {
              if (!valid.includes(delivery)) return poison('invalid order');
              return delivery === valid.at(-1) ? success(summary) : success();
            });
          },
        }),
      ],
    });
    const faults = fleet.broker.inject({ topics: ['summaries'], failPublish: { stored: false } });
    await placeOrders(fleet, ['invalid', ...ids('order', 60)]);
    await event(fleet);
    faults.end();
    await fleet.advanceBy(minutes(5));
    expect(distinct(fleet.published(summaries).flatMap(({ payload }) => payload as string[]))).toEqual(
      ids('order', 60),
    );
    expect(distinct(fleet.deadLetters(orders).map(({ payload }) => String(payload)))).toEqual(['invalid']);
  },
);

describe('batch ordered messages', () => {
  const changes = topic<number>('changes');
  const ACCOUNTS = ids('account', 6);
  const VERSIONS = [1, 2, 3, 4, 5, 6, 7, 8];

  /** The third change of each account fails once. */
  async function startWriter(onFailure: 'retry the rest' | 'throw') {
    const written = new Map(ACCOUNTS.map((account) => [account, [] as number[]]));
    const failOnce = new Set(ACCOUNTS);
    const release =
      (maxMessagesPerKey: number) =>
      ({ sleep }: FleetProcess) => ({
        handlers: [
          defineHandler({
            name: 'write',
            subscription: 'replica',
            source: changes,
            type: 'key-shared',
            ordering: 'key',
            orderedNegativeAck: 'disabled',
            batch: { maxMessages: 10, maxWaitMs: 200, maxMessagesPerKey },
            async handle(deliveries) {
              await sleep(seconds(2), deliveries[0]!.signal);
              const failedAt = deliveries.findIndex(({ key = '', payload }) => payload === 3 && failOnce.delete(key));
              if (failedAt >= 0 && onFailure === 'throw') throw new Error('deadlock');
              return outcomeOfEach(deliveries, ({ key = '', payload }, index) => {
                if (failedAt >= 0 && index >= failedAt) return retry();
                written.get(key)!.push(payload);
                return success();
              });
            },
          }),
        ],
      });
    const fleet = await startFleet(release(5));
    for (const version of VERSIONS) for (const key of ACCOUNTS) await fleet.publish(changes, version, { key });
    await fleet.advanceBy(seconds(3));
    return { fleet, release, written: () => [...written.values()] };
  }

  describe.each(['retry the rest', 'throw'] as const)('with a handler that fails by "%s"', (onFailure) => {
    it.each(HANDLER_EVENTS)('no change is written before an earlier one through %s', async (_, event) => {
      const { fleet, written } = await startWriter(onFailure);
      await event(fleet);
      await fleet.advanceBy(minutes(5));
      expect(written().map((versions) => [...new Set(versions)])).toEqual(ACCOUNTS.map(() => VERSIONS));
    });

    it('each change is written once and in order while a deploy lowers the limit and is rolled back', async () => {
      const { fleet, release, written } = await startWriter(onFailure);
      await fleet.deploy(release(1), { workers: 2, pauseMs: 500 });
      await fleet.deploy(release(5), { pauseMs: 500 });
      await fleet.advanceBy(minutes(5));
      expect(written()).toEqual(ACCOUNTS.map(() => VERSIONS));
    });
  });
});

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
