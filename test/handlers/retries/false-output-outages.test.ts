// An output that a plugin always rejects, with an error that an `onError` rule takes for an outage.
import {
  defineHandler,
  dependencyDown,
  fixedBackoff,
  minutes,
  on,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Plugin,
} from 'pulsework';
import { testFleet, type TestFleet } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

class BlobStoreError extends Error {}

const orders = topic<number>('orders');
const receipts = topic<number>('receipts');
const WARNING = 'an output keeps reporting an outage';

interface Shape {
  readonly options?: HandlerOptions;
  readonly isBatch?: boolean;
  /** How long the store takes to fail. */
  readonly failsAfterMs?: number;
}

function startBilling(isRejected: (order: number) => boolean, { options, isBatch = false, failsAfterMs }: Shape = {}) {
  const blobs = (sleep: (ms: number) => Promise<unknown>): Plugin => ({
    name: 'blobs',
    async aroundPublish(request, next) {
      const order = Number(request.message.properties['order']);
      if (!request.topic.endsWith('receipts') || !isRejected(order)) return next(request);
      if (failsAfterMs !== undefined) await sleep(failsAfterMs);
      throw new BlobStoreError('the store answered 500');
    },
  });
  const charge = ({ payload }: Delivery<number>) =>
    success(receipts.message(payload, { properties: { order: String(payload) } }));
  const redelivery = { maxDeliveries: 3, backoff: fixedBackoff(seconds(2)) };
  const shared = { name: 'charge', subscription: 'billing', source: orders, redelivery, ...options };
  const handler = isBatch
    ? defineHandler({ ...shared, batch: { maxMessages: 4 }, handle: (deliveries) => outcomeOfEach(deliveries, charge) })
    : defineHandler({ ...shared, handle: charge });
  const onError = [on(BlobStoreError, () => dependencyDown('blobs'))];
  return testFleet(({ sleep }) => ({ handlers: [handler], plugins: [blobs(sleep)], onError }), { workers: 1 });
}

async function placeOrders(fleet: TestFleet, first: number, last: number, pauseMs: number): Promise<void> {
  for (let order = first; order <= last; order++) {
    await fleet.publish(orders, order, { key: `customer-${order}` });
    if (pauseMs > 0) await fleet.advanceBy(pauseMs);
  }
}

function resultOf(fleet: TestFleet) {
  // A batch that runs again in halves repeats some of its outputs.
  const published = new Set(fleet.published(receipts).map(({ payload }) => payload));
  return { published: published.size, dead: fleet.deadLetters(orders).length };
}

describe.each<Shape & { readonly name: string }>([
  { name: 'a default handler' },
  { name: 'a handler with a retry topic', options: { retryTopic: true } },
  { name: 'a transactional handler', options: { transactional: true } },
  { name: 'a batch handler', isBatch: true },
])('$name', (shape) => {
  it('dead-letters the message whose output fails while others are published', async () => {
    await using fleet = await startBilling((order) => order === 2, shape);

    await placeOrders(fleet, 1, 5, seconds(5));
    await fleet.advanceBy(minutes(2));

    expect(resultOf(fleet)).toEqual({ published: 4, dead: 1 });
  });

  it('gets past more such messages than it has slots', async () => {
    await using fleet = await startBilling((order) => order <= 20, shape);

    await placeOrders(fleet, 1, 20, 0);
    await fleet.advanceBy(seconds(5));
    await placeOrders(fleet, 21, 25, seconds(5));
    await fleet.advanceBy(minutes(3));

    expect(resultOf(fleet)).toEqual({ published: 5, dead: 20 });
  });

  it('dead-letters nothing in an outage that begins and ends during steady traffic', async () => {
    let isDown = false;
    await using fleet = await startBilling(() => isDown, shape);

    await placeOrders(fleet, 1, 3, seconds(5));
    isDown = true;
    await placeOrders(fleet, 4, 23, seconds(5));
    isDown = false;
    await placeOrders(fleet, 24, 26, seconds(5));
    await fleet.advanceBy(minutes(2));

    expect(resultOf(fleet)).toEqual({ published: 26, dead: 0 });
  });

  it('dead-letters nothing if one output is published in a short gap between two outages', async () => {
    let isDown = true;
    await using fleet = await startBilling(() => isDown, shape);
    await placeOrders(fleet, 1, 2, seconds(150));

    isDown = false;
    await placeOrders(fleet, 3, 3, 1_500);
    isDown = true;
    await fleet.advanceBy(minutes(5));
    isDown = false;
    await fleet.advanceBy(minutes(2));

    expect(resultOf(fleet)).toEqual({ published: 3, dead: 0 });
  });
});

