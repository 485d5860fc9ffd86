// Cases for transactional acknowledgements, alone and combined with publishes.
import { TransportError } from '../../../../core/base/errors.js';
import { SUBSCRIPTION_TYPES } from '../../../../core/message/subscription-spec.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { redeliveryCounts, expectEqual, expectRejectedWithCode, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads, expectNewConsumerReceives } from '../subscription-expectations.js';

const REQUIRED_FEATURES = ['transactions'] as const;

function expectConflict(acknowledging: Promise<void>, what: string): Promise<Error> {
  return expectRejectedWithCode(acknowledging, 'TRANSACTION_CONFLICT', what);
}

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `${type}: a message acknowledged in a committed transaction is not redelivered`,
    releasedTitle: `${type}: what is acknowledged in a transaction does not come again once it is committed`,
    rules: ["T-16: a commit applies the transaction's acknowledgements"],
    needs: [...REQUIRED_FEATURES, 'statistics'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const first = await world.subscribe(topic, { type });
      const [a, , c] = await first.take(3);
      const transaction = await world.begin();
      await first.acknowledgeIn(transaction, a, c);
      await world.commit(transaction);
      await world.backlogIs(topic, 1);
      await first.close();
      await expectNewConsumerReceives(world, topic, ['b'], { type });
    }),
  }),
  (type) => ({
    description: `${type}: a message acknowledged in an open transaction is not delivered to another consumer`,
    releasedTitle: `${type}: what is acknowledged in an open transaction goes to nobody else`,
    rules: ['T-15: a message with a pending acknowledgement is not delivered'],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const first = await world.subscribe(topic, { type });
      const [a] = await first.take(2);
      const transaction = await world.begin();
      await first.acknowledgeIn(transaction, a);
      await first.close();
      const second = await world.subscribe(topic, { type });
      await expectOnlyPayloads(second, 'b');
      await world.abort(transaction);
    }),
  }),
);

const sharedSubscriptionCases: readonly TransportCase[] = forSubscriptionTypes(['shared', 'key-shared'], (type) => ({
  description: `${type}: an abort redelivers only the transaction's acknowledged messages, with a higher redelivery count`,
  releasedTitle: `${type}: after an abort what was acknowledged comes again by itself, counted, and nothing else does`,
  rules: ['T-17: an abort redelivers acknowledged messages, with a higher redelivery count on Shared and Key_Shared'],
  needs: [...REQUIRED_FEATURES, 'redelivery-count'],
  run: withNewTopic(async (world, topic) => {
    await world.publish(topic, 'a', 'b', 'c');
    const subscription = await world.subscribe(topic, { type });
    const [a, , c] = await subscription.take(3);
    const transaction = await world.begin();
    await subscription.acknowledgeIn(transaction, a, c);
    await subscription.expectQuiet();
    await world.abort(transaction);
    const again = await subscription.take(2);
    expectEqual(payloadTexts(again).toSorted(), ['a', 'c'], 'the redelivered messages');
    expectEqual(redeliveryCounts(again), [1, 1], 'the redelivery counts');
    await subscription.acknowledge(...again);
    await subscription.expectQuiet();
  }),
}));

const singleActiveConsumerCases: readonly TransportCase[] = forSubscriptionTypes(['exclusive', 'failover'], (type) => ({
  description: `${type}: after an abort every unacknowledged message is redelivered in order`,
  rules: ['T-17: on Exclusive and Failover, an abort resends all unacknowledged messages'],
  needs: REQUIRED_FEATURES,
  run: withNewTopic(async (world, topic) => {
    await world.publish(topic, 'a', 'b', 'c');
    const subscription = await world.subscribe(topic, { type });
    const [a] = await subscription.take(3);
    const transaction = await world.begin();
    await subscription.acknowledgeIn(transaction, a);
    await world.abort(transaction);
    if (world.broker.rewindsOnAbort) {
      expectEqual(
        redeliveryCounts(await subscription.expectTexts('a', 'b', 'c')),
        [0, 0, 0],
        'the counts after the abort',
      );
      await subscription.expectQuiet();
    } else await subscription.takeUntilQuiet();
    await subscription.redeliver(a);
    await expectOnlyPayloads(subscription, 'a', 'b', 'c');
  }),
}));

