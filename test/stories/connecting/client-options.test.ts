// The producer and consumer options of docs/reference/client-options.md on three workers.
import { minutes, success, topic, type ProducerOptions } from 'pulsework';
import { expect, it } from 'vitest';
import { ORDERS, billing, collectInto, distinct, placeOrders, reader, receipts } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';

it.each<[string, (worker: string) => ProducerOptions]>([
  ['batching', () => ({ batching: true })],
  ['chunking', () => ({ chunking: true })],
  ['a producer name per worker', (producerName) => ({ producerName })],
  ['an exclusive producer', () => ({ accessMode: 'wait-for-exclusive' })],
])('no receipt is lost when a rollout switches on %s and is rolled back', async (_, producerOf) => {
  const read: string[] = [];
  const release = (output: typeof receipts) => billing(({ payload }) => success(output.message(payload)));
  const original = release(receipts);
  const fleet = await startFleet(original);
  await fleet.startService(reader(receipts, read));
  await placeOrders(fleet, ORDERS.slice(0, 3));
  await fleet.deploy(({ name }) => release(topic<string>('receipts', { producer: producerOf(name) })), { workers: 2 });
  await placeOrders(fleet, ORDERS.slice(3));
  await fleet.advanceBy(minutes(20));
  await fleet.deploy(original);
  await fleet.advanceBy(minutes(10));
  expect(distinct(read)).toEqual(ORDERS);
});

it('the keys of a sticky range wait for their crashed worker', async () => {
  const read: string[] = [];
  const fleet = await startFleet(({ name }) => {
    const start = (Number(name.at(-1)) - 1) * 22_000;
    return billing(collectInto(read), {
      type: 'key-shared',
      ordering: 'none',
      consumer: { stickyRanges: [{ start, end: Math.min(65_535, start + 21_999) }] },
    });
  });
  fleet.worker(2).crash();
  await placeOrders(fleet, ids('order', 30));
  expect(read.length).toBeLessThan(30);
  await fleet.restart();
  expect(read.toSorted()).toEqual(ids('order', 30));
});
