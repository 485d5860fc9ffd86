// The advice for restores, purges and releases that leave messages behind, on three workers.
import { gunzipSync, gzipSync } from 'node:zlib';
import Database from 'libsql';
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  minutes,
  poison,
  retry,
  retryAfter,
  seconds,
  success,
  table,
  topic,
  type Delivery,
  type Plugin,
} from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { sqliteEffects } from 'pulsework/sqlite';
import { memoryOutbox, testFleet, type MemoryOutbox, type TestFleet } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { crashAll } from '../support/events.js';
import { ORDERS, billing, collectInto, orders, placeOrders, reader, receipts, withLetters } from '../support/shop.js';
import { startFleet } from '../support/story.js';
import { sqliteFileForTest } from '../../support/fixtures/sqlite-file.js';

const reject = () => poison('a bug');
const priceChanges = topic('prices', { payload: z.number(), tombstones: true });

describe('after restoring the database', () => {
  function release(database: MemoryOutbox, rows: string[]) {
    const inbox = effects(orders, {
      key: brokerMessageKey,
      store: database.effects(),
      scope: 'charges',
      ttlMs: days(1),
    });
    function charge(order: Delivery<string>) {
      const tx = inbox.transaction(order);
      tx.onCommit(() => rows.push(order.payload));
      database.add(tx, receipts.message(order.payload));
      return success();
    }
    return { ...billing(charge, { effects: inbox }), outbox: database };
  }

  async function resetCursor(fleet: TestFleet) {
    await fleet.scale(0);
    const cursor = fleet.broker.subscribe(
      { topic: 'orders', subscription: 'billing', type: 'shared', initialPosition: 'earliest', consumerName: 'admin' },
      { deliver: () => undefined, activeChanged: () => undefined, disconnected: () => undefined },
    );
    cursor.seek('earliest');
    cursor.close();
  }

  it.each([
    { name: 'charges once while the inbox lasts', ttlMs: days(1), chargesOfEach: 1 },
    // SQLite expires records by the machine's clock, so virtual time does not count.
    { name: 'charges again after the inbox expired', ttlMs: 1, chargesOfEach: 2 },
  ])('a cursor reset $name', async ({ ttlMs, chargesOfEach }) => {
    const rows: string[] = [];
    const fleet = await startFleet({ handlers: [] });
    const store = sqliteEffects({ ...sqliteFileForTest(Database).file, clock: fleet.clock });
    await store.open();
    await fleet.deploy(
      billing(collectInto(rows), {
        effects: effects(orders, { key: brokerMessageKey, store, scope: 'charges', ttlMs }),
      }),
    );
    await placeOrders(fleet);
    await fleet.advanceBy(minutes(1));

    await resetCursor(fleet);
    await fleet.scale(3);
    await fleet.advanceBy(minutes(1));

    expect(rows).toHaveLength(ORDERS.length * chargesOfEach);
  });

  it('the orders that run again publish their receipts again, with the same ids', async () => {
    const restoredRows: string[] = [];
    const fleet = await startFleet(release(memoryOutbox(), []));
    await placeOrders(fleet);
    await fleet.advanceBy(minutes(1));

    await resetCursor(fleet);
    await fleet.scale(3, release(memoryOutbox(), restoredRows));
    await fleet.advanceBy(minutes(1));

    const messageIds = fleet.published(receipts).map(({ properties }) => properties['pulsework-message-id']);
    expect(restoredRows.toSorted()).toEqual(ORDERS);
    expect([messageIds.length, new Set(messageIds).size]).toEqual([2 * ORDERS.length, ORDERS.length]);
  });
});

it.each([
  { hasEndTime: true, recovered: ORDERS },
  { hasEndTime: false, recovered: ORDERS.slice(0, 4) },
])('an import undoes a purge while letters keep arriving (until: $hasEndTime)', async ({ hasEndTime, recovered }) => {
  const charged: string[] = [];
  const lines: Buffer[] = [];
  const fleet = await startFleet(billing(reject));
  await placeOrders(fleet, ORDERS.slice(0, 4));
  const selection = { cause: 'poison', ...(hasEndTime && { until: new Date(fleet.clock.now()) }) } as const;
  await withLetters(fleet, async (letters) => {
    for await (const line of letters.export(selection)) lines.push(Buffer.from(line));
  });
  await placeOrders(fleet, ORDERS.slice(4));
  await withLetters(fleet, (letters) => letters.purge(selection));

  await fleet.deploy(billing(collectInto(charged)));
  await withLetters(fleet, (letters) => letters.import({ input: lines }).then(() => letters.redrive()));

  expect(charged.toSorted()).toEqual(recovered);
});

