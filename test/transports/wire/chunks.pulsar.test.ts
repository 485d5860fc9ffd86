// On a real broker, the wire client and the runtime redeliver, seek and settle a chunked message as one unit.
import { afterEach, describe, expect } from 'vitest';
import {
  Runtime,
  bytesCodec,
  consoleLogger,
  defineHandler,
  poison,
  retry,
  retryAfter,
  success,
  topic,
  type Delivery,
  type Outcome,
} from 'pulsework';
import { wire } from 'pulsework/wire';
import {
  SIX_MB,
  SMALL_CHUNKS,
  backlogOf,
  largeText,
  publishChunked,
  subscribeChunked,
} from '../../support/fixtures/chunked-messages.js';
import { openClient } from '../../support/fixtures/fault-clients.js';
import { receive } from '../../support/received.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const runtimes: Runtime[] = [];
afterEach(async () => {
  for (const runtime of runtimes.splice(0)) await runtime.drain();
});

describe('a message in three chunks', () => {
  test('is delivered whole after a redelivery request, an unload and a seek', async ({ pulsar }) => {
    const topic = pulsar.newTopic();
    // Keeps the acknowledged messages for the seek.
    await pulsar.admin.createSubscription(topic, 'keep');
    const consumer = await subscribeChunked(pulsar, topic, { prefetch: 1 });
    const payload = largeText(5_000);
    const id = await publishChunked(pulsar, topic, payload, SMALL_CHUNKS);
    await publishChunked(pulsar, topic, Buffer.from('next'), SMALL_CHUNKS);
    const whole = (message: { readonly payload: Uint8Array | null } | undefined): boolean =>
      Buffer.from(message?.payload ?? '').equals(payload);

    const [first] = await receive(consumer, 1);
    await consumer.redeliver([first!.id]);
    const again = await receive(consumer, 2);
    await pulsar.admin.unload(topic);
    const unloaded = await receive(consumer, 2);
    await consumer.acknowledge(unloaded.map((message) => message.id));
    expect(await backlogOf(pulsar, topic, (entries) => entries === 0)).toBe(0);
    await consumer.seek(id);
    const sought = await receive(consumer, 2);

    const all = [first, again.find(whole), unloaded.find(whole), sought[0]];
    expect(all.map(whole)).toEqual([true, true, true, true]);
    expect(all.map((message) => message?.redeliveryCount)).toEqual([0, 1, 0, 0]);
    expect(all.map((message) => message?.id)).toEqual([id, id, id, id]);
  });

  test('goes to one of two consumers on a Shared subscription (G-10)', async ({ pulsar }) => {
    const topic = pulsar.newTopic();
    const consumers = await Promise.all([subscribeChunked(pulsar, topic), subscribeChunked(pulsar, topic)]);
    const payloads = Array.from({ length: 20 }, () => largeText(5_000));
    const publisher = await openClient(pulsar.serviceUrl).publisher(topic, SMALL_CHUNKS);
    const publishing = payloads.map((payload) =>
      publisher.publish({ payload, properties: {} }, publisher.nextSequenceId()),
    );
    await Promise.all(publishing);

    const stop = new AbortController();
    const arrived: number[] = [];
    const reading = consumers.map(async (consumer) => {
      for (;;) {
        const message = await consumer.receive(stop.signal);
        if (message === undefined) return;
        arrived.push(payloads.findIndex((one) => one.equals(message.payload!)));
        await consumer.acknowledge([message.id]);
        if (arrived.length === payloads.length) stop.abort();
      }
    });
    await Promise.all(reading);

    expect(arrived.sort((a, b) => a - b)).toEqual([...payloads.keys()]);
    expect(await backlogOf(pulsar, topic, (entries) => entries === 0)).toBe(0);
  });
});

