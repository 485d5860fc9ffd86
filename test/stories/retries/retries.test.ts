// The recipes of docs/guides/handlers/retries.md and outages.md on three workers.
import {
  defer,
  dependencyDown,
  fixedBackoff,
  hours,
  minutes,
  on,
  poison,
  retryAfter,
  seconds,
  success,
} from 'pulsework';
import { memoryAttemptStore } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { HANDLER_EVENTS } from '../support/events.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { ORDERS, billing, collectInto, distinct, orders, placeOrders } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';

class BankUnavailable extends Error {}
class CardDeclined extends Error {}

it.each(HANDLER_EVENTS)('a retry topic keeps its delays and attempt counts through %s', async (_, event) => {
  const attempts: string[] = [];
  const fleet = await startFleet(
    billing(
      ({ payload, attempt }) => {
        attempts.push(`${payload} ${attempt}`);
        throw new Error('the bank timed out');
      },
      { retryTopic: true, redelivery: { maxDeliveries: 3, backoff: fixedBackoff(minutes(10)) } },
    ),
  );
  await placeOrders(fleet);
  await event(fleet);
  await fleet.advanceBy(minutes(1));
  expect(attempts).toHaveLength(ORDERS.length);
  await fleet.advanceBy(minutes(30));
  expect(attempts.toSorted()).toEqual(ORDERS.flatMap((id) => [`${id} 1`, `${id} 2`, `${id} 3`]));
  expect(fleet.deadLetters(orders)).toHaveLength(ORDERS.length);
});

it.each(HANDLER_EVENTS)('an outage rule dead-letters only the declined card through %s', async (_, event) => {
  const bank = { isDown: true, charged: [] as string[] };
  const fleet = await startFleet(
    billing(
      (delivery) => {
        if (delivery.payload === 'stolen') throw new CardDeclined();
        if (bank.isDown) throw new BankUnavailable();
        return collectInto(bank.charged)(delivery);
      },
      {
        redelivery: { maxDeliveries: 2 },
        onError: [on(CardDeclined, poison)],
        outage: [{ dependency: 'bank', errors: [BankUnavailable] }],
      },
    ),
  );
  await placeOrders(fleet, [...ORDERS, 'stolen']);
  await event(fleet);
  await fleet.advanceBy(hours(1));
  bank.isDown = false;
  await fleet.advanceBy(minutes(5));
  expect(bank.charged.toSorted()).toEqual(ORDERS);
  expect(fleet.deadLetters(orders).map(({ payload }) => payload)).toEqual(['stolen']);
});

it.each([1, 60])(
  'an order that was deferred by %i minutes many times has all its attempts after a restart',
  async (delay) => {
    const bank = { isClosed: true, charged: [] as string[], failed: new Set<string>() };
    const fleet = await startFleet(
      billing((delivery) => {
        if (bank.isClosed) return defer(minutes(delay));
        if (bank.failed.has(delivery.payload)) return collectInto(bank.charged)(delivery);
        bank.failed.add(delivery.payload);
        throw new Error('the bank timed out');
      }),
    );
    await placeOrders(fleet);
    await fleet.advanceBy(minutes(30 * delay));
    await fleet.restart();
    bank.isClosed = false;
    await fleet.advanceBy(minutes(30 + delay));
    expect(bank.charged.toSorted()).toEqual(ORDERS);
  },
);

it('a timeout passes the orders of a hanging canary to the other workers', async () => {
  const charged: string[] = [];
  const options = { timeoutMs: seconds(20) };
  const fleet = await startFleet(billing(collectInto(charged), options));
  await fleet.deploy(({ sleep }) => billing(({ signal }) => sleep(hours(9), signal).then(() => success()), options), {
    workers: 1,
  });
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(15));
  expect(charged.toSorted()).toEqual(ORDERS);
});

it('a circuit breaker saves the backlog until a bad release is rolled back', async () => {
  const charged: string[] = [];
  const options = { deliveryPause: { windowSize: 50, failureRatio: 0.9, initialDelayMs: 5_000 } };
  const good = billing(collectInto(charged), options);
  const fleet = await startFleet(good);
  await fleet.deploy(billing(() => Promise.reject(new TypeError('bug')), options));
  await placeOrders(fleet, ids('order', 600));
  await fleet.advanceBy(minutes(12));
  await fleet.deploy(good);
  await fleet.advanceBy(minutes(15));
  expect(charged.toSorted()).toEqual(ids('order', 600));
});

it('attempt stores find the order that crashes every worker, and blame no other order', async () => {
  const charged: string[] = [];
  const fleet = await startFleet(({ crash, sleep }) => ({
    attemptStore: memoryAttemptStore(),
    ...billing(
      async (delivery) => {
        await sleep(seconds(1));
        return delivery.payload === 'huge' ? crash() : collectInto(charged)(delivery);
      },
      { redelivery: { maxDeliveries: 3 } },
    ),
  }));
  await placeOrders(fleet, ['huge', ...ORDERS]);
  for (let round = 0; round < 20; round++) {
    await fleet.advanceBy(seconds(30));
    for (const worker of fleet.workers) if (!worker.isRunning) await worker.restart();
  }
  expect(fleet.deadLetters(orders)).toMatchObject([{ payload: 'huge', cause: 'process-died' }]);
  expect(distinct(charged)).toEqual(ORDERS);
});

it.each(HANDLER_EVENTS)('workers that paused at maxHeld finish the backlog after %s', async (_, event) => {
  const charged: string[] = [];
  const bank = { isUp: false };
  const fleet = await startFleet(
    billing((delivery) => (bank.isUp ? collectInto(charged)(delivery) : retryAfter(minutes(10))), { maxHeld: 5 }),
  );
  await placeOrders(fleet, ids('order', 60));
  await event(fleet);
  bank.isUp = true;
  await fleet.advanceBy(minutes(11));
  expect(charged.toSorted()).toEqual(ids('order', 60));
});

it("the guide's handler for a client that throws only an abort error rides out a bank that hangs", async () => {
  const bank = { hangs: true, charged: [] as string[] };
  const fleet = await startFleet(({ sleep }) => {
    const chargeCard = (id: string, signal: AbortSignal) =>
      sleep(bank.hangs ? hours(1) : 10, signal).then(() => void bank.charged.push(id));
    const { Billing } = loadRecipe('outages', 'billing.ts', { chargeCard }) as { Billing: new () => object };
    return { handlers: [Billing] };
  });
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(15));
  bank.hangs = false;
  await fleet.advanceBy(minutes(3));

  expect([bank.charged.toSorted(), fleet.deadLetters(orders)]).toEqual([ORDERS, []]);
});

it('a release that returns poison frees the key of a message that always hangs', async () => {
  const hanging = ORDERS[0]!;
  const charged: string[] = [];
  const options = { type: 'key-shared', ordering: 'key', timeoutMs: seconds(20) } as const;
  const fleet = await startFleet(({ sleep }) =>
    billing(
      ({ signal }) =>
        sleep(hours(1), signal).then(
          () => success(),
          () => dependencyDown('bank'),
        ),
      options,
    ),
  );
  for (const id of ORDERS) await fleet.publish(orders, id, { key: 'account' });
  await fleet.advanceBy(minutes(15));
  expect(fleet.deadLetters(orders)).toEqual([]);

  const charge = collectInto(charged);
  await fleet.deploy(billing((order) => (order.payload === hanging ? poison('it hangs') : charge(order)), options));
  await fleet.advanceBy(minutes(1));

  expect(charged).toEqual(ORDERS.slice(1));
  expect(fleet.deadLetters(orders)).toMatchObject([{ reason: 'it hangs' }]);
});
