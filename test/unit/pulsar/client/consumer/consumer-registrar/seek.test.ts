// Seeks and topic notifications, with event orders that only a scripted server can produce on demand.
import { describe, expect, it } from 'vitest';
import {
  TOPIC,
  never,
  receiveMany,
  section,
  startSubscription,
  textOf,
} from '../../../../../support/fakes/scripted-consumer.js';

describe('seek', () => {
  const orders = [
    'the broker closes the consumer before it answers',
    'the broker answers before it closes the consumer',
    'the broker never closes the consumer',
  ];
  it.each(orders)('resubscribes once and reads from the new position when %s', async (order) => {
    const { subscription, deliver, consumerId, all } = await startSubscription(
      {},
      {
        SEEK: ({ requestId }, peer) => {
          const close = (): void => peer.send('CLOSE_CONSUMER', { consumerId, requestId: -1 });
          if (order.includes('before it answers')) close();
          peer.send('SUCCESS', { requestId });
          if (order.includes('before it closes')) close();
        },
      },
    );
    deliver(5, section('old'));
    await subscription.seek('earliest');
    deliver(0, section('first'));

    expect(textOf(await subscription.receive(never))).toBe('first');
    expect(all('SUBSCRIBE')).toHaveLength(2);
  });

  it('drops an entry from the old position that arrives before the broker accepts the new SUBSCRIBE', async () => {
    let beforeAccepting = (): void => undefined;
    const { subscription, deliver } = await startSubscription(
      {},
      {
        SEEK: ({ requestId }, peer) => peer.send('SUCCESS', { requestId }),
        SUBSCRIBE: ({ requestId }, peer) => {
          beforeAccepting();
          peer.send('SUCCESS', { requestId });
        },
      },
    );
    beforeAccepting = () => deliver(5, section('old'));

    await subscription.seek('earliest');
    deliver(0, section('first'));

    expect(textOf(await subscription.receive(never))).toBe('first');
  });

  it('makes acknowledgements fail while it is in progress', async () => {
    let answer = (): void => undefined;
    const { subscription, deliver, server, all } = await startSubscription(
      {},
      { SEEK: ({ requestId }, peer) => (answer = () => peer.send('SUCCESS', { requestId })) },
    );
    deliver(5, section('old'));
    const [old] = await receiveMany(subscription, 1);
    const seeking = subscription.seek(new Date(1_000));
    await server.command('SEEK');

    await expect(subscription.acknowledge([old!.id])).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
    answer();
    await seeking;

    expect(all('ACK')).toEqual([]);
    expect(all('SEEK')).toMatchObject([{ messagePublishTime: 1_000 }]);
  });

  it('leaves the subscription unchanged if the broker rejects it', async () => {
    const { subscription, deliver, all } = await startSubscription(
      {},
      { SEEK: ({ requestId }, peer) => peer.send('ERROR', { requestId, error: 1, message: 'no' }) },
    );
    deliver(5, section('old'));

    await expect(subscription.seek('latest')).rejects.toMatchObject({ code: 'BROKER_ERROR' });
    expect(textOf(await subscription.receive(never))).toBe('old');
    expect(all('SUBSCRIBE')).toHaveLength(1);
  });
});

describe('a subscription', () => {
  it('reports the end of a terminated topic', async () => {
    const { subscription, say, consumerId, settled, lines } = await startSubscription();
    const before = subscription.hasReachedEnd();
    say('REACHED_END_OF_TOPIC', { consumerId });
    await settled();

    expect([before, subscription.hasReachedEnd()]).toEqual([false, true]);
    expect(lines).toMatchObject([
      { level: 'info', text: expect.stringMatching(/"s" reached the end of the terminated topic persistent/) },
    ]);
  });

  it("returns the topic's last message id, or undefined for an empty topic", async () => {
    let last = { ledgerId: 7, entryId: 3, batchIndex: 4 };
    const { subscription } = await startSubscription(
      {},
      {
        GET_LAST_MESSAGE_ID: ({ requestId }, peer) =>
          peer.send('GET_LAST_MESSAGE_ID_RESPONSE', { requestId, lastMessageId: last }),
      },
    );
    const some = await subscription.lastMessageIds();
    last = { ledgerId: -1, entryId: -1, batchIndex: -1 };
    const none = await subscription.lastMessageIds();

    expect([some.get(TOPIC), none.get(TOPIC)]).toMatchObject([{ ledgerId: 7, entryId: 3, batchIndex: 4 }, undefined]);
  });
});
