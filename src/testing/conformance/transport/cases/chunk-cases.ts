// Cases for chunked messages, which span several broker entries.
import { fixedBackoff } from '../../../../core/outcome/backoff.js';
import type { EncodedMessage } from '../../../../core/message/message.js';
import { sameMessageId, type MessageId } from '../../../../core/message/message-id.js';
import { poison, retry, success } from '../../../../core/outcome/outcome.js';
import { SUBSCRIPTION_TYPES, type SubscriptionType } from '../../../../core/message/subscription-spec.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import type { ConformanceWorld } from '../conformance-world.js';
import { redeliveryCounts, expectEqual, expectTrue, payloadText, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads, expectNewConsumerReceives } from '../subscription-expectations.js';
import { receiveFromSubscriptions } from '../test-subscription.js';
import { TEST_SUBSCRIPTION_NAME, HandlerSpy, expectNoUnackedMessages } from '../handler-spy.js';

const MAX_CHUNK_BYTES = 2_000;

/** Returns a non-repeating string that spans three chunks. */
function createLargePayload(seed: number): string {
  const numbers = Array.from({ length: 1_000 }, (_, index) => 10_000 + ((seed * 7_919 + index * 31) % 90_000));
  return numbers.join('');
}

const LARGE_PAYLOAD = createLargePayload(1);
const CHUNK_COUNT = Math.ceil(LARGE_PAYLOAD.length / MAX_CHUNK_BYTES);

function publishChunked(
  world: ConformanceWorld,
  topic: string,
  text: string,
  more: Partial<EncodedMessage> = {},
): Promise<MessageId> {
  return world.publishChunked(topic, { payload: new TextEncoder().encode(text), ...more }, MAX_CHUNK_BYTES);
}

async function expectBacklog(world: ConformanceWorld, topic: string, entries: number, subscription?: string) {
  const isSo = async (): Promise<boolean> => (await world.figures(topic, subscription)).backlog === entries;
  await world.eventually(isSo, `the backlog is ${entries}`);
}

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `${type}: a chunked message arrives as one message with the id of its last chunk`,
    releasedTitle: `${type}: a message in chunks arrives as one, with the id of its last one`,
    rules: [],
    needs: ['producer-chunks', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      const content = { key: 'k', properties: { a: 'b' }, eventTimeMs: 5 };
      const id = await publishChunked(world, topic, LARGE_PAYLOAD, content);
      await world.publish(topic, 'next');
      const [large] = await subscription.expectTexts(LARGE_PAYLOAD, 'next');
      expectTrue(
        large !== undefined && sameMessageId(large.id, id),
        'the message id differs from the id in the receipt',
      );
      expectEqual(
        [large.key, large.properties, large.eventTimeMs],
        Object.values(content),
        'the metadata of the chunked message',
      );
      await expectBacklog(world, topic, CHUNK_COUNT + 1);
    }),
  }),
  (type) => ({
    description: `${type}: acknowledging a chunked message acknowledges all its chunks`,
    releasedTitle: `${type}: acknowledging a message in chunks acknowledges every one of them`,
    rules: [],
    needs: ['producer-chunks', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      await publishChunked(world, topic, LARGE_PAYLOAD);
      await world.publish(topic, 'next');
      const [large] = await subscription.expectTexts(LARGE_PAYLOAD, 'next');
      await subscription.acknowledge(large);
      await expectBacklog(world, topic, 1);
      await subscription.close();
      await expectNewConsumerReceives(world, topic, ['next'], { type });
    }),
  }),
  (type) => ({
    description: `${type}: a chunked message is redelivered whole after an unload, and one ack clears its chunks`,
    releasedTitle: `${type}: after an unload a message in chunks comes again as one, and is acknowledged as one`,
    rules: ['A-18: a lost connection does not count as a redelivery'],
    needs: ['producer-chunks', 'unload', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      await publishChunked(world, topic, LARGE_PAYLOAD);
      const first = await subscription.takeOne();
      await world.unload(topic);
      const again = await subscription.expectTexts(LARGE_PAYLOAD);
      expectEqual(redeliveryCounts(again), [0], 'redelivery counts');
      expectEqual(again[0]?.id, first.id, 'the message id');
      await subscription.acknowledge(...again);
      await expectBacklog(world, topic, 0);
    }),
  }),
  (type) => ({
    description: `${type}: a seek to a chunked message starts at its first chunk`,
    releasedTitle: `${type}: a seek to a message in chunks begins with its first one`,
    rules: ['S-28: the target of a seek is the first message that the broker sends'],
    needs: ['producer-chunks'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      await world.publish(topic, 'before');
      const id = await publishChunked(world, topic, LARGE_PAYLOAD);
      await world.publish(topic, 'after');
      await subscription.acknowledge(...(await subscription.expectTexts('before', LARGE_PAYLOAD, 'after')));
      await subscription.seek(id);
      await expectOnlyPayloads(subscription, LARGE_PAYLOAD, 'after');
    }),
  }),
);

