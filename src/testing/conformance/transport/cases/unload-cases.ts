// Cases for topic unloads: the effect on subscriptions, and which messages the runtime handles again.
import { fixedBackoff } from '../../../../core/outcome/backoff.js';
import type { HandlerOptions } from '../../../../core/handler/handler-definition.js';
import { retry, success } from '../../../../core/outcome/outcome.js';
import { SUBSCRIPTION_TYPES, type SubscriptionType } from '../../../../core/message/subscription-spec.js';
import type { SubscriptionState } from '../../../../ports/transport.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import type { ConformanceWorld } from '../conformance-world.js';
import { redeliveryCounts, expectEqual, expectTrue, payloadTexts } from '../expectations.js';
import { TransportSpy } from '../transport-spy.js';
import { TEST_SUBSCRIPTION_NAME, HandlerSpy, expectNoUnackedMessages, jsonMessage } from '../handler-spy.js';

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(SUBSCRIPTION_TYPES, (type) => ({
  description: `${type}: an unload redelivers only unacknowledged messages, with a redelivery count of 0`,
  releasedTitle: `${type}: after an unload what is unacknowledged comes again, uncounted, and what is acknowledged does not`,
  rules: ['A-18: a lost connection does not count as a redelivery', 'S-24: closing a consumer acknowledges nothing'],
  needs: ['unload', 'ack-receipts'],
  run: withNewTopic(async (world, topic) => {
    const subscription = await world.subscribe(topic, { type });
    const states: SubscriptionState[] = [];
    subscription.port.onState((state) => void states.push(state));
    await world.publish(topic, 'a', 'b', 'c');
    const [, b] = await subscription.take(3);
    await subscription.acknowledge(b);
    await world.unload(topic);
    const again = await subscription.expectTexts('a', 'c');
    expectEqual(redeliveryCounts(again), [0, 0], 'redelivery counts');
    await subscription.expectQuiet();
    const lost = states.findIndex(({ state }) => state === 'lost');
    const before = states[lost - 1]?.connection ?? Infinity;
    expectTrue(lost > 0, 'the subscription did not report that it lost its connection');
    for (const { connection } of again) {
      expectTrue(connection > before, 'a redelivered message has the old connection number');
    }
    await world.publish(topic, 'd');
    await subscription.expectTexts('d');
  }),
}));

