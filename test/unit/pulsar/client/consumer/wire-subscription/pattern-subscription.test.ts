// A pattern subscription against a scripted server: topic notifications, polling, and races between them.
import { afterEach, describe, expect, it, vi } from 'vitest';
import type { SubscriptionState } from '../../../../../../src/ports/transport.js';
import { SocketClock, messageFrame, type Script } from '../../../../../support/fakes/wire-server.js';
import { never, section, startClient } from '../../../../../support/fakes/scripted-consumer.js';
import type { WireConsumerOptions, WireOptions } from '../../../../../../src/wire.js';

const PREFIX = 'persistent://public/default/';
const full = (...names: string[]): string[] => names.map((name) => `${PREFIX}${name}`);
const NOT_ALLOWED = 22;
const TOPIC_NOT_FOUND = 11;

afterEach(() => vi.restoreAllMocks());

/** A broker with topics, which tells of those that come and go where `watches`. */
function namespaceOf(topics: string[], more: { readonly watches?: boolean; readonly script?: Script } = {}) {
  const { watches = true, script = {} } = more;
  const list = { topics: full(...topics), hash: 1 };
  const answers: Script = {
    CONNECT: (_, peer) =>
      peer.send('CONNECTED', {
        serverVersion: 'scripted',
        protocolVersion: 20,
        maxMessageSize: 100_000,
        featureFlags: { supportsTopicWatchers: watches, supportsGetPartitionedMetadataWithoutAutoCreation: true },
      }),
    WATCH_TOPIC_LIST: ({ requestId, watcherId }, peer) =>
      peer.send('WATCH_TOPIC_LIST_SUCCESS', { requestId, watcherId, topics: list.topics, topicsHash: `${list.hash}` }),
    WATCH_TOPIC_LIST_CLOSE: ({ requestId }, peer) => peer.send('SUCCESS', { requestId }),
    GET_TOPICS_OF_NAMESPACE: ({ requestId, topicsHash }, peer) => {
      const changed = topicsHash !== `${list.hash}`;
      const { topics } = list;
      const answer = { requestId, changed, topicsHash: `${list.hash}`, ...(changed ? { topics } : {}) };
      peer.send('GET_TOPICS_OF_NAMESPACE_RESPONSE', answer);
    },
    ...script,
  };
  const set = (...names: string[]): void => {
    list.topics = full(...names);
    list.hash += 1;
  };
  return { list, set, answers };
}

async function start(
  { answers }: { readonly answers: Script },
  options: Partial<WireConsumerOptions> = {},
  client: Partial<WireOptions> = {},
) {
  const started = await startClient(answers, client);
  const { server } = started;
  const subscription = await started.client.subscribe({ pattern: 'orders-.*', subscription: 's', ...options });
  const names = (): readonly string[] =>
    subscription
      .topics()
      .map((topic) => topic.slice(PREFIX.length))
      .sort();
  return {
    ...started,
    subscription,
    names,
    /** Says that topics came and went. */
    tell: async (newTopics: string[], deletedTopics: string[] = []): Promise<void> => {
      const { watcherId } = await server.command('WATCH_TOPIC_LIST');
      const update = { watcherId, newTopics: full(...newTopics), deletedTopics: full(...deletedTopics) };
      server.peers.at(-1)?.send('WATCH_TOPIC_UPDATE', { ...update, topicsHash: 'told' });
    },
    until: (expected: readonly string[]) =>
      vi.waitFor(() => expect(names()).toEqual(expected), { timeout: 60_000, interval: 2 }),
    subscribed: (topic: string) =>
      server.received.flatMap(({ name, body }) =>
        name === 'SUBSCRIBE' && (body as { topic: string }).topic === PREFIX + topic
          ? [body as { initialPosition?: number; forceTopicCreation?: boolean; consumerId: number }]
          : [],
      ),
  };
}

