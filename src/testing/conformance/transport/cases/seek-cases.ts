// Seek: by id, by time, to both ends, with several consumers and on several topics.
import { SUBSCRIPTION_TYPES } from '../../../../core/message/subscription-spec.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { pluck, redeliveryCounts, expectEqual, expectRejectedWithCode, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads } from '../subscription-expectations.js';
import { receiveFromSubscriptions } from '../test-subscription.js';

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `${type}: a seek to earliest redelivers all messages, including acknowledged ones`,
    releasedTitle: `${type}: after a seek to earliest everything comes again, acknowledged or not`,
    rules: ['S-28: a seek discards the acknowledgements and pending deliveries after its target'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic, { type });
      const [a, b] = await subscription.take(3);
      await subscription.acknowledge(a, b);
      await subscription.seek('earliest');
      await expectOnlyPayloads(subscription, 'a', 'b', 'c');
    }),
  }),
  (type) => ({
    description: `${type}: a seek to an id delivers that message first`,
    releasedTitle: `${type}: after a seek to an id that message comes first`,
    rules: ['S-28: seek moves the subscription to the target, which is delivered'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c', 'd');
      const subscription = await world.subscribe(topic, { type });
      const messages = await subscription.take(4);
      await subscription.acknowledge(...messages);
      if (messages[1] !== undefined) await subscription.seek(messages[1].id);
      await expectOnlyPayloads(subscription, 'b', 'c', 'd');
    }),
  }),
  (type) => ({
    description: `${type}: a seek to latest delivers only later messages`,
    releasedTitle: `${type}: after a seek to latest only what is published later comes`,
    rules: ['S-28: seek moves the subscription to the target'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic, { type, prefetch: 1 });
      await subscription.takeOne();
      await subscription.seek('latest');
      await subscription.expectQuiet();
      await world.publish(topic, 'd');
      await subscription.expectTexts('d');
    }),
  }),
);

const seekTargetCases: readonly TransportCase[] = [
  {
    description: 'a seek to a time starts at the first message published at or after it',
    releasedTitle: 'after a seek to a time the first message from then on comes first',
    rules: ['S-28: a seek by time starts at the first entry published at or after that time'],
    run: withNewTopic(async (world, topic) => {
      for (const text of ['a', 'b', 'c']) {
        await world.publish(topic, text);
        await world.elapse(50);
      }
      const subscription = await world.subscribe(topic);
      const messages = await subscription.take(3);
      await subscription.seek(new Date(messages[1]?.publishTimeMs ?? 0));
      await expectOnlyPayloads(subscription, 'b', 'c');
    }),
  },
  {
    description: 'a seek to a time before the first message starts at the first message',
    releasedTitle: 'a seek to a time before the first message begins there',
    rules: ['S-28: a seek to a time before all entries starts at the first entry'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic);
      await subscription.acknowledge(...(await subscription.take(2)));
      await subscription.seek(new Date(world.clock.now() - 3_600_000));
      await subscription.expectTexts('a', 'b');
    }),
  },
  {
    description: 'a seek to a time after the last message waits for the next one',
    rules: ['S-28: a seek to an id or time after the last entry moves to the end'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic);
      await subscription.seek(new Date(world.clock.now() + 3_600_000));
      await subscription.takeUntilQuiet();
      await world.publish(topic, 'c');
      await subscription.expectTexts('c');
      await subscription.close();
      // Nothing was acknowledged, so the earlier messages would return if the cursor had not moved.
      await (await world.subscribe(topic)).expectTexts('c');
    }),
  },
  {
    description: 'a seek into a batch begins at that message',
    rules: ['S-28: a seek into a batch starts at that index'],
    needs: ['producer-batches'],
    run: withNewTopic(async (world, topic) => {
      await world.publishBatch(topic, 'a', 'b', 'c', 'd');
      await world.publish(topic, 'next');
      const subscription = await world.subscribe(topic);
      const messages = await subscription.take(5);
      await subscription.acknowledge(...messages);
      if (messages[2] !== undefined) await subscription.seek(messages[2].id);
      await expectOnlyPayloads(subscription, 'c', 'd', 'next');
    }),
  },
  {
    description: 'a seek to an invalid target is rejected',
    releasedTitle: 'a seek to what is no id, time or end is refused',
    rules: [],
    async run(world) {
      const { port } = await world.subscribe(await world.newTopic());
      await expectRejectedWithCode(port.seek(new Date(NaN)), 'MESSAGE_ID_INVALID', 'an invalid date');
      await expectRejectedWithCode(port.seek('first' as 'earliest'), 'MESSAGE_ID_INVALID', 'an unknown word');
    },
  },
];