describe.each<Shape & { readonly name: string }>([
  { name: 'a handler with partition ordering', options: { ordering: 'partition', type: 'failover' } },
  { name: 'a handler with key ordering', options: { ordering: 'key', type: 'key-shared' } },
  { name: 'a handler with one slot', options: { concurrency: 1 } },
  { name: 'a handler of a compacted topic', options: { type: 'failover', consumer: { readCompacted: true } } },
  { name: 'a batch handler with one slot', isBatch: true, options: { concurrency: 1 } },
  { name: 'an ordered batch handler', isBatch: true, options: { ordering: 'key', type: 'key-shared' } },
])('$name', (shape) => {
  async function placeOrdersOfOneCustomer(fleet: TestFleet): Promise<void> {
    for (let order = 1; order <= 5; order++) {
      await fleet.publish(orders, order, { key: 'customer' });
      await fleet.advanceBy(seconds(5));
    }
    await fleet.advanceBy(minutes(2));
  }

  it('dead-letters the message whose output always fails, and continues behind it', async () => {
    await using fleet = await startBilling((order) => order === 2, shape);

    await placeOrdersOfOneCustomer(fleet);

    expect(resultOf(fleet)).toEqual({ published: 4, dead: 1 });
  });

  it('warns once that the onError rule does not apply to outputs', async () => {
    await using fleet = await startBilling((order) => order % 2 === 0, shape);

    await placeOrdersOfOneCustomer(fleet);

    const warnings = fleet.logs.filter(({ message }) => message.includes('the handler keeps its outputs in order'));
    expect(warnings).toMatchObject([{ level: 'warn', fields: { handler: 'charge', rule: 'BlobStoreError' } }]);
  });

  it('publishes every output in order after an outage, under an outage rule', async () => {
    let isDown = true;
    const options = { ...shape.options, outage: [{ dependency: 'blobs', errors: [BlobStoreError] }] };
    await using fleet = await startBilling(() => isDown, { ...shape, options });

    await placeOrdersOfOneCustomer(fleet);
    isDown = false;
    await fleet.advanceBy(minutes(2));

    expect(fleet.published(receipts).map(({ payload }) => payload)).toEqual([1, 2, 3, 4, 5]);
    expect(fleet.deadLetters(orders)).toEqual([]);
  });
});

it('a handler with one slot publishes no stale output after a newer one', async () => {
  let isDown = true;
  let price = 10;
  const blobs: Plugin = {
    name: 'blobs',
    aroundPublish(request, next) {
      if (isDown && request.topic.endsWith('receipts')) throw new BlobStoreError('the store answered 500');
      return next(request);
    },
  };
  const handler = defineHandler({
    name: 'quote',
    subscription: 'prices',
    source: orders,
    concurrency: 1,
    handle: () => success(receipts.message(price)),
  });
  const onError = [on(BlobStoreError, () => dependencyDown('blobs'))];
  await using fleet = await testFleet({ handlers: [handler], plugins: [blobs], onError }, { workers: 1 });
  await placeOrders(fleet, 1, 1, seconds(10));

  isDown = false;
  price = 20;
  await placeOrders(fleet, 2, 2, minutes(2));

  expect(fleet.published(receipts).map(({ payload }) => payload)).toEqual([20, 20]);
});

it.each([false, true])('a publish that times out after the outage uses no attempt (batch: %s)', async (isBatch) => {
  let isDown = true;
  const options = { redelivery: { maxDeliveries: 1 } };
  await using fleet = await startBilling(() => isDown, { options, isBatch, failsAfterMs: seconds(10) });
  // The second publish is under way after 15 seconds.
  await placeOrders(fleet, 1, 1, seconds(15));

  isDown = false;
  await placeOrders(fleet, 2, 2, minutes(2));

  expect(resultOf(fleet)).toEqual({ published: 2, dead: 0 });
});

it('the handler warns once of outputs that fail alone', async () => {
  await using fleet = await startBilling((order) => order % 2 === 0);

  await placeOrders(fleet, 1, 5, seconds(5));

  expect(fleet.logs.filter(({ message }) => message.startsWith(WARNING))).toHaveLength(1);
});

it('an output that waits through two outages uses no attempt', async () => {
  let isDown = true;
  await using fleet = await startBilling(() => isDown);
  await placeOrders(fleet, 1, 2, minutes(5));
  await placeOrders(fleet, 3, 3, 100);

  isDown = false;
  await placeOrders(fleet, 4, 4, seconds(2));
  expect(resultOf(fleet)).toEqual({ published: 3, dead: 0 });
  isDown = true;
  await fleet.advanceBy(minutes(5));
  isDown = false;
  await fleet.advanceBy(minutes(2));

  expect(resultOf(fleet)).toEqual({ published: 4, dead: 0 });
});

it('under an outage rule, an output waits although others are published', async () => {
  let isDown = true;
  const options = { outage: [{ dependency: 'blobs', errors: [BlobStoreError] }] };
  await using fleet = await startBilling((order) => isDown && order === 2, { options });

  await placeOrders(fleet, 1, 5, minutes(1));
  isDown = false;
  await fleet.advanceBy(minutes(2));

  expect(resultOf(fleet)).toEqual({ published: 5, dead: 0 });
});
