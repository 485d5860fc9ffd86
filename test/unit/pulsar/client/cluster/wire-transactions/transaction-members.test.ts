// Publishes and acknowledgements in a transaction, and the requests that must precede them, against a scripted cluster.
import { describe, expect, it } from 'vitest';
import type { PartialConflictError } from '../../../../../../src/core/client/partial-conflict.js';
import type { Transaction, WireConsumerOptions } from '../../../../../../src/wire.js';
import type { Script } from '../../../../../support/fakes/wire-server.js';
import { TOPIC, batchSection, receiveMany, section } from '../../../../../support/fakes/scripted-consumer.js';
import { message, NOT_FOUND, start, subscribed, all, order, count, entries } from '../../transaction-kit.js';

describe('messages of a transaction', () => {
  it('are sent after a single ADD_PARTITION_TO_TXN, with the transaction id in both the SEND command and the metadata', async () => {
    const { client, server } = await start();
    const publisher = await client.publisher(TOPIC);
    const transaction = await client.newTransaction();
    await Promise.all(['a', 'b'].map((text) => publisher.publish(message(text), undefined, { transaction })));
    await publisher.publish(message('c'), undefined, { transaction });

    expect(order(server, ['ADD_PARTITION_TO_TXN', 'SEND'])).toEqual(['ADD_PARTITION_TO_TXN', 'SEND', 'SEND']);
    const [send] = all(server, 'SEND');
    expect(send).toMatchObject({ numMessages: 2, txnidMostBits: 0n, txnidLeastBits: 7n });
    expect(entries(server)[0]).toMatchObject({ numMessagesInBatch: 2, txnidMostBits: 0n, txnidLeastBits: 7n });
    expect(entries(server)[1]).toMatchObject({ txnidMostBits: 0n, txnidLeastBits: 7n });
  });

  it('keep their publish order and never share a batch with other messages', async () => {
    const { client, server } = await start();
    const publisher = await client.publisher(TOPIC, { batching: { maxDelayMs: 20 } });
    const one = await client.newTransaction();
    const other = await client.newTransaction();
    const publishing = [undefined, one, one, other, undefined, undefined].map((transaction, sequenceId) =>
      publisher.publish(message(`${sequenceId}`), sequenceId, { transaction }),
    );
    await Promise.all(publishing);

    const sent = entries(server).map(({ sequenceId, numMessagesInBatch = 1, txnidMostBits }) => {
      return [sequenceId, numMessagesInBatch, txnidMostBits];
    });
    expect(sent).toEqual([
      [0, 1, undefined],
      [1, 2, 0n],
      [3, 1, 1n],
      [4, 2, undefined],
    ]);
  });

  it("keep their publish order when two transactions' ADD_PARTITION_TO_TXN responses arrive in reverse", async () => {
    const asked: (() => void)[] = [];
    const { client, server } = await start({
      ADD_PARTITION_TO_TXN: ({ requestId }, peer) =>
        void asked.push(() => peer.send('ADD_PARTITION_TO_TXN_RESPONSE', { requestId })),
    });
    const publisher = await client.publisher('t', { batching: false });
    const transactions = [await client.newTransaction(), await client.newTransaction()];
    const receipts = transactions.map((transaction, n) =>
      publisher.publish(message(`${n}`), undefined, { transaction }),
    );
    await server.command('ADD_PARTITION_TO_TXN', 2);
    // The second one's place is behind the first all the same.
    for (const answer of asked.toReversed()) answer();
    await Promise.all(receipts);

    expect(entries(server).map(({ sequenceId }) => sequenceId)).toEqual([0, 1]);
  });

  it('carry the transaction id on every chunk', async () => {
    const { client, server } = await start();
    const publisher = await client.publisher(TOPIC, { batching: false, chunking: true });
    const transaction = await client.newTransaction();
    const large = { payload: Buffer.alloc(250_000), properties: {} };
    await publisher.publish(large, undefined, { transaction });

    expect(all(server, 'SEND').map(({ txnidLeastBits }) => txnidLeastBits)).toEqual([7n, 7n, 7n]);
    expect(entries(server).map(({ txnidLeastBits }) => txnidLeastBits)).toEqual([7n, 7n, 7n]);
  });

  it('are not sent if ADD_PARTITION_TO_TXN fails, but a later message outside the transaction is sent', async () => {
    const { client, server } = await start({
      ADD_PARTITION_TO_TXN: ({ requestId }, peer) =>
        peer.send('ADD_PARTITION_TO_TXN_RESPONSE', { requestId, error: NOT_FOUND.status, message: 'no' }),
    });
    const publisher = await client.publisher(TOPIC);
    const transaction = await client.newTransaction();
    const refused = publisher.publish(message('a'), 0, { transaction }).catch((error: unknown) => error);
    await publisher.publish(message('b'), 1);

    expect(await refused).toMatchObject({ code: 'TRANSACTION_ENDED' });
    expect(all(server, 'SEND').map(({ sequenceId }) => sequenceId)).toEqual([1]);
    await expect(transaction.commit()).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' });
  });

  it('are still sent, as are later messages, if the publisher closes while ADD_PARTITION_TO_TXN is unanswered', async () => {
    let answer = (): void => undefined;
    const { client, server } = await start({
      ADD_PARTITION_TO_TXN: ({ requestId }, peer) =>
        void (answer = () => peer.send('ADD_PARTITION_TO_TXN_RESPONSE', { requestId })),
    });
    const publisher = await client.publisher(TOPIC);
    const transaction = await client.newTransaction();
    const publishing = [
      publisher.publish(message('a'), undefined, { transaction }),
      publisher.publish(message('plain'), undefined),
    ];
    await server.command('ADD_PARTITION_TO_TXN');

    const closed = publisher.close();
    answer();

    expect(await Promise.allSettled(publishing)).toMatchObject([{ status: 'fulfilled' }, { status: 'fulfilled' }]);
    await closed;
    await transaction.commit();
  });

  it('are rejected if the transaction option is invalid', async () => {
    const { client } = await start();
    const publisher = await client.publisher(TOPIC);
    const publishing = publisher.publish(message('a'), 0, { transaction: {} as Transaction });

    await expect(publishing).rejects.toMatchObject({ code: 'CONFIGURATION_INVALID' });
    await expect(publisher.publish(message('a'), 0, { txn: 1 } as object)).rejects.toThrow('unknown option "txn"');
  });
});

