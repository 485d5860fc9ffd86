// The recipes of docs/guides/handlers/retries.md, outages.md and transactions.md, with mixed traffic and outages that last.
import {
  days,
  defineHandler,
  dependencyDown,
  hours,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  retryAfter,
  seconds,
  skip,
  success,
  topic,
  type Delivery,
} from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { HANDLER_EVENTS } from '../support/events.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { ORDERS, billing, collectInto, orders, placeOrders, reader, receipts, withLetters } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';

class BankUnavailable extends Error {}

const once = () =>
  idempotent(orders, {
    key: ({ payload }) => payload,
    scope: 'orders',
    store: memoryIdempotencyStore(),
    ttlMs: days(7),
  });

it.each(['free', 'duplicate'])('%s orders keep arriving during an outage of two hours', async (kind) => {
  const bank = { isDown: false, charged: [] as string[] };
  function charge(order: Delivery<string>) {
    if (order.payload.startsWith('free')) return skip('nothing to charge');
    if (bank.isDown) throw new BankUnavailable();
    return collectInto(bank.charged)(order);
  }
  const outage = [{ dependency: 'bank', errors: [BankUnavailable] }];
  const fleet = await startFleet(billing(charge, { outage, idempotent: once() }));
  const others = ids(kind, 60);
  if (kind === 'duplicate') await placeOrders(fleet, others);
  bank.charged.length = 0;

  bank.isDown = true;
  await placeOrders(fleet);
  for (const id of others) await placeOrders(fleet, [id]).then(() => fleet.advanceBy(minutes(2)));
  bank.isDown = false;
  await fleet.advanceBy(minutes(10));

  expect([bank.charged.toSorted(), fleet.deadLetters(orders)]).toEqual([ORDERS, []]);
});

it('a quota that answers 429 in every window dead-letters nothing, although other calls succeed', async () => {
  const synced: string[] = [];
  const callsByWindow = new Map<number, number>();
  const fleet = await startFleet(({ clock, sleep }) =>
    billing(async (contact) => {
      await sleep(100);
      const window = Math.floor(clock.now() / seconds(30));
      callsByWindow.set(window, (callsByWindow.get(window) ?? 0) + 1);
      if (callsByWindow.get(window)! <= 10) return collectInto(synced)(contact);
      return dependencyDown('crm', { retryAfterMs: seconds(30) });
    }),
  );
  const backlog = ids('contact', 400);

  await placeOrders(fleet, backlog);
  await fleet.advanceBy(hours(2));

  expect([synced.toSorted(), fleet.deadLetters(orders)]).toEqual([backlog, []]);
});

it.each(HANDLER_EVENTS)("the guide's handler rides out a bank that hangs for hours, through %s", async (_, event) => {
  const bank = { hangs: true, charged: [] as string[] };
  const fleet = await startFleet(({ sleep }) => {
    const chargeCard = (id: string, signal: AbortSignal) =>
      sleep(bank.hangs ? hours(1) : 10, signal).then(() => void bank.charged.push(id));
    const { Billing } = loadRecipe('outages', 'billing.ts', { chargeCard }) as { Billing: new () => object };
    return { handlers: [Billing] };
  });
  await placeOrders(fleet);
  await event(fleet);
  await fleet.advanceBy(hours(3));

  bank.hangs = false;
  await fleet.advanceBy(minutes(5));

  expect([bank.charged.toSorted(), fleet.deadLetters(orders)]).toEqual([ORDERS, []]);
});

it.each([true, false])(
  'an idempotent charge outlasts its timeout, and is made once (aborted: %s)',
  async (passesSignal) => {
    const charged: string[] = [];
    const options = { idempotent: once(), timeoutMs: seconds(20) };
    const fleet = await startFleet(({ sleep }) =>
      billing(async (order) => {
        await sleep(order.attempt === 1 ? seconds(30) : 10, passesSignal ? order.signal : undefined);
        return collectInto(charged)(order);
      }, options),
    );

    await placeOrders(fleet);
    await fleet.advanceBy(minutes(10));

    expect(charged.toSorted()).toEqual(ORDERS);
  },
);

it('a bad release outlasts the circuit breaker within two hours, and a redrive recovers every order', async () => {
  const charged: string[] = [];
  const options = { deliveryPause: { windowSize: 50, failureRatio: 0.9, initialDelayMs: seconds(5) } };
  const fleet = await startFleet(billing(() => Promise.reject(new TypeError('bug')), options));
  const backlog = ids('order', 300);
  await placeOrders(fleet, backlog);
  await fleet.advanceBy(hours(2));
  expect(fleet.deadLetters(orders).length).toBeGreaterThan(backlog.length / 2);

  await fleet.deploy(billing(collectInto(charged), options));
  await withLetters(fleet, (letters) => letters.redrive());
  await fleet.advanceBy(minutes(15));

  expect(charged.toSorted()).toEqual(backlog);
});

it('two services whose derived topic names clash each get their own retries, once one has other names', async () => {
  const inEurope: string[] = [];
  const elsewhere: string[] = [];
  const service = (source: string, subscription: string, list: string[], options: object) => {
    const handle = (order: Delivery<string>) => (order.attempt === 1 ? retryAfter(1_000) : collectInto(list)(order));
    return {
      handlers: [defineHandler({ name: 'charge', source: topic<string>(source), subscription, ...options, handle })],
    };
  };
  await using fleet = await testFleet(service('orders', 'eu-billing', elsewhere, { retryTopic: true }));
  await fleet.startService(
    service('orders-eu', 'billing', inEurope, { retryTopic: 'eu-retries', deadLetterTopic: 'eu-dead' }),
  );

  await fleet.publish('orders', 'a');
  await fleet.publish('orders-eu', 'b');
  await fleet.advanceBy(minutes(1));

  expect([elsewhere, inEurope]).toEqual([['a'], ['b']]);
});

it.each(HANDLER_EVENTS)('"idempotent" keeps a failed transaction from charging again, through %s', async (_, event) => {
  const charged: string[] = [];
  const read: string[] = [];
  const fleet = await startFleet(
    billing(({ payload }) => (charged.push(payload), success(receipts.message(payload))), {
      transactional: true,
      idempotent: once(),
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

  expect([charged.toSorted(), read.toSorted()]).toEqual([ORDERS, ORDERS]);
});