describe('a chunked message consumed by a handler', () => {
  async function handle(pulsar: SharedPulsar, name: string, run: (delivery: Delivery<Uint8Array>) => Outcome) {
    const handler = defineHandler({
      name: 'kitchen',
      source: topic(name, { codec: bytesCodec }),
      subscription: 's',
      redelivery: { maxDeliveries: 3, backoff: () => 0 },
      handle: run,
    });
    const transport = wire({ serviceUrl: pulsar.serviceUrl });
    const logger = consoleLogger({ level: 'silent' });
    const runtime = await Runtime.start({ transport, handlers: [handler], logger });
    runtimes.push(runtime);
    return runtime;
  }

  test('is delivered and retried as one message, and all its entries are acknowledged', async ({ pulsar }) => {
    const name = pulsar.newTopic();
    const payload = largeText(5_000);
    const runs: (readonly [boolean, number])[] = [];
    await handle(pulsar, name, ({ payload: got, attempt }) => {
      runs.push([payload.equals(got), attempt]);
      return attempt < 3 ? retry('again') : success();
    });

    await publishChunked(pulsar, name, payload, SMALL_CHUNKS);

    expect(await backlogOf(pulsar, name, (entries) => entries === 0 && runs.length === 3)).toBe(0);
    expect(runs).toEqual([1, 2, 3].map((attempt) => [true, attempt]));
  });

  test('is dead-lettered unchunked, with ORIGIN_MESSAGE_ID set, if its payload fits in one entry', async ({
    pulsar,
  }) => {
    const name = pulsar.newTopic();
    const payload = largeText(5_000);
    const letters = await openClient(pulsar.serviceUrl).subscribe({ topics: [`${name}-s-DLQ`], subscription: 'desk' });
    await handle(pulsar, name, () => poison('burnt'));

    const id = await publishChunked(pulsar, name, payload, SMALL_CHUNKS);

    const [letter] = await receive(letters, 1);
    expect(Buffer.from(letter!.payload!).equals(payload)).toBe(true);
    expect(letter?.properties['ORIGIN_MESSAGE_ID']).toBe(`${id.ledgerId}:${id.entryId}:-1`);
    expect(letter?.id).not.toHaveProperty('firstChunk');
    expect(await backlogOf(pulsar, name, (entries) => entries === 0)).toBe(0);
  });

  test("is dead-lettered with its whole payload even if it exceeds the broker's message size limit", async ({
    pulsar,
  }) => {
    const name = pulsar.newTopic();
    const payload = largeText(SIX_MB);
    const letters = await subscribeChunked(pulsar, `${name}-s-DLQ`, { subscription: 'reader' });
    await handle(pulsar, name, () => poison('burnt'));
    await publishChunked(pulsar, name, payload, { batching: false, chunking: true });

    const [letter] = await receive(letters, 1, 60_000);

    expect(Buffer.from(payload).equals(letter!.payload!)).toBe(true);
    expect(await backlogOf(pulsar, name, (entries) => entries === 0)).toBe(0);
  });
});

test('a handler retries and finishes chunked messages that a producer name published in separate runs', async ({
  pulsar,
}) => {
  const name = pulsar.newTopic();
  await pulsar.admin.createSubscription(name, 's');
  const runs = Array.from({ length: 12 }, (_, run) => run);
  for (const run of runs) {
    const publisher = await openClient(pulsar.serviceUrl).publisher(name, { ...SMALL_CHUNKS, producerName: 'export' });
    await publisher.publish({ payload: Buffer.alloc(60_000, run), properties: {} });
    await publisher.close();
  }
  const failed = new Set<number>();
  const done = new Set<number>();
  const handler = defineHandler({
    name: 'import',
    source: topic(name, { codec: bytesCodec }),
    subscription: 's',
    type: 'shared',
    handle: ({ payload }) => {
      const run = payload[0]!;
      if (!failed.has(run)) return (failed.add(run), retryAfter(10));
      if (payload.every((byte) => byte === run)) done.add(run);
      return success();
    },
  });

  runtimes.push(await Runtime.start({ transport: wire({ serviceUrl: pulsar.serviceUrl }), handlers: [handler] }));

  await expect.poll(() => done.size).toBe(runs.length);
  await backlogOf(pulsar, name, (entries) => entries === 0);
});