it('the fixed code with the old deadLetterTopic redrives the letters from before and during a rename', async () => {
  const charged: string[] = [];
  const renamed = billing(collectInto(charged), { deadLetterTopic: 'failed-orders' });
  const fleet = await startFleet(billing(reject));
  await placeOrders(fleet, ORDERS.slice(0, 3));
  await fleet.deploy(renamed, { workers: 1 });
  await placeOrders(fleet, ORDERS.slice(3));
  await fleet.deploy(renamed);

  await fleet.operate(
    (config, transport) => new DeadLetters({ ...config, transport }).redrive(),
    billing(collectInto(charged)),
  );

  expect(charged.toSorted()).toEqual(ORDERS);
});

it.each(['failover', 'exclusive'] as const)(
  'a second handler finishes the old retries when they are due, after a change to %s and a crash',
  async (type) => {
    const charged: string[] = [];
    const fleet = await startFleet(billing(() => retryAfter(minutes(5)), { retryTopic: 'billing-retries' }));
    await placeOrders(fleet);
    const finish = defineHandler({
      name: 'finish',
      subscription: 'billing',
      source: topic<string>('billing-retries'),
      type,
      deadLetterTopic: 'orders-billing-DLQ',
      handle: collectInto(charged),
    });
    await fleet.deploy({ handlers: [...billing(collectInto(charged), { type }).handlers, finish] });
    await crashAll(fleet);
    await fleet.advanceBy(minutes(4));
    expect(charged).toEqual([]);

    await fleet.advanceBy(minutes(2));

    expect(charged.toSorted()).toEqual(ORDERS);
  },
);

it('a drain deadline above the slowest handler charges each order once through a rolling restart', async () => {
  const begun: string[] = [];
  const fleet = await startFleet(({ sleep }) => ({
    ...billing((order) => sleep(seconds(50), (begun.push(order.payload), order.signal)).then(() => success())),
    drainDeadlineMs: seconds(60),
  }));
  await placeOrders(fleet);
  await fleet.restart({ pauseMs: 0 });
  await fleet.advanceBy(minutes(5));

  expect(begun.toSorted()).toEqual(ORDERS);
});

function quoting(quoted: unknown[], plugins: Plugin[] = []) {
  return () => {
    const prices = table(priceChanges);
    const quote = () => (prices.has('tea') ? (quoted.push(prices.get('tea')), success()) : retry('no price yet'));
    return { ...billing(quote, { tables: [prices] }), plugins };
  };
}

it('orders that arrive before their price are quoted after a retry, also through a restart', async () => {
  const quoted: unknown[] = [];
  const fleet = await startFleet(quoting(quoted));
  await placeOrders(fleet);
  await fleet.restart();
  await fleet.publish(priceChanges, 250, { key: 'tea' });
  await fleet.advanceBy(minutes(5));

  expect(quoted).toEqual(ORDERS.map(() => 250));
});

it('a handler receives a tombstone as null, which the validator does not see', async () => {
  const read: unknown[] = [];
  const fleet = await startFleet(reader(priceChanges, read));
  await fleet.publish(priceChanges, null, { key: 'tea' });
  await fleet.settled();

  expect(read).toEqual([null]);
});

it.each([
  { name: 'reads republished values', publishesAgain: true, quotes: ORDERS.length },
  { name: 'cannot read the earlier values', publishesAgain: false, quotes: 0 },
])('without its payload plugin, a table $name', async ({ publishesAgain, quotes }) => {
  const unzip: Plugin = {
    name: 'gzip',
    onReceive: ({ message: { payload, properties } }) => (properties['gzip'] ? gunzipSync(payload!) : undefined),
  };
  const gzip: Plugin = {
    ...unzip,
    aroundPublish: ({ message, ...request }, next) =>
      next({ ...request, message: { ...message, properties: { gzip: 'yes' }, payload: gzipSync(message.payload!) } }),
  };
  const quoted: unknown[] = [];
  await using fleet = await testFleet(quoting(quoted, [gzip]));
  const publishPrice = () => fleet.run(fleet.worker(1).runtime.publisher(priceChanges).publish(250, { key: 'tea' }));
  await publishPrice();
  await fleet.deploy(quoting(quoted, [unzip]));
  if (publishesAgain) await publishPrice();

  await fleet.deploy(quoting(quoted));
  await placeOrders(fleet);

  expect(quoted).toHaveLength(quotes);
});
