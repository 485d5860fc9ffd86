// Ordered nacks (PIP-493) on a broker without support. Requiring them fails, and the client never sends the unknown
// command.
import { afterEach, describe, expect, vi } from 'vitest';
import type { OrderedNegativeAckMode, SubscriptionSpec } from '../../../src/core/message/subscription-spec.js';
import { Connection } from '../../../src/pulsar/client/network/connection.js';
import { wire, type WireSubscription, type WireTransport } from '../../../src/wire.js';
import { receive, texts } from '../../support/received.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

const opened: WireTransport[] = [];
afterEach(async () => {
  for (const transport of opened.splice(0)) await transport.close();
  vi.restoreAllMocks();
});

function open(serviceUrl: string): WireTransport {
  const transport = wire({ serviceUrl, experimentalOrderedNegativeAck: true });
  opened.push(transport);
  return transport;
}

const subscribe = (transport: WireTransport, topic: string, orderedNegativeAck: OrderedNegativeAckMode) => {
  const spec: SubscriptionSpec = {
    ...{ topics: [topic], subscription: 's', initialPosition: 'earliest', consumerName: 'c', prefetch: 10 },
    type: 'key-shared',
    orderedNegativeAck,
  };
  return transport.subscribe(spec) as Promise<WireSubscription>;
};

describe('a broker without ordered negative acknowledgement (PIP-493)', () => {
  test('closes the connection when it receives NEGATIVE_ACK', async ({ pulsar }) => {
    const sent = vi.spyOn(Connection.prototype, 'send');
    await subscribe(open(pulsar.serviceUrl), pulsar.newTopic(), 'best-effort');
    const connection = sent.mock.contexts.at(-1) as Connection;

    connection.send('NEGATIVE_ACK', { consumerId: 1, negativeAcked: [{ ledgerId: 1, entryId: 1 }] });

    await expect(connection.closed).resolves.toMatchObject({ code: 'CONNECTION_LOST' });
  });

  test('makes subscribing with orderedNegativeAck "required" fail with an error that names the partition', async ({
    pulsar,
  }) => {
    const topic = pulsar.newTopic();
    await pulsar.admin.createPartitionedTopic(topic, 2);

    await expect(subscribe(open(pulsar.serviceUrl), topic, 'required')).rejects.toMatchObject({
      ...{ code: 'NOT_SUPPORTED', retriable: false },
      message: expect.stringMatching(
        /-partition-[01]: "orderedNegativeAck" is "required", but the broker does not support it/,
      ),
    });
  });

  test('serves a "best-effort" subscription with ordinary redelivery requests instead of NEGATIVE_ACK', async ({
    pulsar,
  }) => {
    const topic = pulsar.newTopic();
    const transport = open(pulsar.serviceUrl);
    const sent = vi.spyOn(Connection.prototype, 'send');
    const subscription = await subscribe(transport, topic, 'best-effort');
    const publisher = await transport.publisher(topic);
    for (const text of ['a1', 'a2', 'a3']) {
      const message = { payload: Buffer.from(text), key: 'a', properties: {} };
      await publisher.publish(message, publisher.nextSequenceId());
    }
    const [first, second, third] = (await receive(subscription, 3)).map(({ id }) => id);

    subscription.negativeAcknowledgeOrdered([first!], [second!, third!]);
    const returned = await receive(subscription, 2);
    await subscription.redeliver([first!]);
    const failed = await receive(subscription, 1);
    await subscription.acknowledge([...returned, ...failed].map(({ id }) => id));

    expect([texts(returned), texts(failed)]).toEqual([['a2', 'a3'], ['a1']]);
    expect(subscription.states()).toMatchObject([{ connection: 1, state: 'connected', orderedNegativeAck: false }]);
    expect(sent.mock.calls.map(([name]) => name)).toContain('REDELIVER_UNACKNOWLEDGED_MESSAGES');
    expect(sent.mock.calls.map(([name]) => name)).not.toContain('NEGATIVE_ACK');
  });
});
