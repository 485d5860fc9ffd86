// Cases for transactional publishes: atomic visibility, ordering, failures and timeouts.
import { SUBSCRIPTION_TYPES } from '../../../../core/message/subscription-spec.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { expectEqual, expectRejectedWithCode, expectTrue, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads } from '../subscription-expectations.js';

const REQUIRED_FEATURES = ['transactions'] as const;

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `${type}: messages published in a transaction are delivered only after the commit`,
    releasedTitle: `${type}: what is published in a transaction is shown once it is committed`,
    rules: ['T-07: consumers cannot read past the first message of an open transaction'],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      const transaction = await world.begin();
      await world.publishIn(transaction, topic, 'a', 'b');
      await subscription.expectQuiet();
      await world.commit(transaction);
      expectEqual(transaction.state, 'committed', 'the state of the transaction');
      await subscription.expectTexts('a', 'b');
    }),
  }),
  (type) => ({
    description: `${type}: messages published in an aborted transaction are never delivered`,
    releasedTitle: `${type}: what is published in a transaction that is aborted is never shown`,
    rules: ['T-07: aborted messages are never delivered and count as acknowledged'],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      const transaction = await world.begin();
      await world.publishIn(transaction, topic, 'a', 'b');
      await world.abort(transaction);
      await world.publish(topic, 'after');
      await subscription.expectTexts('after');
      await subscription.close();
      const later = await world.subscribe(topic, { type, subscription: 'later' });
      await later.expectTexts('after');
    }),
  }),
  (type) => ({
    description: `${type}: messages behind an open transaction wait until it ends, and keep their order`,
    releasedTitle: `${type}: what is published behind an open transaction waits for its end, and keeps its place`,
    rules: ['T-07: non-transactional messages also wait behind an open transaction'],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      const transaction = await world.begin();
      await world.publish(topic, 'before');
      await world.publishIn(transaction, topic, 'first');
      await world.publish(topic, 'between');
      await world.publishIn(transaction, topic, 'second');
      await world.publish(topic, 'behind');
      await expectOnlyPayloads(subscription, 'before');
      await world.commit(transaction);
      await subscription.expectTexts('first', 'between', 'second', 'behind');
    }),
  }),
);

const visibilityCases: readonly TransportCase[] = [
  {
    description: "a committed transaction's messages wait for an earlier open transaction on the topic",
    releasedTitle: 'a transaction that is committed is not shown before an earlier one on the topic has ended',
    rules: ['T-07: the oldest open transaction on a topic limits what consumers can read'],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type: 'exclusive' });
      const earlier = await world.begin();
      const later = await world.begin();
      await world.publishIn(earlier, topic, 'earlier');
      await world.publishIn(later, topic, 'later');
      await world.commit(later);
      await subscription.expectQuiet();
      await world.abort(earlier);
      await subscription.expectTexts('later');
    }),
  },
  {
    description: 'one transaction covers several topics and partitions',
    rules: ['T-07: an open transaction holds back each topic separately'],
    needs: REQUIRED_FEATURES,
    async run(world) {
      const partitioned = await world.newTopic(3);
      const single = await world.newTopic();
      const subscription = await world.subscribe([partitioned, single]);
      const keyed = ['0', '1', '2', '3', '4', '5'].map((key) => ({ key, payload: new TextEncoder().encode(key) }));
      const aborted = await world.begin();
      const committed = await world.begin();
      await world.publishIn(aborted, partitioned, ...keyed);
      await world.publishIn(aborted, single, 'no');
      await world.abort(aborted);
      await world.publishIn(committed, partitioned, ...keyed);
      await world.publishIn(committed, single, 'one');
      await subscription.expectQuiet();
      await world.commit(committed);
      expectEqual(
        payloadTexts(await subscription.take(7)).toSorted(),
        ['0', '1', '2', '3', '4', '5', 'one'],
        'the received messages',
      );
      await subscription.expectQuiet();
    },
  },
  {
    description: "a publisher's transactional and plain messages arrive in call order",
    releasedTitle: 'what one publisher publishes in a transaction and outside of it keeps the order of the calls',
    rules: ['T-07: committed messages are delivered in topic order'],
    needs: REQUIRED_FEATURES,
    realTime: {
      only: 'never',
      reason:
        'Pulsar 4.0.7 can store a non-transactional message ahead of earlier transactional ones from the same producer',
    },
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type: 'exclusive' });
      const publisher = await world.publisher(topic);
      const transaction = await world.begin();
      const texts = Array.from({ length: 12 }, (_, index) => String(index));
      const publishing = texts.map((text, index) => {
        const message = { payload: new TextEncoder().encode(text), properties: {} };
        return publisher.publish(message, publisher.nextSequenceId(), index % 3 === 1 ? { transaction } : undefined);
      });
      await world.until(Promise.all(publishing), 'twelve receipts');
      await world.commit(transaction);
      await subscription.expectTexts(...texts);
    }),
  },
  {
    description: 'a delayed message in a transaction is delivered once it is both committed and due',
    releasedTitle:
      'a message with a delivery time that is published in a transaction comes once it is committed and due',
    rules: ['T-07: committed messages are dispatched like any others'],
    needs: [...REQUIRED_FEATURES, 'delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      const transaction = await world.begin();
      const deliverAtMs = world.heldFor(2_000);
      await world.publishIn(transaction, topic, { deliverAtMs: world.heldFor(600_000) }, 'at once');
      await world.publishIn(transaction, topic, { payload: new TextEncoder().encode('late'), deliverAtMs });
      await world.commit(transaction);
      await subscription.expectTexts('at once', 'late');
      world.expectDue(deliverAtMs);
    }),
  },
  {
    description: "an open transaction's messages stay hidden across an unload",
    releasedTitle: 'an unload changes nothing about what an open transaction hides',
    rules: ['T-07: an open transaction still hides messages after its topic is reloaded'],
    needs: [...REQUIRED_FEATURES, 'unload'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type: 'exclusive' });
      const later = await world.subscribe(topic, { subscription: 'later' });
      await later.close();
      const committed = await world.begin();
      const aborted = await world.begin();
      await world.publishIn(committed, topic, 'a');
      await world.publishIn(aborted, topic, 'no');
      await world.publish(topic, 'behind');
      await world.unload(topic);
      await subscription.expectQuiet();
      await world.publishIn(committed, topic, 'b');
      await world.commit(committed);
      await expectOnlyPayloads(subscription, 'a');
      await world.abort(aborted);
      await subscription.expectTexts('behind', 'b');
      await world.unload(topic);
      const again = await world.subscribe(topic, { type: 'exclusive', subscription: 'later' });
      await again.expectTexts('a', 'behind', 'b');
    }),
  },
];

