// The recipes of docs/guides/handlers/dead-letters.md and repair-dead-letters.md on three workers.
import { days, defineHandler, hours, minutes, poison, topic, type HandlerOptions } from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import type { TestFleet } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { HANDLER_EVENTS, stayDown } from '../support/events.js';
import { ORDERS, billing, collectInto, distinct, orders, placeOrders, reader, withLetters } from '../support/shop.js';
import { startFleet } from '../support/story.js';

const reject = () => poison('the bank rejected Bearer s3cret');

it.each<[string, HandlerOptions, HandlerOptions]>([
  ['fixes the handler', {}, {}],
  ['adds a retry topic', {}, { retryTopic: true }],
  ['removes the retry topic', { retryTopic: true }, {}],
])(
  'two redrives after a release that %s charge each order once, and reach no other subscription',
  async (_, before, after) => {
    const charged: string[] = [];
    const audited: string[] = [];
    const fleet = await startFleet(billing(reject, before));
    await fleet.startService(reader(orders, audited));
    await placeOrders(fleet);
    await fleet.deploy(billing(collectInto(charged), after));
    await withLetters(fleet, (letters) => letters.redrive());
    await withLetters(fleet, (letters) => letters.redrive());
    await fleet.advanceBy(minutes(1));
    expect([charged.toSorted(), audited]).toEqual([ORDERS, ORDERS]);
  },
);

it('a redrive finds the letters of a handler that the fix renamed', async () => {
  const charged: string[] = [];
  const fleet = await startFleet(billing(reject));
  await placeOrders(fleet);
  await fleet.deploy({
    handlers: [
      defineHandler({ name: 'chargeOrder', subscription: 'billing', source: orders, handle: collectInto(charged) }),
    ],
  });
  await withLetters(fleet, (letters) => letters.redrive());
  expect(charged.toSorted()).toEqual(ORDERS);
});

it('a repeated import undoes a purge once, and neither the export nor the log holds the secret', async () => {
  const charged: string[] = [];
  const lines: Buffer[] = [];
  const fleet = await startFleet(billing(reject, { redact: [/Bearer \S+/g] }));
  await placeOrders(fleet);
  await withLetters(fleet, async (letters) => {
    for await (const line of letters.export()) lines.push(Buffer.from(line));
    await letters.purge({ all: true });
  });
  await fleet.deploy(billing(collectInto(charged)));
  await withLetters(fleet, async (letters) => {
    expect(await letters.import({ input: lines })).toMatchObject({ imported: 9 });
    expect(await letters.import({ input: lines })).toMatchObject({ imported: 0 });
    await letters.redrive();
  });
  expect(charged.toSorted()).toEqual(ORDERS);
  expect(lines.join() + JSON.stringify(fleet.logs)).not.toContain('s3cret');
});

it('blocked orders are charged once the fix is rolled out', async () => {
  const charged: string[] = [];
  const fleet = await startFleet(billing(reject, { deadLetter: 'block' }));
  await placeOrders(fleet);
  await fleet.deploy(billing(collectInto(charged), { deadLetter: 'block' }));
  expect(charged.toSorted()).toEqual(ORDERS);
});

it.each(HANDLER_EVENTS)('no letter is lost while the broker rejects dead letters, through %s', async (_, event) => {
  const fleet = await startFleet(billing(reject));
  const faults = fleet.broker.inject({ topics: ['orders-billing-DLQ'], failPublish: { stored: false } });
  await placeOrders(fleet);
  await event(fleet);
  faults.end();
  await fleet.advanceBy(minutes(10));
  expect(distinct(fleet.deadLetters(orders).map(({ payload }) => String(payload)))).toEqual(ORDERS);
});

it.each(HANDLER_EVENTS)('a fallback topic receives the letters of a terminated topic through %s', async (_, event) => {
  const saved: string[] = [];
  const fleet = await startFleet(billing(reject, { onDeadLetterRefused: { fallbackTopic: 'lost-orders' } }));
  await fleet.startService(reader(topic<string>('lost-orders'), saved));
  await placeOrders(fleet, ['first']);
  fleet.broker.terminate('orders-billing-DLQ');
  await placeOrders(fleet);
  await event(fleet);
  await fleet.advanceBy(minutes(10));
  expect(distinct(saved)).toEqual(ORDERS);
});

