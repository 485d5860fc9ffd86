// Readers, schemas, topic lists and restarts on the development server.
import { expect, test } from 'vitest';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import type { ReceivedMessage } from '../../../src/index.js';
import { wire, type WireReader } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { message, numbers, publishAll, specOf, take } from '../../support/pulsar-client/message-kit.js';
import { texts } from '../../support/received.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { RawConnection } from '../../support/servers/real-pulsar/raw-connection.js';

const TOPIC = 'persistent://public/default/orders';
const BATCHES_OF_THREE = { batching: { maxMessages: 3, maxDelayMs: 1_000 } };
const SIX = numbers(6).map((text) => message(text));

async function start() {
  const dev = closedAfterTest(await startDevBroker());
  return { ...dev, transport: closedAfterTest(wire({ serviceUrl: dev.serviceUrl })) };
}

async function rest(reader: WireReader): Promise<ReceivedMessage[]> {
  const messages: ReceivedMessage[] = [];
  while (await reader.hasMessageAvailable()) messages.push((await reader.read(new AbortController().signal))!);
  return messages;
}

test('a reader starts at earliest, latest, a message id or a time, and can seek to a message id', async () => {
  const { transport, broker } = await start();
  const { client } = transport;
  await publishAll(await client.publisher(TOPIC, BATCHES_OF_THREE), SIX);
  const reader = await client.reader({ topic: TOPIC, start: 'earliest' });
  const all = await rest(reader);
  const { id, publishTimeMs } = all[4]!;
  const starts = ['latest', id, new Date(1), new Date(publishTimeMs + 3_600_000)] as const;
  const read = await Promise.all(starts.map(async (at) => rest(await client.reader({ topic: TOPIC, start: at }))));
  await reader.seek(id);

  expect(texts(all)).toEqual(numbers(6));
  expect(read.map(texts)).toEqual([[], ['5'], numbers(6), []]);
  expect(texts(await rest(reader))).toEqual(['4', '5']);
  await transport.close();
  await expect.poll(() => broker.stats(TOPIC).subscriptions.size, { timeout: 60_000 }).toBe(0);
});

test.each(['none', 'zlib'] as const)(
  'messages with compression %s, their acks and their schema survive a restart',
  async (compression) => {
    const before = await start();
    const subscription = await before.transport.subscribe(specOf(TOPIC));
    await publishAll(
      await before.transport.client.publisher(TOPIC, { ...BATCHES_OF_THREE, compression, schema: { type: 'string' } }),
      SIX,
    );
    const done = await take(subscription, 4);
    await subscription.acknowledge(done.map(({ id }) => id));
    await before.transport.close();

    const { serviceUrl } = closedAfterTest(await before.restart());
    const transport = closedAfterTest(wire({ serviceUrl }));
    const left = await take(await transport.subscribe(specOf(TOPIC)), 2);

    expect(texts(left)).toEqual(['4', '5']);
    expect(left[0]?.schemaVersion).toMatch(done[0]!.schemaVersion!);
    expect(await transport.schemaOf(TOPIC, left[0]?.schemaVersion)).toMatchObject({ type: 'string' });
  },
);

test('a dead letter holds the published payload, even if the application has overwritten it', async () => {
  const { client } = (await start()).transport;
  const letters = await client.subscribe({ topics: [`${TOPIC}-s-DLQ`], subscription: 's' });
  const redelivery = { negativeAckRedeliveryDelayMs: 0, deadLetterPolicy: { maxRedeliverCount: 1 } };
  const consumer = await client.subscribe({ topics: [TOPIC], subscription: 's', ...redelivery });
  await publishAll(await client.publisher(TOPIC), [message('hello')]);

  for (let delivery = 1; delivery <= 2; delivery++) {
    const [received] = await take(consumer, 1);
    received!.payload!.fill(0);
    consumer.negativeAcknowledge(received!);
  }

  expect(texts(await take(letters, 1))).toEqual(['hello']);
});

test('startup deletes the reader subscriptions that a crash left behind', async () => {
  const before = await start();
  for (const name of ['s', 'pulsework-non-durable-reader']) before.broker.createSubscription(TOPIC, name);

  const { broker } = closedAfterTest(await before.restart());

  expect([...broker.stats(TOPIC).subscriptions.keys()]).toEqual(['s']);
});

