// A broker can keep rejecting a consumer id after an interrupted SUBSCRIBE, although the subscription works.
import { expect, it } from 'vitest';
import { ScriptedTopic, receiveMany, section } from '../../../../../support/fakes/scripted-consumer.js';
import { subscribed } from '../../transaction-kit.js';

it.each([
  [0, 'Consumer that failed is already present on the connection'],
  [6, 'Consumer is already present on the connection'],
])('a consumer reconnects with a new consumer id after error %i, "%s"', async (error, message) => {
  const used = new Set<number>();
  const {
    client,
    server,
    subscription,
    consumerId: stuckId,
    say,
    settled,
  } = await subscribed(
    { type: 'shared' },
    {
      SUBSCRIBE: ({ requestId, consumerId }, peer) => {
        if (used.has(consumerId)) peer.send('ERROR', { requestId, error, message });
        else peer.send('SUCCESS', { requestId });
        used.add(consumerId);
      },
    },
  );

  say('CLOSE_CONSUMER', { consumerId: stuckId, requestId: -1 });
  const { consumerId } = await server.command('SUBSCRIBE', 3);
  expect(consumerId).not.toBe(stuckId);
  expect(await server.command('CLOSE_CONSUMER')).toMatchObject({ consumerId: stuckId });

  await settled();
  new ScriptedTopic(server, consumerId).controls().deliver(1, section('a'));
  const [received] = await receiveMany(subscription, 1);
  await subscription.acknowledge([received!.id], { transaction: await client.newTransaction() });
  expect(await server.command('ACK')).toMatchObject({ consumerId });
});