describe('letters from Java and Python consumers', () => {
  const SELECTION = { topic: 'orders-billing-DLQ', subscription: 'billing' };

  /** Writes the letters as the dead letter policy of a Java consumer does. */
  async function failInJava(fleet: TestFleet) {
    fleet.broker.createSubscription(SELECTION.topic, SELECTION.subscription);
    for (const [index, id] of ORDERS.entries()) {
      const properties = { REAL_TOPIC: 'persistent://public/default/orders', ORIGIN_MESSAGE_ID: `7:${index}:-1` };
      await fleet.publish(SELECTION.topic, id, { key: id, properties: { ...properties, RECONSUMETIMES: '17' } });
    }
  }
  const redriveWithoutConfig = (fleet: TestFleet) =>
    fleet.operate((_, transport) => new DeadLetters({ transport }).redrive({ ...SELECTION, via: 'retry-topic' }));

  it('a redrive keeps the letters until the retry topic exists, and then sends each once with new attempts', async () => {
    const audited: string[] = [];
    const fleet = await startFleet(reader(orders, audited));
    await failInJava(fleet);
    expect(await redriveWithoutConfig(fleet)).toMatchObject({ completed: 0, skipped: 9 });
    fleet.broker.createSubscription('orders-billing-RETRY', 'billing');
    await redriveWithoutConfig(fleet);
    await redriveWithoutConfig(fleet);
    const copies = fleet.published('orders-billing-RETRY');
    expect(copies.map(({ key, payload }) => [key, payload])).toEqual(ORDERS.map((id) => [id, id]));
    expect(copies.map(({ properties }) => Number(properties['RECONSUMETIMES'] ?? 0))).toEqual(ORDERS.map(() => 0));
    expect(audited).toEqual([]);
  });

  it.each([false, true])(
    'a handler that replaces the Java consumer charges its letters once, with retryTopic: %s',
    async (retryTopic) => {
      const charged: string[] = [];
      const fleet = await startFleet(billing(collectInto(charged), { retryTopic }));
      await failInJava(fleet);
      await withLetters(fleet, (letters) => letters.redrive());
      await fleet.restart();
      await withLetters(fleet, (letters) => letters.redrive());
      expect(charged.toSorted()).toEqual(ORDERS);
    },
  );
});

describe('keep dead letters from expiring', () => {
  it('letters wait through a month without workers', async () => {
    const charged: string[] = [];
    const fleet = await startFleet(billing(reject));
    await placeOrders(fleet);
    await stayDown(fleet, days(30));
    await fleet.deploy(billing(collectInto(charged)));
    await withLetters(fleet, (letters) => letters.redrive());
    expect(charged.toSorted()).toEqual(ORDERS);
  });

  it('a redrive finds the letters from before and during a rollout that renames deadLetterSubscription', async () => {
    const charged: string[] = [];
    const renamed = { deadLetterSubscription: 'support' };
    const fleet = await startFleet(billing(reject));
    await placeOrders(fleet, ORDERS.slice(0, 3));
    await fleet.deploy(billing(reject, renamed), { workers: 1 });
    await placeOrders(fleet, ORDERS.slice(3));
    await fleet.deploy(billing(collectInto(charged), renamed));
    await withLetters(fleet, (letters) => letters.redrive());
    expect(charged.toSorted()).toEqual(ORDERS);
  });

  it('an import restores the letters that a TTL removed, and does not repeat the others', async () => {
    const charged: string[] = [];
    const lines: Buffer[] = [];
    const fleet = await startFleet(billing(reject));
    await placeOrders(fleet, ORDERS.slice(0, 4));
    await fleet.advanceBy(days(1));
    await placeOrders(fleet, ORDERS.slice(4));
    await withLetters(fleet, async (letters) => {
      for await (const line of letters.export()) lines.push(Buffer.from(line));
    });
    fleet.broker.expireMessages('orders-billing-DLQ', 'billing', hours(12));
    await fleet.deploy(billing(collectInto(charged)));
    await withLetters(fleet, async (letters) => {
      expect(await letters.import({ input: lines })).toMatchObject({ imported: 4, existing: 5 });
      await letters.redrive();
    });
    expect(charged.toSorted()).toEqual(ORDERS);
  });
});

it("a rollout that switches to deadLetter: 'skip' keeps the earlier letters for a redrive", async () => {
  const charged: string[] = [];
  const fleet = await startFleet(billing(reject));
  await placeOrders(fleet, ORDERS.slice(0, 4));
  await fleet.deploy(billing(reject, { deadLetter: 'skip' }));
  await placeOrders(fleet, ORDERS.slice(4));
  await fleet.deploy(billing(collectInto(charged), { deadLetter: 'skip' }));
  await withLetters(fleet, (letters) => letters.redrive());
  await fleet.advanceBy(minutes(1));
  expect(charged.toSorted()).toEqual(ORDERS.slice(0, 4));
});