describe('acknowledgements in a transaction', () => {
  it('are sent after the subscription is registered, and cover only the given messages (T-10)', async () => {
    const { subscription, client, server, deliver } = await subscribed({ type: 'shared' });
    deliver(1, section('a'));
    deliver(2, batchSection(['b', 'c', 'd']));
    const [a, b, c, d] = await receiveMany(subscription, 4);
    const transaction = await client.newTransaction();
    await subscription.acknowledge([b!.id]); // Not in it: what follows must not name it again.

    await subscription.acknowledge([a!.id, c!.id], { transaction });
    await subscription.acknowledge([d!.id], { transaction });

    const [added, ...further] = all(server, 'ADD_SUBSCRIPTION_TO_TXN');
    expect(added).toMatchObject({ subscription: [{ topic: TOPIC, subscription: 's' }] });
    expect(further).toEqual([]);
    const [, first, second, third] = all(server, 'ACK');
    const txn = { txnidMostBits: 0n, txnidLeastBits: 7n };
    expect(first).toMatchObject({ ...txn, ackType: 0, requestId: expect.any(Number) as number });
    expect(first?.messageId).toMatchObject([{ entryId: 1 }]);
    expect(second?.messageId).toMatchObject([{ entryId: 2, ackSet: [0b101n], batchSize: 3 }]);
    expect(third?.messageId).toMatchObject([{ entryId: 2, ackSet: [0b011n], batchSize: 3 }]);
  });

  it('use one command for each entry, even if an entry is named twice', async () => {
    const { subscription, client, server, deliver } = await subscribed({ type: 'shared' });
    deliver(1, section('a'));
    deliver(2, section('b'));
    deliver(3, batchSection(['c', 'd', 'e']));
    const [a, b, c, d] = await receiveMany(subscription, 5);

    await subscription.acknowledge([a!.id, b!.id, a!.id, c!.id, d!.id], { transaction: await client.newTransaction() });

    expect(all(server, 'ACK').map(({ messageId }) => messageId)).toMatchObject([
      [{ entryId: 1 }],
      [{ entryId: 2 }],
      [{ entryId: 3, ackSet: [0b100n] }],
    ]);
  });

  it('name the rejected entries if only some of them conflict', async () => {
    const { subscription, client, deliver } = await subscribed(
      { type: 'shared' },
      {
        ACK: ({ consumerId, requestId, messageId }, peer) => {
          const conflict = messageId?.[0]?.entryId === 2 && { error: NOT_FOUND.conflict, message: 'taken' };
          peer.send('ACK_RESPONSE', { consumerId, requestId, ...conflict });
        },
      },
    );
    for (const entryId of [1, 2, 3]) deliver(entryId, section('a'));
    const ids = (await receiveMany(subscription, 3)).map(({ id }) => id);
    const transaction = await client.newTransaction();

    const error = await subscription.acknowledge(ids, { transaction }).catch((thrown: unknown) => thrown);

    expect(error).toMatchObject({ name: 'TransportError', code: 'TRANSACTION_CONFLICT', retriable: false });
    expect(ids.map((id) => (error as PartialConflictError).wasRejected(id))).toEqual([false, true, false]);
    await expect(transaction.commit()).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' });
  });

  it('are followed by a plain ack of the whole entry if the commit leaves no message of the batch unacknowledged', async () => {
    const { subscription, client, server, deliver } = await subscribed({ type: 'shared' });
    deliver(2, batchSection(['a', 'b']));
    const [a, b] = await receiveMany(subscription, 2);
    const transaction = await client.newTransaction();
    await subscription.acknowledge([a!.id], { transaction });
    await subscription.acknowledge([b!.id]);
    expect(count(server, 'ACK')).toBe(2);

    await transaction.commit();
    const whole = await server.command('ACK', 3);

    expect(whole.messageId).toEqual([{ ledgerId: 1, entryId: 2 }]);
    expect(whole.txnidLeastBits).toBeUndefined();
  });

  it("do not stop the redelivery of a batch's other message, and acknowledging that message acks the whole entry", async () => {
    const { subscription, client, server, deliver } = await subscribed({ type: 'shared' });
    deliver(2, batchSection(['a', 'b', 'c']), { ackSet: [0b101n] });
    const [a, c] = await receiveMany(subscription, 2);
    const transaction = await client.newTransaction();
    await subscription.acknowledge([a!.id]);
    await subscription.acknowledge([c!.id], { transaction });
    await transaction.commit();
    deliver(2, batchSection(['a', 'b', 'c']), { ackSet: [0b010n], redeliveryCount: 1 });
    const [b] = await receiveMany(subscription, 1);
    const told = all(server, 'ACK').flatMap(({ messageId }) => messageId);
    await subscription.acknowledge([b!.id]);

    expect([a, c, b].map((one) => Buffer.from(one!.payload!).toString())).toEqual(['a', 'c', 'b']);
    expect(told.map((id) => id?.ackSet)).toEqual([[0b110n], [0b011n]]);
    expect(all(server, 'ACK').at(-1)?.messageId).toEqual([{ ledgerId: 1, entryId: 2 }]);
  });

  it('fail with TRANSACTION_CONFLICT on a conflict, and commit() then aborts the transaction', async () => {
    const { subscription, client, server, deliver } = await subscribed(
      { type: 'shared' },
      {
        ACK: ({ consumerId, requestId }, peer) =>
          peer.send('ACK_RESPONSE', { consumerId, requestId, error: NOT_FOUND.conflict, message: 'taken' }),
      },
    );
    deliver(1, section('a'));
    const [a] = await receiveMany(subscription, 1);
    const transaction = await client.newTransaction();
    const acknowledging = subscription.acknowledge([a!.id], { transaction });

    await expect(acknowledging).rejects.toMatchObject({ code: 'TRANSACTION_CONFLICT', retriable: false });
    const cause = { code: 'TRANSACTION_CONFLICT' };
    await expect(transaction.commit()).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED', cause });
    expect(all(server, 'END_TXN').map(({ txnAction }) => txnAction)).toEqual([1]);
    expect(transaction.state).toBe('aborted');
  });

  it('fail immediately if the broker closes the consumer before answering', async () => {
    const { subscription, client, server, deliver, say, consumerId } = await subscribed({}, { ACK: () => undefined });
    deliver(1, section('a'));
    const [a] = await receiveMany(subscription, 1);
    const transaction = await client.newTransaction();
    const acknowledging = subscription.acknowledge([a!.id], { transaction }).catch((error: unknown) => error);
    await server.command('ACK');
    say('CLOSE_CONSUMER', { consumerId, requestId: -1 });

    expect(await acknowledging).toMatchObject({ code: 'CONNECTION_LOST' });
  });

  it.each(['shared', 'exclusive', 'failover'] as const)(
    'send no redelivery request after an abort on %s unless the caller asks (T-17)',
    async (type) => {
      const { subscription, client, server, deliver, settled } = await subscribed({ type });
      deliver(1, section('a'));
      const [a] = await receiveMany(subscription, 1);
      const transaction = await client.newTransaction();
      await subscription.acknowledge([a!.id], { transaction });
      await transaction.abort();
      await settled();
      const names = ['END_TXN', 'REDELIVER_UNACKNOWLEDGED_MESSAGES'] as const;
      expect(order(server, names)).toEqual(['END_TXN']);

      await subscription.redeliver([a!.id]);
      await settled();
      expect(order(server, names)).toEqual(names);
    },
  );
});

