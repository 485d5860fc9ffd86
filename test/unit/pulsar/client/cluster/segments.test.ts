// Splits and merges in the orders of events that a real broker does not produce on demand.
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, it, vi } from 'vitest';
import { formatSortablePosition, parseMessageId } from '../../../../../src/core/message/message-id.js';
import { segmentRoutingHash } from '../../../../../src/pulsar/client/cluster/segments.js';
import type { CommandBody } from '../../../../../src/pulsar/client/protocol/commands.js';
import { WireClient, type WireConsumerOptions, type WireOptions } from '../../../../../src/wire.js';
import { closedAfterTest } from '../../../../support/closed-after-test.js';
import { ScriptedTopic, receiveMany, receiveTexts, section } from '../../../../support/fakes/scripted-consumer.js';
import {
  SocketClock,
  WireServer,
  connectedWith,
  type Peer,
  type Script,
} from '../../../../support/fakes/wire-server.js';
import { problemLog } from '../../../../support/problem-log.js';

const TOPIC = 'topic://public/default/orders';
const TERMINATED = 15;
const NOT_ALLOWED = 22;
/** Keys in the lower and the upper half of the hashes. */
const LOW = 'a';
const HIGH = 'key-0';

const segment = (segmentId: number, hashStart: number, hashEnd: number, state = 0) => ({
  segmentId,
  hashStart,
  hashEnd,
  state,
});
const sealed = (each: ReturnType<typeof segment>) => ({ ...each, state: 1 });
const HALVES = [segment(0, 0, 0x7fff), segment(1, 0x8000, 0xffff)];
const MERGED = [...HALVES.map(sealed), segment(2, 0, 0xffff)];
const message = (key: string) => ({ payload: null, properties: {}, key });

async function start(
  segments: readonly ReturnType<typeof segment>[],
  script: Script = {},
  options: Partial<WireOptions> = {},
) {
  const broker = { layout: { epoch: 0, segments } };
  const server = closedAfterTest(
    await WireServer.start({
      CONNECT: connectedWith({ supportsScalableTopics: true }),
      SCALABLE_TOPIC_LOOKUP: ({ watchId }, peer) =>
        peer.send('SCALABLE_TOPIC_UPDATE', { watchId, layout: broker.layout }),
      SCALABLE_TOPIC_SUBSCRIBE: ({ requestId }, peer) => peer.send('SCALABLE_TOPIC_SUBSCRIBE_RESPONSE', { requestId }),
      SEND: () => undefined,
      ...script,
    }),
  );
  const clock = new SocketClock();
  const client = new WireClient({ serviceUrl: server.url, clock, ...options });
  closedAfterTest({ close: () => client.destroy() });
  const push = async (next: typeof segments): Promise<void> => {
    broker.layout = { epoch: broker.layout.epoch + 1, segments: next };
    const { watchId } = await server.command('SCALABLE_TOPIC_LOOKUP');
    server.peers[0]!.send('SCALABLE_TOPIC_UPDATE', { watchId, layout: broker.layout });
  };
  const confirm = ({ producerId, sequenceId }: CommandBody<'SEND'>): void =>
    server.peers[0]!.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId: 1, entryId: sequenceId } });
  const terminate = ({ producerId, sequenceId }: CommandBody<'SEND'>): void =>
    server.peers[0]!.send('SEND_ERROR', { producerId, sequenceId, error: TERMINATED, message: 'terminated' });
  /** Resolves once the server has received everything that the client sent before. */
  const roundTrip = (): Promise<unknown> => client.topicSchema(TOPIC);
  const count = (name: string): number => server.received.filter((command) => command.name === name).length;
  return { broker, server, clock, client, push, confirm, terminate, roundTrip, count };
}

/** Returns the server's URL. */
async function startAdminApi(answer: RequestListener): Promise<string> {
  const http = createServer(answer);
  await once(http.listen(0, '127.0.0.1'), 'listening');
  closedAfterTest({ close: () => void http.close() });
  return `http://127.0.0.1:${(http.address() as AddressInfo).port}`;
}

it.each([
  ['', 0x0000],
  ['a', 0x3c25],
  ['key-0', 0xe337],
  ['key-1', 0x98b1],
  ['Zürich', 0x2969],
  ['日本語', 0xa5a4],
  ['😀', 0xbeb4],
])("the key %j has the segment hash of Java's V5 client", (key, hash) => {
  expect(segmentRoutingHash(key)).toBe(hash);
});

