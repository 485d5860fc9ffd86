// Cases for initial positions, consumer admission and retention without consumers.
import { SUBSCRIPTION_TYPES } from '../../../../core/message/subscription-spec.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { redeliveryCounts, expectRejectedWithCode, expectTrue } from '../expectations.js';
import { expectOnlyPayloads } from '../subscription-expectations.js';

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `${type}: a new subscription at earliest receives earlier messages`,
    releasedTitle: `${type}: a new subscription at earliest gets what was published before it`,
    rules: ['S-27: a new subscription begins at earliest or latest'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic, { type, initialPosition: 'earliest' });
      await subscription.expectTexts('a', 'b', 'c');
    }),
  }),
  (type) => ({
    description: `${type}: a new subscription at latest receives only later messages`,
    releasedTitle: `${type}: a new subscription at latest gets only what is published after it is open`,
    rules: ['S-27: a new subscription begins at earliest or latest'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'before');
      const subscription = await world.subscribe(topic, { type, initialPosition: 'latest' });
      await world.publish(topic, 'after');
      await expectOnlyPayloads(subscription, 'after');
    }),
  }),
  (type) => ({
    description: `${type}: unacknowledged messages go to the next consumer in order, with a redelivery count of 0`,
    releasedTitle: `${type}: what was not acknowledged comes again to the next consumer, in order and uncounted`,
    rules: [
      'S-24: when the last consumer leaves, its unacknowledged entries go to the next one that connects',
      'A-18: closing does not count as a redelivery',
    ],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const first = await world.subscribe(topic, { type });
      await first.take(3);
      await first.close();
      const second = await world.subscribe(topic, { type });
      const again = await second.expectTexts('a', 'b', 'c');
      expectTrue(
        redeliveryCounts(again).every((count) => count === 0),
        `closing must not increase redelivery counts: ${redeliveryCounts(again).join(', ')}`,
      );
    }),
  }),
);

const exclusiveCases: readonly TransportCase[] = [
  {
    description: 'exclusive: a second consumer is rejected, and the first keeps receiving',
    releasedTitle: 'exclusive: a second consumer is refused, the first goes on',
    rules: ['S-01: an Exclusive subscription rejects a second consumer'],
    run: withNewTopic(async (world, topic) => {
      const first = await world.subscribe(topic, { type: 'exclusive' });
      const transport = await world.newTransport();
      const error = await expectRejectedWithCode(
        world.subscribe(topic, { type: 'exclusive', transport }),
        'CONSUMER_BUSY',
        'a second exclusive consumer',
      );
      expectTrue(
        'retriable' in error && error.retriable === true,
        'the error for a busy subscription must be retryable',
      );
      await world.publish(topic, 'a');
      await first.expectTexts('a');
    }),
  },
  {
    description: 'exclusive: when the consumer has closed, another one may connect',
    rules: ['S-01: an Exclusive subscription rejects a second consumer'],
    run: withNewTopic(async (world, topic) => {
      const first = await world.subscribe(topic, { type: 'exclusive' });
      await first.close();
      const second = await world.subscribe(topic, { type: 'exclusive', transport: await world.newTransport() });
      await world.publish(topic, 'a');
      await second.expectTexts('a');
    }),
  },
];

const mixedSubscriptionTypeCases: readonly TransportCase[] = [
  ['shared', 'exclusive'] as const,
  ['exclusive', 'shared'] as const,
  ['failover', 'exclusive'] as const,
  ['key-shared', 'shared'] as const,
].map(([connected, other]) => ({
  description: `a ${other} consumer is rejected while a ${connected} consumer is connected`,
  releasedTitle: `a ${other} consumer is refused while a ${connected} one is connected`,
  rules: ['K-07: all consumers of a subscription must use the same type'],
  run: withNewTopic(async (world, topic) => {
    const first = await world.subscribe(topic, { type: connected });
    const transport = await world.newTransport();
    await expectRejectedWithCode(
      world.subscribe(topic, { type: other, transport }),
      'CONSUMER_BUSY',
      `a ${other} consumer`,
    );
    await world.publish(topic, 'a');
    const [message] = await first.expectTexts('a');
    await first.acknowledge(message);
  }),
}));

