// Four unloads of a topic while 600 of its messages are handled: each unload repeats a message at most once, and the
// backlog empties. On the wire client and on the adapter for the official one.
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, defineHandler, success, type Transport } from 'pulsework';
import { pulsar as pulsarTransport } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { describe, expect } from 'vitest';
import { test } from '../../support/pulsar-client/addon-test.js';
import type { SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const MESSAGES = 600;
/** After how many runs each unload begins. */
const UNLOADS_AT = [100, 220, 340, 460] as const;
const SILENT = { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined };

async function publishAll({ serviceUrl }: SharedPulsar, topic: string): Promise<void> {
  const transport = wire({ serviceUrl });
  const publisher = await transport.client.publisher(topic, { batching: false });
  const sending = Array.from({ length: MESSAGES }, (_, i) =>
    publisher.publish({ payload: Buffer.from(String(i)), properties: {} }, publisher.nextSequenceId()),
  );
  await Promise.all(sending);
  await transport.close();
}

async function runWithUnloads(pulsar: SharedPulsar, transport: Transport): Promise<void> {
  const topic = pulsar.newTopic();
  await publishAll(pulsar, topic);
  const runs = new Map<unknown, number>();
  let done: () => void = () => undefined;
  const isDone = new Promise<void>((resolve) => (done = resolve));
  let started = 0;
  const unloading: Promise<unknown>[] = [];
  const runtime = await Runtime.start({
    transport,
    logger: SILENT,
    handlers: [
      defineHandler({
        name: 'h',
        source: topic,
        subscription: 's',
        concurrency: 16,
        handle: async ({ payload }) => {
          runs.set(payload, (runs.get(payload) ?? 0) + 1);
          started += 1;
          // One at a time: the broker can reject an unload while another is in progress.
          if (UNLOADS_AT.includes(started as 100)) {
            unloading.push(Promise.all(unloading).then(() => pulsar.admin.unload(topic)));
          }
          await sleep(5 + (Number(payload) % 7) * 5);
          if (runs.size === MESSAGES) done();
          return success();
        },
      }),
    ],
  });
  await isDone;
  await Promise.all(unloading);
  expect(unloading).toHaveLength(UNLOADS_AT.length);
  const backlog = async () => (await pulsar.admin.stats(topic)).subscriptions['s']?.msgBacklog;
  // Copies may still be on their way.
  for (const giveUpAtMs = Date.now() + 60_000; (await backlog()) !== 0 && Date.now() < giveUpAtMs;) await sleep(100);
  await runtime.drain();
  // An unload can lose acknowledgements, which the worker cannot tell from a cursor reset.
  expect([...runs].filter(([, count]) => count > 1 + UNLOADS_AT.length)).toEqual([]);
  expect(await backlog()).toBe(0);
}

describe.concurrent('600 messages are all handled and acknowledged across 4 topic unloads', () => {
  test('with the wire client', async ({ pulsar }) => {
    await runWithUnloads(pulsar, wire({ serviceUrl: pulsar.serviceUrl }));
  });

  test('with the official client (R7)', async ({ module, pulsar }) => {
    await runWithUnloads(pulsar, pulsarTransport({ module, serviceUrl: pulsar.serviceUrl }));
  });
});
