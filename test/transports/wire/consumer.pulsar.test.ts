// The wire consumer's requests that need a real broker. test/transports/interop has the tests with other clients.
import { describe, expect } from 'vitest';
import type { SubscriptionState } from '../../../src/ports/transport.js';
import { WireClient, type WireConsumer, type WireSubscribeOptions } from '../../../src/wire.js';
import { eventually, names, numbered, receive, receiveAll, textOf, texts } from '../../support/received.js';
import { brokerBehaviour } from '../../support/servers/real-pulsar/broker-behaviour.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { closedAfterTest } from '../../support/closed-after-test.js';

function subscribe(
  { serviceUrl }: { readonly serviceUrl: string },
  topic: string,
  options: Partial<WireSubscribeOptions> = {},
): Promise<WireConsumer> {
  const client = closedAfterTest(new WireClient({ serviceUrl }));
  return client.subscribe({ topics: [topic], subscription: 's', ...options });
}

const statsOf = async (pulsar: SharedPulsar, topic: string) => (await pulsar.admin.stats(topic)).subscriptions['s'];

describe('acknowledgements', () => {
  test('acknowledging each message of a batch individually leaves no backlog', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    await java.produce(pulsar.serviceUrl, topic, numbered(100), { batching: 'on' });
    const subscription = await subscribe(pulsar, topic);

    for (const { id } of await receive(subscription, 100)) await subscription.acknowledge([id]);

    expect(
      (
        await eventually(
          () => statsOf(pulsar, topic),
          (s) => s?.msgBacklog === 0,
        )
      )?.msgBacklog,
    ).toBe(0);
  });

  test('a cumulative acknowledgement covers all earlier messages, also inside a batch', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    await java.produce(pulsar.serviceUrl, topic, numbered(10), { batching: 'on', batchSize: 5 });
    const subscription = await subscribe(pulsar, topic, { type: 'exclusive' });
    await subscription.acknowledgeCumulative((await receive(subscription, 10))[6]!.id);
    await subscription.close();

    const rest = names(10).slice((await brokerBehaviour(pulsar.admin)).batchIndexAck ? 7 : 5);
    expect(texts(await receive(await subscribe(pulsar, topic, { type: 'exclusive' }), rest.length))).toEqual(rest);
  });

  test('a cumulative acknowledgement in the first batch of a topic does not cover later messages', async ({
    pulsar,
    java,
  }) => {
    const topic = pulsar.newTopic();
    await java.produce(pulsar.serviceUrl, topic, numbered(5), { batching: 'on' });
    const subscription = await subscribe(pulsar, topic, { type: 'exclusive' });
    await subscription.acknowledgeCumulative((await receive(subscription, 5))[1]!.id);
    await subscription.close();

    const rest = names(5).slice((await brokerBehaviour(pulsar.admin)).batchIndexAck ? 2 : 0);
    expect(texts(await receive(await subscribe(pulsar, topic, { type: 'exclusive' }), rest.length))).toEqual(rest);
  });
});

describe('redelivery', () => {
  test('only the requested messages are redelivered, with an increased redelivery count', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    await java.produce(pulsar.serviceUrl, topic, numbered(5));
    const subscription = await subscribe(pulsar, topic);
    const messages = await receive(subscription, 5);

    for (const count of [1, 2]) {
      await subscription.redeliver([messages[1]!.id, messages[3]!.id]);
      const again = await receive(subscription, 2);
      expect(texts(again)).toEqual(['message 1', 'message 3']);
      expect(again.map(({ redeliveryCount }) => redeliveryCount)).toEqual([count, count]);
    }
    expect(await receive(subscription, 1, 300)).toEqual([]);
  });

  test('on Exclusive, all unacknowledged messages are redelivered in order', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    await java.produce(pulsar.serviceUrl, topic, numbered(20));
    // All of them are here before the request: a rewind that meets a read under way passes over entries or repeats them.
    const subscription = await subscribe(pulsar, topic, { type: 'exclusive', prefetch: 40 });
    const messages = await receive(subscription, 20);
    await subscription.acknowledge([messages[0]!.id]);

    await subscription.redeliver([messages[3]!.id]);

    expect(texts(await receive(subscription, 19))).toEqual(names(20).slice(1));
  });
});

