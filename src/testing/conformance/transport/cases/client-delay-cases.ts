// Cases for client-side delays: delivery is never early, does not count as an attempt and survives a worker exit.
import { retry, success } from '../../../../core/outcome/outcome.js';
import { SUBSCRIPTION_TYPES, type SubscriptionType } from '../../../../core/message/subscription-spec.js';
import type { EncodedMessage } from '../../../../core/message/message.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { expectEqual, expectTrue } from '../expectations.js';
import { expectNewConsumerReceives } from '../subscription-expectations.js';
import { TEST_SUBSCRIPTION_NAME, HandlerSpy, expectNoUnackedMessages, jsonMessage } from '../handler-spy.js';

const DELIVERY_DELAY_MS = 1_500;
/** Outlasts the case, so that the order of the runs does not depend on the speed of the machine. */
const NEVER_DUE_DELAY_MS = 600_000;

/** Creates a message with its due time in a property, so that the client delays it instead of the broker. */
function delayedMessage(text: string, deliverAtMs: number, key = text): Partial<EncodedMessage> {
  return jsonMessage(text, { key, properties: { 'pulsework-deliver-at': String(deliverAtMs) } });
}

function expectNotEarly(ranAtMs: number, deliverAtMs: number): void {
  expectTrue(ranAtMs >= deliverAtMs, `the handler ran ${deliverAtMs - ranAtMs} ms early`);
}

