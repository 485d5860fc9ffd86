// The standalone wire consumer's nacks, in virtual time: which redeliveries it requests, and when.
import { describe, expect, it, vi } from 'vitest';
import { minutes } from '../../../../../src/core/base/options.js';
import { exponentialBackoff, fixedBackoff } from '../../../../../src/wire.js';
import { batchSection, never, receiveMany } from '../../../../support/fakes/scripted-consumer.js';
import { everything, start } from '../wire-consumer-kit.js';

describe('the nack delay', () => {
  it('is 1, 2, 4, 8 and 16 s with the default exponential backoff (N-08)', async () => {
    const { subscription, next, after } = await start({ negativeAckBackoff: exponentialBackoff() });
    for (const [redeliveryCount, waitMs] of [1_000, 2_000, 4_000, 8_000, 16_000].entries()) {
      subscription.negativeAcknowledge(await next(7, redeliveryCount));

      expect(await after(waitMs - 1)).toHaveLength(redeliveryCount);
      expect(await after(1)).toHaveLength(redeliveryCount + 1);
    }
    expect(await after(minutes(60))).toEqual([[7], [7], [7], [7], [7]]);
  });

  it('is 60 s by default (N-10)', async () => {
    const { subscription, next, after } = await start();
    subscription.negativeAcknowledge(await next(1));

    expect(await after(59_999)).toEqual([]);
    expect(await after(1)).toEqual([[1]]);
  });

  it('is the fixed delay for a nack by id, even with a backoff (N-13, N-14)', async () => {
    const backoff = vi.fn(() => 10);
    const { subscription, next, after } = await start({
      negativeAckBackoff: backoff,
      negativeAckRedeliveryDelayMs: 5_000,
    });
    subscription.negativeAcknowledgeId((await next(1)).id);

    expect(await after(4_999)).toEqual([]);
    expect(await after(1)).toEqual([[1]]);
    expect(backoff).not.toHaveBeenCalled();
  });

  it('is the fixed delay for a message without a redelivery count (N-13)', async () => {
    const { subscription, next, after } = await start({
      negativeAckBackoff: fixedBackoff(10),
      negativeAckRedeliveryDelayMs: 5_000,
    });
    const { id } = await next(1);
    subscription.negativeAcknowledge({ id });

    expect(await after(4_999)).toEqual([]);
    expect(await after(1)).toEqual([[1]]);
  });

  it('of 0 sends one redelivery request immediately, even if the message already has a delayed nack pending (N-11)', async () => {
    const { subscription, next, after } = await start({
      negativeAckBackoff: fixedBackoff(9_000),
      negativeAckRedeliveryDelayMs: 0,
    });
    const message = await next(1);
    subscription.negativeAcknowledge(message);
    subscription.negativeAcknowledgeId(message.id);

    expect(await after(0)).toEqual([[1]]);
    expect(await after(minutes(1))).toEqual([[1]]);
  });

  it("comes from one backoff call per nack, with the broker's redelivery count", async () => {
    const negativeAckBackoff = vi.fn(() => 1_000);
    const { subscription, next } = await start({ negativeAckBackoff });
    const message = await next(1, 6);
    subscription.negativeAcknowledge(message);
    subscription.negativeAcknowledge(message);

    expect(negativeAckBackoff.mock.calls).toEqual([
      [6, expect.any(Function)],
      [6, expect.any(Function)],
    ]);
  });

  it('falls back to the fixed delay and logs an error if the backoff throws', async () => {
    const { subscription, next, after, lines } = await start({
      negativeAckBackoff: () => {
        throw new Error('bug');
      },
      negativeAckRedeliveryDelayMs: 5_000,
    });
    subscription.negativeAcknowledge(await next(1));

    expect(await after(5_000)).toEqual([[1]]);
    expect(lines).toMatchObject([{ level: 'error', text: 'subscription "s": the backoff function failed: bug' }]);
  });

  it('triggers one redelivery request for all entries that are due together (N-21)', async () => {
    const { subscription, next, after } = await start();
    for (const entry of [1, 2, 3]) subscription.negativeAcknowledge(await next(entry));

    expect(await after(60_000)).toEqual([[1, 2, 3]]);
  });

  it('on Exclusive triggers one redeliver-all request that covers every pending nack (N-31)', async () => {
    const { subscription, next, after } = await start({ type: 'exclusive', negativeAckBackoff: exponentialBackoff() });
    subscription.negativeAcknowledge(await next(1));
    await after(500);
    subscription.negativeAcknowledge(await next(2));

    expect(await after(500)).toEqual(everything);
    expect(await after(minutes(5))).toEqual(everything);
  });

  it('does not start for a message from a topic that the consumer does not read: the nack throws', async () => {
    const { subscription, next } = await start();
    const message = await next(1);
    const foreign = { ...message, id: { ...message.id, topic: 'persistent://public/default/other' } };

    expect(() => subscription.negativeAcknowledge(foreign)).toThrow(
      /does not consume topic "persistent:.*other", which this/,
    );
    expect(() => subscription.negativeAcknowledgeId(foreign.id)).toThrow(/does not consume topic/);
  });
});

