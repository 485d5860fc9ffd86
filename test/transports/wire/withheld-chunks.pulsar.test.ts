// The interleavings in which Pulsar's Shared dispatcher withholds chunks, forced one step at a time on a real broker.
import { expect, onTestFinished, vi } from 'vitest';
import { days, seconds } from 'pulsework';
import { ConsumerRegistration } from '../../../src/pulsar/client/consumer/consumer-registration.js';
import { encodeSend } from '../../../src/pulsar/client/protocol/frames.js';
import { SocketClock } from '../../support/fakes/wire-server.js';
import { openClient } from '../../support/fixtures/fault-clients.js';
import { receive, texts } from '../../support/received.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { RawConnection } from '../../support/servers/real-pulsar/raw-connection.js';

/** A new topic, and a producer that stores one entry at a time. A chunked message has one chunk for each letter. */
async function openTopic(pulsar: SharedPulsar) {
  const topic = pulsar.newTopic();
  await pulsar.admin.createSubscription(topic, 's');
  const raw = await RawConnection.open(pulsar.serviceUrl);
  onTestFinished(() => raw.close());
  let sent = 0;
  const openProducer = () => raw.ask('PRODUCER', { topic, producerId: sent, requestId: sent }).then(() => sent);
  let producerId = await openProducer();
  const send = async (payload: string, fields: object = {}) => {
    const metadata = { producerName: 'p', sequenceId: sent, publishTime: 1, ...fields };
    raw.raw(encodeSend({ producerId, sequenceId: sent }, metadata, Buffer.from(payload)));
    await raw.next('SEND_RECEIPT', ++sent);
  };
  const sendChunk = (text: string, chunkId: number) =>
    send(text[chunkId]!, { uuid: text, numChunksFromMsg: text.length, totalChunkMsgSize: text.length, chunkId });
  /** Reading a chunk is slow if the broker must first open its ledger. */
  const sendChunkInNewLedger = async (text: string, chunkId: number) => {
    await pulsar.admin.unload(topic);
    await raw.ask('LOOKUP', { topic, requestId: 1_000 + sent });
    producerId = await openProducer();
    await sendChunk(text, chunkId);
  };
  return { topic, send, sendChunk, sendChunkInNewLedger };
}

test('a redelivery that overtakes a slow read does not make the broker skip the chunks of that read', async ({
  pulsar,
}) => {
  const { topic, send, sendChunk, sendChunkInNewLedger } = await openTopic(pulsar);
  for (const chunkId of [0, 1, 2]) await sendChunk('abc', chunkId);
  await send('fills the queue');
  for (const chunkId of [0, 1, 2]) await sendChunkInNewLedger('xyz', chunkId);
  const consumer = await openClient(pulsar.serviceUrl).subscribe({ topics: [topic], subscription: 's', prefetch: 1 });
  const [failed] = await receive(consumer, 1);
  const untilDispatched = (entries: number) =>
    expect
      .poll(async () => (await pulsar.admin.stats(topic)).subscriptions['s']?.msgOutCounter ?? 0)
      .toBeGreaterThanOrEqual(entries);
  await untilDispatched(4);

  // A busy broker starts the read between the permits and the redelivery request.
  const request = vi.spyOn(ConsumerRegistration.prototype, 'redeliver');
  onTestFinished(() => request.mockRestore());
  request.mockImplementationOnce(function (this: ConsumerRegistration, entries) {
    void this.fetchStats().then(() => this.redeliver(entries));
  });
  await consumer.redeliver([failed!.id]);
  await untilDispatched(7);
  await expect.poll(async () => (await pulsar.admin.cursor(topic, 's'))?.pendingReadOps).toBe(0);

  expect(texts(await receive(consumer, 3)).toSorted()).toEqual(['abc', 'fills the queue', 'xyz']);
});

test('a message that was half delivered when the consumer subscribed again can be redelivered', async ({ pulsar }) => {
  const { topic, send, sendChunk } = await openTopic(pulsar);
  const clock = new SocketClock();
  const client = openClient(pulsar.serviceUrl, { clock, keepAliveMs: days(1) });
  const consumer = await client.subscribe({ topics: [topic], subscription: 's', deliverUnreadable: true });
  const untilArrived = async () => {
    await send('marker');
    await consumer.acknowledge([(await receive(consumer, 1))[0]!.id]);
  };
  await sendChunk('stalled', 0);
  await untilArrived();
  await clock.advanceBy(seconds(12));
  await sendChunk('ab', 0);
  await untilArrived();

  const states: string[] = [];
  consumer.onState(({ state }) => void states.push(state));
  await clock.advanceBy(seconds(3));
  await expect.poll(() => clock.advanceBy(5).then(() => states.slice(-2))).toEqual(['lost', 'connected']);
  await sendChunk('ab', 1);
  const first = await receive(consumer, 1);
  await consumer.redeliver([first[0]!.id]);
  const again: string[] = [];
  void receive(consumer, 1).then((messages) => again.push(...texts(messages)));

  await expect.poll(() => clock.advanceBy(5).then(() => [...texts(first), ...again])).toEqual(['ab', 'ab']);
});
