// The remedies for handlers in docs/reference: errors.md, guarantees.md and known-limits.md.
import {
  days,
  defineHandler,
  dependencyDown,
  fatal,
  fixedBackoff,
  hours,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  poison,
  retry,
  retryAfter,
  seconds,
  success,
  table,
  topic,
  type HandlerOptions,
} from 'pulsework';
import { jsonSchemaCodec } from 'pulsework/schemas';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { crashAll } from '../support/events.js';
import { ORDERS, billing, collectInto, orders, placeOrders, reader, withLetters } from '../support/shop.js';
import { ids, outage, startFleet } from '../support/story.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

const ORDERED = { type: 'key-shared', ordering: 'key' } as const;

it.each([
  ['fails again if only the producer is fixed', z.number(), []],
  ["is handled once the handler's schema accepts it", z.coerce.number(), [500]],
])('an undecodable payload that is redriven %s', async (_, fixed, expected) => {
  const read: unknown[] = [];
  const release = (payload: z.ZodType) => reader(topic('payments', { payload }) as never, read);
  const fleet = await startFleet(release(z.number()));
  await fleet.publish(topic('payments'), '500');
  await fleet.deploy(release(fixed));
  await withLetters(fleet, (letters) => letters.redrive());
  await fleet.advanceBy(minutes(1));

  expect(read).toEqual(expected);
});

it('a retry topic keeps the delay of a retry through a crash', async () => {
  const charged: string[] = [];
  const fleet = await startFleet(
    billing((order) => (order.attempt === 1 ? retryAfter(hours(1)) : collectInto(charged)(order)), {
      retryTopic: true,
    }),
  );
  await placeOrders(fleet);
  await crashAll(fleet);
  await fleet.advanceBy(minutes(55));
  expect(charged).toEqual([]);
  await fleet.advanceBy(minutes(10));

  expect(charged.toSorted()).toEqual(ORDERS);
});

it('a failing key with short delays becomes dead letters, and the key behind its backlog continues', async () => {
  const charged: string[] = [];
  const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(seconds(1)) };
  const options = { ...ORDERED, redelivery, maxLaneMessages: 5, prefetch: 5 };
  const fleet = await startFleet(
    billing((order) => (order.key === 'locked' ? retry() : collectInto(charged)(order)), options),
    { workers: 1 },
  );
  for (const id of ids('locked', 50)) await fleet.publish(orders, id, { key: 'locked' });
  await placeOrders(fleet, ['valid']);
  await fleet.advanceBy(minutes(2));

  expect([charged, fleet.deadLetters(orders).length]).toEqual([['valid'], 50]);
});

it('a deploy that returns poison() frees the key of a message that always reports an outage', async () => {
  const charged: string[] = [];
  const release = (isFixed: boolean) =>
    billing((order) => {
      if (order.payload !== 'odd') return collectInto(charged)(order);
      return isFixed ? poison('unknown bank') : dependencyDown('bank');
    }, ORDERED);
  const fleet = await startFleet(release(false));
  for (const id of ['odd', 'next']) await fleet.publish(orders, id, { key: 'ann' });
  await fleet.advanceBy(minutes(30));
  expect(charged).toEqual([]);
  await fleet.deploy(release(true));
  await fleet.advanceBy(minutes(1));

  expect([charged, fleet.deadLetters(orders).length]).toEqual([['next'], 1]);
});

it.each<[string, HandlerOptions]>([
  ['without', {}],
  ['with', ORDERED],
])('an unload discards the retries of a cleared backlog, %s ordering', async (_, options) => {
  const charged: string[] = [];
  let isUp = false;
  const fleet = await startFleet(
    billing((order) => (isUp ? collectInto(charged)(order) : retryAfter(minutes(5))), options),
  );
  await placeOrders(fleet);
  fleet.broker.expireMessages('orders', 'billing', 0);
  fleet.broker.unload('orders');
  isUp = true;
  await fleet.advanceBy(minutes(10));
  await placeOrders(fleet, ['order-001']);

  expect(charged).toEqual(['order-001']);
});

it('a lease that outlasts a store outage lets a repeated order be charged once', async () => {
  const charged: string[] = [];
  const store = memoryIdempotencyStore();
  const once = idempotent(orders, {
    key: ({ payload }) => payload,
    scope: 'orders',
    store,
    ttlMs: days(1),
    leaseMs: minutes(10),
  });
  const fleet = await startFleet(({ sleep }) =>
    billing((order) => sleep(seconds(10)).then(() => collectInto(charged)(order)), { idempotent: once }),
  );
  await placeOrders(fleet, [...ORDERS, ...ORDERS]);
  await outage(fleet, fleet.isolateDatabase());
  await fleet.advanceBy(minutes(15));

  expect(charged.toSorted()).toEqual(ORDERS);
});

