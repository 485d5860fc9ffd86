// The wire consumer loses no message when entries are corrupted in transit or it reaches a broker limit.
import { expect } from 'vitest';
import type { ReceivedMessage } from '../../../src/core/message/message.js';
import { CountingPublisher, consume, openClient, texts } from '../../support/fixtures/fault-clients.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { eventually, receive, textOf } from '../../support/received.js';

const statsOf = async (pulsar: SharedPulsar, topic: string) => (await pulsar.admin.stats(topic)).subscriptions['s'];
const backlogOf = async (pulsar: SharedPulsar, topic: string) =>
  (
    await eventually(
      () => statsOf(pulsar, topic),
      (stats) => stats?.msgBacklog === 0,
    )
  )?.msgBacklog;

test.for([
  ['single messages', false],
  ['batches', { maxMessages: 10 }],
] as const)(
  '%s that are corrupted on the way to the consumer are dropped and redelivered intact',
  async ([, batching], { pulsar, proxy }) => {
    const topic = pulsar.newTopic();
    const consumer = await consume(proxy.serviceUrl, topic);
    const publisher = await CountingPublisher.open(pulsar.serviceUrl, topic, { batching });
    for (const number of [107, 153, 199]) proxy.corrupt('to-client', `message ${number}`);

    await publisher.publishAll(texts(0, 200));
    await consumer.until(200);
    await consumer.untilAcknowledged();

    expect([proxy.corrupted, consumer.connections]).toEqual([3, 1]);
    expect([...consumer.counts.keys()].toSorted()).toEqual([...texts(0, 200)].sort());
    expect(await backlogOf(pulsar, topic)).toBe(0);
  },
);

// Not in order: what was behind it on the way is stored first.
test('a message corrupted on the way to the broker is rejected, resent and arrives intact', async ({
  pulsar,
  proxy,
}) => {
  const topic = pulsar.newTopic();
  const consumer = await consume(pulsar.serviceUrl, topic);
  const publisher = await CountingPublisher.open(proxy.serviceUrl, topic, { batching: { maxMessages: 10 } });
  for (const number of [107, 153, 199]) proxy.corrupt('to-broker', `message ${number}`);

  const receipts = await publisher.publishAll(texts(0, 200));
  await consumer.until(200);
  await consumer.untilAcknowledged();

  expect([proxy.corrupted, proxy.acceptedConnections, receipts.length]).toEqual([3, 1, 200]);
  expect([...consumer.counts.keys()].toSorted()).toEqual([...texts(0, 200)].sort());
  expect(await backlogOf(pulsar, topic)).toBe(0);
});

test('a consumer blocked at its unacknowledged message limit receives all messages after it reconnects and acknowledges', async ({
  pulsar,
  proxy,
}) => {
  const topic = await pulsar.admin.newTopicWithPolicy('maxUnackedMessagesPerConsumer', 10);
  const publisher = await CountingPublisher.open(pulsar.serviceUrl, topic, { batching: false });
  await publisher.publishAll(texts(0, 100));
  const subscription = await openClient(proxy.serviceUrl).subscribe({ topics: [topic], subscription: 's' });
  const came = new Set<string>();
  const take = (messages: readonly ReceivedMessage[]): number => {
    for (const message of messages) came.add(textOf(message));
    return messages.length;
  };
  const blocked = () =>
    eventually(
      () => statsOf(pulsar, topic),
      (stats) => stats?.consumers[0]?.blockedConsumerOnUnackedMsgs === true,
    );

  const atLimit = (await blocked())?.consumers[0]?.blockedConsumerOnUnackedMsgs;
  const untouched = [...(await receive(subscription, 10)), ...(await receive(subscription, 90, 500))];
  proxy.reset();
  // They come again over the next connection; then it goes on as long as it acknowledges.
  for (let messages = await receive(subscription, 10); messages.length > 0;) {
    take(messages);
    await subscription.acknowledge(messages.map(({ id }) => id));
    messages = came.size < 100 ? await receive(subscription, 1) : [];
  }

  expect([untouched.length < 100, atLimit]).toEqual([true, true]);
  expect([...came].toSorted()).toEqual([...texts(0, 100)].sort());
  expect(await backlogOf(pulsar, topic)).toBe(0);
});
