// Delayed delivery by the broker.
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { redeliveryCounts, expectEqual, payloadText } from '../expectations.js';

const DELIVERY_DELAY_MS = 1_500;
/** Outlasts the case, so that the order of arrival does not depend on the speed of the machine. */
const NEVER_DUE_DELAY_MS = 600_000;

const sharedSubscriptionCases: readonly TransportCase[] = forSubscriptionTypes(
  ['shared', 'key-shared'],
  (type) => ({
    description: `${type}: a delayed message is not delivered early, and its redelivery count stays 0`,
    releasedTitle: `${type}: a delayed message is not delivered before its time, and its count stays 0`,
    rules: ['Y-01: the delivery time is absolute', 'A-18: delayed delivery does not count as a redelivery'],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      const deliverAtMs = world.heldFor(DELIVERY_DELAY_MS);
      await world.publish(topic, { payload: new TextEncoder().encode('late'), deliverAtMs });
      const [message] = await subscription.expectTexts('late');
      world.expectDue(deliverAtMs);
      expectEqual([message?.redeliveryCount, message?.deliverAtMs], [0, deliverAtMs], 'count and delivery time');
    }),
  }),
  (type) => ({
    description: `${type}: other messages overtake a delayed message, which uses no permit`,
    releasedTitle: `${type}: other messages pass a delayed one, which uses no permit`,
    rules: ['Y-05: a delayed message uses no permit'],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type, prefetch: 1 });
      await world.publish(topic, { key: 'k', deliverAtMs: world.heldFor(NEVER_DUE_DELAY_MS) }, 'a', 'b', 'c');
      await subscription.expectTexts('a', 'b', 'c');
      await world.publish(topic, {
        key: 'k',
        payload: new TextEncoder().encode('late'),
        deliverAtMs: world.heldFor(500),
      });
      await subscription.expectTexts('late');
    }),
  }),
  (type) => ({
    description: `${type}: delayed messages published out of due order all arrive, and none early`,
    releasedTitle: `${type}: delayed messages come by their times, not by their places`,
    rules: ['Y-01: the delivery time is absolute'],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      const at = (text: string, ms: number) => ({
        payload: new TextEncoder().encode(text),
        deliverAtMs: world.heldFor(ms),
      });
      await world.publisher(topic);
      const due = [at('third', 2_500), at('first', 500), at('second', 1_500)];
      await world.publish(topic, at('never', NEVER_DUE_DELAY_MS), ...due);
      // A busy broker releases overdue messages together, in publish order. So each one is checked against its own time.
      const texts: string[] = [];
      while (texts.length < due.length) {
        const message = await subscription.takeOne();
        world.expectDue(message.deliverAtMs ?? Infinity);
        texts.push(payloadText(message));
      }
      expectEqual(texts.toSorted(), ['first', 'second', 'third'], 'the messages that arrived');
    }),
  }),
  (type) => ({
    description: `${type}: a message with a past delivery time is delivered immediately`,
    releasedTitle: `${type}: a delivery time in the past means at once`,
    rules: ['Y-06: a delivery time in the past means immediate delivery'],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      const begunMs = world.clock.now();
      await world.publish(topic, { deliverAtMs: begunMs - 60_000 });
      await subscription.takeOne();
    }),
  }),
  (type) => ({
    description: `${type}: a delayed message is not delayed again when it is redelivered`,
    releasedTitle: `${type}: a message that was due once is not delayed again`,
    rules: ['Y-06: a redelivered entry is not delayed again'],
    needs: ['delayed-delivery', 'redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type });
      await world.publish(topic, { deliverAtMs: world.heldFor(DELIVERY_DELAY_MS) });
      await subscription.redeliver(await subscription.takeOne());
      // A second delay would let this message overtake the redelivery.
      await world.publish(topic, { deliverAtMs: world.heldFor(DELIVERY_DELAY_MS - 100) });
      expectEqual(redeliveryCounts(await subscription.take(2)), [1, 0], 'the redelivery counts');
    }),
  }),
  (type) => ({
    description: `${type}: a delay still applies after the subscription is reopened`,
    releasedTitle: `${type}: the delay holds when the subscription is opened again`,
    rules: ['Y-08: each subscription tracks its own delays in memory'],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const first = await world.subscribe(topic, { type });
      const deliverAtMs = world.heldFor(DELIVERY_DELAY_MS);
      await world.publish(topic, { deliverAtMs });
      await world.elapse(200);
      await first.close();
      const second = await world.subscribe(topic, { type });
      await second.takeOne();
      world.expectDue(deliverAtMs);
      await second.expectQuiet();
    }),
  }),
);