const atomicityCases: readonly TransportCase[] = [
  {
    description: "a transaction's publishes and acknowledgements take effect atomically",
    releasedTitle: 'what is published and acknowledged in one transaction counts together',
    rules: [
      'T-07: transactional messages become visible after the commit',
      'T-16: transactional acknowledgements take effect after the commit',
    ],
    needs: [...REQUIRED_FEATURES, 'statistics'],
    async run(world) {
      const input = await world.newTopic();
      const output = await world.newTopic();
      await world.publish(input, 'order');
      const orders = await world.subscribe(input);
      const invoices = await world.subscribe(output);
      const [order] = await orders.take(1);
      const aborted = await world.begin();
      await world.publishIn(aborted, output, 'no invoice');
      await orders.acknowledgeIn(aborted, order);
      await world.abort(aborted);
      const [again] = await orders.expectTexts('order');
      const committed = await world.begin();
      await world.publishIn(committed, output, 'invoice');
      await orders.acknowledgeIn(committed, again);
      await invoices.expectQuiet();
      await world.commit(committed);
      await invoices.expectTexts('invoice');
      await world.backlogIs(input, 0);
      await orders.expectQuiet();
    },
  },
  {
    description: 'one transaction acknowledges on several topics and subscriptions',
    rules: ['T-16: a commit applies acknowledgements on each subscription'],
    needs: [...REQUIRED_FEATURES, 'statistics'],
    async run(world) {
      const topics = [await world.newTopic(), await world.newTopic()];
      for (const topic of topics) await world.publish(topic, 'a');
      const both = await world.subscribe(topics);
      const other = await world.subscribe(topics[0] ?? '', { subscription: 'other', type: 'exclusive' });
      const transaction = await world.begin();
      await both.acknowledgeIn(transaction, ...(await both.take(2)));
      await other.acknowledgeIn(transaction, ...(await other.take(1)));
      await world.commit(transaction);
      for (const topic of topics) await world.backlogIs(topic, 0);
      await world.backlogIs(topics[0] ?? '', 0, 'other');
    },
  },
];

const conflictCases: readonly TransportCase[] = [
  {
    description: 'acknowledging a message in a second transaction conflicts, and that transaction cannot commit',
    releasedTitle: 'a message in two transactions is a conflict, and the one that was refused cannot be committed',
    rules: [
      'T-10: acknowledging a message that is pending in any transaction is a conflict',
      'T-03: a commit aborts if any operation of the transaction failed',
    ],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic);
      const [a, b] = await subscription.take(2);
      const one = await world.begin();
      const other = await world.begin();
      await subscription.acknowledgeIn(one, a);
      await subscription.acknowledgeIn(other, b);
      await expectConflict(subscription.acknowledgeIn(other, a), 'acknowledging in a second transaction');
      await expectRejectedWithCode(other.commit(), 'TRANSACTION_ABORTED', 'committing the conflicting transaction');
      expectEqual(other.state, 'aborted', 'the state of the conflicting transaction');
      await subscription.expectTexts('b');
      await world.commit(one);
      await subscription.expectQuiet();
    }),
  },
  {
    description: 'a transactional acknowledgement conflicts if it is repeated or the message is already acknowledged',
    releasedTitle: 'a message twice in one transaction, or acknowledged before it, is a conflict',
    rules: ['T-10: a message also conflicts if it is pending in the same transaction or already acknowledged'],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic);
      const [a, b] = await subscription.take(2);
      const one = await world.begin();
      const other = await world.begin();
      await subscription.acknowledgeIn(one, a);
      await expectConflict(subscription.acknowledgeIn(one, a), 'acknowledging twice in one transaction');
      await subscription.acknowledge(b);
      await expectConflict(subscription.acknowledgeIn(other, b), 'acknowledging an already acknowledged message');
      await world.abort(one);
      await world.abort(other);
      await subscription.expectTexts('a');
    }),
  },
  {
    description: 'a conflict on one id acknowledges none of the list',
    releasedTitle: 'of a list with a conflict nothing is acknowledged',
    rules: ['T-11: after a conflict on one id, none of the acknowledgements takes effect'],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic);
      const [a, b] = await subscription.take(2);
      const one = await world.begin();
      const list = await world.begin();
      const third = await world.begin();
      await subscription.acknowledgeIn(one, b);
      await expectConflict(subscription.acknowledgeIn(list, a, b), 'acknowledging a list with a conflicting id');
      await world.abort(list);
      await subscription.acknowledgeIn(third, a);
      await world.commit(third);
      await world.abort(one);
      await subscription.close();
      await expectNewConsumerReceives(world, topic, ['b']);
    }),
  },
  {
    description: 'a plain acknowledgement stands even if a transaction that acknowledged the message aborts',
    releasedTitle: 'what is acknowledged outside of its open transaction stays so after an abort',
    rules: ['T-14: an ordinary acknowledgement takes effect even if the message is pending in a transaction'],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic);
      const [a, b] = await subscription.take(2);
      const transaction = await world.begin();
      await subscription.acknowledgeIn(transaction, a, b);
      await subscription.acknowledge(a);
      await world.abort(transaction);
      await expectOnlyPayloads(subscription, 'b');
    }),
  },
  {
    description: 'messages of one batch can be acknowledged in separate transactions with separate outcomes',
    releasedTitle: 'messages of one batch can be in several transactions, and each ends for itself',
    rules: [
      'T-10: acknowledgements in one batch conflict only if they include the same message',
      'T-17: an abort redelivers the messages that the transaction acknowledged',
    ],
    needs: [...REQUIRED_FEATURES, 'producer-batches'],
    run: withNewTopic(async (world, topic) => {
      await world.publishBatch(topic, '0', '1', '2', '3');
      const subscription = await world.subscribe(topic);
      const [zero, one, two, three] = await subscription.expectTexts('0', '1', '2', '3');
      const committed = await world.begin();
      const aborted = await world.begin();
      const refused = await world.begin();
      await subscription.acknowledgeIn(committed, zero, two);
      await subscription.acknowledgeIn(aborted, one);
      await expectConflict(subscription.acknowledgeIn(refused, two), 'an index that overlaps');
      await subscription.acknowledge(three);
      await world.abort(refused);
      await world.commit(committed);
      await world.elapse(500);
      await world.abort(aborted);
      await expectOnlyPayloads(subscription, '1');
    }),
  },
];