const redeliveryCases: readonly TransportCase[] = [
  ...forSubscriptionTypes(['shared', 'key-shared'], (type) => ({
    description: `${type}: a nacked chunked message is redelivered whole and counts as one redelivery`,
    releasedTitle: `${type}: a message in chunks is asked back as one, and counts one redelivery`,
    rules: ["A-17: each redelivery request raises the entry's redelivery count by one"],
    needs: ['producer-chunks', 'redelivery-count', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      await publishChunked(world, topic, LARGE_PAYLOAD);
      await subscription.redeliver(await subscription.takeOne());
      const again = await subscription.expectTexts(LARGE_PAYLOAD);
      expectEqual(redeliveryCounts(again), [1], 'redelivery counts');
      await subscription.expectQuiet();
      await subscription.acknowledge(...again);
      await expectBacklog(world, topic, 0);
    }),
  })),
  ...forSubscriptionTypes(['exclusive', 'failover'], (type) => ({
    description: `${type}: a chunked message is redelivered whole when the subscription rewinds`,
    releasedTitle: `${type}: a message in chunks comes again as one when everything is asked back`,
    rules: ['S-23: on Exclusive and Failover everything that is unacknowledged is sent again'],
    needs: ['producer-chunks'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      await publishChunked(world, topic, LARGE_PAYLOAD);
      await world.publish(topic, 'next');
      const [large] = await subscription.expectTexts(LARGE_PAYLOAD, 'next');
      await subscription.redeliver(large);
      await expectOnlyPayloads(subscription, LARGE_PAYLOAD, 'next');
    }),
  })),
  ...forSubscriptionTypes(['exclusive', 'failover'], (type) => ({
    description: `${type}: a cumulative acknowledgement of a chunked message covers all its chunks`,
    releasedTitle: `${type}: a cumulative acknowledgement of a message in chunks covers every one of them`,
    rules: [],
    needs: ['producer-chunks', 'cumulative-ack', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      await world.publish(topic, 'before');
      await publishChunked(world, topic, LARGE_PAYLOAD);
      await world.publish(topic, 'after');
      const [, large] = await subscription.take(3);
      await subscription.acknowledgeCumulative(large);
      await expectBacklog(world, topic, 1);
    }),
  })),
];

const sharedSubscriptionCases: readonly TransportCase[] = [
  {
    description: 'the id and the receipt of a chunked message include its first chunk',
    releasedTitle: 'the id of a message in chunks says where it begins, and so does its receipt',
    rules: [],
    needs: ['producer-chunks'],
    run: withNewTopic(async (world, topic) => {
      const id = await publishChunked(world, topic, LARGE_PAYLOAD);
      const { firstChunk, ledgerId, entryId, partition } = (await (await world.subscribe(topic)).takeOne()).id;
      expectEqual(firstChunk, { ledgerId, partition, entryId: entryId - CHUNK_COUNT + 1 }, 'the first chunk');
      expectEqual(id.firstChunk, firstChunk, 'the first chunk of the receipt');
    }),
  },
  ...forSubscriptionTypes(['shared', 'key-shared'], (type) => ({
    description: `${type}: two consumers receive each chunked message whole and exactly once`,
    releasedTitle: `${type}: of two consumers one gets all chunks of a message, and each message comes once`,
    rules: ['G-10: all chunks of a message go to one consumer'],
    needs: ['producer-chunks', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const consumers = [await world.subscribe(topic, { type }), await world.subscribe(topic, { type })];
      const texts = Array.from({ length: 20 }, (_, index) => createLargePayload(index));
      await Promise.all(texts.map((text, index) => publishChunked(world, topic, text, { key: `k${index}` })));
      const taken = await receiveFromSubscriptions(world, consumers, texts.length);
      expectEqual(payloadTexts(taken.flat()).sort(), [...texts].sort(), 'the received messages');
      for (const [index, consumer] of consumers.entries()) await consumer.acknowledge(...(taken[index] ?? []));
      await expectBacklog(world, topic, 0);
    }),
  })),
  {
    description: 'shared: a chunk waits for the consumer that has the first chunk, and blocks newer messages',
    releasedTitle: 'shared: a chunk waits for the consumer that has the first one, and what is new waits behind it',
    rules: [
      "G-10: chunks wait for their consumer's permits and do not go to another consumer",
      'S-20: no new entries are read while redeliveries are pending',
    ],
    needs: ['producer-chunks', 'flow-pause', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const first = await openConsumerWithTwoChunks(world, topic, 'shared');
      const second = await world.subscribe(topic, { consumerName: 'second' });
      // The new permits make the broker read the last chunk. A message in the same read would not wait behind it.
      await world.eventually(
        async () => ((await world.figures(topic)).permits['second'] ?? 0) > 0,
        'the second consumer has permits',
      );
      await second.expectQuiet(1_000);
      await world.publish(topic, 'next');
      await second.expectQuiet();
      first.port.resume();
      const [toFirst = []] = await receiveFromSubscriptions(world, [first, second], 2);
      expectTrue(payloadTexts(toFirst).includes(LARGE_PAYLOAD), 'the consumer did not receive the chunked message');
    }),
  },
  {
    description: 'key-shared: a partly delivered chunked message whose key moves waits until its first consumer leaves',
    releasedTitle:
      'key-shared: a message in chunks whose key moves between them waits until the consumer with the first leaves',
    rules: ['K-10: new messages for a reassigned hash wait until it has drained'],
    needs: ['producer-chunks', 'flow-pause', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const first = await openConsumerWithTwoChunks(world, topic, 'key-shared');
      const others = await Promise.all(Array.from({ length: 6 }, () => world.subscribe(topic, { type: 'key-shared' })));
      first.port.resume();
      await Promise.all([first, ...others].map((consumer) => consumer.expectQuiet()));
      await first.close();
      const taken = await receiveFromSubscriptions(world, others, 1);
      expectEqual(payloadTexts(taken.flat()), [LARGE_PAYLOAD], 'the messages received after the consumer closed');
    }),
  },
  {
    description: "shared: a closed consumer's chunked message is redelivered whole to another consumer",
    releasedTitle: 'shared: a message in chunks that a consumer leaves behind comes to another one as a whole',
    rules: ['S-24: the unacknowledged entries of a closed consumer are redelivered with unchanged redelivery counts'],
    needs: ['producer-chunks'],
    run: withNewTopic(async (world, topic) => {
      const first = await world.subscribe(topic);
      await publishChunked(world, topic, LARGE_PAYLOAD);
      await first.takeOne();
      const second = await world.subscribe(topic);
      await first.close();
      expectEqual(redeliveryCounts(await second.expectTexts(LARGE_PAYLOAD)), [0], 'redelivery counts');
    }),
  },
];