const sideEffectCases: readonly TransportCase[] = [
  {
    description: 'a seek resets redelivery counts',
    releasedTitle: 'a seek forgets redelivery counts',
    rules: ['S-28: a seek discards the pending deliveries after its target', 'A-19: the redelivery counts are reset'],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const subscription = await world.subscribe(topic);
      await subscription.redeliver(await subscription.takeOne());
      await subscription.takeOne();
      await subscription.seek('earliest');
      expectEqual(redeliveryCounts(await subscription.expectTexts('a')), [0], 'the redelivery count');
    }),
  },
  {
    description: 'messages after a seek have a higher connection number',
    releasedTitle: 'after a seek the connection number of messages has grown',
    rules: ['S-28: a seek makes consumers reconnect'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const subscription = await world.subscribe(topic);
      const before = await subscription.takeOne();
      await subscription.seek('earliest');
      const after = await subscription.takeOne();
      expectEqual(after.connection > before.connection, true, 'whether the connection number grew');
    }),
  },
  {
    description: 'a seek discards the receiver queue',
    releasedTitle: 'what lay in the client before a seek is not handed on after it',
    rules: ['S-28: a seek discards all pending deliveries'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c', 'd');
      const subscription = await world.subscribe(topic, { prefetch: 10 });
      await subscription.takeOne();
      await world.elapse(100);
      await subscription.seek('earliest');
      await expectOnlyPayloads(subscription, 'a', 'b', 'c', 'd');
    }),
  },
  {
    description: 'a seek undoes earlier acknowledgements, and later ones take effect',
    releasedTitle: 'acknowledgements made after a seek count from there',
    rules: ['S-28: a seek discards the acknowledgements after its target'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const first = await world.subscribe(topic);
      await first.acknowledge(...(await first.take(3)));
      await first.seek('earliest');
      const [, b] = await first.take(3);
      await first.acknowledge(b);
      await first.close();
      const second = await world.subscribe(topic);
      await second.expectTexts('a', 'c');
    }),
  },
  {
    description: 'shared: after one consumer seeks, all consumers reconnect and share the messages',
    releasedTitle: 'shared: after the seek of one consumer the others connect again and share what comes',
    rules: ['S-28: on Shared and Key_Shared, a seek makes all consumers reconnect'],
    run: withNewTopic(async (world, topic) => {
      const one = await world.subscribe(topic, { prefetch: 10 });
      const two = await world.subscribe(topic, { prefetch: 10, transport: await world.newTransport() });
      const texts = Array.from({ length: 40 }, (_, i) => String(i).padStart(2, '0'));
      await world.publish(topic, ...texts);
      await receiveFromSubscriptions(world, [one, two], 40);
      await one.seek('earliest');
      const again = await receiveFromSubscriptions(world, [one, two], 40);
      expectEqual(payloadTexts(again.flat()).sort(), texts, 'the messages received by both consumers after the seek');
      await world.publish(topic, ...texts);
      await receiveFromSubscriptions(world, [one, two], 40);
    }),
  },
  {
    description: 'a seek to latest skips delayed and nacked messages',
    releasedTitle: 'a seek past it forgets what waits for its time and what was asked back',
    rules: ['G-07: seeks and expiry also remove messages that are waiting for delayed delivery or redelivery'],
    needs: ['delayed-delivery', 'redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { prefetch: 1 });
      const deliverAtMs = world.heldFor(800);
      const late = { payload: new TextEncoder().encode('late'), deliverAtMs };
      await world.publish(topic, late, 'a', 'b', 'c');
      await subscription.redeliver(await subscription.takeOne());
      await subscription.seek('latest');
      await subscription.expectQuiet(1_300);
      await world.publish(topic, 'new');
      await subscription.expectTexts('new');
    }),
  },
  {
    description: 'a seek to earliest moves all partitions',
    releasedTitle: 'a seek to an end moves all partitions',
    rules: ['S-28: seek moves the subscription to the target'],
    async run(world) {
      const topic = await world.newTopic(3);
      await world.publish(topic, ...['a', 'b', 'c'].map((key) => ({ key, payload: new TextEncoder().encode(key) })));
      const subscription = await world.subscribe(topic);
      await subscription.acknowledge(...(await subscription.take(3)));
      await subscription.seek('earliest');
      expectEqual(payloadTexts(await subscription.take(3)).sort(), ['a', 'b', 'c'], 'the redelivered messages');
    },
  },
  {
    description: "a seek to an id moves only that id's partition",
    releasedTitle: 'a seek to an id moves the partition that the id names',
    rules: ['G-03: seek on several topics needs an id that names its topic'],
    async run(world) {
      const topic = await world.newTopic(2);
      // Java's hash of a one-letter key is its code: `b` goes to partition 0, `a` to partition 1.
      await world.publish(topic, ...['a', 'b', 'a', 'b'].map((key) => ({ key })));
      const subscription = await world.subscribe(topic);
      const messages = await subscription.take(4);
      await subscription.acknowledge(...messages);
      const first = messages.find(({ key }) => key === 'a');
      if (first !== undefined) await subscription.seek(first.id);
      const again = await subscription.take(2);
      expectEqual(pluck(again, 'key'), ['a', 'a'], 'the keys of the redelivered messages');
      await subscription.expectQuiet();
    },
  },
  {
    description: 'a seek on several topics rejects an id without a topic and moves nothing',
    releasedTitle: 'a seek on several topics to an id that names none of them is refused and moves nothing',
    rules: ['G-03: seek on several topics needs an id that names its topic'],
    async run(world) {
      const topics = [await world.newTopic(), await world.newTopic()];
      const subscription = await world.subscribe(topics);
      await world.publish(topics[0] ?? '', 'a');
      const { id } = await subscription.takeOne();
      await expectRejectedWithCode(
        subscription.port.seek({ ...id, topic: '' }),
        'MESSAGE_ID_INVALID',
        'an id without a topic',
      );
      await subscription.expectQuiet();
    },
  },
];

export const seekCases: readonly TransportCase[] = [
  ...perSubscriptionTypeCases,
  ...seekTargetCases,
  ...sideEffectCases,
];
