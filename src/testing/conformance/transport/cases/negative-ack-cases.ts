// Cases for negative acknowledgement delays and starvation, observed from a handler.
import { exponentialBackoff, fixedBackoff } from '../../../../core/outcome/backoff.js';
import { retry, retryAfter, success } from '../../../../core/outcome/outcome.js';
import { SUBSCRIPTION_TYPES } from '../../../../core/message/subscription-spec.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { redeliveryCounts, expectEqual, expectTrue } from '../expectations.js';
import { TEST_SUBSCRIPTION_NAME, HandlerSpy, expectNoUnackedMessages, jsonMessage } from '../handler-spy.js';

/** Longer than any timeout in these cases. */
const NEVER_DUE_DELAY_MS = 600_000;
/** Just above the limit of one request. A larger replay can delay a real broker's other topics for many seconds. */
const COUNT_ABOVE_NACK_REQUEST_LIMIT = 1_050;

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `runtime, ${type}: a steady stream of failures does not postpone retries that are due`,
    releasedTitle: `runtime, ${type}: a steady stream of failures does not put off what is due`,
    rules: ['N-20: a new nack never postpones a redelivery that is due'],
    run: withNewTopic(async (world, topic) => {
      const redelivery = { maxDeliveries: 5, backoff: fixedBackoff(600) };
      const handler = await HandlerSpy.start(world, topic, { type, redelivery }, ({ attempt }) =>
        attempt === 1 ? retry() : success(),
      );
      const names: string[] = [];
      for (let i = 0; i < 40 || !handler.runLabels.includes('0-2'); i++) {
        expectTrue(i < 400, 'the first message was not retried while other messages kept failing');
        await world.publish(topic, jsonMessage(`${i}-`, { key: `k${i}` }));
        names.push(`${i}-1`, `${i}-2`);
        await world.elapse(50);
      }
      await handler.drainAfterRuns(...names);
      handler.expectRuns(...names);
      const waitedMs = handler.runStartMsOf('0-2') - handler.runStartMsOf('0-1');
      expectTrue(waitedMs >= 600, `the message was redelivered after ${waitedMs} ms, expected at least 600 ms`);
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: the first retry waits for the minimum backoff, and later retries wait longer`,
    releasedTitle: `runtime, ${type}: the first failure waits the minimum of the backoff, the next ones more`,
    rules: ['N-09: the backoff receives the number of earlier redeliveries, so the first retry uses the minimum delay'],
    run: withNewTopic(async (world, topic) => {
      const backoff = exponentialBackoff({ minMs: 200, maxMs: 60_000, multiplier: 10 });
      const handler = await HandlerSpy.start(world, topic, { type, redelivery: { backoff } }, ({ attempt }) =>
        attempt < 3 ? retry() : success(),
      );
      await world.publish(topic, jsonMessage('a'));
      await handler.drainAfterRuns('a3');
      const first = handler.runStartMsOf('a2') - handler.runStartMsOf('a1');
      const second = handler.runStartMsOf('a3') - handler.runStartMsOf('a2');
      expectTrue(first >= 200, `the first wait must be 200 ms, was ${first}`);
      expectTrue(second >= 2_000, `the second wait must be 2,000 ms, was ${second}`);
      await expectNoUnackedMessages(world, topic, { type });

      // With this backoff, the second run starts in time only if the first failure waits the minimum.
      const steep = exponentialBackoff({ minMs: 200, maxMs: NEVER_DUE_DELAY_MS, multiplier: NEVER_DUE_DELAY_MS / 200 });
      const otherTopic = await world.newTopic();
      const other = await HandlerSpy.start(world, otherTopic, { type, redelivery: { backoff: steep } }, () => retry());
      await world.publish(otherTopic, jsonMessage('b'));
      await other.drainAfterRuns('b2');
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: no message is retried early when messages have different delays`,
    releasedTitle: `runtime, ${type}: no message runs again before its time, whatever the others wait`,
    rules: ['N-17: nack deadlines have millisecond precision and never fire early'],
    run: withNewTopic(async (world, topic) => {
      const waitOf = (index: unknown): number => 100 + ((Number(index) * 37) % 20) * 25;
      const handler = await HandlerSpy.start(world, topic, { type }, ({ payload, attempt }) =>
        attempt === 1 ? retryAfter(waitOf(String(payload).slice(0, -1))) : success(),
      );
      const indexes = Array.from({ length: 20 }, (_, i) => i);
      await world.publish(topic, ...indexes.map((i) => jsonMessage(`${i}-`, { key: `k${i}` })));
      await handler.drainAfterRuns(...indexes.map((i) => `${i}-2`));
      for (const i of indexes) {
        const waitedMs = handler.runStartMsOf(`${i}-2`) - handler.runStartMsOf(`${i}-1`);
        expectTrue(
          waitedMs >= waitOf(i),
          `message ${i} ran again after ${waitedMs} ms, expected at least ${waitOf(i)} ms`,
        );
      }
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: a short retry delay is not blocked by an earlier, longer one`,
    releasedTitle: `runtime, ${type}: a short wait does not stand behind a long one`,
    rules: ['N-18: an earlier deadline reschedules the nack timer'],
    run: withNewTopic(async (world, topic) => {
      const handler = await HandlerSpy.start(world, topic, { type }, ({ payload, attempt }) => {
        if (attempt > 1) return success();
        return retryAfter(payload === 'long' ? NEVER_DUE_DELAY_MS : 200);
      });
      await world.publish(topic, jsonMessage('long', { key: 'a' }));
      await handler.waitForRuns('long1');
      await world.publish(topic, jsonMessage('short', { key: 'b' }));
      await handler.drainAfterRuns('short2');
      handler.expectRuns('long1', 'short1', 'short2');
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: a message waiting for a retry returns to the broker on shutdown without a higher redelivery count`,
    releasedTitle: `runtime, ${type}: what waits goes back at once when its consumer closes, uncounted`,
    rules: [
      'N-16: the messages of a disconnected consumer are redelivered without waiting for their nack delays',
      'A-18: closing does not count as a redelivery',
    ],
    run: withNewTopic(async (world, topic) => {
      const handler = await HandlerSpy.start(world, topic, { type }, () => retryAfter(NEVER_DUE_DELAY_MS));
      await world.publish(topic, jsonMessage('a'));
      await world.eventually(() => handler.delayedMessageCount === 1, 'the message is waiting for its delay');
      await handler.drain();
      const next = await world.subscribe(topic, { type, subscription: TEST_SUBSCRIPTION_NAME });
      expectEqual(redeliveryCounts([await next.takeOne()]), [0], 'the redelivery count');
    }),
  }),
);

const sharedSubscriptionCases: readonly TransportCase[] = forSubscriptionTypes(
  ['shared', 'key-shared'],
  (type) => ({
    description: `runtime, ${type}: a backoff of 0 retries immediately`,
    releasedTitle: `runtime, ${type}: a wait of 0 means at once`,
    rules: ['N-11: a nack delay of 0 requests redelivery immediately'],
    run: withNewTopic(async (world, topic) => {
      const redelivery = { maxDeliveries: 10, backoff: fixedBackoff(0) };
      const handler = await HandlerSpy.start(world, topic, { type, redelivery }, ({ attempt }) =>
        attempt < 6 ? retry() : success(),
      );
      await world.publish(topic, jsonMessage('a'));
      await handler.drainAfterRuns('a6');
      handler.expectRuns('a1', 'a2', 'a3', 'a4', 'a5', 'a6');
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: the ack timeout does not run while a failed message waits for its retry`,
    releasedTitle: `runtime, ${type}: a failed run has no ack timeout while it waits`,
    rules: ["N-25: a nack cancels the message's ack timeout"],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const options = { type, ackTimeoutMs: 1_000, redelivery: { backoff: fixedBackoff(2_200) } };
      const handler = await HandlerSpy.start(world, topic, options, ({ attempt }) =>
        attempt === 1 ? retry() : success(),
      );
      await world.publish(topic, jsonMessage('a'));
      await handler.drainAfterRuns('a2');
      handler.expectMinDelayBetweenRuns('a1', 'a2', 2_200);
      expectEqual(handler.runs[1]?.delivery.redeliveryCount, 1, "the broker's redelivery count after one request");
    }),
  }),
  (type) => ({
    description: `${type}: one call requests redelivery of ${COUNT_ABOVE_NACK_REQUEST_LIMIT} ids`,
    releasedTitle: `${type}: ${COUNT_ABOVE_NACK_REQUEST_LIMIT} ids are asked back in one call`,
    rules: ['N-21: one request carries at most 1,000 ids; a client splits longer lists'],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const publisher = await world.publisher(topic);
      const payload = new Uint8Array(8);
      const publishing = Array.from({ length: COUNT_ABOVE_NACK_REQUEST_LIMIT }, (_, i) =>
        publisher.publish({ payload, key: `k${i}`, properties: {} }, publisher.nextSequenceId()),
      );
      const ids = await world.until(Promise.all(publishing), 'the receipts');
      const subscription = await world.subscribe(topic, { type, prefetch: 3_000 });
      await subscription.take(COUNT_ABOVE_NACK_REQUEST_LIMIT);
      await world.until(subscription.port.redeliver(ids), 'the request');
      // The producer may batch. A batch without any acknowledgement is redelivered in full.
      const again = await subscription.take(COUNT_ABOVE_NACK_REQUEST_LIMIT);
      expectEqual([...new Set(redeliveryCounts(again))], [1], 'the redelivery counts');
      await subscription.acknowledge(...again);
      await subscription.expectQuiet();
    }),
  }),
);

export const negativeAckCases: readonly TransportCase[] = [...perSubscriptionTypeCases, ...sharedSubscriptionCases];