it('the workers that fatal() has stopped handle every order after the fix', async () => {
  const charged: string[] = [];
  const fleet = await startFleet(billing(() => fatal('the certificate has expired')));
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(1));
  expect(fleet.workers.filter(({ isRunning }) => isRunning)).toEqual([]);
  await fleet.deploy(billing(collectInto(charged)));

  expect(charged.toSorted()).toEqual(ORDERS);
});

it('a batch with one outcome for each delivery dead-letters only its failed order, through a crash', async () => {
  const charged = new Set<string>();
  const charge = (id: string) => (id === 'order-005' ? poison('declined') : (charged.add(id), success()));
  const fleet = await startFleet(({ sleep }) => ({
    handlers: [
      defineHandler({
        name: 'charge',
        subscription: 'billing',
        source: orders,
        batch: { maxMessages: 10 },
        handle: (deliveries) =>
          sleep(seconds(5)).then(() => outcomeOfEach(deliveries, ({ payload }) => charge(payload))),
      }),
    ],
  }));
  await placeOrders(fleet);
  await crashAll(fleet);
  await fleet.advanceBy(minutes(1));

  expect([charged.size, fleet.deadLetters(orders).map(({ payload }) => payload)]).toEqual([8, ['order-005']]);
});

it('two services whose derived topic names would clash keep their retries apart with their own names', async () => {
  const handled: string[] = [];
  const service = (source: string, subscription: string, names: HandlerOptions) => ({
    handlers: [
      defineHandler({
        name: source,
        source: topic<string>(source),
        subscription,
        ...names,
        handle: ({ payload, attempt }) =>
          attempt === 1 ? retryAfter(minutes(5)) : (handled.push(`${payload} by ${subscription}`), success()),
      }),
    ],
  });
  const fleet = await startFleet(service('orders', 'eu-billing', { retryTopic: true }));
  await fleet.startService(service('orders-eu', 'billing', { retryTopic: 'eu-retries', deadLetterTopic: 'eu-failed' }));
  for (const source of ['orders', 'orders-eu']) await fleet.publish(topic<string>(source), source);
  await fleet.restart();
  await fleet.advanceBy(minutes(10));

  expect(handled.toSorted()).toEqual(['orders by eu-billing', 'orders-eu by billing']);
});

it('a table in JSON has its empty string after a restart', async () => {
  const notes = topic('notes', { payload: z.string() });
  const read: unknown[] = [];
  const fleet = await startFleet(() => {
    const noteById = table(notes);
    return billing(() => (read.push(noteById.get('tea')), success()), { tables: [noteById] });
  });
  for (const note of ['sold out', '']) await fleet.publish(notes, note, { key: 'tea' });
  await fleet.restart();
  await placeOrders(fleet, ['order-001']);

  expect(read).toEqual(['']);
});

it('a discriminated union keeps a date apart from a string that looks like one', async () => {
  const due = z.discriminatedUnion('kind', [
    z.object({ kind: z.literal('text'), value: z.string() }),
    z.object({ kind: z.literal('date'), value: z.date() }),
  ]);
  const payload = z.object({ due });
  const invoices = topic('invoices', { payload, codec: jsonSchemaCodec(payload, { name: 'com.acme.Invoice' }) });
  const sent: z.infer<typeof payload>[] = [
    { due: { kind: 'date', value: new Date(0) } },
    { due: { kind: 'text', value: new Date(0).toISOString() } },
  ];
  const read: unknown[] = [];
  const fleet = await startFleet(reader(invoices, read), { workers: 1 });
  for (const invoice of sent) await fleet.publish(invoices, invoice);
  await fleet.advanceBy(seconds(1));

  expect(read).toEqual(sent);
});

// The embedded broker has batch index acknowledgement by default.
it('with batch index acknowledgement, a crash repeats only the waiting order of a producer batch', async () => {
  const charged: string[] = [];
  let isLocked = true;
  const fleet = await startFleet(
    billing((order) => (isLocked && order.payload === ORDERS[3] ? retryAfter(hours(1)) : collectInto(charged)(order))),
  );
  const batch = ORDERS.map((id) => ({ payload: Buffer.from(JSON.stringify(id)), properties: {} }));
  await fleet.run(fleet.broker.publishBatch('orders', batch));
  await fleet.advanceBy(minutes(1));
  isLocked = false;
  await crashAll(fleet);
  await fleet.advanceBy(minutes(1));

  expect(charged.toSorted()).toEqual(ORDERS);
});