test('topics are listed by namespace, and a watcher sees matching new topics', async () => {
  const { broker, serviceUrl, transport } = await start();
  const connection = closedAfterTest(await RawConnection.open(serviceUrl));
  const namespace = 'public/default';
  await connection.ask('WATCH_TOPIC_LIST', { requestId: 1, watcherId: 1, namespace, topicsPattern: `${TOPIC}?` });
  for (const name of ['other', 'a/b/orders']) broker.partitionsOf(name);
  broker.createPartitionedTopic(TOPIC, 2);

  expect((await connection.next('WATCH_TOPIC_UPDATE')).newTopics).toEqual(broker.partitionsOf(TOPIC));
  expect(await transport.listTopics('a/b')).toEqual(['persistent://a/b/orders']);
});

test('a schema can be registered without a producer, unless it is incompatible', async () => {
  const { serviceUrl, transport } = await start();
  const connection = closedAfterTest(await RawConnection.open(serviceUrl));
  const register = (type: number) =>
    connection.ask('GET_OR_CREATE_SCHEMA', {
      requestId: type,
      topic: TOPIC,
      schema: { name: '', type, schemaData: Buffer.alloc(0) },
    });
  expect(await transport.schemaOf(TOPIC)).toBeUndefined();

  await register(1);

  expect((await register(9)).body).toMatchObject({ errorCode: 18 });
  expect(await transport.schemaOf(TOPIC)).toMatchObject({ type: 'string' });
});

test('serveBroker() fails with EADDRINUSE when its port is in use', async () => {
  const { broker, serviceUrl } = await start();

  await expect(serveBroker(broker, { port: Number(new URL(serviceUrl).port) })).rejects.toMatchObject({
    code: 'EADDRINUSE',
  });
});

test('a waiting exclusive producer continues after the sequence ids of an owner with the same name', async () => {
  const { broker, serviceUrl } = closedAfterTest(await startDevBroker({ deduplication: true }));
  const options = { producerName: 'n', accessMode: 'wait-for-exclusive' } as const;
  const owner = broker.producer({ topic: TOPIC, ...options });
  const standby = closedAfterTest(wire({ serviceUrl })).client.publisher(TOPIC, options);
  await expect.poll(() => broker.stats(TOPIC).waitingProducers, { timeout: 60_000 }).toBe(1);

  await owner.publish({ payload: null, properties: {} }, 4);
  owner.close();

  expect((await standby).nextSequenceId()).toBe(5);
});

test('a schema version that is not hexadecimal names no schema', async () => {
  const { client } = (await start()).transport;
  await client.publisher(TOPIC, { schema: { type: 'string' } });
  const version = Buffer.from((await client.topicSchema(TOPIC))!.version).toString('hex');

  expect(await client.topicSchema(TOPIC, version)).toMatchObject({ type: 'string' });
  expect(await client.topicSchema(TOPIC, 'zz')).toBeUndefined();
  expect(await client.topicSchema(TOPIC, `${version}zz`)).toBeUndefined();
});

test('a compressed batch is split if it exceeds the size limit after decompression', async () => {
  const { serviceUrl } = closedAfterTest(await startDevBroker({ maxMessageBytes: 50_000 }));
  const { client } = closedAfterTest(wire({ serviceUrl }));
  const publisher = await client.publisher(TOPIC, { compression: 'zlib' });
  const large = { payload: Buffer.alloc(15_000), properties: {} };

  const ids = await Promise.all([1, 2, 3, 4].map(() => publisher.publish(large)));

  expect(ids.map(({ batchSize }) => batchSize)).toEqual([2, 2, 2, 2]);
});

test('the development server offers no ordered negative acknowledgement', async () => {
  const { serviceUrl } = await start();
  const { client } = closedAfterTest(wire({ serviceUrl, experimentalOrderedNegativeAck: true }));
  const options = { topics: [TOPIC], subscription: 's', type: 'key-shared' } as const;

  await expect(client.subscribe({ ...options, orderedNegativeAck: 'required' })).rejects.toMatchObject({
    code: 'NOT_SUPPORTED',
  });
  expect((await client.subscribe({ ...options, orderedNegativeAck: 'best-effort' })).topics()).toEqual([TOPIC]);
});
