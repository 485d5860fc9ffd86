// Pulsar can drop the acknowledgement of a transaction that commits while its topic moves, so the consumer repeats it.
import { expect, it } from 'vitest';
import { receiveMany, section } from '../../../../../../support/fakes/scripted-consumer.js';
import { all, subscribed } from '../../../transaction-kit.js';

/** Acknowledges entry 1 in a transaction. After `unload`, the consumer stays disconnected until `reconnect`. */
async function acknowledgedInTransaction() {
  let subscribes = 0;
  let accept = (): void => undefined;
  const { client, server, subscription, consumerId, deliver, say, settled } = await subscribed(
    { type: 'shared' },
    {
      SUBSCRIBE: ({ requestId }, peer) => {
        accept = () => peer.send('SUCCESS', { requestId });
        if (++subscribes === 1) accept();
      },
    },
  );
  deliver(1, section('a'));
  const [message] = await receiveMany(subscription, 1);
  const transaction = await client.newTransaction();
  await subscription.acknowledge([message!.id], { transaction });
  const steps = {
    commit: () => transaction.commit(),
    abort: () => transaction.abort(),
    unload: () => {
      say('CLOSE_CONSUMER', { consumerId, requestId: -1 });
      return server.command('SUBSCRIBE', subscribes + 1);
    },
    reconnect: async () => {
      accept();
      await settled();
      // Flushes the earlier acknowledgements and waits for the broker's answer.
      await subscription.acknowledge([{ ...message!.id, entryId: 0 }]);
    },
  };
  const repeats = (): number =>
    all(server, 'ACK').filter(
      ({ txnidLeastBits, messageId }) =>
        txnidLeastBits === undefined && messageId?.some(({ entryId }) => entryId === 1),
    ).length;
  return { steps, repeats, subscription };
}

it.each([
  [['unload', 'commit', 'reconnect'], 1],
  [['unload', 'reconnect', 'commit'], 1],
  [['unload', 'commit', 'reconnect', 'unload', 'reconnect'], 1],
  [['unload', 'abort', 'reconnect'], 0],
  [['commit', 'unload', 'reconnect'], 0],
] as const)(
  'an ack committed while its topic is unloaded is resent outside the transaction (events %j: %i resends)',
  async (order, expected) => {
    const { steps, repeats, subscription } = await acknowledgedInTransaction();

    for (const step of order) await steps[step]();
    await subscription.close();

    expect(repeats()).toBe(expected);
  },
);
