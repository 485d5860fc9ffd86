// Cases for topic administration: termination, added partitions, expiry and deduplication.
import type { EncodedMessage } from '../../../../core/message/message.js';
import { compareMessageIds, type MessageId } from '../../../../core/message/message-id.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import type { ConformanceWorld } from '../conformance-world.js';
import { expectEqual, expectRejectedWithCode, expectTrue, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads } from '../subscription-expectations.js';
import type { TestSubscription } from '../test-subscription.js';

/** Clients poll for new partitions once a minute, plus up to 10%. */
const PARTITION_DISCOVERY_WAIT_MS = 70_000;
const encoder = new TextEncoder();
const textMessage = (text: string): EncodedMessage => ({ payload: encoder.encode(text), properties: {} });

const terminationCases: readonly TransportCase[] = [
  {
    description: 'a terminated topic rejects publishes permanently, and terminating it again returns the same last id',
    releasedTitle: 'a terminated topic takes nothing more, for good, and says its last id however often it is asked',
    rules: ['G-13: terminating a topic is idempotent and returns the last message id; later publishes fail'],
    needs: ['terminate'],
    run: withNewTopic(async (world, topic) => {
      const [, last] = await world.publish(topic, 'a', 'b');
      for (const ended of [await world.terminate(topic), await world.terminate(topic)]) {
        expectEqual([ended.ledgerId, ended.entryId], [last?.ledgerId, last?.entryId], 'the last id');
      }
      const transport = await world.newTransport();
      for (let i = 0; i < 3; i++) {
        await expectRejectedWithCode(
          world.publish(topic, 'late'),
          'TOPIC_TERMINATED',
          `publish ${i} after topic termination`,
        );
      }
      const opening = transport
        .publisher(topic)
        .then((late) => late.publish(textMessage('late'), late.nextSequenceId()));
      const error = await expectRejectedWithCode(
        world.until(opening, 'the rejection'),
        'TOPIC_TERMINATED',
        'a new publisher',
      );
      expectTrue(
        'retriable' in error && error.retriable === false,
        'the error for a terminated topic must not be retryable',
      );
    }),
  },
  {
    description: 'the backlog of a terminated topic can still be delivered, redelivered and acknowledged',
    releasedTitle: 'what a terminated topic holds is delivered, asked back and acknowledged as before',
    rules: ['G-13: consumers are notified of the termination only after all messages are acknowledged'],
    needs: ['terminate', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const before = await world.subscribe(topic);
      await world.terminate(topic);
      const [a, b] = await before.expectTexts('a', 'b');
      await before.redeliver(b);
      await before.acknowledge(a, ...(await before.expectTexts('b')));
      await world.eventually(async () => (await world.figures(topic)).backlog === 0, 'the backlog is 0');
      // The official client drops its whole connection when a consumer reaches the end of a terminated topic.
      const after = await world.subscribe(topic, { subscription: 'after', transport: await world.newTransport() });
      await expectOnlyPayloads(after, 'a', 'b');
    }),
  },
];

const partitionGrowthCases: readonly TransportCase[] = [
  {
    description: 'added partitions are consumed from their first message',
    releasedTitle: 'messages of partitions that a topic gets later arrive, from the first one on',
    rules: ['S-43: clients find new partitions within 60 s'],
    needs: ['grow'],
    realTime: { only: 'campaign', reason: 'clients look for new partitions once a minute' },
    async run(world) {
      const topic = await world.newTopic(1);
      const subscription = await world.subscribe(topic, { initialPosition: 'latest' });
      await world.publish(topic, 'before');
      await subscription.acknowledge(...(await subscription.expectTexts('before')));
      await world.grow(topic, 3);
      // A new client sees all partitions immediately, including those the old client has not discovered yet.
      const transport = await world.newTransport();
      const publisher = await transport.publisher(topic);
      const texts = ['0', '1', '2'];
      for (const text of texts) {
        await world.until(publisher.publish(textMessage(text), publisher.nextSequenceId()), 'a receipt');
      }
      await world.elapse(PARTITION_DISCOVERY_WAIT_MS);
      const came = await subscription.take(3);
      expectEqual(payloadTexts(came).sort(), texts, 'the received messages');
      const partitions = came.map(({ id }) => id.partition);
      expectEqual(partitions.sort(), [0, 1, 2], 'the partitions of the received messages');
      await subscription.acknowledge(...came);
      await subscription.expectQuiet();
    },
  },
];