describe('consumer flow control', () => {
  test('a consumer at its unacknowledged message limit resumes when it acknowledges', async ({ pulsar, java }) => {
    const topic = await pulsar.admin.newTopicWithPolicy('maxUnackedMessagesPerConsumer', 10);
    await java.produce(pulsar.serviceUrl, topic, numbered(40));
    const subscription = await subscribe(pulsar, topic);

    const first = [...(await receive(subscription, 10)), ...(await receive(subscription, 30, 500))];
    const received = [...first];
    let unacknowledged = first;
    while (received.length < 40 && unacknowledged.length > 0) {
      await subscription.acknowledge(unacknowledged.map(({ id }) => id));
      unacknowledged = await receive(subscription, 1);
      received.push(...unacknowledged);
    }

    expect(first.length).toBeLessThan(40);
    expect(texts(received)).toEqual(names(40));
  });

  test('a paused subscription receives only as many messages as it had permits for', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    const subscription = await subscribe(pulsar, topic, { prefetch: 5 });
    subscription.pause();
    await java.produce(pulsar.serviceUrl, topic, numbered(20));

    const whilePaused = await receiveAll(subscription, 5);
    subscription.resume();
    const afterwards = await receive(subscription, 15);

    expect([texts(whilePaused), texts(afterwards)]).toEqual([names(20).slice(0, 5), names(20).slice(5)]);
  });

  test('with prefetch 0, a message is fetched only for a waiting receive()', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    await java.produce(pulsar.serviceUrl, topic, numbered(3));
    const subscription = await subscribe(pulsar, topic, { prefetch: 0 });

    const [first] = await receive(subscription, 1);
    const stats = await eventually(
      () => statsOf(pulsar, topic),
      (s) => s?.unackedMessages === 1,
    );

    expect([first === undefined ? '' : textOf(first), stats?.unackedMessages]).toEqual(['message 0', 1]);
    expect(texts(await receive(subscription, 2))).toEqual(['message 1', 'message 2']);
  });
});

describe('seek', () => {
  test('to a message delivers from that message on', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    await java.produce(pulsar.serviceUrl, topic, numbered(10), { batching: 'on', batchSize: 5 });
    const subscription = await subscribe(pulsar, topic);
    const messages = await receive(subscription, 10);
    await subscription.acknowledge(messages.map(({ id }) => id));

    await subscription.seek(messages[7]!.id);
    const inBatch = await receive(subscription, 3);
    await subscription.seek(messages[5]!.id);
    const wholeBatch = await receive(subscription, 5);

    expect([texts(inBatch), texts(wholeBatch)]).toEqual([names(10).slice(7), names(10).slice(5)]);
  });

  test('to latest skips all messages, and to earliest replays them', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    await java.produce(pulsar.serviceUrl, topic, numbered(3));
    const subscription = await subscribe(pulsar, topic, { type: 'exclusive' });
    await receive(subscription, 3);

    await subscription.seek('latest');
    const nothing = await receive(subscription, 1, 300);
    await subscription.seek('earliest');

    expect([nothing, texts(await receive(subscription, 3))]).toEqual([[], names(3)]);
  });

  test('to a time redelivers the messages published since then on every partition', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    await pulsar.admin.createPartitionedTopic(topic, 2);
    const keyed = (from: number) =>
      names(20)
        .slice(from, from + 10)
        .map((value) => ({ value, key: value }));
    await java.produce(pulsar.serviceUrl, topic, keyed(0));
    const subscription = await subscribe(pulsar, topic);
    await receive(subscription, 10);
    const between = new Date(Date.now() + 1);
    await eventually(async () => Date.now() > between.getTime(), Boolean);
    await java.produce(pulsar.serviceUrl, topic, keyed(10));
    await receive(subscription, 10);

    await subscription.seek(between);

    expect(texts(await receiveAll(subscription, 10)).toSorted()).toEqual([...names(20).slice(10)].sort());
  });

  test('to a message id redelivers from that message on its partition, and nothing from other partitions', async ({
    pulsar,
    java,
  }) => {
    const topic = pulsar.newTopic();
    await pulsar.admin.createPartitionedTopic(topic, 2);
    for (const partition of [0, 1]) {
      await java.produce(pulsar.serviceUrl, `${topic}-partition-${partition}`, numbered(5));
    }
    const subscription = await subscribe(pulsar, topic);
    const messages = await receive(subscription, 10);
    const third = messages.find(({ id, ...message }) => id.partition === 1 && textOf(message) === 'message 3');
    await subscription.acknowledge(messages.map(({ id }) => id));

    await subscription.seek(third!.id);
    const again = await receiveAll(subscription, 2);

    expect(again.map(({ id, ...message }) => [id.partition, textOf(message)])).toEqual([
      [1, 'message 3'],
      [1, 'message 4'],
    ]);
  });
});

