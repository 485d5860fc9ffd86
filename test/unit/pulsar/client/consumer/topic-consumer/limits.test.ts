// Limits of a wire consumer on a scripted server: decompressed size, permits of corrupt batches, and stall detection time.
import { deflateSync } from 'node:zlib';
import { expect, it } from 'vitest';
import { encodeSend } from '../../../../../../src/pulsar/client/protocol/frames.js';
import { wire } from '../../../../../../src/wire.js';
import {
  TOPIC,
  ScriptedTopic,
  batchSection,
  receiveMany,
  startClient,
  startSubscription,
} from '../../../../../support/fakes/scripted-consumer.js';
import { sectionOf, type Script } from '../../../../../support/fakes/wire-server.js';
import { start } from '../../wire-consumer-kit.js';

function compressed(size: number): Buffer {
  const metadata = { producerName: 'p', sequenceId: 0, publishTime: 1, compression: 2, uncompressedSize: size };
  return sectionOf(encodeSend({ producerId: 1, sequenceId: 0 }, metadata, deflateSync(Buffer.alloc(size))));
}

it('maxDecompressedBytes is the largest size that a consumer decompresses', async () => {
  const { deliver, subscription } = await startSubscription(
    { deliverUnreadable: true },
    {},
    { maxDecompressedBytes: 100 },
  );
  deliver(0, compressed(100));
  deliver(1, compressed(101));

  expect((await receiveMany(subscription, 2)).map(({ unreadable }) => unreadable)).toEqual([
    undefined,
    expect.stringContaining('"maxDecompressedBytes" (100)'),
  ]);
});

it('wire() rejects invalid maxDecompressedBytes and adminUrl values', () => {
  const options = { serviceUrl: 'pulsar://127.0.0.1', maxDecompressedBytes: 0, adminUrl: 'pulsar://127.0.0.1' };

  expect(() => wire(options)).toThrow(/maxDecompressedBytes.*\n.*adminUrl/);
});

it('a consumer stops decompressing prefetched entries once its queue holds 64 MiB of decompressed data', async () => {
  const { client, server } = await startClient();
  const subscription = await client.openSubscription({ topics: [TOPIC], subscription: 's' });
  const { deliver, settled } = new ScriptedTopic(server, (await server.command('SUBSCRIBE')).consumerId).controls();
  const entry = compressed(25_000_000);
  for (let n = 0; n < 5; n++) deliver(n, entry);
  await settled();

  expect(subscription.queued(() => true)).toHaveLength(3);
  expect((await receiveMany(subscription, 5)).map(({ id }) => id.entryId)).toEqual([0, 1, 2, 3, 4]);
});

it('a corrupt batch returns the permits of all its messages', async () => {
  const { deliver, granted, settled } = await startSubscription({ prefetch: 4 });
  const batch = batchSection(['a', 'b', 'c', 'd']);
  deliver(0, batch.fill(0, batch.length - 1));
  await settled();

  expect(granted()).toBe(8);
});

it('a consumer grants the missing permits when broker stats show that an unreadable batch used more than the client counted', async () => {
  const { deliver, after, granted } = await start(
    { prefetch: 10 },
    {
      CONSUMER_STATS: ({ requestId }, peer) =>
        peer.send('CONSUMER_STATS_RESPONSE', { requestId, availablePermits: -90 }),
    },
  );
  deliver(0, Buffer.from('noise'));
  for (let step = 0; step < 10; step++) await after(500);

  expect(granted()).toBe(110);
});

