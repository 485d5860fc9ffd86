// The recipes of docs/guides/handlers/scalable-topics.md on three workers. The embedded broker never splits a segment, so
// test/handlers/topics/scalable-topics.pulsar.test.ts covers splits, merges, registration and migration.
import { defineHandler, minutes, poison, retry, retryAfter, seconds, success, topic } from 'pulsework';
import { memoryOutbox, type FleetProcess, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { HANDLER_EVENTS, SHORT_EVENTS } from '../support/events.js';
import { ORDERS, collectInto, reader, receipts, results, withLetters } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

const payments = topic<string>('topic://public/default/payments');
const bookings = topic<string>('topic://public/default/bookings');
const LEDGER = { name: 'book', subscription: 'ledger', source: payments };

async function pay(fleet: TestFleet) {
  for (const [index, id] of ORDERS.entries()) await fleet.publish(payments, id, { key: `account-${index % 3}` });
  await fleet.advanceBy(seconds(1));
}

it.each(HANDLER_EVENTS)('each account keeps its order through a retry and %s', async (_, event) => {
  const booked: Record<string, Set<string>> = {};
  const failOnce = new Set(ORDERS.slice(0, 3));
  const fleet = await startFleet(({ sleep }) => ({
    handlers: [
      defineHandler({
        ...LEDGER,
        type: 'key-shared',
        ordering: 'key',
        async handle({ key = '', payload, signal }) {
          await sleep(seconds(2), signal);
          if (failOnce.delete(payload)) return retry();
          (booked[key] ??= new Set()).add(payload);
          return success();
        },
      }),
    ],
  }));
  await pay(fleet);
  await event(fleet);
  await fleet.advanceBy(minutes(2));
  for (const account of [0, 1, 2]) {
    expect([...booked[`account-${account}`]!]).toEqual(ORDERS.filter((_, index) => index % 3 === account));
  }
});

it.each([false, true])(
  'dead letters go to a classic topic and are redriven once, with retryTopic: %s',
  async (retryTopic) => {
    const booked: string[] = [];
    const failing = defineHandler({
      ...LEDGER,
      retryTopic,
      handle: ({ attempt }) => (attempt === 1 ? retryAfter(seconds(5)) : poison('a bug')),
    });
    const fleet = await startFleet({ handlers: [failing] });
    await pay(fleet);
    await fleet.advanceBy(seconds(10));
    expect(fleet.published('persistent://public/default/payments-ledger-DLQ')).toHaveLength(ORDERS.length);
    await fleet.deploy({ handlers: [defineHandler({ ...LEDGER, retryTopic, handle: collectInto(booked) })] });
    await withLetters(fleet, (letters) => letters.redrive());
    await withLetters(fleet, (letters) => letters.redrive());
    await fleet.advanceBy(minutes(1));
    expect(booked.toSorted()).toEqual(ORDERS);
  },
);

it.each(SHORT_EVENTS)('each outbox message starts one workflow through %s', async (_, event) => {
  const settled: string[] = [];
  const settlement = defineWorkflow({
    name: 'settlement',
    version: 1,
    input: z.string(),
    triggers: [startOn(payments, { id: ({ payload }) => payload })],
    run: (flow, id) => flow.step('settle', () => settled.push(id)).then(() => id),
  });
  const outbox = memoryOutbox();
  const fleet = await startFleet({ outbox, ...running(settlement) });
  for (const [index, id] of ORDERS.entries()) {
    fleet.clock.setTimer(seconds(5 * index), () => {
      const tx = outbox.begin();
      outbox.add(tx, payments.message(id, { key: id }));
      tx.commit();
    });
  }
  await fleet.advanceBy(seconds(6));
  await event(fleet);
  await fleet.advanceBy(minutes(2));
  expect([await results(fleet, 'settlement'), settled.toSorted()]).toEqual([ORDERS, ORDERS]);
});

const transactional =
  (output: typeof bookings) =>
  ({ sleep }: FleetProcess) => ({
    handlers: [
      defineHandler({
        ...LEDGER,
        transactional: true,
        publishes: [output],
        handle: ({ payload }) => sleep(seconds(5)).then(() => success(output.message(payload))),
      }),
    ],
  });

it.each(HANDLER_EVENTS)('a transactional handler shows each booking once through %s', async (_, event) => {
  const read: string[] = [];
  const fleet = await startFleet(transactional(bookings));
  await fleet.startService(reader(bookings, read));
  await pay(fleet);
  await event(fleet);
  await fleet.advanceBy(minutes(10));
  expect(read.toSorted()).toEqual(ORDERS);
});

it('a transactional release with a classic output does not start, and the old workers finish', async () => {
  const read: string[] = [];
  const fleet = await startFleet(transactional(bookings));
  await fleet.startService(reader(bookings, read));
  await pay(fleet);
  await expect(fleet.deploy(transactional(receipts))).rejects.toThrow('receipts');
  await fleet.advanceBy(minutes(1));
  expect(read.toSorted()).toEqual(ORDERS);
});
