// Scalable topics without Pulsar: one segment on the embedded broker and the development server, and the startup checks.
import { describe, expect, test } from 'vitest';
import { embedded } from '../../../src/embedded.js';
import {
  Runtime,
  consoleLogger,
  defineHandler,
  poison,
  retryAfter,
  success,
  topic,
  type HandlerOptions,
  type Transport,
} from '../../../src/index.js';
import { DeadLetters, provisionCommands } from '../../../src/operations.js';
import { pulsar } from '../../../src/pulsar.js';
import { testRuntime } from '../../../src/testing.js';
import { wire } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { problemLog } from '../../support/problem-log.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';

const orders = topic<string>('topic://public/default/orders');
const invoices = topic<string>('topic://public/default/invoices');
const classic = topic<string>('audit');
const logger = consoleLogger({ level: 'silent' });
const base = { name: 'bill', source: orders, subscription: 'billing', handle: () => success() };

const transports: Record<string, () => Promise<Transport>> = {
  'the embedded broker': async () => embedded(),
  'the development server': async () => wire({ serviceUrl: closedAfterTest(await startDevBroker()).serviceUrl }),
};

describe.each(Object.entries(transports))('a scalable topic on %s', (_, connect) => {
  test.each(['source', 'handler'] as const)(
    'can be consumed by a transactional handler, whose dead letters can be redriven via %s',
    async (via) => {
      const transport = await connect();
      const log = problemLog();
      const received: string[] = [];
      let isFixed = false;
      const bill = defineHandler({
        ...base,
        transactional: true,
        publishes: [invoices],
        handle: ({ payload, topic: source }) =>
          payload === 'bad' && !isFixed ? poison('bad') : success(invoices.message(`${payload} from ${source}`)),
      });
      const collect = defineHandler({
        name: 'collect',
        source: invoices,
        subscription: 'collect',
        handle: ({ payload }) => (received.push(payload), success()),
      });
      const runtime = closedAfterTest(
        await Runtime.start({ transport, handlers: [bill, collect], logger: log.logger }),
      );
      const letters = new DeadLetters({ transport, handlers: [bill] });

      await runtime.transaction(
        (tx) => Promise.all(['bad', 'good'].map((order) => tx.publisher(orders).publish(order))),
        { scalable: true },
      );
      await expect.poll(() => received).toEqual([`good from ${orders.name}`]);
      await expect.poll(async () => (await letters.groups()).groups).toHaveLength(1);
      isFixed = true;
      await letters.redrive({ via });

      await expect.poll(() => received).toEqual([`good from ${orders.name}`, `bad from ${orders.name}`]);
      expect((await letters.groups()).groups).toEqual([]);
      expect(log.problems()).not.toContain('registered');
    },
  );

  test.each(['handler', 'retry-topic'] as const)(
    'keeps the position of a message through the retry topic, and through a redrive via %s',
    async (via) => {
      const transport = await connect();
      const positions: string[] = [];
      const bill = defineHandler({
        ...base,
        retryTopic: true,
        handle: ({ position }) => [retryAfter(1), poison('bad')][positions.push(position) - 1] ?? success(),
      });
      const runtime = closedAfterTest(await Runtime.start({ transport, handlers: [bill], logger }));
      const letters = new DeadLetters({ transport, handlers: [bill] });

      await runtime.publisher(orders).publish('order');
      await expect.poll(async () => (await letters.groups()).groups).toHaveLength(1);
      await letters.redrive({ via });

      await expect.poll(() => positions).toEqual([positions[0], positions[0], positions[0]]);
    },
  );

  test('does not cut off the handler of a classic topic with the same name', async () => {
    const source = topic<string>('orders');
    const received: string[] = [];
    const bill = defineHandler({ ...base, source, handle: ({ payload }) => (received.push(payload), success()) });
    const runtime = closedAfterTest(await Runtime.start({ transport: await connect(), handlers: [bill], logger }));

    await Promise.allSettled([runtime.publisher(orders).publish('scalable')]);
    await runtime.publisher(source).publish('classic');

    await expect.poll(() => received).toEqual(['classic']);
  });

  test.each([
    { scalable: true, target: classic, text: 'audit is not named "topic://", but the transaction is scalable' },
    { scalable: false, target: orders, text: 'orders is scalable, but the transaction is not' },
  ])(
    'cannot be used in a classic transaction, nor a classic topic in a scalable one (scalable: $scalable)',
    async ({ scalable, target, text }) => {
      const runtime = closedAfterTest(await Runtime.start({ transport: await connect(), handlers: [], logger }));

      await expect(runtime.transaction((tx) => tx.publisher(target).publish('x'), { scalable })).rejects.toThrow(text);
    },
  );
});

