// Entries from other producers that are very large or cannot be read, handled by a runtime on a real broker.
import { deflateSync } from 'node:zlib';
import { expect, onTestFinished } from 'vitest';
import {
  Runtime,
  bytesCodec,
  defer,
  defineHandler,
  minutes,
  poison,
  retryAfter,
  success,
  topic,
  type HandlerOptions,
  type Outcome,
  type ReceivedMessage,
} from '../../../src/index.js';
import { encodeSend } from '../../../src/pulsar/client/protocol/frames.js';
import type { MessageMetadata } from '../../../src/pulsar/client/protocol/message-metadata.js';
import { wire } from '../../../src/wire.js';
import { openClient } from '../../support/fixtures/fault-clients.js';
import { problemLog } from '../../support/problem-log.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { RawConnection } from '../../support/servers/real-pulsar/raw-connection.js';
import { receive, textOf } from '../../support/received.js';
import { scattered } from '../../support/seeded.js';

const WAIT = { timeout: 60_000, interval: 200 };
const ORDERED = { type: 'key-shared', ordering: 'key' } as const;
const ENCRYPTED = {
  encryptionKeys: [{ key: 'app', value: Buffer.from('wrapped') }],
  encryptionParam: Buffer.from('iv'),
};
type RawEntry = readonly [payload: string | Buffer, metadata?: Partial<MessageMetadata>];
type Options = Pick<HandlerOptions, 'type' | 'ordering' | 'deadLetter' | 'onDeadLetter' | 'retryTopic'>;

/** A new topic with these entries, all of the key `k`. */
async function topicWith(pulsar: SharedPulsar, entries: readonly RawEntry[]): Promise<string> {
  const name = pulsar.newTopic();
  await pulsar.admin.createSubscription(name, 's');
  const raw = await RawConnection.open(pulsar.serviceUrl);
  onTestFinished(() => raw.close());
  await raw.ask('PRODUCER', { topic: name, producerId: 1, requestId: 1 });
  for (const [sequenceId, [payload, more]] of entries.entries()) {
    const properties = [{ key: 'origin', value: 'test' }];
    const metadata = { producerName: 'p', sequenceId, publishTime: Date.now(), partitionKey: 'k', properties, ...more };
    raw.raw(encodeSend({ producerId: 1, sequenceId }, metadata, Buffer.from(payload)));
    await raw.next('SEND_RECEIPT', sequenceId + 1);
  }
  return name;
}

async function work(
  serviceUrl: string,
  name: string,
  options: Options,
  outcome: (run: number) => Outcome = () => success(),
) {
  const seen: string[] = [];
  const { logger, problems } = problemLog();
  const handler = defineHandler({
    ...options,
    name: 'h',
    source: topic(name, { codec: bytesCodec }),
    subscription: 's',
    handle: ({ payload }) => outcome(seen.push(payload.length > 100 ? `${payload.length} bytes` : textOf({ payload }))),
  });
  const runtime = await Runtime.start({ transport: wire({ serviceUrl }), handlers: [handler], logger });
  onTestFinished(async () => {
    await runtime.drain();
  });
  return { runtime, seen, problems };
}

async function untilSettled(pulsar: SharedPulsar, name: string): Promise<void> {
  await expect.poll(async () => (await pulsar.admin.stats(name)).subscriptions['s']?.msgBacklog, WAIT).toBe(0);
}

async function firstOf(pulsar: SharedPulsar, name: string): Promise<ReceivedMessage> {
  const reader = await openClient(pulsar.serviceUrl).subscribe({
    topics: [name],
    subscription: 'r',
    type: 'exclusive',
  });
  const [message] = await receive(reader, 1, WAIT.timeout);
  if (message === undefined) throw new Error(`${name} is empty`);
  return message;
}

const large = Buffer.alloc(6_000_000, 'large');
const LARGE: RawEntry = [deflateSync(large), { compression: 2, uncompressedSize: large.length }];

