// Cases for settlement: invalid handler results, minimum delays, duplicates and startup validation.
import type { Delivery } from '../../../../core/handler/delivery.js';
import type { HandlerOptions } from '../../../../core/handler/handler-definition.js';
import { poison, retryAfter, success, type Outcome } from '../../../../core/outcome/outcome.js';
import type { RecordedOutcome } from '../../../../core/formats/recorded-outcome.js';
import { deadLetterTopicName } from '../../../../core/message/topic-name.js';
import { topic as declareTopic } from '../../../../core/message/topic.js';
import type { IdempotencyStore } from '../../../../ports/idempotency-store.js';
import { idempotent } from '../../../../handlers/effects/idempotent.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { expectEqual, expectRejectedWithCode, expectTrue, payloadTexts } from '../expectations.js';
import { TransportSpy } from '../transport-spy.js';
import {
  TEST_SUBSCRIPTION_NAME,
  HandlerSpy,
  expectNoUnackedMessages,
  jsonMessage,
  startHandler,
} from '../handler-spy.js';

const RETRY_DELAY_MS = 700;

const handlerResultCases: readonly TransportCase[] = forSubscriptionTypes(
  ['shared', 'exclusive'],
  (type) => ({
    description: `runtime, ${type}: a handler that throws, rejects, returns nothing or times out is retried`,
    releasedTitle: `runtime, ${type}: a run that throws, rejects, returns nothing or is cut off by its time limit is a failed one`,
    rules: ['G-16: a handler that throws, times out or returns no outcome has failed, and its message is not lost'],
    run: withNewTopic(async (world, topic) => {
      const endings: Readonly<Record<string, () => Promise<Outcome>>> = {
        throws: () => {
          throw new Error('thrown');
        },
        rejects: () => Promise.reject(new Error('rejected')),
        nothing: () => Promise.resolve(undefined as unknown as Outcome),
        hangs: () => new Promise(() => undefined),
      };
      const options = { type, timeoutMs: 500, abandonAfterMs: 0 };
      const handler = await HandlerSpy.start(world, topic, options, ({ payload, attempt }: Delivery) =>
        attempt === 1 ? (endings[String(payload)]?.() ?? success()) : success(),
      );
      const names = Object.keys(endings);
      await world.publish(topic, ...names.map((name) => jsonMessage(name)));
      const runs = names.flatMap((name) => [`${name}1`, `${name}2`]);
      await handler.drainAfterRuns(...runs);
      handler.expectRuns(...runs);
      await expectNoUnackedMessages(world, topic, { type });
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: a message is acknowledged only after its outgoing messages are confirmed`,
    releasedTitle: `runtime, ${type}: a message goes only after the receipt of what follows from it`,
    rules: [
      'G-16: a message is acknowledged after its publishes succeed; a transient publish failure is retried without rerunning the handler',
    ],
    async run(world) {
      const orders = await world.newTopic();
      const receipts = await world.newTopic();
      const watched = new TransportSpy(await world.newTransport(), receipts);
      watched.shouldFailPublishes = true;
      const receipt = declareTopic(receipts);
      const options = { type, transport: watched.transport };
      const handler = await HandlerSpy.start(world, orders, options, () => success(receipt.message('done')));
      await world.publish(orders, jsonMessage('a'));
      await world.eventually(() => watched.recordedCalls.length > 1, 'the second publish');
      expectEqual(
        watched.recordedCalls.includes('acknowledged'),
        false,
        'whether the message was acknowledged too early',
      );
      watched.shouldFailPublishes = false;
      await world.eventually(() => watched.recordedCalls.includes('acknowledged'), 'the acknowledgement');
      await handler.drain();
      const last = watched.recordedCalls.filter((call) => call !== 'failed');
      expectEqual(last, ['published', 'acknowledged'], 'the calls that succeeded');
      handler.expectRuns('a1');
      await expectNoUnackedMessages(world, orders, { type });
    },
  }),
  (type) => ({
    description: `runtime, ${type}: a retry never runs before its requested delay`,
    releasedTitle: `runtime, ${type}: a time to try again is a floor`,
    rules: ['G-21: a retry never starts before its delay has passed, and at most seconds later on an idle machine'],
    run: withNewTopic(async (world, topic) => {
      const handler = await HandlerSpy.start(world, topic, { type }, ({ attempt }) =>
        attempt === 1 ? retryAfter(RETRY_DELAY_MS) : success(),
      );
      await world.publish(topic, jsonMessage('a'));
      await handler.drainAfterRuns('a2');
      handler.expectMinDelayBetweenRuns('a1', 'a2', RETRY_DELAY_MS);
      handler.expectRuns('a1', 'a2');
    }),
  }),
);

const idempotencyCases: readonly TransportCase[] = [
  {
    description: 'runtime: a dead letter topic has one producer, even while publishes fail',
    releasedTitle: 'runtime: dead letters of one topic have one producer, also while their publishes fail',
    rules: ['G-06: at most one dead letter producer per topic, also while publishes fail'],
    run: withNewTopic(async (world, topic) => {
      const watched = new TransportSpy(await world.newTransport(), deadLetterTopicName(topic, TEST_SUBSCRIPTION_NAME));
      watched.shouldFailPublishes = true;
      const options = { transport: watched.transport };
      const handler = await HandlerSpy.start(world, topic, options, () => poison('wrong'));
      const texts = ['a', 'b', 'c', 'd', 'e'];
      await world.publish(topic, ...texts.map((text) => jsonMessage(text)));
      await world.eventually(() => watched.recordedCalls.length >= 10, 'two failed publishes each');
      watched.shouldFailPublishes = false;
      const published = (): number => watched.recordedCalls.filter((call) => call === 'published').length;
      await world.eventually(() => published() === 5, 'the dead letters');
      await handler.drain();
      expectEqual(watched.openedPublisherCount, 1, 'publishers of the dead letter topic');
      const letters = await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME);
      expectEqual(
        payloadTexts(letters).sort(),
        texts.map((text) => `"${text}"`),
        'the dead letters',
      );
    }),
  },
  {
    description: 'runtime: a duplicate skips an idempotent handler and republishes its outgoing messages',
    releasedTitle: 'runtime: a repeat of what was done is not run again, and what followed from it is published again',
    rules: ['G-22: a repeated idempotency key skips the handler and republishes the recorded outgoing messages'],
    async run(world) {
      const orders = await world.newTopic();
      const receipts = await world.newTopic();
      const receipt = declareTopic(receipts);
      const guard = idempotent({
        key: ({ payload }) => String(payload),
        scope: 'once',
        store: new TestIdempotencyStore(),
        ttlMs: 60_000,
      });
      const handler = await HandlerSpy.start(world, orders, { idempotent: guard }, ({ payload }) =>
        success(receipt.message(payload)),
      );
      const reader = await world.subscribe(receipts);
      await world.publish(orders, jsonMessage('a'));
      await reader.expectTexts('"a"');
      await world.publish(orders, jsonMessage('a'), jsonMessage('b'));
      expectEqual(payloadTexts(await reader.take(2)).sort(), ['"a"', '"b"'], 'the outgoing messages');
      await handler.drain();
      handler.expectRuns('a1', 'b1');
      await expectNoUnackedMessages(world, orders);
    },
  },
];

/** Combinations that a broker or the runtime could not honour. */
const INVALID_HANDLER_OPTIONS: readonly (readonly [
  rule: TransportCase['rules'][number],
  options: HandlerOptions,
  named: string,
])[] = [
  ['D-06: maxDeliveries must be at least 1', { redelivery: { maxDeliveries: 0 } }, 'maxDeliveries'],
  ['A-01: the ack timeout is at least 1 s', { ackTimeoutMs: 999 }, 'ackTimeoutMs'],
  ['G-19: the ack timeout must exceed the handler timeout', { ackTimeoutMs: 2_000, timeoutMs: 2_000 }, 'ackTimeoutMs'],
  ['G-19: Failover retries messages in memory', { type: 'failover', ackTimeoutMs: 2_000 }, 'ackTimeoutMs'],
  ['G-19: Exclusive retries messages in memory', { type: 'exclusive', retryTopic: true }, 'retryTopic'],
  ['G-19: Shared does not support key ordering', { type: 'shared', ordering: 'key' }, 'ordering'],
];

const validationCases: readonly TransportCase[] = [
  {
    description: 'runtime: an unsupported option fails at start with its name, and opens no subscription',
    releasedTitle:
      'runtime: what could not be honoured is refused at start, by the name of its option, and opens nothing',
    rules: INVALID_HANDLER_OPTIONS.map(([rule]) => rule),
    run: withNewTopic(async (world, topic) => {
      for (const [rule, options, named] of INVALID_HANDLER_OPTIONS) {
        const starting = startHandler(world, topic, () => success(), options);
        const { message } = await expectRejectedWithCode(starting, 'CONFIGURATION_INVALID', rule);
        expectTrue(message.includes(named), `"${named}" is not named in: ${message}`);
        expectTrue(message.includes('billing'), `the handler is not named in: ${message}`);
      }
      const alone = await world.subscribe(topic, { subscription: TEST_SUBSCRIPTION_NAME, type: 'exclusive' });
      await alone.expectQuiet(50);
    }),
  },
];

/** An in-memory store for one case. Recorded keys never expire. */
class TestIdempotencyStore implements IdempotencyStore {
  readonly name = 'keys';
  readonly #outcomeByKey = new Map<string, RecordedOutcome>();

  async claim(key: string): ReturnType<IdempotencyStore['claim']> {
    const outcome = this.#outcomeByKey.get(key);
    return outcome === undefined ? { kind: 'claimed' } : { kind: 'recorded', outcome };
  }

  async renew(): Promise<boolean> {
    return true;
  }

  async record(key: string, _owner: string, outcome: RecordedOutcome): Promise<boolean> {
    this.#outcomeByKey.set(key, outcome);
    return true;
  }

  async release(): Promise<void> {}
}

export const settlementCases: readonly TransportCase[] = [
  ...handlerResultCases,
  ...idempotencyCases,
  ...validationCases,
];
