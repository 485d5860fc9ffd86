// Permits and the return of surplus messages, against a scripted server on virtual time.
import { expect, it } from 'vitest';
import {
  ScriptedTopic,
  batchSection,
  receiveMany,
  receiveTexts,
  section,
} from '../../../../support/fakes/scripted-consumer.js';
import type { Script } from '../../../../support/fakes/wire-server.js';
import { start } from './wire-consumer-kit.js';

const ADAPTIVE = { prefetch: 2, adaptivePrefetch: true };

it.each([
  [true, 50],
  [false, 1],
])(
  'with adaptivePrefetch %s, a consumer requests at least %i more after 100 quick messages',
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
async function pausedWithSurplus(unackedMessages: number) {
  const script: Script = {
    CONSUMER_STATS: ({ requestId }, peer) => peer.send('CONSUMER_STATS_RESPONSE', { requestId, unackedMessages }),
  };
  const started = await start(ADAPTIVE, script);
  started.subscription.pause();
  started.deliver(0, batchSection(['a', 'b', 'c']));
  await started.settled();
  return { ...started, script };
}

it('a paused consumer returns surplus messages by resubscribing, and uses the new consumer after resume', async () => {
  const { subscription, server, after, consumerIds, all } = await pausedWithSurplus(3);
  expect(await after(1_000)).toEqual([]);
  const closed = await server.command('CLOSE_CONSUMER');
  const [old, consumerId] = consumerIds();
  expect(closed.consumerId).toBe(old);
  expect(all('FLOW')).toHaveLength(1);

  subscription.resume();
  expect(await server.command('FLOW', 2)).toEqual({ consumerId, messagePermits: 2 });
  new ScriptedTopic(server, consumerId!).face().deliver(1, section('d'));
  const [message] = await receiveMany(subscription, 1);
  await subscription.acknowledge([message!.id]);
  expect(all('ACK')).toMatchObject([{ consumerId, messageId: [{ entryId: 1 }] }]);
});

it('a paused consumer keeps surplus messages while the application holds one', async () => {
  const { subscription, server, after, consumerIds } = await pausedWithSurplus(4);
  await after(1_000);
  await server.command('CONSUMER_STATS');
  await after(0);
  await after(0);
  expect(consumerIds()).toHaveLength(1);
  expect(await receiveTexts(subscription, 3)).toEqual(['a', 'b', 'c']);
});

it('a paused consumer is not replaced if a message is received while its replacement subscribes', async () => {
  const { subscription, server, script, after, say } = await pausedWithSurplus(3);
  script.SUBSCRIBE = () => undefined;
  await after(1_000);
  const { requestId, consumerId } = await server.command('SUBSCRIBE', 2);
  await receiveMany(subscription, 1);
  say('SUCCESS', { requestId });
  expect(await server.command('CLOSE_CONSUMER')).toMatchObject({ consumerId });
  expect(await receiveTexts(subscription, 2)).toEqual(['b', 'c']);
});

it('a paused consumer is not replaced if the broker rejects its replacement', async () => {
  const { subscription, server, script, after, consumerIds } = await pausedWithSurplus(3);
  script.SUBSCRIBE = ({ requestId }, peer) => peer.send('ERROR', { requestId, error: 5, message: 'consumer limit' });
  await after(1_000);
  expect((await server.command('CLOSE_CONSUMER')).consumerId).toBe(consumerIds()[1]);
  expect(await receiveTexts(subscription, 3)).toEqual(['a', 'b', 'c']);
});