const stateAfterUnloadCases: readonly TransportCase[] = [
  ...forSubscriptionTypes(['shared', 'key-shared'], (type) => ({
    description: `${type}: an unload resets redelivery counts`,
    releasedTitle: `${type}: an unload resets the counts`,
    rules: ['A-19: an unload resets all redelivery counts'],
    needs: ['unload', 'redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const subscription = await world.subscribe(topic, { type });
      await subscription.redeliver(await subscription.takeOne());
      expectEqual(
        redeliveryCounts(await subscription.expectTexts('a')),
        [1],
        'the redelivery count before reconnecting',
      );
      await world.unload(topic);
      const [a] = await subscription.expectTexts('a');
      expectEqual(a?.redeliveryCount, 0, 'the redelivery count after reconnecting');
      await subscription.redeliver(a);
      expectEqual(redeliveryCounts(await subscription.expectTexts('a')), [1], 'the count of the next request');
    }),
  })),
  {
    description: 'a publisher continues in a new ledger after an unload',
    releasedTitle: 'a publisher goes on over an unload, in a new ledger',
    rules: [],
    needs: ['unload'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      const [before] = await world.publish(topic, 'a');
      await world.unload(topic);
      const [after] = await world.publish(topic, 'b');
      expectTrue((after?.ledgerId ?? 0) > (before?.ledgerId ?? Infinity), 'the broker did not start a new ledger');
      const came = [...(await subscription.takeThrough('b')), ...(await subscription.takeUntilQuiet())];
      expectEqual([...new Set(payloadTexts(came))].sort(), ['a', 'b'], 'the received messages');
    }),
  },
  {
    description: 'an unload of a partitioned topic redelivers the messages of every partition',
    releasedTitle: 'an unload of a partitioned topic reaches each partition',
    rules: ['S-42: a multi-topic subscription receives from all its topics'],
    needs: ['unload'],
    async run(world) {
      const topic = await world.newTopic(3);
      const subscription = await world.subscribe(topic);
      const sent = Array.from({ length: 12 }, (_, i) => ({ key: `k${i}` }));
      await world.publish(topic, ...sent);
      await subscription.take(12);
      await world.unload(topic);
      const again = await subscription.take(12);
      expectEqual(redeliveryCounts(again), new Array<number>(12).fill(0), 'redelivery counts');
      await subscription.acknowledge(...again);
      await subscription.expectQuiet();
    },
  },
  {
    description: 'a delayed message is not delivered early after an unload',
    releasedTitle: 'a delayed message is not early after an unload',
    rules: ['Y-08: delays are tracked in memory', 'Y-01: the delivery time is absolute'],
    needs: ['unload', 'delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      const deliverAtMs = world.heldFor(2_000);
      await world.publish(topic, { deliverAtMs });
      await world.elapse(100);
      await world.unload(topic);
      await subscription.takeOne();
      world.expectDue(deliverAtMs);
      await subscription.expectQuiet();
    }),
  },
  {
    description:
      'a partly acknowledged batch is redelivered after an unload, and leaves the backlog once fully acknowledged',
    releasedTitle:
      'after an unload a batch that was acknowledged in part comes again, and goes when it is acknowledged whole',
    rules: [
      'A-11: an entry is removed once all its messages are acknowledged; an unload may forget partial acknowledgements',
    ],
    needs: ['unload', 'producer-batches', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      await world.publishBatch(topic, 'a', 'b', 'c');
      const [a, , c] = await subscription.take(3);
      await subscription.acknowledge(a, c);
      await world.unload(topic);
      const again = [...(await subscription.takeThrough('b')), ...(await subscription.takeUntilQuiet())];
      await subscription.acknowledge(...again);
      await world.eventually(async () => (await world.figures(topic)).backlog === 0, 'the backlog is 0');
      await subscription.expectQuiet();
    }),
  },
  {
    description: 'runtime: a failed message of a batch keeps its attempt count after an unload',
    rules: ['A-11: an unload may forget the partial acknowledgements of a batch'],
    needs: ['unload', 'producer-batches', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const options = { concurrency: 4, redelivery: { maxDeliveries: 5, backoff: fixedBackoff(2_000) } };
      const { promise: opened, resolve: open } = Promise.withResolvers<void>();
      const handler = await HandlerSpy.start(world, topic, options, async ({ payload, attempt }) => {
        if (payload === 'b' && attempt === 1) return retry();
        // A slow unload could lose an earlier acknowledgement.
        if (payload === 'b') await opened;
        return success();
      });
      await world.publishBatch(topic, jsonMessage('a'), jsonMessage('b'), jsonMessage('c'));
      await handler.waitForRuns('a1', 'b1', 'c1');
      await world.eventually(() => handler.delayedMessageCount === 1, 'one message is waiting for its retry');
      await unloadAndAwaitRecovery(world, topic, handler);
      open();
      await handler.waitForRuns('b2');
      await expectEmptyBacklog(world, topic, handler, 'shared');
      expectRunsAllowingDuplicates(handler, ['b1', 'after1', 'b2'], ['a1', 'c1']);
    }),
  },
];

/** Asserts that all messages were handled and acknowledged at the broker. */
async function expectEmptyBacklog(world: ConformanceWorld, topic: string, handler: HandlerSpy, type: SubscriptionType) {
  const isEmpty = async (): Promise<boolean> => (await world.figures(topic, TEST_SUBSCRIPTION_NAME)).backlog === 0;
  await world.eventually(isEmpty, 'the backlog is 0');
  await handler.drain();
  await expectNoUnackedMessages(world, topic, { type });
}