it('after a segment merge, messages that the old segments rejected are resent in publish order, before new ones', async () => {
  const { server, client, push, confirm, terminate, roundTrip, count } = await start(HALVES);
  const publisher = await client.publisher(TOPIC, { batching: false });
  const receipts = [LOW, HIGH, LOW, HIGH].map((key) => publisher.publish(message(key)));
  const sends = await Promise.all([1, 2, 3, 4].map((n) => server.command('SEND', n)));

  await push(MERGED);
  await server.command('PRODUCER', 3);
  receipts.push(publisher.publish(message(LOW)));
  terminate(sends[1]!);
  await roundTrip();
  await roundTrip();
  expect(count('SEND')).toBe(4);
  confirm(sends[0]!);
  terminate(sends[2]!);

  const resent = await Promise.all([5, 6, 7, 8].map((n) => server.command('SEND', n)));
  resent.forEach(confirm);
  expect(resent.map(({ sequenceId }) => sequenceId)).toEqual([1, 2, 3, 4]);
  expect((await Promise.all(receipts)).map(({ topic }) => topic.slice(-1))).toEqual(['0', '2', '2', '2', '2']);
});

it('a message counts against maxPendingMessages until it is stored, even when it is resent to another segment', async () => {
  const { server, client, push, confirm, terminate, roundTrip, count } = await start(HALVES);
  const publisher = await client.publisher(TOPIC, { batching: false, maxPendingMessages: 1 });
  const receipts = [LOW, LOW, LOW].map((key) => publisher.publish(message(key)));

  terminate(await server.command('SEND'));
  await push(MERGED);

  for (const sends of [2, 3, 4]) {
    const send = await server.command('SEND', sends);
    await roundTrip();
    expect(count('SEND')).toBe(sends);
    confirm(send);
  }
  expect((await Promise.all(receipts)).map(({ entryId }) => entryId)).toEqual([0, 1, 2]);
});

it('a publisher fetches the segment layout again if a segment is sealed and no layout update arrives', async () => {
  const { broker, server, clock, client, confirm, terminate, roundTrip } = await start([segment(0, 0, 0xffff)]);
  const receipt = (await client.publisher(TOPIC, { batching: false })).publish(message(HIGH));
  terminate(await server.command('SEND'));
  broker.layout = { epoch: 1, segments: [segment(0, 0, 0xffff, 1), segment(1, 0, 0x7fff), segment(2, 0x8000, 0xffff)] };
  await roundTrip();

  await clock.advanceBy(1_000);
  confirm(await server.command('SEND', 2));

  expect((await receipt).topic).toBe(`${TOPIC}/8000-ffff-2`);
});

it('a publish to a sealed segment that gets no successor fails with CALL_TIMED_OUT, and the error says that the segment is sealed', async () => {
  const { server, clock, client, terminate, roundTrip } = await start([segment(0, 0, 0xffff)]);
  const publisher = await client.publisher(TOPIC, { batching: false, sendTimeoutMs: 2_000 });
  const failure = publisher.publish(message(LOW)).catch((error: unknown) => error);
  terminate(await server.command('SEND'));
  await roundTrip();

  await clock.advanceBy(2_000);

  expect(await failure).toMatchObject({
    code: 'CALL_TIMED_OUT',
    message: expect.stringContaining('is sealed') as string,
  });
});

it("a segment gets no permits until its grandparent segment's backlog is empty, even if its parent was removed", async () => {
  const stats = { msgBacklog: 1 };
  const { server, clock, client, roundTrip, count } = await start([segment(0, 0, 0xffff, 1), segment(3, 0, 0xffff)], {
    CONSUMER_STATS: ({ requestId }, peer) => peer.send('CONSUMER_STATS_RESPONSE', { requestId, ...stats }),
  });
  const subscription = await client.openSubscription({ topics: [TOPIC], subscription: 's', type: 'key-shared' });
  const [grandparent, child] = await Promise.all([1, 2].map((n) => server.command('SUBSCRIBE', n)));
  await roundTrip();
  expect([count('FLOW'), (await server.command('FLOW')).consumerId]).toEqual([1, grandparent!.consumerId]);

  stats.msgBacklog = 0;
  await clock.advanceBy(100);

  expect((await server.command('FLOW', 2)).consumerId).toBe(child!.consumerId);
  await expect.poll(() => subscription.topics()).toEqual([`${TOPIC}/0000-ffff-3`]);
});