const singleActiveConsumerCases: readonly TransportCase[] = forSubscriptionTypes(['exclusive', 'failover'], (type) => ({
  description: `${type}: the broker ignores a delivery time`,
  releasedTitle: `${type}: a delivery time is not honoured`,
  rules: ['Y-02: only Shared and Key_Shared honour a delivery time'],
  needs: ['delayed-delivery'],
  run: withNewTopic(async (world, topic) => {
    const subscription = await world.subscribe(topic, { type });
    const deliverAtMs = world.clock.now() + 60_000;
    await world.publish(topic, { payload: new TextEncoder().encode('a'), deliverAtMs }, 'b');
    const [message] = await subscription.expectTexts('a', 'b');
    expectEqual(message?.deliverAtMs, deliverAtMs, 'the delivery time of the received message');
  }),
}));

const orderAndBacklogCases: readonly TransportCase[] = [
  ...forSubscriptionTypes(['shared', 'key-shared'], (type) => ({
    description: `${type}: messages that are due at the same time arrive in publish order`,
    releasedTitle: `${type}: messages that are due at the same time come in the order in which they were published`,
    rules: [
      'Y-05: due messages are dispatched in topic order',
      'G-08: an earlier deadline does not wait for a later one',
    ],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const publisher = await world.publisher(topic);
      const dueMs = world.heldFor(DELIVERY_DELAY_MS);
      const publish = (text: string, deliverAtMs: number) =>
        publisher.publish(
          { payload: new TextEncoder().encode(text), properties: {}, deliverAtMs },
          publisher.nextSequenceId(),
        );
      const texts = Array.from({ length: 10 }, (_, i) => String(i));
      const publishing = [publish('never', dueMs + NEVER_DUE_DELAY_MS), ...texts.map((text) => publish(text, dueMs))];
      await world.until(Promise.all(publishing), 'the receipts');
      // One read serves the whole backlog. A later read could find its messages already due and send them first.
      const subscription = await world.subscribe(topic, { type });
      await subscription.expectTexts(...texts);
    }),
  })),
  {
    description: 'a delayed message counts in the backlog but not as unacknowledged',
    releasedTitle: 'a delayed message is in the backlog and unacknowledged for nobody',
    rules: ['Y-05: a delayed message uses no permit and does not count as unacknowledged'],
    needs: ['delayed-delivery', 'statistics', 'ack-receipts'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { prefetch: 10, consumerName: 'c' });
      await world.publish(topic, { deliverAtMs: world.clock.now() + 60_000 }, 'now');
      await subscription.acknowledge(await subscription.takeOne());
      const { backlog, unacknowledged } = await world.figures(topic);
      expectEqual([backlog, unacknowledged], [1, 0], 'backlog and unacknowledged');
    }),
  },
  {
    description: 'a delayed message waits on a Shared subscription but not on an Exclusive one',
    releasedTitle: 'a delay holds back a message on one subscription while another one has it',
    rules: ['Y-08: each subscription tracks its own delays', 'Y-02: only Shared and Key_Shared honour a delivery time'],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const exclusive = await world.subscribe(topic, { subscription: 'exclusive', type: 'exclusive' });
      const shared = await world.subscribe(topic, { subscription: 'shared' });
      const deliverAtMs = world.heldFor(DELIVERY_DELAY_MS);
      await world.publish(topic, { payload: new TextEncoder().encode('a'), deliverAtMs });
      await exclusive.expectTexts('a');
      expectEqual(payloadText(await shared.takeOne()), 'a', 'the message of the shared subscription');
      world.expectDue(deliverAtMs);
    }),
  },
];

export const delayedDeliveryCases: readonly TransportCase[] = [
  ...sharedSubscriptionCases,
  ...singleActiveConsumerCases,
  ...orderAndBacklogCases,
];