/** The broker may lose acknowledgements in an unload, which the runtime cannot tell from a cursor reset. */
function expectRunsAllowingDuplicates(
  handler: HandlerSpy,
  once: readonly string[],
  onceOrTwice: readonly string[],
): void {
  const repeated = onceOrTwice.filter(
    (name) => handler.runLabels.indexOf(name) !== handler.runLabels.lastIndexOf(name),
  );
  handler.expectRuns(...once, ...onceOrTwice, ...repeated);
}

/** Unloads the topic, publishes a message and waits until it is handled. */
async function unloadAndAwaitRecovery(world: ConformanceWorld, topic: string, handler: HandlerSpy): Promise<void> {
  await world.unload(topic);
  await world.publish(topic, jsonMessage('after', { key: 'other' }));
  await handler.waitForRuns('after1');
}

/** Enables key ordering where the subscription type allows it, so that cases can observe the per-key queues. */
const orderingOptionFor = (type: SubscriptionType): Pick<HandlerOptions, 'ordering'> =>
  type === 'shared' ? {} : { ordering: 'key' };

const runtimeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `runtime, ${type}: a message that is being handled during an unload runs once`,
    releasedTitle: `runtime, ${type}: a delivery that runs while its topic is unloaded is handled once`,
    rules: ['N-29: after a disconnect, the broker redelivers all unacknowledged messages'],
    needs: ['unload', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const { promise: opened, resolve: open } = Promise.withResolvers<void>();
      const handler = await HandlerSpy.start(world, topic, { type, concurrency: 4 }, async ({ payload }) => {
        if (payload === 'a') await opened;
        return success();
      });
      await world.publish(topic, jsonMessage('a', { key: 'a' }));
      await handler.waitForRuns('a1');
      await unloadAndAwaitRecovery(world, topic, handler);
      open();
      await expectEmptyBacklog(world, topic, handler, type);
      handler.expectRuns('a1', 'after1');
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: a message that fails after an unload is retried once`,
    releasedTitle: `runtime, ${type}: a delivery that fails after its topic was unloaded waits and runs again once`,
    rules: ['N-32: a nack while disconnected sends nothing and loses nothing'],
    needs: ['unload', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const { promise: opened, resolve: open } = Promise.withResolvers<void>();
      const redelivery = { maxDeliveries: 5, backoff: fixedBackoff(400) };
      const options = { type, concurrency: 4, redelivery };
      const handler = await HandlerSpy.start(world, topic, options, async ({ payload, attempt }) => {
        if (payload !== 'a' || attempt > 1) return success();
        await opened;
        return retry();
      });
      await world.publish(topic, jsonMessage('a', { key: 'a' }));
      await handler.waitForRuns('a1');
      await unloadAndAwaitRecovery(world, topic, handler);
      open();
      await handler.waitForRuns('a2');
      await expectEmptyBacklog(world, topic, handler, type);
      handler.expectRuns('a1', 'after1', 'a2');
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: a message waiting for a retry keeps its due time and attempt number across an unload`,
    releasedTitle: `runtime, ${type}: a delivery that is held while its topic is unloaded keeps due time and attempt`,
    rules: ['N-29: after a disconnect, no redelivery is requested before the message has arrived again'],
    needs: ['unload', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const redelivery = { maxDeliveries: 5, backoff: fixedBackoff(2_000) };
      const options = { type, concurrency: 4, redelivery };
      const { promise: opened, resolve: open } = Promise.withResolvers<void>();
      const handler = await HandlerSpy.start(world, topic, options, async ({ payload, attempt }) => {
        if (payload === 'a' && attempt < 3) return retry();
        // A slow unload could lose an earlier acknowledgement.
        if (payload === 'a') await opened;
        return success();
      });
      await world.publish(topic, jsonMessage('a', { key: 'a' }));
      await handler.waitForRuns('a1');
      await world.eventually(() => handler.delayedMessageCount === 1, 'the message is waiting for its delay');
      await unloadAndAwaitRecovery(world, topic, handler);
      open();
      await handler.waitForRuns('a3');
      await expectEmptyBacklog(world, topic, handler, type);
      handler.expectRuns('a1', 'after1', 'a2', 'a3');
      handler.expectMinDelayBetweenRuns('a1', 'a2', 2_000);
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: messages queued behind a running handler during an unload run once`,
    releasedTitle: `runtime, ${type}: deliveries that wait behind another one while their topic is unloaded are handled once`,
    rules: ['S-20: redeliveries are dispatched in topic order'],
    needs: ['unload', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const { promise: opened, resolve: open } = Promise.withResolvers<void>();
      const options = { type, concurrency: type === 'shared' ? 2 : 4, prefetch: 10, ...orderingOptionFor(type) };
      const handler = await HandlerSpy.start(world, topic, options, async ({ payload }) => {
        if (payload === 'a') await opened;
        return success();
      });
      await world.publish(topic, ...['a', 'b', 'c'].map((text) => jsonMessage(text, { key: 'same' })));
      await handler.waitForRuns('a1');
      // Without ordering, b and c finish first. They would repeat if the unload lost their acknowledgements.
      if (type === 'shared') {
        await world.eventually(
          async () => (await world.figures(topic, TEST_SUBSCRIPTION_NAME)).backlog === 1,
          'the backlog is 1',
        );
      }
      await unloadAndAwaitRecovery(world, topic, handler);
      open();
      await handler.waitForRuns('b1', 'c1');
      await expectEmptyBacklog(world, topic, handler, type);
      handler.expectRuns('a1', 'b1', 'c1', 'after1');
      const ofKey = handler.runLabels.filter((name) => name !== 'after1');
      if (type !== 'shared') expectEqual(ofKey, ['a1', 'b1', 'c1'], 'the order of the key');
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: an acknowledged message that returns after a disconnect runs again, as after a cursor reset`,
    rules: ['A-15: acknowledging twice is not an error', 'A-18: a lost connection does not count as a redelivery'],
    needs: ['unload', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const watched = new TransportSpy(await world.newTransport(), topic);
      watched.shouldDropAcks = true;
      const options = { type, concurrency: 4, transport: watched.transport };
      const handler = await HandlerSpy.start(world, topic, options);
      await world.publish(topic, jsonMessage('a', { key: 'a' }));
      await world.eventually(
        () => watched.recordedCalls.includes('acknowledged'),
        'the acknowledgement that gets lost',
      );
      watched.shouldDropAcks = false;
      await unloadAndAwaitRecovery(world, topic, handler);
      await expectEmptyBacklog(world, topic, handler, type);
      handler.expectRuns('a1', 'a1', 'after1');
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: a message that is acknowledged during an unload repeats at most once`,
    rules: ['A-15: acknowledging twice is not an error', 'A-18: a lost connection does not count as a redelivery'],
    needs: ['unload', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      let unloading: Promise<void> | undefined;
      // A message published during an unload may be stored twice, which this case does not test.
      const { promise: stored, resolve: allStored } = Promise.withResolvers<void>();
      const handler = await HandlerSpy.start(world, topic, { type, concurrency: 4 }, ({ payload }) => {
        // A repeat of this message must not start another unload.
        if (payload === 5) unloading ??= stored.then(() => world.unload(topic));
        return success();
      });
      const sent = Array.from({ length: 10 }, (_, i) => jsonMessage(i, { key: `k${i}` }));
      await world.publish(topic, ...sent);
      allStored();
      await handler.waitForRuns('51');
      await unloading;
      await world.publish(topic, jsonMessage('after', { key: 'other' }));
      await handler.waitForRuns('after1');
      await expectEmptyBacklog(world, topic, handler, type);
      expectRunsAllowingDuplicates(
        handler,
        ['after1'],
        Array.from({ length: 10 }, (_, i) => `${i}1`),
      );
    }),
  }),
);

export const unloadCases: readonly TransportCase[] = [
  ...perSubscriptionTypeCases,
  ...stateAfterUnloadCases,
  ...runtimeCases,
];
