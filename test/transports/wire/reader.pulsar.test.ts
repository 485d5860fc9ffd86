// Wire readers on a real broker: where they start and resume, and that they leave no subscription behind.
import { describe, expect } from 'vitest';
import type { MessageId } from '../../../src/core/message/message-id.js';
import { WireClient, type WireReader, type WireReaderOptions } from '../../../src/wire.js';
import { eventually, names, textOf } from '../../support/received.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { SocketClock } from '../../support/fakes/wire-server.js';

async function readerOf({ serviceUrl }: SharedPulsar, options: WireReaderOptions): Promise<WireReader> {
  const client = closedAfterTest(new WireClient({ serviceUrl }));
  return client.reader(options);
}

/** Publishes in batches of `batchSize`; gives the receipts. */
async function produce(
  { serviceUrl }: SharedPulsar,
  topic: string,
  list: readonly string[],
  batchSize = 1,
): Promise<readonly MessageId[]> {
  const client = closedAfterTest(new WireClient({ serviceUrl }));
  const batching = batchSize > 1 && ({ maxMessages: batchSize } as const);
  const publisher = await client.publisher(topic, { batching });
  const receipts = list.map((text) =>
    publisher.publish({ payload: Buffer.from(text), properties: {} }, publisher.nextSequenceId()),
  );
  return Promise.all(receipts);
}

/** Everything that there is to read now. */
async function rest(reader: WireReader): Promise<readonly string[]> {
  const read: string[] = [];
  while (await reader.hasMessageAvailable()) {
    const message = await reader.read(AbortSignal.timeout(30_000));
    if (message === undefined) break;
    read.push(textOf(message));
  }
  return read;
}

describe('a reader starts', () => {
  test.for([
    ['follow each other', 1],
    ['alternate with those of another producer', 2],
  ] as const)('at the last message if its chunks %s', async ([, producerCount], { pulsar }) => {
    const topic = pulsar.newTopic();
    await produce(pulsar, topic, names(4));
    const publishers = await Promise.all(
      names(producerCount).map(() =>
        closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl })).publisher(topic, {
          ...{ batching: false, chunking: true, maxChunkBytes: 1_024 },
        }),
      ),
    );
    const texts = ['a', 'b'].map((letter) => letter.repeat(300_000));
    const ids = await Promise.all(
      publishers.map((publisher, at) => publisher.publish({ payload: Buffer.from(texts[at]!), properties: {} })),
    );
    const last = texts[ids.indexOf(ids.toSorted((a, b) => a.entryId - b.entryId).at(-1)!)];

    const reader = await readerOf(pulsar, { topic, start: 'latest', startInclusive: true });

    expect((await rest(reader)).map((text) => text === last)).toEqual([true]);
  });

  test('at the first message, after the last message, or at the last message', async ({ pulsar }) => {
    const topic = pulsar.newTopic();
    await produce(pulsar, topic, names(4), 3);
    const [earliest, latest, last] = await Promise.all([
      readerOf(pulsar, { topic, start: 'earliest' }),
      readerOf(pulsar, { topic, start: 'latest' }),
      readerOf(pulsar, { topic, start: 'latest', startInclusive: true }),
    ]);

    expect(await rest(earliest)).toEqual(names(4));
    expect(await latest.hasMessageAvailable()).toBe(false);
    expect(await rest(last)).toEqual(['message 3']);

    await produce(pulsar, topic, ['later']);
    expect(await rest(latest)).toEqual(['later']);
  });

  test('at the first message published at or after a given time', async ({ pulsar }) => {
    const topic = pulsar.newTopic();
    await produce(pulsar, topic, names(3));
    const between = new Date(Date.now() + 50);
    await eventually(
      () => Promise.resolve(Date.now()),
      (now) => now > between.getTime(),
    );
    await produce(pulsar, topic, ['later']);

    expect(await rest(await readerOf(pulsar, { topic, start: between }))).toEqual(['later']);
  });

  test('with nothing to read when its start time is after the last message, and then reads new messages', async ({
    pulsar,
  }) => {
    const topic = pulsar.newTopic();
    await produce(pulsar, topic, names(4), 3);
    const reader = await readerOf(pulsar, { topic, start: new Date(Date.now() + 1) });
    expect(await rest(reader)).toEqual([]);

    await produce(pulsar, topic, ['later']);

    expect(await rest(reader)).toEqual(['later']);
  });
});

test('a reader continues after the last message it returned when its topic is unloaded', async ({ pulsar }) => {
  const topic = pulsar.newTopic();
  // A reader retains nothing, and the broker trims the ledger that an unload closes.
  await pulsar.admin.createSubscription(topic, 'keep');
  await produce(pulsar, topic, names(20), 4);
  const reader = await readerOf(pulsar, { topic, start: 'earliest' });
  const read: string[] = [];
  while (read.length < 6) read.push(textOf((await reader.read(AbortSignal.timeout(30_000)))!));

  await pulsar.admin.unload(topic);

  while (read.length < 20) read.push(textOf((await reader.read(AbortSignal.timeout(30_000)))!));
  expect(read).toEqual(names(20));
});