test('messages above the broker limit after decompression are handled in key order', async ({ pulsar }) => {
  const name = await topicWith(pulsar, [['first'], ...Array<RawEntry>(15).fill(LARGE), ['last']]);
  const { seen } = await work(pulsar.serviceUrl, name, ORDERED);
  await untilSettled(pulsar, name);

  expect(seen).toEqual(['first', ...Array<string>(15).fill('6000000 bytes'), 'last']);
});

test.for([
  ['DLQ', poison('bad')],
  ['RETRY', retryAfter(minutes(60))],
] as const)(
  'a message above the broker limit after decompression reaches the %s topic whole',
  async ([suffix, outcome], { pulsar }) => {
    const name = await topicWith(pulsar, [LARGE]);
    await work(pulsar.serviceUrl, name, { retryTopic: true }, () => outcome);
    await untilSettled(pulsar, name);
    const letter = await firstOf(pulsar, `${name}-s-${suffix}`);

    expect(large.equals(letter.payload!)).toBe(true);
    expect(letter.properties).toMatchObject({ origin: 'test', REAL_TOPIC: name, 'pulsework-attempt': '1' });
  },
);

test('an incompressible chunked message passes through the retry topic to the dead letter topic', async ({
  pulsar,
}) => {
  const random = scattered(1);
  const payload = Buffer.from(new Uint32Array(1_500_000).map(() => random() * 2 ** 32).buffer);
  const name = await topicWith(pulsar, []);
  const publisher = await openClient(pulsar.serviceUrl).publisher(name, { batching: false, chunking: true });
  await publisher.publish({ payload, properties: {} });
  const first = await work(pulsar.serviceUrl, name, { retryTopic: true }, () => defer(15_000));
  await expect.poll(() => first.runtime.health()[0]?.kept, WAIT).toBe(1);
  await first.runtime.drain();
  await work(pulsar.serviceUrl, name, { retryTopic: true }, () => poison('bad'));
  const letter = await firstOf(pulsar, `${name}-s-DLQ`);

  expect(payload.equals(letter.payload!)).toBe(true);
  await untilSettled(pulsar, `${name}-s-RETRY`);
});

test.for([
  ['encrypted', ENCRYPTED, { encryptionKeys: [{ key: 'app', value: btoa('wrapped') }], encryptionParam: btoa('iv') }],
  ['cannot be decompressed', { compression: 1, uncompressedSize: 50 }, { compression: 1, uncompressedSize: 50 }],
  ['maxDecompressedBytes', { compression: 2, uncompressedSize: 2 ** 26 + 1 }, { compression: 2 }],
  ['a batch of 5 messages', { numMessagesInBatch: 5 }, { numMessagesInBatch: 5 }],
] as const)(
  'an unreadable entry is dead-lettered with its metadata: %s',
  async ([reason, metadata, kept], { pulsar }) => {
    const name = await topicWith(pulsar, [['first'], ['stored', metadata], ['last']]);
    const { seen, problems } = await work(pulsar.serviceUrl, name, ORDERED);
    await untilSettled(pulsar, name);
    const letter = await firstOf(pulsar, `${name}-s-DLQ`);

    expect(seen).toEqual(['first', 'last']);
    expect([textOf(letter), letter.key]).toEqual(['stored', 'k']);
    expect(letter.properties).toMatchObject({ origin: 'test', 'pulsework-cause': 'undecodable' });
    expect(JSON.parse(letter.properties['pulsework-entry']!)).toMatchObject(kept);
    expect(problems()).toContain(reason);
  },
);

test('an unreadable entry gets a dead letter even with deadLetter: skip', async ({ pulsar }) => {
  const name = await topicWith(pulsar, [['stored', ENCRYPTED]]);
  await work(pulsar.serviceUrl, name, { deadLetter: 'skip' });

  expect(textOf(await firstOf(pulsar, `${name}-s-DLQ`))).toBe('stored');
});