describe('a pattern subscription with a topic watcher', () => {
  it('reads only matching topics, even if the broker does not filter', async () => {
    const { names } = await start(namespaceOf(['orders-a', 'other', 'orders-b', '__orders-c', 'orders-s-DLQ']));

    expect(names()).toEqual(['orders-a', 'orders-b']);
  });

  it('ignores a nack for a message of a deleted topic', async () => {
    const { tell, until, subscription, subscribed, server } = await start(namespaceOf(['orders-a', 'orders-b']), {
      negativeAckRedeliveryDelayMs: 0,
    });
    const consumerId = subscribed('orders-b')[0]!.consumerId;
    server.peers.at(-1)?.raw(messageFrame({ consumerId, messageId: { ledgerId: 1, entryId: 1 } }, section('one')));
    const message = await subscription.receive(never);
    await tell([], ['orders-b']);
    await until(['orders-a']);

    subscription.negativeAcknowledge(message!);
    subscription.negativeAcknowledgeId(message!.id);

    await subscription.close();
    expect(server.received.some(({ name }) => name === 'REDELIVER_UNACKNOWLEDGED_MESSAGES')).toBe(false);
  });

  it("adds new topics at the subscription's initial position", async () => {
    const { tell, until, subscribed } = await start(namespaceOf(['orders-a']));

    await tell(['orders-b', 'other']);

    await until(['orders-a', 'orders-b']);
    expect(subscribed('orders-b')).toMatchObject([{ initialPosition: 1, forceTopicCreation: false }]);
  });

  it("closes the consumer of a deleted topic, and later acks of that topic's messages fail with TOPIC_NOT_FOUND", async () => {
    const { tell, until, subscription, subscribed, server } = await start(namespaceOf(['orders-a', 'orders-b']));
    const states: SubscriptionState[] = [];
    subscription.onState((state) => states.push(state));
    const consumerId = subscribed('orders-b')[0]!.consumerId;
    server.peers.at(-1)?.raw(messageFrame({ consumerId, messageId: { ledgerId: 1, entryId: 1 } }, section('one')));
    const message = await subscription.receive(never);

    await tell([], ['orders-b']);

    await until(['orders-a']);
    await server.command('CLOSE_CONSUMER');
    await vi.waitFor(() => expect(states.at(-1)).toMatchObject({ topic: `${PREFIX}orders-b`, state: 'lost' }), 60_000);
    await expect(subscription.acknowledge([message!.id])).rejects.toMatchObject({
      code: 'TOPIC_NOT_FOUND',
      retriable: false,
    });
  });

  it('finds a topic created between the listing and the start of the watcher', async () => {
    const broker = namespaceOf(['orders-a']);
    const { WATCH_TOPIC_LIST: watch } = broker.answers;
    broker.answers.WATCH_TOPIC_LIST = (body, peer) => {
      watch?.(body, peer);
      broker.set('orders-a', 'orders-b');
    };

    const { names } = await start(broker);

    expect(names()).toEqual(['orders-a', 'orders-b']);
  });

  it('does not let a stale topic list undo a watcher update', async () => {
    const broker = namespaceOf(['orders-a', 'orders-b']);
    broker.answers.GET_TOPICS_OF_NAMESPACE = ({ requestId }, peer) => {
      const newTopics = full('orders-c');
      peer.send('WATCH_TOPIC_UPDATE', { watcherId: 1, newTopics, deletedTopics: full('orders-a'), topicsHash: 'x' });
      const topics = full('orders-a', 'orders-b');
      peer.send('GET_TOPICS_OF_NAMESPACE_RESPONSE', { requestId, topics, topicsHash: 'older' });
    };

    const { names } = await start(broker);

    expect(names()).toEqual(['orders-b', 'orders-c']);
  });

  it('watches again after a reconnect, and adds topics created meanwhile', async () => {
    const broker = namespaceOf(['orders-a']);
    const { server, until } = await start(broker);
    broker.set('orders-a', 'orders-b');

    server.peers.at(-1)?.cut();

    await server.command('WATCH_TOPIC_LIST', 2);
    await until(['orders-a', 'orders-b']);
  });

  it('watches the whole namespace if the broker rejects the pattern', async () => {
    const broker = namespaceOf(['orders-a', 'other']);
    const { WATCH_TOPIC_LIST: watch } = broker.answers;
    broker.answers.WATCH_TOPIC_LIST = (body, peer) => {
      if (body.topicsPattern === `${PREFIX}.*`) return watch?.(body, peer);
      peer.send('ERROR', { requestId: body.requestId, error: NOT_ALLOWED, message: 'too long' });
    };

    const { names, tell, until } = await start(broker);

    expect(names()).toEqual(['orders-a']);
    await tell(['orders-b']);
    await until(['orders-a', 'orders-b']);
  });

  it('sends WATCH_TOPIC_LIST_CLOSE when the subscription is closed', async () => {
    const { subscription, server } = await start(namespaceOf(['orders-a']));

    await subscription.close();

    await expect(server.command('WATCH_TOPIC_LIST_CLOSE')).resolves.toMatchObject({ watcherId: 1 });
  });
});

