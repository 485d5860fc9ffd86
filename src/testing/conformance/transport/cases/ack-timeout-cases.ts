// Cases for redelivery after a handler's acknowledgement timeout.
import { sleep } from '../../../../core/base/async/waits.js';
import { fixedBackoff } from '../../../../core/outcome/backoff.js';
import type { Delivery } from '../../../../core/handler/delivery.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import { success, type Outcome } from '../../../../core/outcome/outcome.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import type { ConformanceWorld } from '../conformance-world.js';
import { expectEqual, expectTrue, payloadTexts } from '../expectations.js';
import {
  TEST_SUBSCRIPTION_NAME,
  HandlerSpy,
  expectNoUnackedMessages,
  jsonMessage,
  type HandlerSpyOptions,
} from '../handler-spy.js';

const SHARED_TYPES = ['shared', 'key-shared'] as const;
/** The minimum ack timeout. */
const ACK_TIMEOUT_MS = 1_000;
/** Enough messages to overfill a client with a concurrency of 1 and a prefetch of 1. */
const QUEUE_FILLER_PAYLOADS = ['0', '1', '2', '3', '4'].map((text) => `filler${text}-`);

interface RedeliveryResult {
  /** The messages that the other consumer received. The redelivered message is last. */
  readonly receivedMessages: readonly ReceivedMessage[];
  /** Milliseconds from the start of the run to the redelivery. */
  readonly redeliveredAfterMs: number;
}

/**
 * Hangs on every message except "quick" and fills the client, so that "slow" can reach another consumer only through a
 * redelivery request. `publish` publishes "slow". Asserts that no message runs twice or stays in the backlog.
 */
async function awaitRedelivery(
  world: ConformanceWorld,
  options: HandlerSpyOptions,
  publish: (topic: string) => Promise<unknown>,
): Promise<RedeliveryResult> {
  const topic = await world.newTopic();
  const end = Promise.withResolvers<void>();
  const hang = async ({ payload }: Delivery): Promise<Outcome> => {
    if (payload !== 'quick') await end.promise;
    return success();
  };
  // Publish first, so that the client is full before the ack timeout however long publishing takes.
  await publish(topic);
  await world.publish(topic, ...QUEUE_FILLER_PAYLOADS.map((text) => jsonMessage(text)));
  const handler = await HandlerSpy.start(
    world,
    topic,
    { concurrency: 1, prefetch: 1, redelivery: { maxDeliveries: 100 }, ...options },
    hang,
  );
  await handler.waitForRuns('slow1');
  // The other consumer must not take all fillers while the handler's request for its next message is in transit.
  await world.eventually(async () => {
    if (!world.hasStatistics) return true;
    const { unacknowledged } = await world.figures(topic, TEST_SUBSCRIPTION_NAME);
    return unacknowledged > 1 || world.clock.now() - handler.runStartMsOf('slow1') >= ACK_TIMEOUT_MS;
  }, 'the client has prefetched a filler');
  await world.elapse(100);
  // It asks for one message at a time, so that a slow read by the broker leaves a filler for that request too.
  const other = await world.subscribe(topic, { subscription: TEST_SUBSCRIPTION_NAME, prefetch: 1 });
  const taken = await other.takeThrough('"slow"');
  const afterMs = world.clock.now() - handler.runStartMsOf('slow1');
  await other.acknowledge(...taken);
  end.resolve();
  await other.close();
  const isDone = (text: string): boolean =>
    handler.runLabels.includes(`${text}1`) || payloadTexts(taken).includes(`"${text}"`);
  await world.eventually(() => QUEUE_FILLER_PAYLOADS.every(isDone), 'the remaining messages are handled');
  await handler.drain();
  expectEqual(handler.runLabels.length, new Set(handler.runLabels).size, 'the number of runs and of distinct runs');
  await expectNoUnackedMessages(world, topic);
  return { receivedMessages: taken, redeliveredAfterMs: afterMs };
}