test('with block-key, an unreadable entry blocks its key until the operator skips it', async ({ pulsar }) => {
  const name = await topicWith(pulsar, [['stored', ENCRYPTED], ['behind'], ['other', { partitionKey: 'o' }]]);
  const { runtime, seen } = await work(pulsar.serviceUrl, name, { ...ORDERED, onDeadLetter: 'block-key' });
  await expect.poll(() => [seen, runtime.health()[0]?.blocked], WAIT).toEqual([['other'], 1]);
  expect(runtime.health()[0]?.state).toBe('degraded');

  runtime.subscription('s', name).skip('k');
  await untilSettled(pulsar, name);

  expect(seen).toEqual(['other', 'behind']);
  await expect.poll(() => runtime.health()[0]?.state, WAIT).toBe('running');
  expect(textOf(await firstOf(pulsar, `${name}-s-DLQ`))).toBe('stored');
});

test('an entry damaged in transit is not overtaken by later messages with its key', async ({ pulsar, proxy }) => {
  const name = await topicWith(pulsar, [['damaged'], ['second'], ['third']]);
  proxy.corrupt('to-client', 'damaged');
  const { seen } = await work(proxy.serviceUrl, name, ORDERED);
  await untilSettled(pulsar, name);

  expect([proxy.corrupted, seen]).toEqual([1, ['damaged', 'second', 'third']]);
});

test.for(['shared', 'key-shared', 'failover'] as const)(
  '%s: an entry that stays corrupt is dead-lettered',
  async (type, { pulsar, proxy }) => {
    const name = await topicWith(pulsar, [['damaged'], ['good']]);
    for (let arrival = 0; arrival < 20; arrival++) proxy.corrupt('to-client', 'damaged');
    const { seen, problems } = await work(proxy.serviceUrl, name, { type, ordering: 'none' });
    await untilSettled(pulsar, name);

    expect(seen).toEqual(['good']);
    expect((await firstOf(pulsar, `${name}-s-DLQ`)).properties['pulsework-reason']).toContain('checksum');
    expect(problems()).toContain('checksum');
  },
);

test.for(['shared', 'key-shared', 'exclusive'] as const)(
  '%s: the chunks of a message whose last chunk never arrives are delivered as one unreadable message',
  async (type, { pulsar }) => {
    const chunk = { uuid: 'u', numChunksFromMsg: 3, totalChunkMsgSize: 6 };
    const name = await topicWith(pulsar, [
      ['aa', { ...chunk, chunkId: 0 }],
      ['bb', { ...chunk, chunkId: 1 }],
    ]);
    const options = { topics: [name], subscription: 's', type, deliverUnreadable: true, expireIncompleteChunksMs: 300 };
    const consumer = await openClient(pulsar.serviceUrl).subscribe(options);
    const [remains] = await receive(consumer, 1, WAIT.timeout);

    expect(remains).toMatchObject({
      payload: Buffer.from('aabb'),
      properties: { 'pulsework-chunks': '[[0,2],[1,2]]' },
    });
    await consumer.acknowledge([remains!.id]);
    await untilSettled(pulsar, name);
  },
);

test('a cumulative acknowledgement beyond an unreadable entry is rejected until that entry is skipped at the broker', async ({
  pulsar,
}) => {
  const name = await topicWith(pulsar, [['stored', ENCRYPTED], ['behind']]);
  const consumer = await openClient(pulsar.serviceUrl).subscribe({
    topics: [name],
    subscription: 's',
    type: 'exclusive',
  });
  const [behind] = await receive(consumer, 1, WAIT.timeout);
  await expect(consumer.acknowledgeCumulative(behind!.id)).rejects.toMatchObject({ code: 'NOT_ALLOWED' });
  expect((await pulsar.admin.stats(name)).subscriptions['s']?.msgBacklog).toBe(2);

  await pulsar.admin.call('POST', `/${name.replace('://', '/')}/subscription/s/skip/1`);
  await consumer.redeliver([behind!.id]);
  const [again] = await receive(consumer, 1, WAIT.timeout);
  await consumer.acknowledgeCumulative(again!.id);
  await untilSettled(pulsar, name);
});
