// Cases for broker restarts.
import { SUBSCRIPTION_TYPES } from '../../../../core/message/subscription-spec.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase, type RealTimeLimit } from '../conformance-case.js';
import { redeliveryCounts, expectEqual, expectTrue, payloadTexts } from '../expectations.js';

const restartRealTimeLimit: RealTimeLimit = { only: 'campaign', reason: 'restarts the broker that other cases share' };
/** Longer than a broker takes to start. */
const DELAY_LONGER_THAN_RESTART_MS = 40_000;

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(SUBSCRIPTION_TYPES, (type) => ({
  description: `${type}: a broker restart redelivers each topic's unacknowledged messages with a redelivery count of 0`,
  releasedTitle: `${type}: after a restart of the broker what is unacknowledged comes again, uncounted, on each topic`,
  rules: ['A-18: a lost connection does not count as a redelivery', 'S-24: closing a consumer acknowledges nothing'],
  needs: ['restart', 'ack-receipts'],
  realTime: restartRealTimeLimit,
  async run(world) {
    const topics = [await world.newTopic(), await world.newTopic()];
    for (const topic of topics) await world.publish(topic, 'a', 'b', 'c');
    const subscriptions = [];
    for (const topic of topics) {
      const subscription = await world.subscribe(topic, { type });
      const [, , c] = await subscription.take(3);
      await subscription.acknowledge(c);
      subscriptions.push(subscription);
    }
    await world.restart();
    for (const subscription of subscriptions) {
      const again = await subscription.take(2);
      expectEqual(payloadTexts(again), ['a', 'b'], 'the redelivered messages');
      expectEqual(redeliveryCounts(again), [0, 0], 'redelivery counts');
      await subscription.expectQuiet();
    }
  },
}));

const stateAfterRestartCases: readonly TransportCase[] = [
  {
    description: 'a broker restart resets redelivery counts',
    releasedTitle: 'a restart of the broker resets the counts',
    rules: ['A-19: an unload resets all redelivery counts'],
    needs: ['restart', 'redelivery-count'],
    realTime: restartRealTimeLimit,
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const subscription = await world.subscribe(topic);
      await subscription.redeliver(await subscription.takeOne());
      expectEqual(
        redeliveryCounts(await subscription.expectTexts('a')),
        [1],
        'the redelivery count before reconnecting',
      );
      await world.restart();
      expectEqual(
        redeliveryCounts(await subscription.expectTexts('a')),
        [0],
        'the redelivery count after reconnecting',
      );
    }),
  },
  {
    description: 'a publisher continues in a new ledger after a broker restart',
    releasedTitle: 'a publisher goes on over a restart of the broker, in a new ledger',
    rules: [],
    needs: ['restart'],
    realTime: restartRealTimeLimit,
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      const [before] = await world.publish(topic, 'a');
      await world.restart();
      const [after] = await world.publish(topic, 'b');
      expectTrue((after?.ledgerId ?? 0) > (before?.ledgerId ?? Infinity), 'the broker did not start a new ledger');
      const came = [...(await subscription.takeThrough('b')), ...(await subscription.takeUntilQuiet())];
      expectEqual([...new Set(payloadTexts(came))].sort(), ['a', 'b'], 'the received messages');
    }),
  },
  {
    description: 'a delayed message is not delivered early after a broker restart',
    releasedTitle: 'a delayed message is not early after a restart of the broker',
    rules: ['Y-08: delays are tracked in memory', 'Y-01: the delivery time is absolute'],
    needs: ['restart', 'delayed-delivery'],
    realTime: restartRealTimeLimit,
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      const deliverAtMs = world.clock.now() + DELAY_LONGER_THAN_RESTART_MS;
      await world.publish(topic, { deliverAtMs });
      await world.restart();
      await world.elapse(Math.max(0, deliverAtMs - world.clock.now() - 5_000));
      await subscription.takeOne();
      world.expectDue(deliverAtMs);
      await subscription.expectQuiet();
    }),
  },
  {
    description: 'an exclusive publisher keeps its topic across a broker restart',
    releasedTitle: 'over a restart of the broker who has a topic for itself keeps it',
    rules: ['G-14: an exclusive producer keeps its access across an unload'],
    needs: ['restart', 'access-modes'],
    realTime: restartRealTimeLimit,
    run: withNewTopic(async (world, topic) => {
      const owner = await world.publisherAs(topic, 'exclusive');
      await world.restart();
      const message = { payload: new Uint8Array(1), properties: {} };
      await world.until(owner.publish(message, owner.nextSequenceId()), 'the receipt after the restart');
    }),
  },
];

export const restartCases: readonly TransportCase[] = [...perSubscriptionTypeCases, ...stateAfterRestartCases];