describe('a failed transactional ack', () => {
  const failed = async (options: Partial<WireConsumerOptions>, script: Script) => {
    const world = await subscribed({ type: 'shared', ...options }, script);
    world.deliver(1, section('a'));
    const [a] = await receiveMany(world.subscription, 1);
    const transaction = await world.client.newTransaction();
    const acknowledge = () => world.subscription.acknowledge([a!.id], { transaction }).catch((error: unknown) => error);
    return { ...world, transaction, acknowledge };
  };

  it('reports sent: false if the coordinator rejected the subscription', async () => {
    const { acknowledge, server } = await failed(
      {},
      {
        ADD_SUBSCRIPTION_TO_TXN: ({ requestId }, peer) =>
          peer.send('ADD_SUBSCRIPTION_TO_TXN_RESPONSE', { requestId, error: NOT_FOUND.status, message: 'no' }),
      },
    );
    expect(await acknowledge()).toMatchObject({ code: 'TRANSACTION_ENDED', sent: false });
    await server.settled();
    expect(count(server, 'ACK')).toBe(0);
  });

  it('reports sent: false if the consumer disconnected before it was sent', async () => {
    let answer = (): void => undefined;
    let subscribes = 0;
    const { acknowledge, server, say, consumerId } = await failed(
      {},
      {
        ADD_SUBSCRIPTION_TO_TXN: ({ requestId }, peer) =>
          void (answer = () => peer.send('ADD_SUBSCRIPTION_TO_TXN_RESPONSE', { requestId })),
        SUBSCRIBE: ({ requestId }, peer) => {
          if (subscribes++ === 0) peer.send('SUCCESS', { requestId });
        },
      },
    );
    const failure = acknowledge();
    await server.command('ADD_SUBSCRIPTION_TO_TXN');
    say('CLOSE_CONSUMER', { consumerId, requestId: -1 });
    answer();
    expect(await failure).toMatchObject({ code: 'CONNECTION_LOST', sent: false });
    await server.settled();
    expect(count(server, 'ACK')).toBe(0);
  });

  it('reports sent: true if the broker rejected it', async () => {
    const { acknowledge } = await failed(
      {},
      {
        ACK: ({ consumerId, requestId }, peer) =>
          peer.send('ACK_RESPONSE', { consumerId, requestId, error: NOT_FOUND.conflict, message: 'taken' }),
      },
    );
    expect(await acknowledge()).toMatchObject({ code: 'TRANSACTION_CONFLICT', sent: true });
  });

  it('reports sent: true if the connection was lost before the response', async () => {
    const { acknowledge, server, say, consumerId } = await failed({}, { ACK: () => undefined });
    const failure = acknowledge();
    await server.command('ACK');
    say('CLOSE_CONSUMER', { consumerId, requestId: -1 });
    expect(await failure).toMatchObject({ code: 'CONNECTION_LOST', sent: true });
  });
});
