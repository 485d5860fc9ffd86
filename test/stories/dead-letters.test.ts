// The recipes of docs/guides/dead-letters.md on three workers.
import { defineHandler, minutes, poison, type HandlerOptions } from 'pulsework';
import { expect, it } from 'vitest';
import { HANDLER_EVENTS } from './events.js';
import { ORDERS, billing, collectInto, distinct, orders, placeOrders, reader, withLetters } from './shop.js';
import { startFleet } from './story.js';

const reject = () => poison('the bank rejected Bearer s3cret');

it.each<[string, HandlerOptions, HandlerOptions]>([
  ['fixes the handler', {}, {}],
  ['adds a retry topic', {}, { retryTopic: true }],
  ['removes the retry topic', { retryTopic: true }, {}],
])(
  'two redrives after a release that %s charge each order once, and reach no other subscription',
  async (_, before, after) => {
    const [charged, audited]: [string[], string[]] = [[], []];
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
    await letters.purge();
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