const completionCases: readonly TransportCase[] = [
  {
    description: 'a timed-out transaction is aborted, and the messages behind it are delivered',
    releasedTitle: 'a transaction whose time is over is aborted by itself, and what is behind it is shown',
    rules: [
      'T-02: a transaction times out in the client, and later operations fail',
      'T-07: later messages wait until the transaction ends',
    ],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      // The first transaction on a topic is slow, and the publish below has to be stored before the timeout.
      const first = await world.begin();
      await world.publishIn(first, topic, 'aborted');
      await world.abort(first);
      const timeoutMs = 5_000;
      const earliestAbortMs = world.clock.now() + timeoutMs;
      const transaction = await world.begin({ timeoutMs });
      await world.publishIn(transaction, topic, 'never');
      await world.publish(topic, 'behind');
      await subscription.expectTexts('behind');
      const earlyMs = earliestAbortMs - world.clock.now();
      expectTrue(earlyMs <= 0, `the transaction was aborted ${earlyMs} ms before its timeout`);
      // After a stall, the process can read the message before it runs the transaction's overdue timer.
      await world.eventually(() => transaction.state !== 'open', 'the transaction ends in the client');
      expectEqual(transaction.state, 'timed-out', 'the state of the transaction');
      await expectRejectedWithCode(
        transaction.commit(),
        'TRANSACTION_ENDED',
        'a commit after the transaction timed out',
      );
      await expectRejectedWithCode(
        world.publishIn(transaction, topic, 'x'),
        'TRANSACTION_ENDED',
        'a publish after the transaction timed out',
      );
    }),
  },
  {
    description: 'an ended transaction rejects publishes, acknowledgements and another commit',
    releasedTitle: 'in a transaction that has ended nothing can be done, and it cannot be ended again',
    rules: ['T-02: only an open transaction accepts operations', 'T-03: only an open transaction can be committed'],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      const committed = await world.begin();
      const aborted = await world.begin();
      await world.publishIn(committed, topic, 'a');
      await world.commit(committed);
      await world.abort(aborted);
      const [a] = await subscription.expectTexts('a');
      for (const transaction of [committed, aborted]) {
        const { state } = transaction;
        await expectRejectedWithCode(
          world.publishIn(transaction, topic, 'x'),
          'TRANSACTION_ENDED',
          `publishing, ${state}`,
        );
        await expectRejectedWithCode(
          subscription.acknowledgeIn(transaction, a),
          'TRANSACTION_ENDED',
          `acknowledging, ${state}`,
        );
        await expectRejectedWithCode(transaction.commit(), 'TRANSACTION_ENDED', `a commit, ${state}`);
      }
      await expectRejectedWithCode(committed.abort(), 'TRANSACTION_ENDED', 'an abort after the commit');
    }),
  },
  {
    description: 'a commit waits for pending publishes, and concurrent commit calls both succeed',
    releasedTitle: 'a commit waits for what is under way, and is one commit however often it is asked for meanwhile',
    rules: ["T-03: a commit waits for the transaction's pending publishes"],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type: 'exclusive' });
      const publisher = await world.publisher(topic);
      const transaction = await world.begin();
      const texts = ['a', 'b', 'c'];
      const publishing = texts.map((text) => {
        const message = { payload: new TextEncoder().encode(text), properties: {} };
        return publisher.publish(message, publisher.nextSequenceId(), { transaction });
      });
      const commits = Promise.all([transaction.commit(), transaction.commit()]);
      await world.until(commits, 'two commits');
      await world.until(Promise.all(publishing), 'three receipts');
      await expectOnlyPayloads(subscription, ...texts);
    }),
  },
  {
    description: 'closing the transport aborts its open transactions',
    rules: ['T-02: a transaction is aborted when its client is gone'],
    needs: REQUIRED_FEATURES,
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { transport: await world.newTransport() });
      const transaction = await world.begin();
      await world.publishIn(transaction, topic, 'never');
      await world.publish(topic, 'behind');
      await world.until((await world.transport()).close(), 'closing the transport');
      await expectOnlyPayloads(subscription, 'behind');
    }),
  },
];

export const transactionCases: readonly TransportCase[] = [
  ...perSubscriptionTypeCases,
  ...visibilityCases,
  ...completionCases,
];