/** On a subscription that is nearly caught up, brokers expire nothing before 1.5 times the TTL in whole seconds. */
const TIME_TO_LIVE_MS = 1_000;
const WAIT_UNTIL_EXPIRED_MS = 1_200;

const expiryCases: readonly TransportCase[] = [
  {
    description: "expired messages leave the subscription's backlog and cannot be redelivered",
    releasedTitle: 'what has expired is gone for the subscription, held or not, and cannot be asked back',
    rules: [
      'S-29: messages older than the TTL expire without notifying consumers',
      'A-17: only entries after the mark-delete position have a redelivery count',
    ],
    needs: ['expire', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { prefetch: 1 });
      const other = await world.subscribe(topic, { subscription: 'other' });
      await world.publish(topic, 'a', 'b', 'c', 'd');
      const a = await subscription.takeOne();
      await world.elapse(WAIT_UNTIL_EXPIRED_MS);
      await world.expire(topic, TIME_TO_LIVE_MS);
      await world.eventually(async () => (await world.figures(topic)).backlog === 0, 'the backlog is 0');
      await subscription.redeliver(a);
      await world.publish(topic, 'new');
      const came = payloadTexts(await subscription.takeThrough('new'));
      expectTrue(!came.includes('a'), 'an expired message was redelivered');
      await other.expectTexts('a', 'b', 'c', 'd', 'new');
    }),
  },
  ...forSubscriptionTypes(['shared', 'key-shared'], (type): TransportCase => ({
    description: `${type}: acknowledging or nacking an expired message has no effect`,
    releasedTitle: `${type}: what consumers hold of what has expired is nothing any more: asked back or acknowledged, it changes nothing`,
    rules: ['S-26: pending entries at or before the mark-delete position are dropped at the next read'],
    needs: ['expire', 'statistics', 'redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      await world.publish(topic, 'a', 'b', 'c');
      const [a, b] = await subscription.take(3);
      await subscription.redeliver(b);
      await subscription.expectTexts('b');
      await world.elapse(WAIT_UNTIL_EXPIRED_MS);
      await world.expire(topic, TIME_TO_LIVE_MS);
      await world.eventually(async () => (await world.figures(topic)).backlog === 0, 'the backlog is 0');
      await world.publish(topic, 'new');
      const [fresh] = await subscription.expectTexts('new');
      await subscription.redeliver(a, b);
      await subscription.acknowledge(a, b, fresh);
      await subscription.expectQuiet();
      await world.backlogIs(topic, 0);
    }),
  })),
  {
    description: 'a delayed message expires by its publish time',
    releasedTitle: 'a message that waits for its time expires by its publish time',
    rules: ['Y-09: the TTL counts from the publish time, so a delayed message can expire before it is due'],
    needs: ['expire', 'statistics', 'delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      await world.publisher(topic);
      const deliverAtMs = world.heldFor(10_000);
      await world.publish(topic, { ...textMessage('late'), deliverAtMs }, 'now');
      await subscription.acknowledge(...(await subscription.expectTexts('now')));
      await world.elapse(WAIT_UNTIL_EXPIRED_MS);
      await world.expire(topic, TIME_TO_LIVE_MS);
      await world.eventually(async () => (await world.figures(topic)).backlog === 0, 'the backlog is 0');
      await subscription.expectQuiet(deliverAtMs - world.clock.now() + 500);
    }),
  },
];

async function publishWithSequenceIds(
  world: ConformanceWorld,
  topic: string,
  sequenceIds: readonly number[],
): Promise<MessageId[]> {
  const publisher = await world.publisher(topic);
  const publishing = sequenceIds.map((sequenceId) => publisher.publish(textMessage(String(sequenceId)), sequenceId));
  return world.until(Promise.all(publishing), 'the receipts');
}

/** Returns a topic with deduplication, a subscription to its new messages, and the publisher's first sequence id. */
async function createDeduplicatedTopic(
  world: ConformanceWorld,
): Promise<{ topic: string; subscription: TestSubscription; start: number }> {
  const topic = await world.newTopic();
  await world.deduplicate(topic);
  // The receipt of a duplicate can overtake earlier receipts. The official client then reconnects, which would redeliver
  // the messages of a consumer on the same connection.
  const subscription = await world.subscribe(topic, {
    initialPosition: 'latest',
    transport: await world.newTransport(),
  });
  const start = (await world.publisher(topic)).nextSequenceId();
  return { topic, subscription, start };
}

