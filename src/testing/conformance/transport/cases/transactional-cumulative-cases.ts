// Cases for cumulative acknowledgements in transactions.
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { expectRejectedWithCode } from '../expectations.js';
import { expectOnlyPayloads, expectNewConsumerReceives } from '../subscription-expectations.js';

const REQUIRED_CAPABILITIES = ['transactions', 'cumulative-ack', 'statistics'] as const;

const singleActiveConsumerCases: readonly TransportCase[] = forSubscriptionTypes(['exclusive', 'failover'], (type) => ({
  description: `${type}: a cumulative acknowledgement in a transaction takes effect on commit, and not after an abort`,
  rules: [
    "T-16: a commit applies the transaction's cumulative acknowledgement",
    'T-17: an aborted cumulative acknowledgement triggers no redelivery',
  ],
  needs: REQUIRED_CAPABILITIES,
  run: withNewTopic(async (world, topic) => {
    await world.publish(topic, 'a', 'b', 'c');
    const subscription = await world.subscribe(topic, { type });
    const [, , c] = await subscription.take(3);
    const aborted = await world.begin();
    await subscription.acknowledgeCumulativeIn(aborted, c);
    await world.abort(aborted);
    await subscription.expectQuiet();
    await subscription.redeliver(c);
    const [, b] = await subscription.expectTexts('a', 'b', 'c');
    const committed = await world.begin();
    await subscription.acknowledgeCumulativeIn(committed, b);
    await world.backlogIs(topic, 3);
    await world.commit(committed);
    await world.backlogIs(topic, 1);
    await subscription.close();
    await expectNewConsumerReceives(world, topic, ['c'], { type });
  }),
}));

export const transactionalCumulativeCases: readonly TransportCase[] = [
  ...singleActiveConsumerCases,
  {
    description: 'a cumulative acknowledgement conflicts with that of another open transaction',
    rules: ['T-12: only one transaction at a time may have a pending cumulative acknowledgement'],
    needs: REQUIRED_CAPABILITIES,
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic, { type: 'exclusive' });
      const [a, b] = await subscription.take(2);
      const first = await world.begin();
      const second = await world.begin();
      await subscription.acknowledgeCumulativeIn(first, a);
      const conflicting = subscription.acknowledgeCumulativeIn(second, b);
      await expectRejectedWithCode(conflicting, 'TRANSACTION_CONFLICT', 'the second cumulative acknowledgement');
      await world.commit(first);
      await world.abort(second);
      await world.backlogIs(topic, 1);
    }),
  },
  {
    description: 'a cumulative acknowledgement in a transaction removes a batch only with its last message',
    rules: [
      'A-12: a cumulative acknowledgement inside a batch covers earlier entries and the batch up to that message',
    ],
    needs: [...REQUIRED_CAPABILITIES, 'producer-batches'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'before');
      await world.publishBatch(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic, { type: 'exclusive' });
      const [, , b, c] = await subscription.take(4);
      const partial = await world.begin();
      await subscription.acknowledgeCumulativeIn(partial, b);
      await world.commit(partial);
      await world.backlogIs(topic, 1);
      const rest = await world.begin();
      await subscription.acknowledgeCumulativeIn(rest, c);
      await world.commit(rest);
      await world.backlogIs(topic, 0);
    }),
  },
  {
    description:
      'shared: a cumulative acknowledgement in a transaction is rejected, and the transaction can still commit',
    rules: ['T-19: a cumulative transactional acknowledgement is rejected on Shared'],
    needs: REQUIRED_CAPABILITIES,
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const subscription = await world.subscribe(topic, { type: 'shared' });
      const [a] = await subscription.take(1);
      const transaction = await world.begin();
      const rejected = subscription.acknowledgeCumulativeIn(transaction, a);
      await expectRejectedWithCode(rejected, 'NOT_SUPPORTED', 'a cumulative acknowledgement on Shared');
      await world.commit(transaction);
      await subscription.redeliver(a);
      await expectOnlyPayloads(subscription, 'a');
    }),
  },
];
