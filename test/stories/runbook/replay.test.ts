// The runbook's repair of a bad release, with each kind of handler.
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  poison,
  seconds,
  success,
  type HandlerOptions,
} from 'pulsework';
import { Messages, type ReplayOptions } from 'pulsework/operations';
import { memoryOutbox, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { ORDERS, billing, collectInto, distinct, orders, placeOrders, receipts, withLetters } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

async function replay(fleet: TestFleet, options: Partial<ReplayOptions> = {}) {
  const result = await fleet.operate((config, transport) =>
    new Messages({ ...config, transport }).replay({ handler: 'charge', since: new Date(0), ...options }),
  );
  await fleet.advanceBy(seconds(10));
  return result;
}

const once = () => ({
  idempotent: idempotent(orders, {
    key: ({ payload }) => payload,
    scope: 'orders',
    store: memoryIdempotencyStore(),
    ttlMs: days(7),
  }),
});
const times = (count: number) => ORDERS.flatMap((id) => Array<string>(count).fill(id));
const receiptIds = (fleet: TestFleet) =>
  distinct(fleet.published(receipts).map(({ properties }) => properties['pulsework-message-id']!));
const triggerOf = (fleet: TestFleet) =>
  fleet
    .worker(1)
    .runtime.health()
    .find(({ handler }) => handler.endsWith(':orders'))!.handler;

it('effects commit once more for each replay with "again", and not without it', async () => {
  const rows: string[] = [];
  const outbox = memoryOutbox();
  const inbox = effects(orders, { key: brokerMessageKey, store: outbox.effects(), scope: 'charges', ttlMs: days(30) });
  const release = billing(
    (delivery) => {
      const tx = inbox.transaction(delivery);
      tx.onCommit(() => rows.push(delivery.payload));
      outbox.add(tx, receipts.message(delivery.payload));
      return success();
    },
    { effects: inbox },
  );
  const fleet = await startFleet({ outbox, ...release });
  await placeOrders(fleet);

  expect(await replay(fleet)).toMatchObject({ suppressed: 9, isComplete: false });
  expect(rows.toSorted()).toEqual(ORDERS);
  for (const count of [2, 3]) {
    expect(await replay(fleet, { again: true })).toMatchObject({ completed: 9, isComplete: true });
    expect(rows.toSorted()).toEqual(times(count));
    expect(receiptIds(fleet)).toHaveLength(9 * count);
  }
});

it.each<HandlerOptions>([{}, { transactional: true }, { transactional: { group: false } }, { retryTopic: true }])(
  'the outputs of a replay get new ids only with "again", with %j',
  async (options) => {
    const fleet = await startFleet(billing(({ payload }) => success(receipts.message(payload)), options));
    await placeOrders(fleet);

    expect(await replay(fleet)).toMatchObject({ completed: 9, isComplete: true });
    expect(receiptIds(fleet)).toHaveLength(9);
    expect(await replay(fleet, { again: true })).toMatchObject({ completed: 9, isComplete: true });
    expect(receiptIds(fleet)).toHaveLength(18);
    expect(fleet.published(orders)).toHaveLength(9);
  },
);

it.each([
  ['plain', () => ({})],
  ['idempotent', once],
  ['transactional', () => ({ transactional: true })],
])('a replay fills the batches of a %s handler, and dead-letters only the message that fails', async (_, options) => {
  const batches: string[][] = [];
  let bad = '';
  const charge = defineHandler({
    name: 'charge',
    subscription: 'billing',
    source: orders,
    batch: { maxMessages: 5, maxWaitMs: 200 },
    ...options(),
    handle(deliveries) {
      batches.push(deliveries.map(({ payload }) => payload));
      return outcomeOfEach(deliveries, ({ payload }) => (payload === bad ? poison('wrong') : success()));
    },
  });
  const fleet = await startFleet({ handlers: [charge] });
  await placeOrders(fleet);
  batches.length = 0;
  bad = ORDERS[2]!;

  expect(await replay(fleet, { again: true })).toMatchObject({ completed: 8, failed: 1, isComplete: false });
  expect(batches).toEqual([ORDERS.slice(0, 5), ORDERS.slice(5)]);

  bad = '';
  expect(await withLetters(fleet, (letters) => letters.redrive())).toMatchObject({ completed: 1 });
  expect(batches.slice(2)).toEqual([[ORDERS[2]]]);
});

it('an interrupted replay that is repeated with its id repairs each message once', async () => {
  const charged: string[] = [];
  const interrupt = new AbortController();
  const options = { ...once(), concurrency: 1 };
  const fleet = await startFleet(({ sleep }) =>
    billing(async ({ payload }) => {
      await sleep(10);
      if (charged.push(payload) === 13) interrupt.abort();
      return success(receipts.message(payload));
    }, options),
  );
  await placeOrders(fleet);

  const first = await replay(fleet, { again: true, replayId: 'fix', signal: interrupt.signal });
  expect(first.isComplete).toBe(false);
  expect(charged.length).toBeLessThan(18);

  expect(await replay(fleet, { again: true, replayId: 'fix' })).toMatchObject({ isComplete: true });
  expect(charged.toSorted()).toEqual(times(2));
  expect(receiptIds(fleet)).toHaveLength(18);
});

it('a handler that publishes to its own source replays only the messages that existed at the start', async () => {
  const fleet = await startFleet(({ sleep }) =>
    billing(({ payload }) => sleep(10).then(() => (payload === 'copy' ? success() : success(orders.message('copy'))))),
  );
  await placeOrders(fleet, ['a']);

  expect(await replay(fleet, { again: true })).toMatchObject({ completed: 2, isComplete: true });
  expect(fleet.published(orders)).toHaveLength(3);
});

it('a replay reaches no other subscription', async () => {
  const charged: unknown[] = [];
  const audited: unknown[] = [];
  const audit = defineHandler({ name: 'audit', subscription: 'audit', source: orders, handle: collectInto(audited) });
  const fleet = await startFleet({ handlers: [...billing(collectInto(charged)).handlers, audit] });
  await placeOrders(fleet);
  await replay(fleet);

  expect([charged.length, audited.length]).toEqual([18, 9]);
});

it('a replay with "again" is incomplete if an unfinished run keeps a trigger from starting a new one', async () => {
  const began: string[] = [];
  const shipping = defineWorkflow({
    name: 'shipping',
    version: 1,
    input: z.string(),
    triggers: [startOn(orders, { id: ({ payload }) => payload })],
    async run(flow, id) {
      await flow.step('begin', () => began.push(id));
      if (id === 'slow') await flow.sleep('wait', minutes(30));
    },
  });
  const fleet = await startFleet(running(shipping));
  await placeOrders(fleet, ['quick', 'slow']);
  const options = { handler: triggerOf(fleet), again: true, replayId: 'fix' };

  const first = await replay(fleet, options);
  expect(began.toSorted()).toEqual(['quick', 'quick', 'slow']);
  expect(first.isComplete).toBe(false);
  expect(first.notes.join()).toContain('unfinished');

  await fleet.advanceBy(minutes(31));
  expect(await replay(fleet, options)).toMatchObject({ isComplete: true });
  expect(began.toSorted()).toEqual(['quick', 'quick', 'slow', 'slow']);
  // This replay has started the run that is unfinished now.
  expect(await replay(fleet, options)).toMatchObject({ suppressed: 2, skipped: 0 });
  expect(began).toHaveLength(4);
});

it('a replay with "again" starts one run for a workflow id that two messages name', async () => {
  const began: string[] = [];
  const shipping = defineWorkflow({
    name: 'shipping',
    version: 1,
    input: z.string(),
    triggers: [startOn(orders, { id: () => 'same' })],
    run: (flow, order) => flow.step('begin', () => began.push(order)),
  });
  const fleet = await startFleet(running(shipping));
  for (const order of ['a', 'b']) await placeOrders(fleet, [order]);
  const options = { handler: triggerOf(fleet), again: true, replayId: 'fix' };

  // The first run has ended when the second message is replayed.
  await replay(fleet, { ...options, key: 'a' });

  expect(await replay(fleet, options)).toMatchObject({ suppressed: 2, skipped: 0 });
  expect(began).toEqual(['a', 'a']);
});

it('a signal trigger sends its signal once more for each replay with "again"', async () => {
  const received: unknown[] = [];
  const tally = defineWorkflow({
    name: 'tally',
    version: 1,
    input: z.null(),
    triggers: [signalOn(orders, { signal: 'order', id: () => 'all' })],
    async run(flow) {
      for (;;) {
        const order = await flow.signal('order');
        await flow.step('note', () => received.push(order));
      }
    },
  });
  const fleet = await startFleet(running(tally));
  await fleet.workflows.start('tally', { id: 'all', input: null });
  await placeOrders(fleet, ['a']);
  const handler = triggerOf(fleet);

  expect(await replay(fleet, { handler })).toMatchObject({ suppressed: 1, isComplete: false });
  for (const replayId of ['fix', 'fix']) await replay(fleet, { handler, again: true, replayId });
  expect(received).toEqual(['a', 'a']);
});
