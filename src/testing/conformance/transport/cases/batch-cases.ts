// Producer batches: several messages in one entry, acknowledged one by one, redelivered together.
import { SUBSCRIPTION_TYPES } from '../../../../core/message/subscription-spec.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { redeliveryCounts, expectEqual } from '../expectations.js';
import { expectNewConsumerReceives } from '../subscription-expectations.js';

const BATCH_PAYLOADS = ['0', '1', '2', '3', '4', '5', '6', '7', '8', '9'] as const;

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `${type}: acknowledged messages of a batch are not redelivered if the broker tracks batch indexes`,
    releasedTitle: `${type}: messages of a batch that were acknowledged do not come again`,
    rules: ['A-11: a 1 bit in an ack set means unacknowledged'],
    needs: ['producer-batches'],
    run: withNewTopic(async (world, topic) => {
      await world.publishBatch(topic, ...BATCH_PAYLOADS);
      const first = await world.subscribe(topic, { type });
      const messages = await first.expectTexts(...BATCH_PAYLOADS);
      await first.acknowledge(...messages.filter((_, index) => index % 2 === 0));
      await first.close();
      const second = await world.subscribe(topic, { type });
      // Without batch index acknowledgement, only the first consumer knew which messages were acknowledged.
      const expected = world.broker.batchIndexAck ? ['1', '3', '5', '7', '9'] : BATCH_PAYLOADS;
      const left = await second.expectTexts(...expected);
      expectEqual(
        left.map(({ id }) => [id.batchIndex, id.batchSize]),
        expected.map((text) => [Number(text), 10]),
        'batch index and size of the remaining messages',
      );
    }),
  }),
  (type) => ({
    description: `${type}: a batch is not redelivered once all its messages are acknowledged`,
    releasedTitle: `${type}: a batch is done when all of its messages are acknowledged`,
    rules: ['A-11: an entry is removed once all its messages are acknowledged'],
    needs: ['producer-batches'],
    run: withNewTopic(async (world, topic) => {
      await world.publishBatch(topic, 'a', 'b', 'c');
      await world.publish(topic, 'next');
      const first = await world.subscribe(topic, { type });
      const [a, b, c] = await first.take(4);
      for (const message of [b, c, a]) await first.acknowledge(message);
      await first.close();
      await expectNewConsumerReceives(world, topic, ['next'], { type });
    }),
  }),
);

const cumulativeAckCases: readonly TransportCase[] = forSubscriptionTypes(['exclusive', 'failover'], (type) => ({
  description: `${type}: a cumulative acknowledgement inside a batch covers its messages up to that one`,
  rules: [
    'A-11: the broker combines ack sets with bitwise AND',
    'A-12: a cumulative acknowledgement inside a batch covers earlier entries and the batch up to that message',
  ],
  needs: ['producer-batches', 'cumulative-ack'],
  run: withNewTopic(async (world, topic) => {
    await world.publish(topic, 'before');
    await world.publishBatch(topic, ...BATCH_PAYLOADS);
    const first = await world.subscribe(topic, { type });
    const messages = await first.take(11);
    await first.acknowledgeCumulative(messages[6]);
    await first.close();
    await expectNewConsumerReceives(world, topic, [...BATCH_PAYLOADS.slice(world.broker.batchIndexAck ? 6 : 0)], {
      type,
    });
  }),
}));

const redeliveryCases: readonly TransportCase[] = forSubscriptionTypes(
  ['shared', 'key-shared'],
  (type) => ({
    description: `${type}: nacking one message of a batch redelivers all its unacknowledged messages`,
    releasedTitle: `${type}: asking for one message of a batch brings all of the batch that is not acknowledged`,
    rules: ['N-22: the broker redelivers whole entries, never a single message from a batch'],
    needs: ['producer-batches', 'redelivery-count', 'ack-receipts'],
    run: withNewTopic(async (world, topic) => {
      await world.publishBatch(topic, 'a', 'b', 'c', 'd');
      const subscription = await world.subscribe(topic, { type });
      const [a, b] = await subscription.take(4);
      await subscription.acknowledge(b);
      await subscription.redeliver(a);
      expectEqual(redeliveryCounts(await subscription.expectTexts('a', 'c', 'd')), [1, 1, 1], 'redelivery counts');
      await subscription.expectQuiet();
    }),
  }),
  (type) => ({
    description: `${type}: nacking all messages of a batch together raises the redelivery count by one`,
    releasedTitle: `${type}: asking for all messages of a batch at once counts once`,
    rules: ["A-17: each redelivery request raises the entry's redelivery count by one"],
    needs: ['producer-batches', 'redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      await world.publishBatch(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic, { type });
      await subscription.redeliver(...(await subscription.take(3)));
      expectEqual(redeliveryCounts(await subscription.expectTexts('a', 'b', 'c')), [1, 1, 1], 'redelivery counts');
    }),
  }),
  (type) => ({
    description: `${type}: acknowledging one message of a batch resets the batch's redelivery count`,
    releasedTitle: `${type}: acknowledging one message of a batch resets the count of the batch`,
    rules: ["A-19: acknowledging any message of an entry resets the entry's redelivery count"],
    needs: ['producer-batches', 'redelivery-count', 'ack-receipts'],
    run: withNewTopic(async (world, topic) => {
      await world.publishBatch(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic, { type });
      await subscription.redeliver(...(await subscription.take(3)));
      const [a, b] = await subscription.take(3);
      await subscription.acknowledge(a);
      await subscription.redeliver(b);
      expectEqual(redeliveryCounts(await subscription.expectTexts('b', 'c')), [1, 1], 'redelivery counts');
    }),
  }),
);