describe('a delayed nack', () => {
  it('is cancelled by an ack of the message (N-27)', async () => {
    const { subscription, next, after } = await start();
    const message = await next(1);
    subscription.negativeAcknowledge(message);
    await subscription.acknowledge([message.id]);

    expect(await after(minutes(5))).toEqual([]);
  });

  it('is not cancelled by acks of other messages in its batch (N-27)', async () => {
    const { subscription, deliver, after } = await start();
    deliver(1, batchSection(['a', 'b', 'c']));
    const [a, b, c] = await receiveMany(subscription, 3);
    subscription.negativeAcknowledge(b!);
    await subscription.acknowledge([a!.id, c!.id]);

    expect(await after(60_000)).toEqual([[1]]);
  });

  it('of a batch is cancelled once all its messages are acknowledged (N-27)', async () => {
    const { subscription, deliver, after } = await start();
    deliver(1, batchSection(['a', 'b']));
    const [a, b] = await receiveMany(subscription, 2);
    subscription.negativeAcknowledge(a!);
    subscription.negativeAcknowledge(b!);
    await subscription.acknowledge([a!.id]);
    await subscription.acknowledge([b!.id]);

    expect(await after(minutes(5))).toEqual([]);
  });

  it('is cancelled by a cumulative ack that covers it (N-28)', async () => {
    const { subscription, next, after } = await start({ type: 'exclusive' });
    const first = await next(1);
    const second = await next(2);
    const third = await next(3);
    subscription.negativeAcknowledge(first);
    subscription.negativeAcknowledge(second);
    await subscription.acknowledgeCumulative(second.id);
    const cancelled = await after(minutes(5));
    subscription.negativeAcknowledge(third);
    await subscription.acknowledgeCumulative(second.id);

    expect(cancelled).toEqual([]);
    expect(await after(minutes(5))).toEqual(everything);
  });

  it('is not cancelled by a rejected ack (G-04)', async () => {
    const { subscription, next, after, all } = await start();
    const message = await next(1);
    subscription.negativeAcknowledge(message);
    const foreign = { ...message.id, topic: 'persistent://public/default/other' };

    await expect(subscription.acknowledge([message.id, foreign])).rejects.toMatchObject({ code: 'MESSAGE_ID_INVALID' });
    await expect(subscription.acknowledgeCumulative(message.id)).rejects.toMatchObject({ code: 'NOT_SUPPORTED' });
    expect(await after(60_000)).toEqual([[1]]);
    expect(all('ACK')).toEqual([]);
  });

  it('is cancelled when redeliver() requests the same message, so only one redelivery request is sent', async () => {
    const { subscription, next, after } = await start();
    const message = await next(1);
    subscription.negativeAcknowledge(message);
    await subscription.redeliver([message.id]);

    expect(await after(minutes(5))).toEqual([[1]]);
  });

  it('is cancelled by a seek', async () => {
    const { subscription, next, after } = await start({}, {});
    const message = await next(1);
    subscription.negativeAcknowledge(message);
    const sought = subscription.seek('earliest');
    for (let turn = 0; turn < 20; turn++) await after(10);
    await sought;

    expect(await after(minutes(5))).toEqual([]);
  });

  it('is cancelled when the consumer closes, and later nacks are ignored (N-16, N-29)', async () => {
    const { subscription, next, all, clock, server } = await start();
    const message = await next(1);
    subscription.negativeAcknowledge(message);
    await subscription.close();
    subscription.negativeAcknowledge(message);
    subscription.negativeAcknowledgeId(message.id);
    const timers = clock.pendingTimers;
    await clock.advanceBy(minutes(5));
    server.peers.at(-1)?.send('PING', {});
    await server.command('PONG');

    expect(timers).not.toContain(60_000);
    expect(all('REDELIVER_UNACKNOWLEDGED_MESSAGES')).toEqual([]);
  });

  it('is cancelled when the client closes', async () => {
    const { subscription, next, all, client: opened, clock } = await start();
    subscription.negativeAcknowledge(await next(1));
    await opened.close();

    expect(clock.pendingTimers).toEqual([]);
    await clock.advanceBy(minutes(5));
    expect(all('REDELIVER_UNACKNOWLEDGED_MESSAGES')).toEqual([]);
    await expect(subscription.receive(never)).resolves.toBeUndefined();
  });
});