/** Opens a consumer that holds the first two chunks of a message with key `k` and has no permits until resumed. */
async function openConsumerWithTwoChunks(world: ConformanceWorld, topic: string, type: SubscriptionType) {
  const first = await world.subscribe(topic, { type, prefetch: 2, consumerName: 'first' });
  const permitsAre = (count: number) => async (): Promise<boolean> =>
    (await world.figures(topic)).permits['first'] === count;
  await world.eventually(permitsAre(2), 'the first consumer has two permits');
  first.port.pause();
  await publishChunked(world, topic, LARGE_PAYLOAD, { key: 'k' });
  await world.eventually(permitsAre(0), 'two chunks have arrived');
  return first;
}

const runtimeCases: readonly TransportCase[] = [
  ...forSubscriptionTypes(SUBSCRIPTION_TYPES, (type) => ({
    description: `${type}: runtime: a chunked message is handled, retried and acknowledged as one delivery`,
    releasedTitle: `${type}: runtime: a message in chunks is one delivery, run again as one, and settled with all of them`,
    rules: [],
    needs: ['producer-chunks', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const handler = await HandlerSpy.start(
        world,
        topic,
        { type, redelivery: { maxDeliveries: 3, backoff: fixedBackoff(50) } },
        ({ attempt }) => (attempt < 3 ? retry('again') : success()),
      );
      await publishChunked(world, topic, JSON.stringify(LARGE_PAYLOAD));
      await handler.waitForRuns(`${LARGE_PAYLOAD}3`);
      await expectBacklog(world, topic, 0, TEST_SUBSCRIPTION_NAME);
      await handler.drain();
      handler.expectRuns(`${LARGE_PAYLOAD}1`, `${LARGE_PAYLOAD}2`, `${LARGE_PAYLOAD}3`);
      await expectNoUnackedMessages(world, topic, { type });
    }),
  })),
  {
    description: 'runtime: a chunked message becomes one unchunked dead letter',
    releasedTitle: 'runtime: the dead letter of a message in chunks is one message',
    rules: [],
    needs: ['producer-chunks', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const handler = await HandlerSpy.start(world, topic, {}, () => poison('burnt'));
      await publishChunked(world, topic, JSON.stringify(LARGE_PAYLOAD));
      await handler.waitForRuns(`${LARGE_PAYLOAD}1`);
      await expectBacklog(world, topic, 0, TEST_SUBSCRIPTION_NAME);
      await handler.drain();
      const letters = await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME);
      expectEqual(letters.map(payloadText), [JSON.stringify(LARGE_PAYLOAD)], 'the dead letters');
      expectEqual(letters[0]?.id.firstChunk, undefined, 'the first chunk of the dead letter');
    }),
  },
];

export const chunkCases: readonly TransportCase[] = [
  ...perSubscriptionTypeCases,
  ...redeliveryCases,
  ...sharedSubscriptionCases,
  ...runtimeCases,
];