test("the test kit's published() and deadLetters() return the output and the dead letters of a handler on a scalable topic", async () => {
  const handler = defineHandler({
    ...base,
    handle: ({ payload }) => (payload === 'bad' ? poison('bad') : success(invoices.message(payload))),
  });
  const kit = closedAfterTest(await testRuntime({ handlers: [handler] }));

  for (const order of ['good', 'bad']) await kit.publish(orders, order);
  await kit.settled();

  expect(kit.published(invoices)).toMatchObject([{ payload: 'good' }]);
  expect(kit.deadLetters(orders)).toMatchObject([{ reason: 'bad' }]);
});

test.each<[string, HandlerOptions, string]>([
  ['a classic output', { transactional: true, publishes: [classic] }, 'with persistent://public/default/audit'],
  [
    'the default retry topic',
    { transactional: true, retryTopic: true },
    'with persistent://public/default/orders-billing-RETRY',
  ],
  ['a scalable dead letter topic', { deadLetterTopic: invoices.name }, 'a dead letter topic must be a classic topic'],
  [
    'a replicated subscription',
    { consumer: { replicateSubscriptionState: true } },
    '"replicateSubscriptionState" is not supported',
  ],
])('a handler on a scalable topic fails at start with %s', async (_, options, text) => {
  await expect(
    Runtime.start({ transport: embedded(), handlers: [defineHandler({ ...options, ...base })], logger }),
  ).rejects.toThrow(text);
});

test.each([
  [{ pattern: /topic:\/\/public\/default\/.*/ }, 'cannot match scalable topics'],
  ['topic://orders', 'name a scalable topic as "topic://tenant/namespace/topic"'],
  ['topic://public/default/orders-partition-0', 'without a partition or segment'],
])('startup rejects %o as an invalid way to subscribe to scalable topics', async (source, text) => {
  await expect(
    Runtime.start({ transport: embedded(), handlers: [defineHandler({ ...base, source })], logger }),
  ).rejects.toThrow(text);
});

test('the official client fails at start for a scalable source or output', async () => {
  for (const handler of [defineHandler(base), defineHandler({ ...base, source: classic, publishes: [invoices] })]) {
    const transport = pulsar({ serviceUrl: 'pulsar://127.0.0.1:1' });
    await expect(Runtime.start({ transport, handlers: [handler], logger })).rejects.toThrow('use wire()');
  }
});

test('topic() rejects the producer options that scalable topics lack', () => {
  expect(() => topic(orders.name, { producer: { keyHash: 'java' } })).toThrow('remove "keyHash"');
  expect(() => topic(orders.name, { producer: { accessMode: 'exclusive' } })).toThrow('remove "accessMode"');
});

test('provision prints the commands for a scalable topic', async () => {
  const lines = await provisionCommands({ handlers: [defineHandler(base)] }, { partitions: 4, role: 'billing' });

  expect(lines.filter((line) => line.includes('scalable'))).toEqual([
    'pulsar-admin topics get-partitioned-topic-metadata persistent://public/default/orders >/dev/null 2>&1 || ' +
      'pulsar-admin scalable-topics create --segments 4 public/default/orders',
    `curl --fail --location -X PUT "$PULSAR_ADMIN_URL"'/admin/v2/scalable/public/default/orders/subscriptions/billing?type=QUEUE'`,
    'pulsar-admin scalable-topics grant-permission --role billing --actions consume public/default/orders',
  ]);
});