const deduplicationCases: readonly TransportCase[] = [
  {
    description: 'a topic that does not deduplicate stores a repeated sequence id again',
    rules: ['S-45: without deduplication a repeated sequence id is stored twice'],
    run: withNewTopic(async (world, topic) => {
      const start = (await world.publisher(topic)).nextSequenceId();
      const [first] = await publishWithSequenceIds(world, topic, [start]);
      const [second] = await publishWithSequenceIds(world, topic, [start]);
      const text = String(start);
      await (await world.subscribe(topic)).expectTexts(text, text);
      expectTrue(
        first !== undefined && second !== undefined && compareMessageIds(first, second) < 0,
        'the second receipt must have a later message id',
      );
    }),
  },
  {
    description: 'a deduplicating topic confirms a duplicate without storing it, and allows gaps in sequence ids',
    releasedTitle: 'a topic that deduplicates confirms a repetition and does not store it; gaps are fine',
    rules: [
      'S-44: a sequence id at or below the highest stored one of its producer is confirmed with the id -1:-1, and not stored',
    ],
    needs: ['deduplicate'],
    async run(world) {
      const { topic, subscription, start } = await createDeduplicatedTopic(world);
      const stored: string[] = [];
      for (const offset of [0, 1, 1, 0, 5, 3, 5, 6]) {
        const [receipt] = await publishWithSequenceIds(world, topic, [start + offset]);
        if (receipt?.ledgerId !== -1) stored.push(String(start + offset));
        else expectEqual(receipt.entryId, -1, 'the entry id in the receipt of a duplicate');
      }
      const wanted = [0, 1, 5, 6].map((offset) => String(start + offset));
      expectEqual(stored, wanted, 'the messages confirmed as stored');
      await expectOnlyPayloads(subscription, ...wanted);
    },
  },
  {
    description: 'deduplicating one message does not drop the new messages published with it',
    releasedTitle: 'a repetition that is published among fresh messages takes none of them with it',
    rules: [
      'G-01: a reused sequence id is never batched with new messages, because deduplication would drop the whole batch',
      'S-44: deduplication compares with the highest sequence id of its producer',
    ],
    needs: ['deduplicate'],
    async run(world) {
      const { topic, subscription, start } = await createDeduplicatedTopic(world);
      const sequenceIds = (offsets: readonly number[]): number[] => offsets.map((offset) => start + offset);
      await publishWithSequenceIds(world, topic, sequenceIds([0, 1, 2]));
      await publishWithSequenceIds(world, topic, sequenceIds([2, 3, 1, 4, 5]));
      await expectOnlyPayloads(subscription, ...sequenceIds([0, 1, 2, 3, 4, 5]).map(String));
    },
  },
];

const deletionCases: readonly TransportCase[] = [
  {
    description: 'a subscription can be deleted only without consumers, and then starts afresh',
    releasedTitle: 'a subscription with a consumer is not deleted; without one it is, and begins anew',
    rules: ['S-30: unsubscribing fails while other consumers are connected'],
    needs: ['delete-subscription'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const first = await world.subscribe(topic);
      const [a] = await first.expectTexts('a', 'b');
      await first.acknowledge(a);
      expectEqual(await world.deleteSubscription(topic), false, 'whether the subscription was deleted with a consumer');
      await world.publish(topic, 'c');
      await first.expectTexts('c');
      await first.close();
      expectEqual(
        await world.deleteSubscription(topic),
        true,
        'whether the subscription was deleted without consumers',
      );
      const second = await world.subscribe(topic);
      await second.expectTexts('a', 'b', 'c');
    }),
  },
  {
    description: 'a force-deleted topic is recreated empty by its publisher and consumer',
    releasedTitle: 'a topic that is deleted under its publisher and consumer comes again with them, empty',
    rules: [],
    needs: ['delete-topic'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      await world.publish(topic, 'a', 'b');
      await subscription.expectTexts('a', 'b');
      await world.deleteTopic(topic);
      await world.eventually(
        () => subscription.port.acknowledge([]).then(...SUCCESS_AS_BOOLEAN_CALLBACKS),
        'the next connection',
      );
      await world.publish(topic, 'c');
      await expectOnlyPayloads(subscription, 'c');
    }),
  },
];

/** Promise handlers for a call that fails while the client is disconnected. */
const SUCCESS_AS_BOOLEAN_CALLBACKS = [() => true, () => false] as const;

export const administrationCases: readonly TransportCase[] = [
  ...terminationCases,
  ...partitionGrowthCases,
  ...expiryCases,
  ...deduplicationCases,
  ...deletionCases,
];