const clientDelayOptions = (type: SubscriptionType) => ({ type, delayedDelivery: 'client', concurrency: 4 }) as const;

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `runtime, ${type}: a client-side delay holds a message until it is due and does not count as an attempt`,
    releasedTitle: `runtime, ${type}: the client keeps a message until its time, which spends no attempt`,
    rules: [
      'Y-20: a delayed message does not reach the handler before it is due',
      'Y-22: waiting for a delivery time does not count as an attempt, even with maxDeliveries: 1',
    ],
    run: withNewTopic(async (world, topic) => {
      const limited = { ...clientDelayOptions(type), redelivery: { maxDeliveries: 1 } };
      const handler = await HandlerSpy.start(world, topic, limited);
      const deliverAtMs = world.clock.now() + DELIVERY_DELAY_MS;
      await world.publish(topic, delayedMessage('late', deliverAtMs));
      await handler.drainAfterRuns('late1');
      handler.expectRuns('late1');
      expectNotEarly(handler.runStartMsOf('late1'), deliverAtMs);
      expectEqual(await world.readDeadLetters(topic, 'billing'), [], 'the dead letters');
      await expectNoUnackedMessages(world, topic, { type });
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: the first failure after a client-side delay counts as attempt 1`,
    releasedTitle: `runtime, ${type}: a failure after a delay by the client is the first one`,
    rules: ['Y-22: redelivery requests for a delay do not count as attempts'],
    run: withNewTopic(async (world, topic) => {
      const handler = await HandlerSpy.start(world, topic, clientDelayOptions(type), ({ attempt }) =>
        attempt === 1 ? retry() : success(),
      );
      await world.publish(topic, delayedMessage('late', world.clock.now() + 500));
      await handler.drainAfterRuns('late2');
      handler.expectRuns('late1', 'late2');
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: messages with a shorter client-side delay, or none, overtake a delayed message`,
    releasedTitle: `runtime, ${type}: messages with smaller delays by the client, or none, pass`,
    rules: [
      'Y-26: a message delayed by the client frees its permit, so later messages keep arriving',
      'Y-23: without ordering, later messages overtake a delayed one, even with the same key',
    ],
    run: withNewTopic(async (world, topic) => {
      const handler = await HandlerSpy.start(world, topic, { ...clientDelayOptions(type), prefetch: 1 });
      const now = world.clock.now();
      await world.publish(
        topic,
        delayedMessage('never', now + NEVER_DUE_DELAY_MS, 'same'),
        jsonMessage('now', { key: 'same' }),
        delayedMessage('soon', now + DELIVERY_DELAY_MS, 'same'),
      );
      await handler.drainAfterRuns('now1', 'soon1');
      expectEqual(handler.runLabels, ['now1', 'soon1'], 'the order of the runs');
      await expectNewConsumerReceives(world, topic, ['"never"'], { type, subscription: TEST_SUBSCRIPTION_NAME });
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: a message with a client-side delay moves to the next consumer on shutdown and does not run early`,
    releasedTitle: `runtime, ${type}: a message that the client keeps goes to the next consumer at once, and waits there`,
    rules: ['Y-24: after a disconnect, the next worker waits until the same delivery time'],
    run: withNewTopic(async (world, topic) => {
      const first = await HandlerSpy.start(world, topic, clientDelayOptions(type));
      await world.publish(topic, jsonMessage('ready'));
      await first.waitForRuns('ready1');
      const deliverAtMs = world.clock.now() + 15_000;
      await world.publish(topic, delayedMessage('late', deliverAtMs));
      await world.eventually(() => first.delayedMessageCount === 1, 'the message is waiting for its delay');
      await first.drain();
      const second = await HandlerSpy.start(world, topic, clientDelayOptions(type));
      await second.drainAfterRuns('late1');
      first.expectRuns('ready1');
      second.expectRuns('late1');
      expectNotEarly(second.runStartMsOf('late1'), deliverAtMs);
      await expectNoUnackedMessages(world, topic, { type });
    }),
  }),
);

const singleActiveConsumerCases: readonly TransportCase[] = forSubscriptionTypes(['exclusive', 'failover'], (type) => ({
  description: `runtime, ${type}: the client enforces a delivery time that the broker ignores`,
  releasedTitle: `runtime, ${type}: a delivery time that the broker does not honour is kept by the client without being asked`,
  rules: [
    'Y-02: only Shared and Key_Shared honour a delivery time',
    'Y-23: on Exclusive and Failover, the worker keeps a delayed message in memory',
  ],
  needs: ['delayed-delivery'],
  run: withNewTopic(async (world, topic) => {
    const handler = await HandlerSpy.start(world, topic, { type });
    const deliverAtMs = world.clock.now() + DELIVERY_DELAY_MS;
    await world.publish(
      topic,
      jsonMessage('never', { deliverAtMs: deliverAtMs + NEVER_DUE_DELAY_MS }),
      jsonMessage('now'),
      jsonMessage('late', { deliverAtMs }),
    );
    await handler.drainAfterRuns('now1', 'late1');
    expectEqual(handler.runLabels, ['now1', 'late1'], 'the order of the runs');
    expectNotEarly(handler.runStartMsOf('late1'), deliverAtMs);
    expectEqual(handler.runs[1]?.delivery.redeliveryCount, 0, "the broker's redelivery count");
    await expectNewConsumerReceives(world, topic, ['"never"'], { type, subscription: TEST_SUBSCRIPTION_NAME });
  }),
}));

const sharedSubscriptionCases: readonly TransportCase[] = forSubscriptionTypes(['shared', 'key-shared'], (type) => ({
  description: `runtime, ${type}: a message that the broker releases early does not run before its delivery time`,
  rules: ['Y-20: a delayed message does not reach the handler before it is due'],
  needs: ['delayed-delivery'],
  run: withNewTopic(async (world, topic) => {
    const handler = await HandlerSpy.start(world, topic, { type, redelivery: { maxDeliveries: 1 } });
    await world.publisher(topic);
    const times = [900, 1_900].map((ms) => world.clock.now() + ms);
    await world.publish(topic, ...times.map((deliverAtMs) => jsonMessage(deliverAtMs, { deliverAtMs })));
    await handler.drainAfterRuns(...times.map((ms) => `${ms}1`));
    for (const { startedAtMs, delivery } of handler.runs) {
      expectNotEarly(startedAtMs, Number(delivery.payload));
      expectEqual(delivery.redeliveryCount, 0, 'the redelivery count');
    }
    await expectNoUnackedMessages(world, topic, { type });
  }),
}));

export const clientDelayCases: readonly TransportCase[] = [
  ...perSubscriptionTypeCases,
  ...singleActiveConsumerCases,
  ...sharedSubscriptionCases,
];