const wasSentToBroker = (error: Error): boolean | undefined =>
  error instanceof TransportError ? error.sent : undefined;

const rejectionCases: readonly TransportCase[] = [
  {
    description: 'a rejected transactional acknowledgement reports whether it was sent to the broker',
    releasedTitle:
      'an acknowledgement that is refused before it is sent says so, and one that the broker refuses does not',
    rules: [
      'T-02: the client rejects operations on an ended transaction, and reports that nothing was sent',
      'T-10: the broker rejects a message that is pending in another transaction, and the error reports that it was sent',
    ],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic);
      const [a, b] = await subscription.take(2);
      const ended = await world.begin();
      const open = await world.begin();
      const other = await world.begin();
      await world.abort(ended);
      const late = await expectRejectedWithCode(
        subscription.acknowledgeIn(ended, a),
        'TRANSACTION_ENDED',
        'acknowledging in a finished transaction',
      );
      expectEqual(wasSentToBroker(late), false, 'acknowledging in a finished transaction: whether it was sent');
      await subscription.acknowledgeIn(open, a);
      const twice = await expectConflict(subscription.acknowledgeIn(other, a), 'acknowledging in two transactions');
      expectEqual(wasSentToBroker(twice), true, 'acknowledging in two transactions: whether it was sent');
      await subscription.close();
      const closed = await expectRejectedWithCode(
        subscription.acknowledgeIn(open, b),
        'ALREADY_CLOSED',
        'acknowledging after close',
      );
      expectEqual(wasSentToBroker(closed), false, 'acknowledging after close: whether it was sent');
      await world.abort(open);
      await world.abort(other);
      const next = await world.subscribe(topic);
      expectEqual(payloadTexts(await next.take(2)).toSorted(), ['a', 'b'], 'the unacknowledged messages');
    }),
  },
];

const unloadAndChunkCases: readonly TransportCase[] = [
  {
    description: "pending transactional acknowledgements survive an unload and follow their transaction's outcome",
    releasedTitle: 'what is pending when its topic is unloaded stays pending, and ends with its transaction',
    rules: [
      'G-15: pending acknowledgements survive an unload; committed ones conflict afterwards, aborted ones can be acknowledged',
    ],
    needs: [...REQUIRED_FEATURES, 'unload'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic);
      const [a, b] = await subscription.take(3);
      const committed = await world.begin();
      const aborted = await world.begin();
      await subscription.acknowledgeIn(committed, a);
      await subscription.acknowledgeIn(aborted, b);
      await world.unload(topic);
      const [c] = await subscription.expectTexts('c');
      await subscription.expectQuiet();
      const other = await world.begin();
      await expectConflict(
        subscription.acknowledgeIn(other, a),
        'acknowledging a message with a pending acknowledgement',
      );
      await world.abort(other);
      await world.commit(committed);
      await world.abort(aborted);
      const [again] = await subscription.expectTexts('b');
      const last = await world.begin();
      await subscription.acknowledgeIn(last, again, c);
      await expectConflict(
        subscription.acknowledgeIn(last, a),
        'acknowledging a message with a committed acknowledgement',
      );
      await world.abort(last);
    }),
  },
  {
    description: 'a chunked message is acknowledged whole in a transaction, and redelivered whole after an abort',
    releasedTitle: 'a message in chunks is acknowledged in a transaction as one, and comes again whole after an abort',
    rules: [
      "T-16: a commit applies all of the transaction's acknowledgements",
      "T-17: an abort releases all of the transaction's acknowledgements",
    ],
    needs: [...REQUIRED_FEATURES, 'producer-chunks', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const text = 'x'.repeat(4_000);
      await world.publishChunked(topic, text, 1_024);
      const subscription = await world.subscribe(topic);
      const [message] = await subscription.take(1);
      const aborted = await world.begin();
      await subscription.acknowledgeIn(aborted, message);
      await world.abort(aborted);
      const [again] = await subscription.expectTexts(text);
      const committed = await world.begin();
      await subscription.acknowledgeIn(committed, again);
      await world.commit(committed);
      await world.backlogIs(topic, 0);
    }),
  },
];

export const transactionalAckCases: readonly TransportCase[] = [
  ...perSubscriptionTypeCases,
  ...sharedSubscriptionCases,
  ...singleActiveConsumerCases,
  ...atomicityCases,
  ...conflictCases,
  ...rejectionCases,
  ...unloadAndChunkCases,
];