it.each([
  ['a blocked consumer', { blockedConsumerOnUnackedMsgs: true, unackedMessages: 50 }, ['progress stalled']],
  [
    'a starved consumer at the default subscription limit',
    { unackedMessages: 40_000, msgBacklog: 250_000 },
    ['progress stalled'],
  ],
  ['one slow message beside a large delayed backlog', { unackedMessages: 1, msgBacklog: 250_000 }, []],
])(
  '"progress stalled" is logged within 10 s only if an unacked message limit is reached: %s',
  async (_what, stats, expected) => {
    const { next, after, lines } = await start(
      {},
      {
        CONSUMER_STATS: ({ requestId }, peer) => peer.send('CONSUMER_STATS_RESPONSE', { requestId, ...stats }),
        GET_LAST_MESSAGE_ID: ({ requestId }, peer) =>
          peer.send('GET_LAST_MESSAGE_ID_RESPONSE', { requestId, lastMessageId: { ledgerId: 2, entryId: 0 } }),
      },
    );
    await next(0);
    for (let step = 0; step < 40; step++) await after(250);

    expect(lines.map(({ text }) => text)).toEqual(expected);
  },
);

/** The consumer has received `entries` entries of `size` messages, which are every `every`th entry of the topic. */
it.each([
  ['two workers that share 20 retries', { entries: 10, every: 2, newer: 1, backlog: 20 }, false],
  ['two workers that each got a run of retries', { entries: 16, every: 1, newer: 16, backlog: 32 }, false],
  ['ten workers that share 500 retries', { entries: 50, every: 10, newer: 30, backlog: 521 }, false],
  ['two workers that share batches of retries', { entries: 5, size: 100, every: 2, newer: 1, backlog: 10 }, false],
  ['newer messages that another worker acknowledged', { entries: 50, every: 2, newer: 900, backlog: 100 }, false],
  ['one worker at a limit of 20', { entries: 20, every: 1, newer: 40, backlog: 60 }, true],
  ['two workers at a limit of 20', { entries: 10, every: 2, newer: 80, backlog: 99 }, true],
  ['batches at a limit of 200', { entries: 2, size: 100, every: 1, newer: 30, backlog: 32 }, true],
  ['batches at the default limit', { entries: 4, size: 500, every: 100, newer: 10, backlog: 410 }, true],
])(
  'without adminUrl, a consumer warns about maxUnackedMessagesPerSubscription only if broker stats suggest the limit is reached: %s',
  async (_what, topic, isSuspected) => {
    const { entries, size, every, newer, backlog: msgBacklog } = { size: 1, ...topic };
    const lastMessageId = { ledgerId: 1, entryId: (entries - 1) * every + newer };
    const { deliver, subscription, after, lines } = await start(
      { prefetch: 5_000 },
      {
        CONSUMER_STATS: ({ requestId }, peer) =>
          peer.send('CONSUMER_STATS_RESPONSE', { requestId, unackedMessages: entries * size, msgBacklog }),
        GET_LAST_MESSAGE_ID: ({ requestId }, peer) =>
          peer.send('GET_LAST_MESSAGE_ID_RESPONSE', { requestId, lastMessageId }),
      },
    );
    for (let n = 0; n < entries; n++) deliver(n * every, batchSection(Array.from({ length: size }, String)));
    await receiveMany(subscription, entries * size);
    for (let step = 0; step < 60; step++) await after(250);

    expect(lines.map(({ text }) => text)).toEqual(
      isSuspected ? [expect.stringContaining('may have reached maxUnackedMessagesPerSubscription')] : [],
    );
  },
);

const ONE_UNACKED: Script = {
  CONSUMER_STATS: ({ requestId }, peer) =>
    peer.send('CONSUMER_STATS_RESPONSE', { requestId, unackedMessages: 1, msgBacklog: 1 }),
};

it('a consumer with few unacked messages checks broker stats for an unacked limit once after a message arrives, not repeatedly', async () => {
  const { next, after, all } = await start({}, ONE_UNACKED);
  for (const count of [1, 2]) {
    await next(count);
    for (let step = 0; step < 20; step++) await after(500);

    expect(all('CONSUMER_STATS')).toHaveLength(count);
  }
});

it('a consumer requests no statistics during a seek, because the broker would close the connection', async () => {
  const { next, after, all, subscription } = await start({}, { ...ONE_UNACKED, SEEK: () => undefined });
  await next(0);
  subscription.seek('earliest').catch(() => undefined);
  for (let step = 0; step < 20; step++) await after(500);

  expect([all('SEEK').length, all('CONSUMER_STATS').length]).toEqual([1, 0]);
});