const namingAndIsolationCases: readonly TransportCase[] = [
  {
    description: 'the type of a subscription may change while no consumer is connected',
    releasedTitle: 'the type of a subscription may change while nobody is connected',
    rules: ['S-05: the subscription type can change while no consumer is connected'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const shared = await world.subscribe(topic, { type: 'shared' });
      const [a] = await shared.take(2);
      await shared.acknowledge(a);
      await shared.close();
      const exclusive = await world.subscribe(topic, { type: 'exclusive' });
      await exclusive.expectTexts('b');
    }),
  },
  {
    description: 'an existing subscription ignores the initial position',
    rules: ['S-27: an existing subscription ignores the initial position'],
    run: withNewTopic(async (world, topic) => {
      const first = await world.subscribe(topic, { initialPosition: 'earliest' });
      await first.close();
      await world.publish(topic, 'a');
      const second = await world.subscribe(topic, { initialPosition: 'latest' });
      await second.expectTexts('a');
    }),
  },
  {
    description: 'a subscription retains messages while no consumer is connected',
    releasedTitle: 'messages wait for a subscription while nobody is connected',
    rules: ['S-24: delivery resumes when the next consumer connects'],
    run: withNewTopic(async (world, topic) => {
      const first = await world.subscribe(topic);
      await first.close();
      await world.publish(topic, 'a', 'b');
      const second = await world.subscribe(topic);
      await second.expectTexts('a', 'b');
    }),
  },
  {
    description: 'a short topic name refers to the same topic as its full name',
    releasedTitle: 'a short name stands for a topic of the default namespace',
    rules: ['S-41: `t` and `tenant/namespace/t` are short for `persistent://...`'],
    run: withNewTopic(async (world, topic) => {
      const [, tenantAndMore = ''] = topic.split('://');
      const short = tenantAndMore.replace('public/default/', '');
      const one = await world.subscribe(short, { subscription: 'one' });
      const two = await world.subscribe(tenantAndMore, { subscription: 'two' });
      await world.publish(short, 'a');
      await world.publish(topic, 'b');
      for (const subscription of [one, two]) {
        const messages = await subscription.expectTexts('a', 'b');
        expectTrue(
          messages.every(({ id }) => id.topic === topic),
          'the full topic name in the message id',
        );
      }
    }),
  },
  {
    description: 'a malformed topic name is rejected',
    releasedTitle: 'a name of another number of parts is refused',
    rules: ['S-41: other short topic name forms are invalid'],
    async run(world) {
      const transport = await world.transport();
      for (const name of ['tenant/t', 'persistent://t', 'persistent://tenant/t', 'http://tenant/namespace/t', '']) {
        await expectRejectedWithCode(world.subscribe(name), 'TOPIC_NAME_INVALID', `a subscription on "${name}"`);
        await expectRejectedWithCode(transport.publisher(name), 'TOPIC_NAME_INVALID', `a publisher on "${name}"`);
      }
    },
  },
  {
    description: 'each subscription of a topic gets every message',
    rules: [],
    run: withNewTopic(async (world, topic) => {
      const billing = await world.subscribe(topic, { subscription: 'billing' });
      const shipping = await world.subscribe(topic, { subscription: 'shipping', type: 'exclusive' });
      await world.publish(topic, 'a', 'b');
      await billing.expectTexts('a', 'b');
      await shipping.expectTexts('a', 'b');
    }),
  },
  {
    description: 'an acknowledgement affects only its own subscription',
    releasedTitle: 'an acknowledgement counts for its own subscription only',
    rules: [],
    run: withNewTopic(async (world, topic) => {
      const billing = await world.subscribe(topic, { subscription: 'billing' });
      const shipping = await world.subscribe(topic, { subscription: 'shipping' });
      await world.publish(topic, 'a');
      await billing.acknowledge(await billing.takeOne());
      await shipping.takeOne();
      await shipping.close();
      const again = await world.subscribe(topic, { subscription: 'shipping' });
      await again.expectTexts('a');
    }),
  },
  {
    description: 'a redelivery request affects only its own subscription',
    releasedTitle: 'a redelivery request counts for its own subscription only',
    rules: ['A-16: each subscription has its own redelivery counts'],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const billing = await world.subscribe(topic, { subscription: 'billing' });
      const shipping = await world.subscribe(topic, { subscription: 'shipping', prefetch: 0 });
      await world.publish(topic, 'a');
      await billing.redeliver(await billing.takeOne());
      const [again] = await billing.expectTexts('a');
      const [other] = await shipping.expectTexts('a');
      expectTrue(again?.redeliveryCount === 1 && other?.redeliveryCount === 0, 'the redelivery counts must be 1 and 0');
    }),
  },
];

export const subscribeCases: readonly TransportCase[] = [
  ...perSubscriptionTypeCases,
  ...exclusiveCases,
  ...mixedSubscriptionTypeCases,
  ...namingAndIsolationCases,
];
