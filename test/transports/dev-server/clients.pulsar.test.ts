// The Java, Python and official Node clients against the development server.
import { createHash, generateKeyPairSync, randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test } from '../../support/pulsar-client/addon-test.js';
import { names, numbered } from '../../support/received.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { CLIENTS } from '../../support/servers/real-pulsar/each-client.js';
import type { PeerReceived } from '../../support/servers/real-pulsar/pulsar-peer.js';

const WAIT_MS = 60_000;
const TYPES = [
  { type: 'exclusive', official: 'Exclusive' },
  { type: 'failover', official: 'Failover' },
  { type: 'shared', official: 'Shared' },
  { type: 'key-shared', official: 'KeyShared' },
] as const;

let dev: DevBroker;
beforeAll(async () => void (dev = await startDevBroker({ activeConsumerFailoverDelayMs: 0 })));
afterAll(() => dev.close());

const newTopic = (): string => dev.broker.fullName(randomUUID());
const values = (messages: readonly PeerReceived[]): string[] => messages.map(({ value }) => String(value));
const expectBacklog = async (topic: string, entries: number): Promise<void> => {
  await expect.poll(() => dev.broker.stats(topic).subscriptions.get('s')?.backlog, { timeout: WAIT_MS }).toBe(entries);
};

describe.each(CLIENTS)('on the development broker, the $client client', ({ test }) => {
  test.for(TYPES)('produces, consumes, nacks and acknowledges on $type', async ({ type }, { peer }) => {
    const topic = newTopic();
    const consumer = await peer.subscribe(dev.serviceUrl, topic, { subscription: 's', type, negativeAckDelayMs: 100 });
    const fields = { key: 'k', properties: { colour: 'grün' }, eventTimeMs: 1_234 };
    await peer.produce(
      dev.serviceUrl,
      topic,
      numbered(3).map((one) => ({ ...one, ...fields })),
    );

    const received = await consumer.receive(3, WAIT_MS);
    expect(received).toMatchObject(names(3).map((name) => ({ value: Buffer.from(name), ...fields })));
    await consumer.acknowledge(received.slice(0, 2));
    await expectBacklog(topic, 1);
    await consumer.negativeAcknowledge(received.slice(2));
    const again = await consumer.receive(1, WAIT_MS);
    expect(values(again)).toEqual(['message 2']);
    await consumer.acknowledge(again);
    await expectBacklog(topic, 0);
  });

  test.for(['none', 'lz4', 'zstd'] as const)(
    'produces, consumes and acknowledges batches on a partitioned topic with compression %s',
    async (compression, { peer }) => {
      const topic = newTopic();
      dev.broker.createPartitionedTopic(topic, 3);
      const messages = numbered(100).map((one) => ({ ...one, key: one.value }));
      await peer.produce(dev.serviceUrl, topic, messages, { batching: 'on', compression });
      const consumer = await peer.subscribe(dev.serviceUrl, topic, { subscription: 's', type: 'shared' });

      const received = await consumer.receive(100, WAIT_MS);
      expect(values(received).sort()).toEqual([...names(100)].sort());
      await consumer.acknowledge(received.slice(1));
      await expectBacklog(topic, 1);
      await consumer.acknowledge(received.slice(0, 1));
      await expectBacklog(topic, 0);
    },
  );

  test.for(['none', 'lz4'] as const)(
    'chunks a message above the size limit with compression %s',
    async (compression, { peer }) => {
      const topic = newTopic();
      const value = createHash('shake128', { outputLength: 5_300_000 }).digest();
      await peer.produce(dev.serviceUrl, topic, [{ value, key: 'k' }], { chunkBytes: value.length, compression });
      const consumer = await peer.subscribe(dev.serviceUrl, topic, { subscription: 's' });

      const received = await consumer.receive(1, WAIT_MS);
      expect(received[0]?.value?.equals(value)).toBe(true);
      await consumer.acknowledge(received);
      await expectBacklog(topic, 0);
    },
  );

  test('reads a topic to its end and leaves no subscription', async ({ peer }) => {
    const topic = newTopic();
    expect(await peer.readAll(dev.serviceUrl, topic)).toEqual([]);
    await peer.produce(dev.serviceUrl, topic, numbered(10), { batching: 'on', batchSize: 4 });

    expect(values(await peer.readAll(dev.serviceUrl, topic))).toEqual(names(10));
    await expect.poll(() => dev.broker.stats(topic).subscriptions.size, { timeout: WAIT_MS }).toBe(0);
  });

  test('sends a delayed message, which the development broker holds back while it delivers an undelayed one', async ({
    peer,
  }) => {
    const topic = newTopic();
    await peer.produce(dev.serviceUrl, topic, [{ value: 'later', deliverAfterMs: 3_600_000 }, { value: 'now' }], {
      batching: 'on',
    });
    const consumer = await peer.subscribe(dev.serviceUrl, topic, { subscription: 's', type: 'shared' });

    expect(values(await consumer.receive(1, WAIT_MS))).toEqual(['now']);
    expect(dev.broker.stats(topic).subscriptions.get('s')?.delayed).toBe(1);
  });

  test('dead-letters a message', async ({ peer }) => {
    const topic = newTopic();
    const letters = newTopic();
    await peer.produce(dev.serviceUrl, topic, [{ value: 'bad' }]);
    const consumer = await peer.subscribe(dev.serviceUrl, topic, {
      subscription: 's',
      type: 'shared',
      negativeAckDelayMs: 100,
      deadLetter: { maxRedeliverCount: 1, topic: letters },
    });
    for (let i = 0; i < 2; i++) await consumer.negativeAcknowledge(await consumer.receive(1, WAIT_MS));

    await expectBacklog(topic, 0);
    expect(values(await peer.readAll(dev.serviceUrl, letters))).toContain('bad');
  });
});