describe('consumer state from the broker', () => {
  test('lastMessageIds() returns the last message id of each topic', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    const subscription = await subscribe(pulsar, topic);
    const before = await subscription.lastMessageIds();
    await java.produce(pulsar.serviceUrl, topic, numbered(4), { batching: 'on' });
    const after = await subscription.lastMessageIds();

    const last = (await receive(subscription, 4)).at(-1);
    expect([before.get(topic), after.get(topic)]).toEqual([undefined, last?.id]);
  });

  test('hasReachedEnd() is true once a terminated topic is read and acknowledged', async ({ pulsar, java }) => {
    const topic = pulsar.newTopic();
    await java.produce(pulsar.serviceUrl, topic, numbered(1));
    const subscription = await subscribe(pulsar, topic);
    const [only] = await receive(subscription, 1);
    await pulsar.admin.terminate(topic);
    const before = subscription.hasReachedEnd();

    await subscription.acknowledge([only!.id]);
    const after = await eventually(async () => subscription.hasReachedEnd(), Boolean);

    expect([before, after]).toEqual([false, true]);
  });

  test('a Failover consumer reports whether it is active, and the standby takes over unacknowledged messages', async ({
    pulsar,
    java,
  }) => {
    const topic = pulsar.newTopic();
    const states = new Map<string, SubscriptionState['state']>();
    const open = async (consumerName: string): Promise<WireConsumer> => {
      const one = await subscribe(pulsar, topic, { type: 'failover', consumerName });
      one.onState(({ state }) => states.set(consumerName, state));
      return one;
    };
    const byName = new Map([
      ['a', await open('a')],
      ['b', await open('b')],
    ]);
    await eventually(
      async () => [...states.values()].sort().join(),
      (all) => all === 'active,standby',
    );
    const active = states.get('a') === 'active' ? 'a' : 'b';
    const other = active === 'a' ? 'b' : 'a';
    await java.produce(pulsar.serviceUrl, topic, numbered(3));
    const first = await receive(byName.get(active)!, 3);
    await byName.get(active)!.acknowledge([first[0]!.id]);
    await byName.get(active)!.close();

    expect(texts(await receive(byName.get(other)!, 2))).toEqual(['message 1', 'message 2']);
    expect(states.get(other)).toBe('active');
  });

  test('a second consumer on an Exclusive subscription fails with CONSUMER_BUSY', async ({ pulsar }) => {
    const topic = pulsar.newTopic();
    await subscribe(pulsar, topic, { type: 'exclusive' });

    await expect(subscribe(pulsar, topic, { type: 'exclusive' })).rejects.toMatchObject({ code: 'CONSUMER_BUSY' });
  });
});
