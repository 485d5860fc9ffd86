// A transactional handler on a real broker without deduplication commits each outgoing message once.
import { Runtime, consoleLogger, defineHandler, success, topic, type Plugin } from 'pulsework';
import { WireClient, wire } from 'pulsework/wire';
import { expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { testWithBroker } from '../../support/servers/real-pulsar/integration-test.js';
import type { RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import { receive, textOf } from '../../support/received.js';

const test = testWithBroker({ proxies: 1, transactions: true });
const LIMIT = { timeout: 400_000 };
const WAIT = { timeout: 120_000, interval: 200 };
/** On Pulsar 4.0.7, a write that arrives after its transaction has timed out can block the topic. */
const transactional = { timeoutMs: 60_000 };
const logger = consoleLogger({ level: 'silent' });
const message = (text: string) => ({ payload: Buffer.from(text), properties: {} });

/** Reads everything that is committed so far. */
async function committed(broker: RealPulsar, output: string): Promise<string[]> {
  const client = closedAfterTest(new WireClient({ serviceUrl: broker.serviceUrl }));
  await (await client.publisher(output)).publish(message('end'));
  const consumer = await client.subscribe({ topics: [output], subscription: 'reader', initialPosition: 'earliest' });
  const found: string[] = [];
  for (;;) {
    const [next] = await receive(consumer, 1, WAIT.timeout);
    if (next === undefined || textOf(next) === 'end') return found;
    found.push(textOf(next));
  }
}

test(
  'a lost publish receipt aborts the transaction, and the retry commits each outgoing message once',
  LIMIT,
  async ({ broker }) => {
    const proxy = closedAfterTest(await new SharedPulsar(broker).proxy());
    await broker.admin.createSubscription('receipts', 'reader');
    let publishes = 0;
    const countPublishes: Plugin = {
      name: 'count-publishes',
      aroundPublish: (request, next) => {
        if (request.topic.endsWith('receipts')) publishes += 1;
        return next(request);
      },
    };
    const attempts = new Set<number>();
    const handler = defineHandler({
      name: 'h',
      source: topic('orders'),
      subscription: 's',
      transactional,
      handle: ({ attempt }) => {
        attempts.add(attempt);
        return success(topic('receipts').message('first output'), topic('receipts').message('second output'));
      },
    });
    const transport = wire({ serviceUrl: proxy.serviceUrl });
    const runtime = closedAfterTest(
      await Runtime.start({ transport, logger, handlers: [handler], plugins: [countPublishes] }),
    );
    proxy.cutAnswerTo('second output');
    await runtime.publisher(topic('orders')).publish(1);
    await expect.poll(async () => (await broker.admin.stats('orders')).subscriptions['s']?.msgBacklog, WAIT).toBe(0);

    expect(await committed(broker, 'receipts')).toEqual(['"first output"', '"second output"']);
    expect(publishes).toBeGreaterThan(2);
    expect([...attempts]).toEqual([1]);
  },
);

test.for([
  { limit: 'broker', bytes: 6_000_000 },
  { limit: 'topic', bytes: 20_000 },
])(
  'an output above the size limit of the $limit uses no attempt of its group',
  LIMIT,
  async ({ limit, bytes }, { broker }) => {
    const input = topic<number>(`sized-${limit}`);
    const output = topic(`sized-output-${limit}`);
    const numbers = Array.from({ length: 40 }, (_, n) => n);
    const tooLarge = 20;
    await broker.admin.createSubscription(input.name, 's');
    await broker.admin.createSubscription(output.name, 'reader');
    const client = closedAfterTest(new WireClient({ serviceUrl: broker.serviceUrl }));
    if (limit === 'topic') {
      await broker.admin.call('POST', `/persistent/public/default/${output.name}/maxMessageSize`, bytes / 2);
      const probe = await client.publisher(output.name, { batching: false });
      const publishLarge = async (): Promise<void> => {
        const transaction = await client.newTransaction();
        await probe.publish(message('x'.repeat(bytes)), undefined, { transaction }).finally(() => transaction.abort());
      };
      await expect.poll(() => publishLarge().catch(() => 'rejected'), WAIT).toBe('rejected');
    }
    const publisher = await client.publisher(input.name, { batching: false });
    await Promise.all(numbers.map((n) => publisher.publish(message(String(n)))));
    const attempts = new Set<number>();
    const handler = defineHandler({
      name: 'h',
      source: input,
      subscription: 's',
      transactional,
      redelivery: { maxDeliveries: 1 },
      handle: ({ payload, attempt }) => {
        if (payload === tooLarge) return success(output.message('x'.repeat(bytes)));
        attempts.add(attempt);
        return success(output.message(payload, { key: `key-${payload}` }));
      },
    });
    const transport = wire({ serviceUrl: broker.serviceUrl });
    closedAfterTest(await Runtime.start({ transport, logger, handlers: [handler] }));
    await expect.poll(async () => (await broker.admin.stats(input.name)).subscriptions['s']?.msgBacklog, WAIT).toBe(0);

    const results = (await committed(broker, output.name)).map(Number).toSorted((a, b) => a - b);
    expect(results).toEqual(numbers.filter((n) => n !== tooLarge));
    expect([...attempts]).toEqual([1]);
  },
);

test.for([false, true])(
  'a second worker does not republish the output of a batched message whose transaction the first worker committed (topic unload: %s)',
  LIMIT,
  async (unload, { broker }) => {
    const input = `batch-${unload}`;
    const output = `batch-output-${unload}`;
    await broker.admin.createSubscription(output, 'reader');
    const client = closedAfterTest(new WireClient({ serviceUrl: broker.serviceUrl }));
    const start = async (hangsOn?: number): Promise<Runtime> => {
      const handler = defineHandler({
        name: 'h',
        source: topic(input),
        subscription: 's',
        transactional,
        handle: ({ payload }) =>
          payload === hangsOn ? new Promise<never>(() => undefined) : success(topic(output).message(payload)),
      });
      return closedAfterTest(
        await Runtime.start({ transport: wire({ serviceUrl: broker.serviceUrl }), logger, handlers: [handler] }),
      );
    };
    const first = await start(2);
    const publisher = await client.publisher(input);
    await Promise.all(['1', '2'].map((text) => publisher.publish(message(text))));
    const watcher = await client.subscribe({ topics: [output], subscription: 'watch', initialPosition: 'earliest' });
    await receive(watcher, 1, WAIT.timeout);
    await first.close();
    if (unload) await broker.admin.unload(input);
    const second = await start();
    await receive(watcher, 1, WAIT.timeout);
    await second.drain();

    expect(await committed(broker, output)).toEqual(['1', '2']);
  },
);

test(
  'a commit applies to the other inputs after a reload finds one of them in the cursor',
  LIMIT,
  async ({ broker }) => {
    const client = closedAfterTest(new WireClient({ serviceUrl: broker.serviceUrl }));
    const subscribe = () => client.subscribe({ topics: ['reloaded'], subscription: 's', type: 'shared' });
    const consumer = await subscribe();
    const publisher = await client.publisher('reloaded', { batching: false });
    for (const text of ['first', 'second', 'third']) await publisher.publish(message(text));
    const ids = (await receive(consumer, 3, WAIT.timeout)).map(({ id }) => id);
    const transaction = await client.newTransaction(transactional);
    await consumer.acknowledge(ids, { transaction });
    // A broker crash during a commit leaves the same cursor.
    await consumer.acknowledge(ids.slice(1, 2));
    await consumer.close();
    await broker.admin.unload('reloaded');
    await subscribe();
    await transaction.commit();

    // The broker may still deliver an input that it read during the commit, so only the cursor shows the result.
    await expect.poll(async () => (await broker.admin.stats('reloaded')).subscriptions['s']?.msgBacklog, WAIT).toBe(0);
  },
);