const redeliveredCases: readonly TransportCase[] = [
  {
    description: 'runtime, shared: a message goes to another consumer after its ack timeout, and not before',
    releasedTitle: 'runtime, shared: what runs longer than the ack timeout goes to another consumer, and not before',
    rules: [
      'A-01: the ack timeout is off by default, and must be at least 1 s',
      'A-02: the ack timeout never fires early',
      'A-05: an expired ack timeout requests redelivery and stops tracking the message',
    ],
    needs: ['redelivery-count'],
    async run(world) {
      const { receivedMessages, redeliveredAfterMs } = await awaitRedelivery(
        world,
        { ackTimeoutMs: ACK_TIMEOUT_MS },
        (topic) => world.publish(topic, jsonMessage('slow')),
      );
      expectTrue(
        redeliveredAfterMs >= ACK_TIMEOUT_MS,
        `the message was redelivered after ${redeliveredAfterMs} ms, expected at least ${ACK_TIMEOUT_MS} ms`,
      );
      expectEqual(receivedMessages.at(-1)?.redeliveryCount, 1, 'the redelivery count');
    },
  },
  {
    description: 'runtime, shared: ackTimeoutBackoff extends the ack timeout',
    releasedTitle: 'runtime, shared: the backoff of the ack timeout is added to it',
    rules: ['A-06: the ack timeout backoff is computed from the redelivery count and added to the timeout'],
    needs: ['redelivery-count'],
    async run(world) {
      const options = { ackTimeoutMs: ACK_TIMEOUT_MS, ackTimeoutBackoff: fixedBackoff(700) };
      const { redeliveredAfterMs } = await awaitRedelivery(world, options, (topic) =>
        world.publish(topic, jsonMessage('slow')),
      );
      expectTrue(
        redeliveredAfterMs >= ACK_TIMEOUT_MS + 700,
        `the message was redelivered after ${redeliveredAfterMs} ms, expected at least 1,700 ms`,
      );
    },
  },
];

const notRedeliveredCases: readonly TransportCase[] = forSubscriptionTypes(
  SHARED_TYPES,
  (type) => ({
    description: `runtime, ${type}: the ack timeout does not run while a message waits behind a slow handler`,
    releasedTitle: `runtime, ${type}: what waits behind a slow run has no ack timeout yet`,
    rules: ['A-03: the ack timeout starts when the application receives a message, not when it is prefetched'],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const slowly = async (): Promise<Outcome> => {
        await sleep(world.clock, 350);
        return success();
      };
      const options = { type, concurrency: 1, prefetch: 5, ackTimeoutMs: ACK_TIMEOUT_MS };
      const handler = await HandlerSpy.start(world, topic, options, slowly);
      await world.publish(topic, ...['a', 'b', 'c', 'd'].map((text) => jsonMessage(text, { key: 'k' })));
      await handler.drainAfterRuns('a1', 'b1', 'c1', 'd1');
      const counts = handler.runs.map(({ delivery }) => delivery.redeliveryCount);
      expectEqual(counts, [0, 0, 0, 0], 'the redelivery counts of the runs');
      await expectNoUnackedMessages(world, topic, { type });
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: an acknowledged message is not redelivered after its ack timeout`,
    releasedTitle: `runtime, ${type}: an acknowledged message is not asked back when its ack timeout is over`,
    rules: ['A-07: an acknowledgement cancels the ack timeout'],
    run: withNewTopic(async (world, topic) => {
      const handler = await HandlerSpy.start(world, topic, { type, ackTimeoutMs: ACK_TIMEOUT_MS });
      await world.publish(topic, jsonMessage('a'), jsonMessage('b'));
      await handler.waitForRuns('a1', 'b1');
      await world.elapse(ACK_TIMEOUT_MS + 200);
      handler.expectRuns('a1', 'b1');
      await handler.drain();
      await expectNoUnackedMessages(world, topic, { type });
    }),
  }),
);

const batchCases: readonly TransportCase[] = [
  {
    description: 'runtime, shared: a hanging message of a producer batch is dead-lettered without repeating the others',
    rules: ["A-07: a batch's ack timeout is cancelled when its last message is acknowledged"],
    needs: ['producer-batches', 'redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const options = { ackTimeoutMs: ACK_TIMEOUT_MS, redelivery: { maxDeliveries: 2 } };
      const handler = await HandlerSpy.start(world, topic, options, ({ payload }) =>
        payload === 'quick' ? success() : new Promise<Outcome>(() => undefined),
      );
      await world.publishBatch(topic, jsonMessage('quick'), jsonMessage('slow'));
      await handler.waitForRuns('slow2');
      await world.eventually(() => handler.runs.at(-1)?.delivery.signal.aborted === true, 'the last run is abandoned');
      await handler.drain();
      handler.expectRuns('quick1', 'slow1', 'slow2');
      expectEqual(
        payloadTexts(await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME)),
        ['"slow"'],
        'the dead letters',
      );
    }),
  },
];

export const ackTimeoutCases: readonly TransportCase[] = [...redeliveredCases, ...notRedeliveredCases, ...batchCases];