it('a consumer with an ack timeout accepts a repeated acknowledgement for a drained segment', async () => {
  const stats = { msgBacklog: 1 };
  const { server, clock, client, roundTrip } = await start([segment(0, 0, 0xffff, 1), segment(1, 0, 0xffff)], {
    CONSUMER_STATS: ({ requestId }, peer) => peer.send('CONSUMER_STATS_RESPONSE', { requestId, ...stats }),
  });
  const consumer = await client.subscribe({ topics: [TOPIC], subscription: 's', ackTimeoutMs: 60_000 });
  for (const entryId of [1, 2]) {
    const { consumerId } = await server.command('SUBSCRIBE', entryId);
    new ScriptedTopic(server, consumerId).controls().deliver(entryId, section('x'));
  }
  const ids = (await receiveMany(consumer, 2)).map(({ id }) => id);
  await consumer.acknowledge(ids.slice(0, 1));
  stats.msgBacklog = 0;
  while (consumer.topics().length > 1) {
    await roundTrip();
    await clock.advanceBy(1_000);
  }

  await consumer.acknowledge(ids);

  expect((await server.command('ACK', 2)).messageId).toEqual([{ ledgerId: 1, entryId: 2 }]);
});

describe('chunks of an incomplete message in a sealed segment', () => {
  /** Delivers these chunks of a message with three. The chunk numbers are also the entry ids. */
  async function receiveChunks(
    chunkIds: readonly number[],
    { backlog = chunkIds.length, markDeleteEntryId = -1 },
    options: Partial<WireConsumerOptions> = {},
  ) {
    const acked = new Set<number>();
    const { server, clock, client, roundTrip } = await start([segment(0, 0, 0xffff, 1), segment(1, 0, 0xffff)], {
      ACK: ({ messageId = [] }) => messageId.forEach(({ entryId }) => acked.add(entryId)),
      CONSUMER_STATS: ({ requestId }, peer) =>
        peer.send('CONSUMER_STATS_RESPONSE', { requestId, msgBacklog: backlog - acked.size }),
      GET_LAST_MESSAGE_ID: ({ requestId }, peer) =>
        peer.send('GET_LAST_MESSAGE_ID_RESPONSE', {
          requestId,
          lastMessageId: { ledgerId: 1, entryId: 2 },
          consumerMarkDeletePosition: { ledgerId: 1, entryId: markDeleteEntryId },
        }),
    });
    const subscription = await client.subscribe({ topics: [TOPIC], subscription: 's', type: 'exclusive', ...options });
    const { deliver, all, settled } = new ScriptedTopic(
      server,
      (await server.command('SUBSCRIBE')).consumerId,
    ).controls();
    const deliverChunk = (chunkId: number): void =>
      deliver(chunkId, section(String(chunkId), { uuid: 'u', chunkId, numChunksFromMsg: 3, totalChunkMsgSize: 3 }));
    chunkIds.forEach(deliverChunk);
    await settled();
    // Two backlog polls, each with up to three commands.
    for (let step = 0; step < 8; step++) {
      await roundTrip();
      await clock.advanceBy(100);
    }
    const readSegments = new Set(all('FLOW').map(({ consumerId }) => consumerId)).size;
    return { subscription, deliverChunk, acked: [...acked], readSegments };
  }

  it.each([{}, { deliverUnreadable: true }, { expireIncompleteChunksMs: 1 }])(
    'are acknowledged if the segment was sealed before the last chunk, so the consumer moves on to the next segment (options %o)',
    async (options) => {
      expect(await receiveChunks([0, 1], {}, options)).toMatchObject({ acked: [0, 1], readSegments: 2 });
    },
  );

  it.each([
    ['the last chunk is still in the backlog', { backlog: 3 }],
    ['a cumulative acknowledgement covers them, but not the last chunk', { backlog: 1, markDeleteEntryId: 1 }],
  ])('stay unacknowledged and can still be reassembled while %s', async (_, cursor) => {
    const { subscription, deliverChunk, ...state } = await receiveChunks([0, 1], cursor);
    deliverChunk(2);

    expect(state).toEqual({ acked: [], readSegments: 1 });
    expect(await receiveTexts(subscription, 1)).toEqual(['012']);
  });

  it('stay unacknowledged, and the next segment is not read, if the first chunk is missing', async () => {
    expect(await receiveChunks([1, 2], {})).toMatchObject({ acked: [], readSegments: 1 });
  });
});