test('a reader seeks to a message, to earliest, to latest and to a time', async ({ pulsar }) => {
  const topic = pulsar.newTopic();
  const sent = await produce(pulsar, topic, names(5));
  const reader = await readerOf(pulsar, { topic, start: 'earliest' });
  expect(await rest(reader)).toEqual(names(5));

  await reader.seek(sent[3]!);
  expect(await rest(reader)).toEqual(['message 3', 'message 4']);
  await reader.seek('earliest');
  expect(await rest(reader)).toEqual(names(5));
  await reader.seek('latest');
  expect(await rest(reader)).toEqual([]);
  await reader.seek(new Date(Date.now() - 3_600_000));
  expect(await rest(reader)).toEqual(names(5));
});

test('a reader of a partitioned topic reads all partitions and leaves no subscription', async ({ pulsar }) => {
  const topic = pulsar.newTopic();
  await pulsar.admin.createPartitionedTopic(topic, 3);
  await produce(pulsar, topic, names(12));
  const reader = await readerOf(pulsar, { topic, start: 'earliest', readerName: 'auditor', properties: { team: 'a' } });
  const subscriptions = async () => (await pulsar.admin.stats(`${topic}-partition-0`)).subscriptions;

  const [found] = Object.values(await subscriptions());
  expect(found?.consumers).toMatchObject([{ consumerName: 'auditor', metadata: { team: 'a' } }]);
  expect((await rest(reader)).toSorted()).toEqual(names(12).toSorted());
  await reader.close();

  expect(await eventually(subscriptions, (now) => Object.keys(now).length === 0)).toEqual({});
});

test('a reader at latest receives no history, and shows no backlog for the messages it has read', async ({
  pulsar,
}) => {
  const topic = pulsar.newTopic();
  await produce(pulsar, topic, names(20));
  const reader = await readerOf(pulsar, { topic, start: 'latest' });
  await produce(pulsar, topic, names(6), 3);

  expect(await rest(reader)).toEqual(names(6));
  await expect
    .poll(async () => Object.values((await pulsar.admin.stats(topic)).subscriptions))
    .toMatchObject([{ msgOutCounter: 6, msgBacklog: 0 }]);
});

test('a compacted reader returns the latest value of each key, without the deleted keys', async ({ pulsar }) => {
  const topic = pulsar.newTopic();
  const client = closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl }));
  const publisher = await client.publisher(topic, { batching: false });
  for (const [key, text] of [['a', 'old'], ['b', 'kept'], ['a', 'new'], ['c', 'deleted'], ['c']]) {
    await publisher.publish({ key, payload: text === undefined ? null : Buffer.from(text), properties: {} });
  }
  const compaction = `/${topic.replace('://', '/')}/compaction`;
  await pulsar.admin.call('PUT', compaction);
  await expect.poll(() => pulsar.admin.call('GET', compaction)).toMatchObject({ status: 'SUCCESS' });
  await pulsar.admin.unload(topic);
  await pulsar.admin.trim(topic);

  for (const start of ['earliest', new Date(1)] as const) {
    expect(await rest(await client.reader({ topic, start, readCompacted: true }))).toEqual(['kept', 'new']);
  }
  expect(await rest(await client.reader({ topic, start: 'latest', readCompacted: true }))).toEqual([]);
});

test('readers that subscribe during an unload receive the next message', async ({ pulsar }) => {
  const topic = pulsar.newTopic();
  await pulsar.admin.createTopic(topic);
  await pulsar.admin.createSubscription(topic, 'keeper');
  const client = closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl }));
  const readers: WireReader[] = [];
  const openSome = async () => {
    for (let count = 0; count < 3; count++) readers.push(await client.reader({ topic, start: 'earliest' }));
  };
  for (let round = 0; round < 10; round++) {
    await Promise.all([openSome(), openSome(), openSome(), pulsar.admin.unload(topic)]);
  }
  await produce(pulsar, topic, ['next']);

  const messages = await Promise.all(readers.map((reader) => reader.read(AbortSignal.timeout(120_000))));

  expect(messages.map((message) => message && textOf(message))).toEqual(readers.map(() => 'next'));
});

test.for(['persistent', 'non-persistent'])(
  'a healthy reader of a %s topic stays connected through its probe',
  async (domain, { pulsar }) => {
    const clock = new SocketClock();
    const topic = pulsar.newTopic().replace('persistent', domain);
    // The publisher loads the topic, so that the reader needs no retry on its stopped clock.
    await closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl })).publisher(topic);
    const client = closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl, clock }));
    const reader = await client.reader({ topic, start: 'latest' });
    await clock.advanceBy(2_000);
    await produce(pulsar, topic, ['next']);

    expect(await reader.read(AbortSignal.timeout(60_000))).toMatchObject({ connection: 1 });
  },
);
