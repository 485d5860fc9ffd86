// The recipes of docs/guides/handlers/transactions.md on three workers.
import { minutes, seconds, success } from 'pulsework';
import { memoryAttemptStore } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { HANDLER_EVENTS } from '../support/events.js';
import { ORDERS, billing, orders, placeOrders, reader, receipts } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';

it.each(HANDLER_EVENTS)('grouped transactions show each receipt exactly once through %s', async (_, event) => {
  const read: string[] = [];
  const fleet = await startFleet(({ sleep }) =>
    billing(({ payload }) => sleep(500).then(() => success(receipts.message(payload))), {
      transactional: true,
    }),
  );
  // The event finds the transactions open.
  const faults = fleet.broker.inject({ topics: ['orders'], slowAcknowledge: { ms: seconds(3) } });
  fleet.broker.createSubscription('receipts', 'reader');
  await placeOrders(fleet);
  await event(fleet);
  faults.end();
  await fleet.startService(reader(receipts, read));
  await fleet.advanceBy(minutes(5));
  expect(read.toSorted()).toEqual(ORDERS);
});

it('an order that crashes every worker uses no attempt of the orders in its open transactions', async () => {
  const healthy = ids('order', 300);
  const read: string[] = [];
  const attempts = new Set<number>();
  const fleet = await startFleet(({ crash, sleep }) => ({
    attemptStore: memoryAttemptStore(),
    ...billing(
      async ({ payload, attempt }) => {
        await sleep(payload === 'huge' ? 1_000 : 100);
        if (payload === 'huge') return crash();
        attempts.add(attempt);
        return success(receipts.message(payload));
      },
      { transactional: true, redelivery: { maxDeliveries: 2 } },
    ),
  }));
  fleet.broker.inject({ topics: ['orders'], slowAcknowledge: { ms: 300 } });
  fleet.broker.createSubscription('receipts', 'reader');
  await placeOrders(fleet, ['huge', ...healthy]);
  for (let round = 0; round < 20; round++) {
    await fleet.advanceBy(seconds(30));
    for (const worker of fleet.workers) if (!worker.isRunning) await worker.restart();
  }
  await fleet.startService(reader(receipts, read));
  await fleet.advanceBy(minutes(1));

  expect(fleet.deadLetters(orders)).toMatchObject([{ payload: 'huge', cause: 'process-died' }]);
  expect(read.toSorted()).toEqual(healthy);
  expect([...attempts]).toEqual([1]);
});

it('a transaction outside a handler shows nothing if a broker outage interrupts it, and can be repeated', async () => {
  const read: string[] = [];
  const fleet = await startFleet(reader(receipts, read));
  const publishPair = (between?: () => unknown) =>
    fleet.run(
      fleet.worker(1).runtime.transaction(async (transaction) => {
        await transaction.publisher(receipts).publish('credit');
        between?.();
        await transaction.publisher(receipts).publish('debit');
      }),
    );
  await expect(publishPair(() => fleet.clock.setTimer(minutes(5), fleet.isolateBroker()))).rejects.toThrow();
  await fleet.advanceBy(minutes(6));
  expect(read).toEqual([]);
  await publishPair();
  await fleet.advanceBy(seconds(1));
  expect(read.toSorted()).toEqual(['credit', 'debit']);
});