it('a scalable topic consumer without the admin API repeats SCALABLE_TOPIC_SUBSCRIBE within 15 s so its subscription stays registered', async () => {
  const { server, clock, client } = await start([segment(0, 0, 0xffff)]);
  await client.openSubscription({ topics: [TOPIC], subscription: 's' });

  await clock.advanceBy(15_000);

  expect(await server.command('SCALABLE_TOPIC_SUBSCRIBE', 2)).toMatchObject({ topic: TOPIC, subscription: 's' });
});

it.each([
  ['is new', 'latest', {}],
  ['has had a consumer group', 'earliest', { s: { type: 'STREAM', consumers: [] } }],
  ['was registered after the segments were sealed', 'earliest', { s: { type: 'QUEUE', consumers: [] } }],
])(
  'if a subscription with initialPosition "latest" %s, its missing cursors start at the %s message',
  async (_, position, subscriptions) => {
    const adminUrl = await startAdminApi((_request, response) => response.end(JSON.stringify({ subscriptions })));
    const { server, client } = await start(MERGED, {}, { adminUrl });

    await client.openSubscription({ topics: [TOPIC], subscription: 's', initialPosition: 'latest' });

    const subscribes = await Promise.all([1, 2, 3].map((n) => server.command('SUBSCRIBE', n)));
    const positions = subscribes.map(({ initialPosition }) => (initialPosition === 1 ? 'earliest' : 'latest'));
    expect(positions).toEqual([position, position, position]);
  },
);

it('closing the client ends a subscribe that waits for the admin API', async () => {
  const adminUrl: string = await startAdminApi(() => void client.close());
  const { client } = await start([segment(0, 0, 0xffff)], {}, { adminUrl });

  await expect(client.openSubscription({ topics: [TOPIC], subscription: 's' })).rejects.toMatchObject({
    code: 'ALREADY_CLOSED',
  });
});

it('positions sort by segment before ledger, and after every position without a segment', () => {
  const positions = [
    formatSortablePosition(parseMessageId(`${Number.MAX_SAFE_INTEGER}:0:-1`)),
    formatSortablePosition(parseMessageId('9:0:-1'), 0),
    formatSortablePosition(parseMessageId('8:0:-1'), 9),
    formatSortablePosition(parseMessageId('7:0:-1'), 10),
  ];

  expect(positions.toSorted()).toEqual(positions);
  expect(positions.toSorted(new Intl.Collator('en').compare)).toEqual(positions);
});

describe('a registration that a consumer group is in the way of', () => {
  const GUARD = 's-pulsework-guard';
  const RENEWAL_MS = 15_000;

  /** The admin API fails at first, so the client joins the group. A real broker needs minutes for the rest. */
  async function startGuarded() {
    const admin = { isUp: false, type: 'STREAM', hasGuard: false };
    const adminUrl = await startAdminApi(({ method, url = '' }, response) => {
      if (admin.isUp && url.includes(GUARD)) admin.hasGuard = method === 'PUT';
      const subscriptions = { s: { type: admin.type, consumers: [] }, ...(admin.hasGuard && { [GUARD]: {} }) };
      response.writeHead(admin.isUp ? 200 : 503).end(JSON.stringify({ subscriptions }));
    });
    const { logger, problems } = problemLog();
    const members: Peer[] = [];
    const script: Script = {
      SCALABLE_TOPIC_SUBSCRIBE: ({ requestId }, peer) => {
        members.push(peer);
        peer.send('SCALABLE_TOPIC_SUBSCRIBE_RESPONSE', { requestId });
      },
    };
    const { server, clock, client } = await start([segment(0, 0, 0xffff)], script, { adminUrl, logger });
    const subscription = await client.openSubscription({ topics: [TOPIC], subscription: 's' });
    expect(subscription.warning()).toContain('the admin API failed');
    admin.isUp = true;
    const timers = vi.spyOn(clock, 'setTimer');
    const hasScheduledRenewal = (): boolean => timers.mock.calls.some(([delayMs]) => delayMs === RENEWAL_MS);
    /** Time stands still during each attempt, so that a slow request does not time out. */
    const advanceUntil = async (isDone: () => boolean): Promise<void> => {
      while (!isDone()) {
        timers.mockClear();
        await clock.advanceBy(RENEWAL_MS);
        await expect
          .poll(() => hasScheduledRenewal() || subscription.warning() === undefined, { interval: 1 })
          .toBe(true);
      }
    };
    await advanceUntil(() => subscription.warning()?.includes(GUARD) === true);
    expect(admin.hasGuard).toBe(true);
    return { admin, server, clock, subscription, advanceUntil, problems, members };
  }

  it('logs the guard, although it has already logged the failure of the admin API', async () => {
    const { problems } = await startGuarded();

    expect(problems()).toContain('the admin API failed');
    expect(problems()).toContain(GUARD);
  });

  it('leaves the group, and deletes the guard once the record is stored', async () => {
    const { admin, server, subscription, advanceUntil, members } = await startGuarded();
    await expect.poll(() => members.map((peer) => server.peers.includes(peer))).toEqual([true, false]);

    admin.type = 'QUEUE';
    await advanceUntil(() => subscription.warning() === undefined);

    expect(admin.hasGuard).toBe(false);
  });

  it('deletes the guard after ten minutes if the metadata store keeps the empty group', async () => {
    const { admin, clock, subscription, advanceUntil } = await startGuarded();
    const sinceMs = clock.elapsedMs();

    await advanceUntil(() => subscription.warning() === undefined);

    expect(admin.hasGuard).toBe(false);
    expect(clock.elapsedMs() - sinceMs).toBeGreaterThan(9 * 60_000);
  });
});

