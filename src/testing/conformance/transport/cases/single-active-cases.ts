// Exclusive and Failover: redelivery is a rewind, nothing is counted, and on Failover others stand by.
import type { SubscriptionState } from '../../../../ports/transport.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import type { ConformanceWorld } from '../conformance-world.js';
import { redeliveryCounts, expectEqual, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads } from '../subscription-expectations.js';
import { receiveFromSubscriptions, type TestSubscription } from '../test-subscription.js';

const rewindCases: readonly TransportCase[] = forSubscriptionTypes(
  ['exclusive', 'failover'],
  (type) => ({
    description: `${type}: one nack redelivers all unacknowledged messages in order, with a redelivery count of 0`,
    releasedTitle: `${type}: asking for one message sends everything unacknowledged again, in order and uncounted`,
    rules: [
      'N-31: on Exclusive and Failover, a redelivery request resends all unacknowledged messages',
      'A-16: the redelivery count is always 0 on Exclusive and Failover',
    ],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic, { type });
      const [, , c] = await subscription.take(3);
      await subscription.redeliver(c);
      expectEqual(redeliveryCounts(await subscription.expectTexts('a', 'b', 'c')), [0, 0, 0], 'redelivery counts');
      await subscription.expectQuiet();
    }),
  }),
  (type) => ({
    description: `${type}: a rewind skips individually acknowledged messages`,
    releasedTitle: `${type}: a rewind passes over what was acknowledged one by one`,
    rules: [
      'S-23: on Exclusive and Failover, redelivery rewinds the cursor and skips individually acknowledged entries',
    ],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c', 'd');
      const subscription = await world.subscribe(topic, { type });
      const [a, b, c] = await subscription.take(4);
      await subscription.acknowledge(a, c);
      await subscription.redeliver(b);
      await expectOnlyPayloads(subscription, 'b', 'd');
    }),
  }),
  (type) => ({
    description: `${type}: a rewind starts after the last cumulative acknowledgement`,
    releasedTitle: `${type}: a rewind begins after what was acknowledged cumulatively`,
    rules: ['S-23: redelivery begins after the mark-delete position'],
    needs: ['cumulative-ack'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c', 'd');
      const subscription = await world.subscribe(topic, { type });
      const [, b, c] = await subscription.take(4);
      await subscription.acknowledgeCumulative(b);
      await subscription.redeliver(c);
      await expectOnlyPayloads(subscription, 'c', 'd');
    }),
  }),
  (type) => ({
    description: `${type}: a rewind delivers prefetched messages once and in order`,
    releasedTitle: `${type}: what lay in the client before a rewind comes once, in its place`,
    rules: [
      'N-33: the client drops prefetched copies before it requests redelivery',
      'G-12: the client grants a new permit for each message that it discards',
    ],
    run: withNewTopic(async (world, topic) => {
      // One read serves the whole backlog. Pulsar 4.0.7 can deliver twice if a rewind overlaps a read of new messages.
      await world.publish(topic, ...Array.from({ length: 10 }, (_, i) => String(i)));
      const subscription = await world.subscribe(topic, { type, prefetch: 10 });
      const taken = await subscription.take(4);
      await subscription.redeliver(taken[0]);
      await expectOnlyPayloads(subscription, '0', '1', '2', '3', '4', '5', '6', '7', '8', '9');
    }),
  }),
  (type) => ({
    description: `${type}: rewinds in quick succession keep order and lose nothing`,
    rules: ['S-23: the consumer epoch filters out messages sent before the rewind'],
    realTime: {
      only: 'never',
      reason: 'Pulsar 4.0.7 skips entries if a rewind happens during a read; the next rewind delivers them',
    },
    run: withNewTopic(async (world, topic) => {
      const texts = Array.from({ length: 30 }, (_, i) => String(i));
      await world.publish(topic, ...texts);
      const subscription = await world.subscribe(topic, { type, prefetch: 7 });
      const first = await subscription.takeOne();
      await Promise.all([1, 2, 3].map(() => subscription.redeliver(first)));
      await subscription.take(5);
      await subscription.redeliver(first);
      await expectOnlyPayloads(subscription, ...texts);
    }),
  }),
  (type) => ({
    description: `${type}: messages arrive in publish order`,
    releasedTitle: `${type}: messages come in the order in which they were published`,
    rules: [],
    run: withNewTopic(async (world, topic) => {
      const texts = Array.from({ length: 300 }, (_, i) => String(i));
      const subscription = await world.subscribe(topic, { type, prefetch: 16 });
      const publisher = await world.publisher(topic);
      const payloads = texts.map((text) => ({ payload: new TextEncoder().encode(text), properties: {} }));
      const receipts = payloads.map((message) => publisher.publish(message, publisher.nextSequenceId()));
      await world.until(Promise.all(receipts), 'the receipts');
      await subscription.expectTexts(...texts);
    }),
  }),
);

/** Publishes a message and returns the index of the consumer that receives it. */
async function findActiveConsumer(
  world: ConformanceWorld,
  topic: string,
  all: readonly TestSubscription[],
): Promise<number> {
  await world.publish(topic, 'the active consumer');
  const taken = await receiveFromSubscriptions(world, all, 1);
  const index = taken.findIndex((messages) => messages.length === 1);
  await all[index]?.acknowledge(taken[index]?.[0]);
  return index;
}