describe('a pattern subscription without a topic watcher', () => {
  it('polls the topic list and follows its changes', async () => {
    const clock = new SocketClock();
    const broker = namespaceOf(['orders-a'], { watches: false });
    const { server, until } = await start(broker, {}, { clock, keepAliveMs: 10_000_000, requestTimeoutMs: 10_000_000 });
    expect(server.received.some(({ name }) => name === 'WATCH_TOPIC_LIST')).toBe(false);

    await clock.advanceBy(60_000);
    await expect(server.command('GET_TOPICS_OF_NAMESPACE', 2)).resolves.toMatchObject({ topicsHash: '1' });
    broker.set('orders-b');
    const asked = (): number => server.received.filter(({ name }) => name === 'GET_TOPICS_OF_NAMESPACE').length;
    await vi.waitFor(
      () => {
        void clock.advanceBy(10_000);
        expect(asked()).toBeGreaterThan(2);
      },
      { timeout: 60_000, interval: 5 },
    );

    await until(['orders-b']);
  });

  it('lists non-persistent topics without a broker-side pattern', async () => {
    const { server } = await start(namespaceOf([]), { pattern: 'non-persistent://public/default/.*' });

    const asked = await server.command('GET_TOPICS_OF_NAMESPACE');
    expect(asked).toMatchObject({ mode: 1, namespace: 'public/default' });
    expect(asked.topicsPattern).toBeUndefined();
    await server.settled();
    expect(server.received.some(({ name }) => name === 'WATCH_TOPIC_LIST')).toBe(false);
  });
});

describe('a pattern subscription', () => {
  it('reads all partitions of a topic, and later partitions from the earliest message', async () => {
    let partitions = 2;
    const broker = namespaceOf(['orders-a-partition-0', 'orders-a-partition-1'], {
      script: {
        PARTITIONED_METADATA: ({ requestId }, peer) =>
          peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions, response: 0 }),
      },
    });
    const { names, tell, until, subscribed, server } = await start(broker, { initialPosition: 'latest' });
    expect(names()).toEqual(['orders-a-partition-0', 'orders-a-partition-1']);

    partitions = 3;
    await tell(['orders-a-partition-2']);

    await until(['orders-a-partition-0', 'orders-a-partition-1', 'orders-a-partition-2']);
    expect(subscribed('orders-a-partition-1')).toMatchObject([{ initialPosition: 0 }]);
    expect(subscribed('orders-a-partition-2')).toMatchObject([{ initialPosition: 1 }]);
    await expect(server.command('PARTITIONED_METADATA')).resolves.toMatchObject({ metadataAutoCreationEnabled: false });
  });

  it('skips a topic that is deleted before it subscribes', async () => {
    const broker = namespaceOf(['orders-a', 'orders-b']);
    broker.answers.SUBSCRIBE = ({ requestId, topic }, peer) =>
      topic.endsWith('b')
        ? peer.send('ERROR', { requestId, error: TOPIC_NOT_FOUND, message: 'gone' })
        : peer.send('SUCCESS', { requestId });

    const { names } = await start(broker);

    expect(names()).toEqual(['orders-a']);
  });

  it('retries a topic after a transient subscribe error', async () => {
    const broker = namespaceOf(['orders-a']);
    const { tell, until, server } = await start(broker, {}, { operationTimeoutMs: 0 });
    let refused = 0;
    broker.answers.SUBSCRIBE = ({ requestId }, peer) =>
      refused++ < 2
        ? peer.send('ERROR', { requestId, error: 6, message: 'not ready' })
        : peer.send('SUCCESS', { requestId });

    await tell(['orders-b']);

    await server.command('SUBSCRIBE', 4);
    await until(['orders-a', 'orders-b']);
  });

  it('leaves no retry timer if it is closed while it subscribes to a new topic', async () => {
    const clock = new SocketClock();
    const broker = namespaceOf(['orders-a']);
    const { tell, server, client } = await start(broker, {}, { clock });
    broker.answers.SUBSCRIBE = () => undefined;
    await tell(['orders-b']);
    await server.command('SUBSCRIBE', 2);

    await client.close();
    await new Promise<void>((resolve) => clock.nextTurn(resolve));

    expect(clock.pendingTimers).toEqual([]);
  });

  it('can start with no matching topics', async () => {
    const { names, subscription, tell, until } = await start(namespaceOf([]));
    expect([names(), subscription.hasReachedEnd()]).toEqual([[], false]);

    await tell(['orders-a']);

    await until(['orders-a']);
  });
});

it('subscribe() reports conflicting and invalid pattern options together', async () => {
  const { client } = await startClient();

  await expect(
    client.subscribe({
      topics: ['a'],
      pattern: '(',
      subscription: 's',
      patternUpdateMs: 5,
      properties: { a: 1 as never },
    }),
  ).rejects.toMatchObject({
    problems: [
      expect.stringContaining('not both'),
      expect.stringContaining('is not a valid regular expression'),
      expect.stringContaining('"patternUpdateMs"'),
      expect.stringContaining('"properties" values must be strings'),
    ],
  });
  await expect(client.subscribe({ subscription: 's' })).rejects.toThrow('"topics" is missing');
});
