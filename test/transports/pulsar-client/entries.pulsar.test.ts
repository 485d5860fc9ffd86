// The adapter on the real addon with entries that the client handles badly: batches, binary data, encryption, corruption.
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Runtime, defineHandler, success, systemClock, type Clock } from 'pulsework';
import { pulsar as pulsarTransport } from 'pulsework/pulsar';
import { FakeClock } from 'pulsework/testing';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { PARTITION_CHECK_INTERVAL_MS } from '../../../src/pulsar/official/official-connection.js';
import { encodeSend } from '../../../src/pulsar/client/protocol/frames.js';
import { realBrokerHarness } from '../../conformance/real-broker-harness.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import type { Addon } from '../../support/pulsar-client/addon.js';
import { test } from '../../support/pulsar-client/addon-test.js';
import {
  SILENT,
  message,
  numbers,
  publishAll,
  specOf,
  take,
  takeUntilQuiet,
} from '../../support/pulsar-client/message-kit.js';
import { PATIENT, observedTransport } from '../../support/pulsar-client/observed-transport.js';
import type { SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { texts } from '../../support/received.js';
import { WireServer, messageFrame, sectionOf } from '../../support/fakes/wire-server.js';

const wireOf = ({ serviceUrl }: SharedPulsar) => closedAfterTest(wire({ serviceUrl }));
const backlogOf = async ({ admin }: SharedPulsar, topic: string) =>
  (await admin.stats(topic)).subscriptions['s']?.msgBacklog;

async function publishBatch(pulsar: SharedPulsar, topic: string, count: number): Promise<void> {
  const publisher = await wireOf(pulsar).client.publisher(topic, {
    batching: { maxMessages: count, maxDelayMs: 1_000 },
  });
  await publishAll(
    publisher,
    numbers(count).map((text) => message(text)),
  );
}

async function publishEncrypted(module: Addon, { serviceUrl }: SharedPulsar, topic: string): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-key-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const publicKeyPath = join(folder, 'public.pem');
  const { publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  writeFileSync(publicKeyPath, publicKey.export({ type: 'spki', format: 'pem' }));
  const client = closedAfterTest(new module.Client({ serviceUrl }));
  const producer = await client.createProducer({ topic, publicKeyPath, encryptionKey: 'key' });
  await producer.send({ data: Buffer.from('secret'), partitionKey: 'k' });
  await producer.close();
}

test('a message is redelivered although the rest of its batch arrives after the redelivery request', async ({
  module,
  pulsar,
}) => {
  const clock = new FakeClock();
  const { transport } = observedTransport({ module, serviceUrl: pulsar.serviceUrl, clock });
  const topic = pulsar.newTopic();
  const subscription = await transport.subscribe(specOf(topic));
  await publishBatch(pulsar, topic, 3);
  const [first] = await take(subscription, 1);
  const requested = subscription.redeliver([first!.id]);
  await take(subscription, 2);
  await clock.advanceBy(0);
  await requested;
  expect(texts(await take(subscription, 3))).toEqual(['0', '1', '2']);
});

test('after a seek into the middle of a batch, acknowledging the remaining messages empties the backlog', async ({
  module,
  pulsar,
}) => {
  const { transport } = observedTransport({ module, serviceUrl: pulsar.serviceUrl });
  const topic = pulsar.newTopic();
  const subscription = await transport.subscribe(specOf(topic));
  await publishBatch(pulsar, topic, 3);
  await subscription.seek((await take(subscription, 3))[1]!.id);
  const rest = await take(subscription, 2);
  expect(texts(rest)).toEqual(['1', '2']);
  await subscription.acknowledge(rest.map(({ id }) => id));
  await expect.poll(() => backlogOf(pulsar, topic), PATIENT).toBe(0);
});

test('a chunked message is redelivered whole', async ({ module, pulsar }) => {
  const { transport } = observedTransport({ module, serviceUrl: pulsar.serviceUrl });
  const topic = pulsar.newTopic();
  const subscription = await transport.subscribe(specOf(topic));
  const publisher = await wireOf(pulsar).client.publisher(topic, {
    batching: false,
    chunking: true,
    maxChunkBytes: 1_024,
  });
  await publishAll(publisher, [message('x'.repeat(3_500))]);
  await subscription.redeliver((await take(subscription, 1)).map(({ id }) => id));
  const again = await take(subscription, 1);
  expect(texts(again)).toEqual(['x'.repeat(3_500)]);
  await subscription.acknowledge(again.map(({ id }) => id));
  await expect.poll(() => backlogOf(pulsar, topic), PATIENT).toBe(0);
});

test('interleaved chunks of 20 producers are all assembled', async ({ module }) => {
  const server = closedAfterTest(await WireServer.start());
  const { transport } = observedTransport({ module, serviceUrl: server.url });
  const subscription = await transport.subscribe(specOf('t'));
  const { consumerId } = await server.command('FLOW');
  for (let entryId = 0; entryId < 40; entryId++) {
    const producerName = `producer-${entryId % 20}`;
    const chunk = { uuid: producerName, chunkId: Math.floor(entryId / 20), numChunksFromMsg: 2, totalChunkMsgSize: 2 };
    const metadata = { producerName, sequenceId: 0, publishTime: Date.now(), ...chunk };
    const section = sectionOf(encodeSend({ producerId: 0, sequenceId: 0 }, metadata, Buffer.from('x')));
    server.peers[0]!.raw(messageFrame({ consumerId, messageId: { ledgerId: 1, entryId } }, section));
  }
  expect(texts(await take(subscription, 20))).toEqual(numbers(20).map(() => 'xx'));
});

test('a payload with a zero byte is dead-lettered unchanged', async ({ module, pulsar }) => {
  const topic = pulsar.newTopic();
  const transport = pulsarTransport({ module, serviceUrl: pulsar.serviceUrl });
  const handlers = [defineHandler({ name: 'h', source: topic, subscription: 's', handle: () => success() })];
  closedAfterTest(await Runtime.start({ transport, logger: SILENT, handlers }));
  await publishAll(await transport.publisher(topic), [message('\0')]);
  const letters = await take(await wireOf(pulsar).subscribe(specOf(`${topic}-s-DLQ`)), 1);
  expect([texts(letters), letters[0]!.properties['pulsework-cause']]).toEqual([['\0'], 'undecodable']);
  await expect.poll(() => backlogOf(pulsar, topic), PATIENT).toBe(0);
});

test('binary ordering keys, which pulsar-client cannot read, cause a single warning', async ({ module, pulsar }) => {
  const { transport, linesWith } = observedTransport({ module, serviceUrl: pulsar.serviceUrl });
  const topic = pulsar.newTopic();
  const subscription = await transport.subscribe(specOf(topic, { type: 'key-shared' }));
  const orderingKey = Uint8Array.of(0, 0, 0, 7);
  await publishAll(
    await wireOf(pulsar).publisher(topic),
    numbers(2).map((text) => message(text, { orderingKey })),
  );
  await take(subscription, 2);
  expect(linesWith('cannot read binary ordering keys')).toHaveLength(1);
});

test.for([
  ['shared', ['later']],
  ['key-shared', []],
] as const)(
  '%s: an encrypted entry is reported as unreadable and stays in the backlog until it is skipped at the broker',
  async ([type, delivered], { module, pulsar, proxy }) => {
    // The adapter polls for a disconnect. The proxy runs on the same event loop, so the client cannot reconnect between two polls.
    const { transport, stalls } = observedTransport({ module, serviceUrl: proxy.serviceUrl });
    const topic = pulsar.newTopic();
    const subscription = await transport.subscribe(specOf(topic, { type }));
    await publishEncrypted(module, pulsar, topic);
    await publishAll(await transport.publisher(topic), [message('later', { key: 'k' })]);
    const first = [...(await take(subscription, delivered.length)), ...(await takeUntilQuiet(subscription))];
    await expect.poll(() => stalls('unreadable-entry'), PATIENT).toContain('is encrypted');
    expect(texts([...first, ...(await takeUntilQuiet(subscription))])).toEqual(delivered);
    expect(await backlogOf(pulsar, topic)).toBe(2);

    await pulsar.admin.call('POST', `/${topic.replace('://', '/')}/subscription/s/skip/1`);
    await pulsar.admin.unload(topic);
    expect(texts(await take(subscription, 1))).toEqual(['later']);
    await expect.poll(() => stalls('unreadable-entry'), PATIENT).toBe('');
  },
);

test('a corrupt entry that the client discards is logged with its id', async ({ module, pulsar, proxy }) => {
  const { transport, linesWith } = observedTransport({ module, serviceUrl: proxy.serviceUrl });
  const topic = pulsar.newTopic();
  await transport.subscribe(specOf(topic));
  proxy.corrupt('to-client', 'damaged');
  const { ledgerId, entryId } = await (await transport.publisher(topic)).publish(message('damaged'), 0);
  await expect.poll(() => linesWith('discarded a corrupt entry').join(), PATIENT).toContain(`${ledgerId}:${entryId}`);
});

test("a message that is below the broker's limit only when compressed is delivered", async ({ module, pulsar }) => {
  const { transport } = observedTransport({
    module,
    serviceUrl: pulsar.serviceUrl,
    compression: 'LZ4',
    maxMessageBytes: 7_000_000,
  });
  const topic = pulsar.newTopic();
  const subscription = await transport.subscribe(specOf(topic));
  await publishAll(await transport.publisher(topic), [message('x'.repeat(6_000_000))]);
  expect((await take(subscription, 1))[0]!.payload?.length).toBe(6_000_000);
});

test('passing an existing pulsar-client Client to the transport logs one warning that end-to-end encryption is not enabled', async ({
  module,
  pulsar,
}) => {
  const client = closedAfterTest(new module.Client({ serviceUrl: pulsar.serviceUrl }));
  const { transport, linesWith } = observedTransport({ module, client });
  const topic = pulsar.newTopic();
  await Promise.all([transport.publisher(topic), transport.publisher(topic)]);
  await transport.close();
  expect(linesWith('does not enable end-to-end encryption')).toHaveLength(1);
});

test("with deduplication, a reopened named producer's new message is stored, and a repeated sequence id is dropped", async ({
  module,
  pulsar,
}) => {
  const { transport } = observedTransport({ module, serviceUrl: pulsar.serviceUrl });
  const topic = pulsar.newTopic();
  await realBrokerHarness(pulsar, async () => transport).deduplicate!(topic);
  const subscription = await transport.subscribe(specOf(topic, { initialPosition: 'latest' }));
  for (const text of ['a', 'b']) {
    const publisher = await transport.publisher(topic, { producerName: 'named' });
    const sequenceId = publisher.nextSequenceId();
    expect((await publisher.publish(message(text), sequenceId)).ledgerId).not.toBe(-1);
    expect((await publisher.publish(message(text), sequenceId)).ledgerId).toBe(-1);
    await publisher.close();
  }
  expect(texts(await take(subscription, 2))).toEqual(['a', 'b']);
});

test('publishers and subscriptions find new partitions', async ({ module, pulsar }) => {
  const clock: Clock = {
    ...systemClock,
    elapsedMs: () => systemClock.elapsedMs() * 100,
    setTimer: (ms, run) => systemClock.setTimer(ms === PARTITION_CHECK_INTERVAL_MS ? ms / 100 : ms, run),
  };
  const { transport } = observedTransport({ module, serviceUrl: pulsar.serviceUrl, clock });
  const topic = pulsar.newTopic();
  await pulsar.admin.createPartitionedTopic(topic, 1);
  const subscription = await transport.subscribe(specOf(topic));
  const publisher = await transport.publisher(topic);
  await pulsar.admin.growPartitionedTopic(topic, 2);
  let sent = 0;
  await expect
    .poll(() => publisher.publish(message('a', { key: 'a' }), sent++), PATIENT)
    .toMatchObject({ partition: 1 });
  expect((await take(subscription, sent)).map(({ id }) => id.topic)).toContain(`${topic}-partition-1`);
});
