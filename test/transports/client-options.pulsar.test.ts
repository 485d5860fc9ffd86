// Each producer and consumer option, observed on a real broker through both clients.
import {
  Runtime,
  defineHandler,
  poison,
  success,
  textCodec,
  topic,
  type HandlerOptions,
  type ProducerOptions,
  type Transport,
} from 'pulsework';
import { pulsar as official } from 'pulsework/pulsar';
import { wire, wireFromEnv } from 'pulsework/wire';
import { describe, expect, onTestFinished } from 'vitest';
import { murmur3 } from '../../src/core/message/key-hash.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { test as base } from '../support/pulsar-client/addon-test.js';
import { SILENT, numbers, specOf } from '../support/pulsar-client/message-kit.js';
import { PATIENCE_MS, receive } from '../support/received.js';

interface Client {
  readonly connect: (serviceUrl?: string) => Transport;
}
const onWire = base.extend<Client>({
  connect: ({ pulsar }, use) => use((serviceUrl = pulsar.serviceUrl) => wire({ serviceUrl })),
});
const onAddon = base.extend<Client>({
  connect: ({ pulsar, module }, use) => use((serviceUrl = pulsar.serviceUrl) => official({ module, serviceUrl })),
});
const PATIENT = { timeout: PATIENCE_MS };
const pathOf = (name: string): string => `/${name.replace('://', '/')}`;

async function publisher(transport: Transport, name: string, producer?: ProducerOptions) {
  const runtime = await Runtime.start({ transport, handlers: [], logger: SILENT });
  onTestFinished(async () => {
    await runtime.drain();
  });
  return runtime.publisher(topic(name, { codec: textCodec, producer }));
}

/** Returns the payloads that the handler has seen. */
async function worker(transport: Transport, name: string, options: HandlerOptions = {}, fails = false) {
  const seen = new Set<string>();
  const handler = defineHandler({
    ...options,
    name: 'worker',
    source: topic(name, { codec: textCodec }),
    subscription: 's',
    handle: ({ payload }) => {
      seen.add(payload);
      return fails ? poison('rejected') : success();
    },
  });
  const runtime = await Runtime.start({ transport, handlers: [handler], logger: SILENT });
  onTestFinished(async () => {
    await runtime.drain();
  });
  return seen;
}