const batchIdAndFlowCases: readonly TransportCase[] = [
  {
    description: 'messages of a batch have distinct ids with consecutive batch indexes',
    releasedTitle: 'messages of a batch have ids of their own, in order',
    rules: ['S-46: message ids are equal if their ledger, entry, partition and batch index are equal'],
    needs: ['producer-batches'],
    run: withNewTopic(async (world, topic) => {
      const published = await world.publishBatch(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic);
      const received = await subscription.expectTexts('a', 'b', 'c');
      const shown = received.map(({ id }) => [id.ledgerId, id.entryId, id.partition, id.batchIndex, id.topic]);
      const wanted = published.map((id) => [id.ledgerId, id.entryId, -1, id.batchIndex, topic]);
      expectEqual(shown, wanted, 'the received message ids');
      expectEqual(
        received.map(({ id }) => id.batchIndex),
        [0, 1, 2],
        'batch indexes',
      );
    }),
  },
  {
    description: 'an unbatched message has no batch index',
    releasedTitle: 'a message that is alone in its entry has no batch index',
    rules: ['S-46: message ids are equal if their ledger, entry, partition and batch index are equal'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const { id } = await (await world.subscribe(topic)).takeOne();
      expectEqual([id.batchIndex, id.batchSize], [-1, 0], 'batch index and size');
    }),
  },
  {
    description: 'an id without a batch index acknowledges the whole batch',
    rules: ['A-11: an entry is removed once all its messages are acknowledged'],
    needs: ['producer-batches'],
    run: withNewTopic(async (world, topic) => {
      await world.publishBatch(topic, 'a', 'b', 'c');
      const first = await world.subscribe(topic);
      const [a] = await first.take(3);
      if (a !== undefined) await first.port.acknowledge([{ ...a.id, batchIndex: -1, batchSize: 0 }]);
      await first.close();
      await expectNewConsumerReceives(world, topic, []);
    }),
  },
  {
    description: 'each message of a batch has its own key, properties and event time',
    rules: [],
    needs: ['producer-batches'],
    run: withNewTopic(async (world, topic) => {
      await world.publishBatch(
        topic,
        { key: 'k', properties: { one: '1' }, eventTimeMs: 1_000 },
        { properties: { two: '2' } },
      );
      const messages = await (await world.subscribe(topic)).take(2);
      expectEqual(
        messages.map(({ key, properties, eventTimeMs }) => [key, properties, eventTimeMs]),
        [
          ['k', { one: '1' }, 1_000],
          [undefined, { two: '2' }, undefined],
        ],
        'the message metadata',
      );
    }),
  },
  {
    description: 'a batch arrives whole with a prefetch of 1, and delivery continues after it',
    releasedTitle: 'a batch arrives whole where there is room for one message, and permits recover after it',
    rules: ['S-11: permits count messages, so a batch can make the permit count negative'],
    needs: ['producer-batches'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { prefetch: 1 });
      await world.publishBatch(topic, ...BATCH_PAYLOADS);
      await world.publishBatch(topic, ...BATCH_PAYLOADS);
      await world.publish(topic, 'last');
      await subscription.expectTexts(...BATCH_PAYLOADS, ...BATCH_PAYLOADS, 'last');
    }),
  },
  {
    description: 'with a prefetch of 0 the rest of a batch is held for the next receive',
    releasedTitle: 'of a batch that comes to a client with a prefetch of 0 the rest waits for who asks next',
    rules: ['G-11: with a prefetch of 0, the client keeps the rest of a batch for later receive calls'],
    needs: ['producer-batches'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { prefetch: 0 });
      await world.publishBatch(topic, 'a', 'b', 'c');
      await world.publish(topic, 'd');
      const other = await world.subscribe(topic, { transport: await world.newTransport(), prefetch: 0 });
      const [a] = await subscription.expectTexts('a');
      await other.expectTexts('d');
      const [b, c] = await subscription.expectTexts('b', 'c');
      await subscription.acknowledge(a, b, c);
      await subscription.expectQuiet();
    }),
  },
  {
    description: 'a batch counts as one backlog entry, and each of its messages counts as unacknowledged',
    releasedTitle: 'a batch counts as one entry in the backlog and as its messages in what is unacknowledged',
    rules: ['S-11: permits count messages, dispatch is by entry'],
    needs: ['producer-batches', 'statistics', 'ack-receipts'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      await world.publishBatch(topic, 'a', 'b', 'c', 'd');
      const [a] = await subscription.take(4);
      const before = await world.figures(topic);
      expectEqual([before.backlog, before.unacknowledged], [1, 4], 'backlog and unacknowledged before');
      await subscription.acknowledge(a);
      const after = await world.figures(topic);
      expectEqual(
        [after.backlog, after.unacknowledged],
        [1, world.broker.batchIndexAck ? 3 : 4],
        'backlog and unacknowledged after',
      );
    }),
  },
];

export const batchCases: readonly TransportCase[] = [
  ...perSubscriptionTypeCases,
  ...cumulativeAckCases,
  ...redeliveryCases,
  ...batchIdAndFlowCases,
];
