// Permits and the return of surplus messages, against a scripted server on virtual time.
import { FakeClock } from '../../../../../src/testing.js';
import { AdaptivePrefetch } from '../../../../../src/pulsar/client/consumer/dispatch/adaptive-prefetch.js';
import { expect, it } from 'vitest';
import {
  ScriptedTopic,
  TOPIC,
  startClient,
  batchSection,
  receiveMany,
  receiveTexts,
  section,
} from '../../../../support/fakes/scripted-consumer.js';
import type { Script } from '../../../../support/fakes/wire-server.js';
import { start } from '../wire-consumer-kit.js';

const ADAPTIVE = { prefetch: 2, adaptivePrefetch: true };

it.each([
  [true, 50],
  [false, 1],
])(
  'with adaptivePrefetch %s, a consumer grants at least %i more permits after 100 messages are received quickly',
  async (adaptivePrefetch, least) => {
    const { subscription, deliver, granted, after } = await start({ prefetch: 2, adaptivePrefetch });
    await after(0);
    deliver(0, batchSection(Array.from({ length: 100 }, String)));
    await receiveMany(subscription, 100);
    await after(0);
    expect(granted() - 100).toBeGreaterThanOrEqual(least);
    expect(granted() - 100).toBeLessThanOrEqual(2 * least);
  },
);

/** A paused subscription with three queued messages. */
async function pausedWithSurplus() {
  const script: Script = {};
  const { client, server, ...started } = await startClient(script);
  const subscription = await client.openSubscription({ topics: [TOPIC], subscription: 's', ...ADAPTIVE });
  const { consumerId } = await server.command('SUBSCRIBE');
  const topic = new ScriptedTopic(server, consumerId).controls();
  subscription.pause();
  topic.deliver(0, batchSection(['a', 'b', 'c']));
  await topic.settled();
  const replace = async (isAllowed = true) =>
    subscription.prefetchControl.replaceConsumer?.(subscription.topics()[0]!, () => isAllowed);
  return { ...started, ...topic, server, subscription, script, replace, oldId: consumerId };
}

it('replaceConsumer closes the old consumer to release its prefetched messages, and resume() uses the new one', async () => {
  const { subscription, server, all, replace, oldId } = await pausedWithSurplus();
  expect(await replace()).toBe(true);
  expect(await server.command('CLOSE_CONSUMER')).toMatchObject({ consumerId: oldId });
  expect([all('FLOW').length, all('REDELIVER_UNACKNOWLEDGED_MESSAGES')]).toEqual([1, []]);

  const { consumerId } = await server.command('SUBSCRIBE', 2);
  subscription.resume();
  expect(await server.command('FLOW', 2)).toEqual({ consumerId, messagePermits: 2 });
  new ScriptedTopic(server, consumerId).controls().deliver(1, section('d'));
  const [message] = await receiveMany(subscription, 1);
  await subscription.acknowledge([message!.id]);
  expect(all('ACK')).toMatchObject([{ consumerId, messageId: [{ entryId: 1 }] }]);
});

it('replaceConsumer is cancelled if the worker starts handling a message meanwhile, and the prefetched messages are still delivered', async () => {
  const { subscription, server, replace } = await pausedWithSurplus();
  expect(await replace(false)).toBe(false);
  const { consumerId } = await server.command('SUBSCRIBE', 2);
  expect(await server.command('CLOSE_CONSUMER')).toMatchObject({ consumerId });
  expect(await receiveTexts(subscription, 3)).toEqual(['a', 'b', 'c']);
});

it('replaceConsumer keeps the old consumer and its queue if the broker rejects the new one', async () => {
  const { subscription, server, script, replace } = await pausedWithSurplus();
  script.SUBSCRIBE = ({ requestId }, peer) => peer.send('ERROR', { requestId, error: 5, message: 'consumer limit' });
  expect(await replace()).toBe(false);
  const { consumerId } = await server.command('SUBSCRIBE', 2);
  expect(await server.command('CLOSE_CONSUMER')).toMatchObject({ consumerId });
  expect(await receiveTexts(subscription, 3)).toEqual(['a', 'b', 'c']);
});

it.each([
  [3, 2],
  [4, 1],
])(
  'a paused consumer resubscribes to release prefetched messages only if no others are unacked (3 prefetched, %i unacked: %i subscribes)',
  async (unackedMessages, times) => {
    const script: Script = {
      CONSUMER_STATS: ({ requestId }, peer) => peer.send('CONSUMER_STATS_RESPONSE', { requestId, unackedMessages }),
    };
    const { subscription, server, deliver, after, consumerIds } = await start(ADAPTIVE, script);
    subscription.pause();
    deliver(0, batchSection(['a', 'b', 'c']));
    await after(0);
    await after(1_000);
    await server.command('CONSUMER_STATS');
    await after(0);
    await after(0);
    expect(consumerIds()).toHaveLength(times);
  },
);

it('a consumer with adaptive prefetch grants 32 permits at first, and the full prefetch after it receives a small message', async () => {
  const { subscription, deliver, granted, after } = await start({ prefetch: 1_600, adaptivePrefetch: true });
  await after(0);
  expect(granted()).toBe(32);
  deliver(0, section('small'));
  await receiveMany(subscription, 1);
  await after(0);
  expect(granted()).toBe(1_601);
});

it('large messages limit a default prefetch to 32 MiB', () => {
  const prefetch = new AdaptivePrefetch(new FakeClock());
  prefetch.recordMessageSize(4 * 1024 * 1024);
  expect(prefetch.maxMessagesInMemory).toBe(8);
});