describe.each([
  { client: 'wire', test: onWire },
  { client: 'pulsar-client', test: onAddon },
])('producer and consumer options with the $client transport', ({ test }) => {
  test('a producer sends one entry per message unless batching is set', async ({ pulsar, connect }) => {
    const entries = async (producer?: ProducerOptions): Promise<number> => {
      const jobs = await publisher(connect(), pulsar.newTopic(), producer);
      const ids = await Promise.all(numbers(20).map((text) => jobs.publish(text)));
      return new Set(ids.map(({ ledgerId, entryId }) => `${ledgerId}:${entryId}`)).size;
    };

    expect(await entries()).toBe(20);
    expect(await entries({ batching: { maxMessages: 10, maxDelayMs: 60_000 } })).toBe(2);
  });

  test.for(['lz4', 'zlib', 'zstd', 'snappy'] as const)(
    'a producer compresses with %s',
    async (compression, { pulsar, connect }) => {
      const name = pulsar.newTopic();
      const seen = await worker(connect(), name);
      await (await publisher(connect(), name, { compression })).publish('x'.repeat(100_000));

      await expect.poll(() => seen.has('x'.repeat(100_000)), PATIENT).toBe(true);
      const stats = (await pulsar.admin.call('GET', `${pathOf(name)}/stats`)) as { bytesInCounter: number };
      expect(stats.bytesInCounter).toBeLessThan(30_000);
    },
  );

  test('a large message and its dead letter are chunked', async ({ pulsar, connect }) => {
    const name = pulsar.newTopic();
    const large = 'x'.repeat(5_500_000);
    await worker(connect(), name, {}, true);
    const letters = await closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl })).subscribe(specOf(`${name}-s-DLQ`));
    await (await publisher(connect(), name, { chunking: true })).publish(large);

    const [letter] = await receive(letters, 1);
    expect(Buffer.from(large).equals(letter?.payload ?? Buffer.of())).toBe(true);
  });

  test('an exclusive producer is registered under its producerName, and a second exclusive producer is fenced', async ({
    pulsar,
    connect,
  }) => {
    const name = pulsar.newTopic();
    await (await publisher(connect(), name, { producerName: 'leader', accessMode: 'exclusive' })).publish('a');
    const second = await publisher(connect(), name, { accessMode: 'exclusive' });

    await expect(second.publish('b')).rejects.toThrow(/fenced/i);
    expect(await pulsar.admin.stats(name)).toMatchObject({
      publishers: [{ producerName: 'leader', accessMode: 'Exclusive' }],
    });
  });

  test('a send fails after sendTimeoutMs', async ({ pulsar, proxy, connect }) => {
    const transport = connect(proxy.serviceUrl);
    onTestFinished(() => transport.destroy?.());
    const producer = await transport.publisher(pulsar.newTopic(), { sendTimeoutMs: 200 });
    proxy.delay(10_000);

    const sending = producer.publish({ payload: Buffer.of(1), properties: {} }, 0);
    await expect(sending).rejects.toMatchObject({ code: 'CALL_TIMED_OUT' });
    proxy.heal();
  });

  test.for([
    { replicationClusters: ['east'], stored: 'east' },
    { replicationClusters: [], stored: '__local__' },
  ])(
    'replicationClusters is stored on the entry as $stored',
    async ({ replicationClusters, stored }, { pulsar, connect }) => {
      const name = pulsar.newTopic();
      await pulsar.admin.createSubscription(name, 's');
      const { ledgerId, entryId } = await (await publisher(connect(), name, { replicationClusters })).publish('a');

      const entry = await fetch(
        `${pulsar.address.adminUrl}/admin/v2${pathOf(name)}/ledger/${ledgerId}/entry/${entryId}`,
      );
      expect([await entry.text(), entry.headers.get('x-pulsar-replicated-to')]).toEqual(['a', stored]);
    },
  );

  test('keyHash "boost" sends each key to the same partition as a default pulsar-client producer', async ({
    pulsar,
    module,
    connect,
  }) => {
    const name = pulsar.newTopic();
    await pulsar.admin.createPartitionedTopic(name, 3);
    const keys = numbers(100).map((text, index) => text + 'kü語-order'.repeat(4).slice(0, index % 30));
    const client = closedAfterTest(new module.Client({ serviceUrl: pulsar.serviceUrl }));
    const plain = await client.createProducer({ topic: name });
    const theirs = await Promise.all(keys.map((partitionKey) => plain.send({ data: Buffer.of(1), partitionKey })));
    await plain.close();
    const migrated = await publisher(connect(), name, { keyHash: 'boost' });
    const ours = await Promise.all(keys.map((key) => migrated.publish('a', { key })));

    expect(ours.map(({ partition }) => partition)).toEqual(theirs.map((id) => Number(id.toString().split(',')[2])));
  });

  test('consumerName and replicateSubscriptionState reach the broker', async ({ pulsar, connect }) => {
    const name = pulsar.newTopic();
    await worker(connect(), name, { consumer: { consumerName: 'pod-1', replicateSubscriptionState: true } });

    expect(await pulsar.admin.stats(name)).toMatchObject({
      subscriptions: { s: { isReplicated: true, consumers: [{ consumerName: 'pod-1' }] } },
    });
  });

  test('sticky ranges decide which worker gets a key', async ({ pulsar, connect }) => {
    const name = pulsar.newTopic();
    const owner = (start: number, end: number) =>
      worker(connect(), name, { type: 'key-shared', ordering: 'none', consumer: { stickyRanges: [{ start, end }] } });
    const low = await owner(0, 9_999);
    const high = await owner(10_000, 65_535);
    const jobs = await publisher(connect(), name);
    await Promise.all(numbers(50).map((key) => jobs.publish(key, { key })));

    await expect.poll(() => low.size + high.size, PATIENT).toBe(50);
    expect(low).toEqual(new Set(numbers(50).filter((key) => murmur3(key) % 65_536 < 10_000)));
  });

  test('a handler with readCompacted receives only the latest value of a key on a compacted topic', async ({
    pulsar,
    connect,
  }) => {
    const name = pulsar.newTopic();
    await pulsar.admin.createSubscription(name, 's');
    const prices = await publisher(connect(), name);
    for (const text of ['old', 'new']) await prices.publish(text, { key: 'k' });
    await pulsar.admin.call('PUT', `${pathOf(name)}/compaction`);
    await expect
      .poll(() => pulsar.admin.call('GET', `${pathOf(name)}/compaction`), PATIENT)
      .toMatchObject({ status: 'SUCCESS' });

    const seen = await worker(connect(), name, { type: 'exclusive', consumer: { readCompacted: true } });
    await expect.poll(() => [...seen], PATIENT).toEqual(['new']);
  });
});

describe('options that only the built-in wire client supports', () => {
  const test = onWire;

  test('on Failover, priorityLevel outranks the consumer name in choosing the active consumer, and subscriptionProperties reach the broker', async ({
    pulsar,
    connect,
  }) => {
    const name = pulsar.newTopic();
    await pulsar.admin.createPartitionedTopic(name, 1);
    const subscriptionProperties = { team: 'billing' };
    await worker(connect(), name, {
      type: 'failover',
      consumer: { consumerName: 'a', priorityLevel: 1, subscriptionProperties },
    });
    await worker(connect(), name, { type: 'failover', consumer: { consumerName: 'b' } });

    await expect
      .poll(() => pulsar.admin.stats(`${name}-partition-0`), PATIENT)
      .toMatchObject({ subscriptions: { s: { activeConsumerName: 'b', subscriptionProperties } } });
  });

  test('handlers, publishers and pattern subscriptions connect through an HTTP service URL', async ({ pulsar }) => {
    const connect = (): Transport => wireFromEnv({}, { PULSAR_URL: pulsar.address.adminUrl });
    const name = await pulsar.admin.newTopicWithPolicy('deduplication', false);
    await pulsar.admin.createPartitionedTopic(name, 2);
    const pattern = new RegExp(`${name}.*`);
    const matching = await closedAfterTest(connect()).subscribe(
      specOf(name, { topics: [], pattern, subscription: 'p' }),
    );
    const seen = await worker(connect(), name);
    await (await publisher(connect(), name)).publish('a');

    await expect.poll(() => [...seen], PATIENT).toEqual(['a']);
    expect(await receive(matching, 1)).toHaveLength(1);
    expect(await pulsar.admin.call('GET', pathOf(name).replace(/\/topic$/, ''))).not.toContainEqual(
      expect.stringContaining('lookup'),
    );
  });
});
