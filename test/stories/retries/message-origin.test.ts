// What a copy of a message keeps, according to docs/guides/handlers/retries.md and docs/guides/handlers/dead-letters.md.
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  hours,
  minutes,
  poison,
  retry,
  retryAfter,
  success,
  textCodec,
  topic,
  type Delivery,
} from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { memoryOutbox } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { messageIdentityOf } from '../../../src/workflow/triggers/trigger-events.js';
import { startFleet } from '../support/story.js';

const orders = topic<string>('orders');
const billing = { name: 'charge', source: orders, subscription: 'billing', retryTopic: true };

it('a retry copy keeps the publish time, and health shows how long it has been failing', async () => {
  const times: number[] = [];
  const charge = defineHandler({
    ...billing,
    handle: ({ publishTimeMs }) => (times.push(publishTimeMs) < 5 ? retryAfter(minutes(30)) : success()),
  });
  const fleet = await startFleet({ handlers: [charge] });
  const failingMs = () => Math.max(...fleet.workers.map(({ runtime }) => runtime.health()[0]?.oldestFailureMs ?? 0));
  const publishedMs = fleet.clock.now();
  await fleet.publish(orders, 'A');
  await fleet.advanceBy(minutes(100));
  expect(failingMs()).toBe(minutes(100));
  await fleet.advanceBy(minutes(21));

  expect([times, failingMs()]).toEqual([Array(5).fill(publishedMs), 0]);
});

it('a retry copy keeps the codec of its partition', async () => {
  const payloads: unknown[] = [];
  const json = topic<number>('b-partition-0');
  const source = [topic('a-partition-0', { codec: textCodec }), json];
  const charge = defineHandler({
    ...billing,
    source,
    handle: ({ payload }) => (payloads.push(payload) === 1 ? retry() : success()),
  });
  const fleet = await startFleet({ handlers: [] });
  for (const name of ['a', 'b']) fleet.broker.createPartitionedTopic(name, 1);
  await fleet.deploy({ handlers: [charge] });
  await fleet.publish(json, 7);
  await fleet.advanceBy(minutes(1));

  expect(payloads).toEqual([7, 7]);
});

it.each(['handler', 'retry-topic', 'source'] as const)(
  'two redrives via %s keep the identity, with a fresh publish time',
  async (via) => {
    const seen: Delivery<string>[] = [];
    let bookings = 0;
    const charge = defineHandler({
      ...billing,
      handle: (delivery) => (seen.push(delivery) < 3 ? poison('a bug') : success()),
    });
    const inbox = effects(orders, {
      key: brokerMessageKey,
      store: memoryOutbox().effects(),
      scope: 'ledger',
      ttlMs: days(30),
    });
    const book = defineHandler({
      name: 'book',
      source: orders,
      subscription: 'ledger',
      effects: inbox,
      handle: () => (bookings++, success()),
    });
    const fleet = await startFleet({ handlers: [charge, book] });
    const startMs = fleet.clock.now();
    await fleet.publish(orders, 'A');
    for (let round = 0; round < 2; round++) {
      await fleet.advanceBy(hours(1));
      await fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive({ via }));
    }
    await fleet.advanceBy(minutes(1));

    expect(seen.map(({ publishTimeMs }) => Math.floor((publishTimeMs - startMs) / hours(1)))).toEqual([0, 1, 2]);
    expect(new Set(seen.map((delivery) => `${delivery.originId} ${messageIdentityOf(delivery)}`)).size).toBe(1);
    expect(seen.filter(({ properties }) => 'pulsework-redriven-from' in properties)).toEqual([]);
    expect(bookings).toBe(1);
  },
);