test('the Java client registers and fetches schemas', async ({ java }) => {
  const topic = newTopic();
  await java.produce(dev.serviceUrl, topic, [{ value: '{"id":"a","amount":1}' }], { schema: 'json' });

  expect(await java.readValues(dev.serviceUrl, topic, 'json')).toMatchObject([{ value: { id: 'a', amount: 1 } }]);
  await expect(java.produce(dev.serviceUrl, topic, [{ value: 'a' }], { schema: 'string' })).rejects.toThrow(
    /incompatible/i,
  );
});

test('the Java client commits and aborts transactions', async ({ java }) => {
  const topic = newTopic();
  await java.produceInTransaction(dev.serviceUrl, topic, [{ value: 'aborted' }], false);
  await java.produceInTransaction(dev.serviceUrl, topic, [{ value: 'committed' }], true);
  const consumer = await java.subscribe(dev.serviceUrl, topic, { subscription: 's' });

  expect(values(await consumer.receive(1, WAIT_MS))).toEqual(['committed']);
});

test('the Java client decrypts its encrypted batches', async ({ java }) => {
  const topic = newTopic();
  const keys = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const url = (pem: string | Buffer): string =>
    `data:application/x-pem-file;base64,${Buffer.from(pem).toString('base64')}`;
  const publicKey = url(keys.publicKey.export({ type: 'spki', format: 'pem' }));
  const privateKey = url(keys.privateKey.export({ type: 'pkcs1', format: 'pem' }));
  await java.produce(dev.serviceUrl, topic, numbered(3), { batching: 'on', publicKey });
  const consumer = await java.subscribe(dev.serviceUrl, topic, { subscription: 's', privateKey });

  expect(values(await consumer.receive(3, WAIT_MS))).toEqual(names(3));
});

test.for(TYPES)(
  'the official Node client produces, consumes, nacks and acknowledges on $type',
  async ({ official }, { module }) => {
    const topic = newTopic();
    const client = closedAfterTest(new module.Client({ serviceUrl: dev.serviceUrl }));
    const consumer = closedAfterTest(
      await client.subscribe({ topic, subscription: 's', subscriptionType: official, nAckRedeliverTimeoutMs: 100 }),
    );
    const producer = closedAfterTest(await client.createProducer({ topic }));
    for (const name of names(2)) await producer.send({ data: Buffer.from(name), partitionKey: 'k' });

    const first = await consumer.receive(WAIT_MS);
    const second = await consumer.receive(WAIT_MS);
    await consumer.acknowledge(first);
    await expectBacklog(topic, 1);
    consumer.negativeAcknowledge(second);
    const again = await consumer.receive(WAIT_MS);
    expect([first, second, again].map((one) => String(one.getData()))).toEqual([...names(2), 'message 1']);
    await consumer.acknowledge(again);
    await expectBacklog(topic, 0);
  },
);