it('behind a proxy that does not advertise scalable topics, the error names the proxy', async () => {
  const { client } = await start([], {
    CONNECT: ({ proxyToBrokerUrl }, peer) =>
      peer.send('CONNECTED', {
        ...{ serverVersion: 'proxy', protocolVersion: 19 },
        maxMessageSize: proxyToBrokerUrl === undefined ? undefined : 100_000,
      }),
    LOOKUP: ({ requestId }, peer) =>
      peer.send('LOOKUP_RESPONSE', {
        ...{ requestId, response: 1, proxyThroughServiceUrl: true },
        brokerServiceUrl: 'pulsar://127.0.0.1:1',
      }),
  });

  await expect(client.publisher(TOPIC)).rejects.toThrow('upgrade the proxy to 5.0 or connect without it');
});

it('a publisher opens although the connection is lost during the first lookup of the segments', async () => {
  const script: Script = { SCALABLE_TOPIC_LOOKUP: () => undefined };
  const { server, clock, client, roundTrip } = await start([], script, { random: () => 0.5 });
  const timers = vi.spyOn(clock, 'setTimer');
  const opening = client.publisher(TOPIC).catch((error: unknown) => error);
  await server.command('SCALABLE_TOPIC_LOOKUP');
  server.peers[0]!.cut();
  await expect.poll(() => timers.mock.calls.filter(([delayMs]) => delayMs === 75)).toHaveLength(2);
  await roundTrip();

  await clock.advanceBy(75);
  const { watchId } = await server.command('SCALABLE_TOPIC_LOOKUP', 2);
  server.peers.at(-1)!.send('SCALABLE_TOPIC_UPDATE', { watchId, layout: { epoch: 0, segments: HALVES } });

  expect(await opening).toMatchObject({ topic: TOPIC });
  expect(server.received.filter(({ name }) => name === 'SCALABLE_TOPIC_LOOKUP')).toHaveLength(2);
});

it('messages without a key move on from a segment whose producer the broker rejects', async () => {
  const { server, client, push, roundTrip } = await start([segment(0, 0, 0xffff)], {
    PRODUCER: ({ requestId, topic }, peer) =>
      topic.endsWith('-1')
        ? peer.send('ERROR', { requestId, error: NOT_ALLOWED, message: 'rejected' })
        : peer.send('PRODUCER_SUCCESS', { requestId, producerName: 'scripted' }),
    SEND: ({ producerId, sequenceId }, peer) =>
      peer.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId: 1, entryId: sequenceId } }),
  });
  const publisher = await client.publisher(TOPIC, { batching: false });
  await push([segment(0, 0, 0xffff, 1), segment(1, 0, 0x7fff), segment(2, 0x8000, 0xffff)]);
  await server.command('PRODUCER', 3);
  await roundTrip();

  const outcomes: string[] = [];
  for (let n = 0; n < 4; n++) {
    const [result] = await Promise.allSettled([publisher.publish({ payload: null, properties: {} })]);
    outcomes.push(result.status);
  }

  expect(outcomes.sort()).toEqual(['fulfilled', 'fulfilled', 'rejected', 'rejected']);
});
