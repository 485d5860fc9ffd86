// Client-side delayed delivery of the standalone consumer, against a scripted server in virtual time.
import { expect, it } from 'vitest';
import { never, receiveMany, receiveTexts, section } from '../../../../support/fakes/scripted-consumer.js';
import { start } from '../wire-consumer-kit.js';

async function withEarlyMessage() {
  const started = await start({ type: 'exclusive', delayedDelivery: 'client' });
  started.deliver(0, section('early', { deliverAtTime: started.clock.now() + 5_000 }));
  started.deliver(1, section('now'));
  const [now] = await receiveMany(started.subscription, 1);
  return { ...started, now: now! };
}

it('a delayed message that arrives early is held until it is due, without a redelivery request', async () => {
  const { subscription, after, now } = await withEarlyMessage();
  expect(now.id.entryId).toBe(1);
  const received: unknown[] = [];
  void receiveTexts(subscription, 1).then((texts) => received.push(...texts));
  await after(4_999);
  expect(received).toEqual([]);
  expect(await after(1)).toEqual([]);
  expect(received).toEqual(['early']);
});

it('a cumulative ack is rejected if it covers a delayed message that is not yet due', async () => {
  const { subscription, now, all, settled } = await withEarlyMessage();
  await expect(subscription.acknowledgeCumulative(now.id)).rejects.toMatchObject({ code: 'NOT_ALLOWED' });
  await settled();
  expect(all('ACK')).toEqual([]);
});

it('the client discards its copy of a delayed message that arrived early when all unacked messages are requested again', async () => {
  const { subscription, after, now, deliver } = await withEarlyMessage();
  await subscription.redeliver([now.id]);
  await after(5_000);
  deliver(2, section('next'), { consumerEpoch: 1 });
  expect(await receiveTexts(subscription, 1)).toEqual(['next']);
});

it('close() ends a receive that waits for a delayed message to become due', async () => {
  const { subscription } = await withEarlyMessage();
  const waiting = subscription.receive(never);
  await subscription.close();
  expect(await waiting).toBeUndefined();
});

it('close() leaves no timer for an early message that a receive has just taken', async () => {
  const { subscription, client, clock, deliver, settled } = await start({
    type: 'exclusive',
    delayedDelivery: 'client',
  });
  deliver(0, section('early', { deliverAtTime: clock.now() + 5_000 }));
  await settled();

  const [message] = await Promise.all([subscription.receive(never), subscription.close()]);
  await client.close();

  expect([message, clock.pendingTimers]).toEqual([undefined, []]);
});