/** Opens two Failover consumers on separate clients and determines which is active. */
async function openFailoverPair(
  world: ConformanceWorld,
  topic: string,
): Promise<{ active: TestSubscription; standby: TestSubscription }> {
  const open = async (): Promise<TestSubscription> =>
    world.subscribe(topic, { type: 'failover', transport: await world.newTransport() });
  const one = await open();
  const two = await open();
  // The second consumer may become active, which takes one second.
  await world.elapse(1_500);
  return (await findActiveConsumer(world, topic, [one, two])) === 0
    ? { active: one, standby: two }
    : { active: two, standby: one };
}

const failoverCases: readonly TransportCase[] = [
  {
    description: 'failover: only the active consumer gets messages',
    rules: ['S-02: Failover chooses the active consumer, others stand by'],
    run: withNewTopic(async (world, topic) => {
      const { active, standby } = await openFailoverPair(world, topic);
      await world.publish(topic, 'a', 'b', 'c');
      await active.expectTexts('a', 'b', 'c');
      await standby.expectQuiet();
    }),
  },
  {
    description:
      'failover: when the active consumer leaves, the standby gets its unacknowledged messages with a redelivery count of 0',
    releasedTitle: 'failover: when the active consumer leaves, the next one gets what was not acknowledged, uncounted',
    rules: ['S-03: a newly active consumer starts at the first unacknowledged message'],
    run: withNewTopic(async (world, topic) => {
      const { active, standby } = await openFailoverPair(world, topic);
      await world.publish(topic, 'a', 'b', 'c');
      const [a] = await active.take(3);
      await active.acknowledge(a);
      await active.close();
      expectEqual(redeliveryCounts(await standby.expectTexts('b', 'c')), [0, 0], 'redelivery counts');
      await world.publish(topic, 'd');
      await standby.expectTexts('d');
    }),
  },
  {
    description: 'failover: a redelivery request from a standby consumer is ignored',
    releasedTitle: 'failover: a request of a consumer that stands by changes nothing',
    rules: ['S-23: only the active consumer can request redelivery'],
    run: withNewTopic(async (world, topic) => {
      const { active, standby } = await openFailoverPair(world, topic);
      await world.publish(topic, 'a', 'b');
      const [a] = await active.take(2);
      await standby.redeliver(a);
      await active.expectQuiet();
      await standby.expectQuiet();
    }),
  },
  {
    description: 'failover: the subscription state shows which consumer is active',
    releasedTitle: 'failover: the reported state says who is active',
    rules: ['S-02: Failover chooses the active consumer, others stand by'],
    run: withNewTopic(async (world, topic) => {
      const { active, standby } = await openFailoverPair(world, topic);
      const states: SubscriptionState['state'][] = [];
      active.port.onState(({ state }) => states.splice(0, 1, state));
      standby.port.onState(({ state }) => states.splice(1, 1, state));
      await world.eventually(() => states[0] === 'active' && states[1] === 'standby', 'states active and standby');
      await active.close();
      await world.eventually(() => states[1] === 'active', 'the standby consumer becomes active');
    }),
  },
  {
    description: 'failover: partitions are assigned to consumers by name and partition index',
    releasedTitle: 'failover: partitions are spread over the consumers by name and number',
    rules: ["S-02: Failover chooses the active consumer by the partition's number"],
    async run(world) {
      const topic = await world.newTopic(4);
      const open = async (consumerName: string): Promise<TestSubscription> =>
        world.subscribe(topic, { type: 'failover', consumerName, transport: await world.newTransport() });
      const b = await open('b');
      const a = await open('a');
      await world.elapse(1_500);
      // Java's hash of a one-letter key is its code: `d` goes to partition 0, `a` to 1, `b` to 2, `c` to 3.
      await world.publish(topic, ...['d', 'a', 'b', 'c'].map((key) => ({ key })));
      const [ofA = [], ofB = []] = await receiveFromSubscriptions(world, [a, b], 4);
      const partitions = [ofA, ofB].map((messages) => messages.map(({ id }) => id.partition).sort());
      expectEqual(
        partitions,
        [
          [0, 2],
          [1, 3],
        ],
        'partitions of consumer a and of consumer b',
      );
    },
  },
  {
    description: 'failover: a joining consumer that takes over gets each unacknowledged message once',
    releasedTitle: 'failover: a consumer that joins and takes over gets everything unacknowledged once',
    rules: ['S-03: a newly active consumer starts at the first unacknowledged message'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const first = await world.subscribe(topic, { type: 'failover', consumerName: 'z' });
      const [a] = await first.take(3);
      await first.acknowledge(a);
      const second = await world.subscribe(topic, {
        type: 'failover',
        consumerName: 'a',
        transport: await world.newTransport(),
      });
      await world.elapse(1_500);
      await world.publish(topic, 'd');
      const [ofFirst = [], begun = []] = await receiveFromSubscriptions(world, [first, second], 1);
      const ofSecond = begun.length === 0 ? [] : [...begun, ...(await second.take(2))];
      await first.expectQuiet();
      await second.expectQuiet();
      // The topic name determines which consumer is active, so both outcomes are valid.
      const [toFirst, toSecond] = ofSecond.length === 0 ? [['d'], []] : [[], ['b', 'c', 'd']];
      expectEqual(
        [payloadTexts(ofFirst), payloadTexts(ofSecond)],
        [toFirst, toSecond],
        'messages of the first and second consumers',
      );
    }),
  },
];

export const singleActiveConsumerCases: readonly TransportCase[] = [...rewindCases, ...failoverCases];
