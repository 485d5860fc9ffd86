// Cases for retry topics.
import { fixedBackoff } from '../../../../core/outcome/backoff.js';
import { formatMessageId } from '../../../../core/message/message-id.js';
import { retry, success, type Outcome } from '../../../../core/outcome/outcome.js';
import { retryTopicName } from '../../../../core/message/topic-name.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import type { ConformanceWorld } from '../conformance-world.js';
import { expectEqual, expectTrue, payloadText, payloadTexts } from '../expectations.js';
import { TransportSpy } from '../transport-spy.js';
import {
  TEST_SUBSCRIPTION_NAME,
  HandlerSpy,
  jsonMessage,
  type TestHandlerFunction,
  type HandlerSpyOptions,
} from '../handler-spy.js';

const RETRY_DELAY_MS = 700;

function startWithRetryTopic(
  world: ConformanceWorld,
  topic: string,
  options: HandlerSpyOptions,
  handle: TestHandlerFunction,
): Promise<HandlerSpy> {
  const redelivery = { maxDeliveries: 3, backoff: fixedBackoff(RETRY_DELAY_MS) };
  return HandlerSpy.start(world, topic, { retryTopic: true, redelivery, ...options }, handle);
}

const failTwice: TestHandlerFunction = ({ attempt }): Outcome => (attempt < 3 ? retry('not yet') : success());

export const retryLetterCases: readonly TransportCase[] = forSubscriptionTypes(
  ['shared', 'key-shared'],
  (type) => ({
    description: `runtime, ${type}: a message on the retry topic runs when due, as the original with the next attempt number`,
    releasedTitle: `runtime, ${type}: what is published again comes back when due, as the original with the attempt carried`,
    rules: [
      'D-20: the retry topic is consumed through a separate Shared subscription',
      'D-22: a retry copy is a new message with redelivery count 0; only its properties carry the history',
      'G-18: every attempt sees the original properties',
    ],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const handler = await startWithRetryTopic(world, topic, { type }, failTwice);
      const properties = { tenant: 'acme' };
      const [id] = await world.publish(topic, jsonMessage('a', { key: 'k', eventTimeMs: 9_000, properties }));
      await handler.drainAfterRuns('a3');
      handler.expectRuns('a1', 'a2', 'a3');
      const originId = id === undefined ? 'unknown' : formatMessageId(id);
      for (const { payloadAndAttempt, delivery } of handler.runs) {
        const { originId: origin, topic: from, key, eventTimeMs, properties: seen, redeliveryCount } = delivery;
        expectEqual(
          [origin, from, key, eventTimeMs, redeliveryCount],
          [originId, topic, 'k', 9_000, 0],
          payloadAndAttempt,
        );
        expectEqual({ ...seen }, properties, `the properties of ${payloadAndAttempt}`);
      }
      for (const [one, next] of [
        ['a1', 'a2'],
        ['a2', 'a3'],
      ] as const) {
        const waitedMs = handler.runStartMsOf(next) - handler.runStartMsOf(one);
        expectTrue(
          waitedMs >= RETRY_DELAY_MS,
          `${next} began ${waitedMs} ms after ${one}, expected at least ${RETRY_DELAY_MS} ms`,
        );
      }
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: a retry topic message has the Java client's origin, count and delay properties`,
    releasedTitle: `runtime, ${type}: a retry letter says where it came from, how often and how long it waits, as Java writes it`,
    rules: [
      'D-21: each retry copy increments RECONSUMETIMES and records its delay in DELAY_TIME',
      'D-11: REAL_TOPIC and ORIGIN_MESSAGE_ID are set',
      'Y-02: only Shared and Key_Shared honour a delivery time',
    ],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      // Exclusive subscriptions ignore delivery times, so retry messages are visible as soon as they are published.
      const desk = await world.subscribe(retryTopicName(topic, TEST_SUBSCRIPTION_NAME), {
        subscription: 'desk',
        type: 'exclusive',
      });
      const handler = await startWithRetryTopic(world, topic, { type }, failTwice);
      const [id] = await world.publish(topic, jsonMessage('a', { properties: { tenant: 'acme' } }));
      const letters = await desk.take(2);
      await handler.drainAfterRuns('a3');
      const originId = id === undefined ? 'unknown' : formatMessageId(id);
      for (const [index, letter] of letters.entries()) {
        const { RECONSUMETIMES, DELAY_TIME, REAL_TOPIC, ORIGIN_MESSAGE_ID, tenant } = letter.properties;
        const shown = [payloadText(letter), RECONSUMETIMES, DELAY_TIME, REAL_TOPIC, ORIGIN_MESSAGE_ID, tenant];
        const wanted = ['"a"', String(index + 1), String(RETRY_DELAY_MS), topic, originId, 'acme'];
        expectEqual(shown, wanted, `retry letter ${index + 1}`);
        const waitMs = (letter.deliverAtMs ?? 0) - handler.runStartMsOf(`a${index + 1}`);
        expectTrue(waitMs >= RETRY_DELAY_MS, `retry message ${index + 1} is due ${waitMs} ms after its run began`);
      }
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: another client's retry topic message keeps its count, and its origin when dead-lettered`,
    releasedTitle: `runtime, ${type}: a letter of another client goes on with its count, and dies with its first origin`,
    rules: [
      'D-21: RECONSUMETIMES counts how often the message was republished',
      'D-11: REAL_TOPIC and ORIGIN_MESSAGE_ID are set once and kept by later copies',
    ],
    run: withNewTopic(async (world, topic) => {
      const handler = await HandlerSpy.start(world, topic, { type, retryTopic: true }, () => retry('never'));
      const origin = { REAL_TOPIC: topic, ORIGIN_MESSAGE_ID: '7:8:-1' };
      const properties = { tenant: 'acme', RECONSUMETIMES: '1', DELAY_TIME: '50', ...origin };
      await world.publish(retryTopicName(topic, TEST_SUBSCRIPTION_NAME), jsonMessage('a', { properties }));
      await handler.drainAfterRuns('a3');
      handler.expectRuns('a2', 'a3');
      expectEqual({ ...handler.runs[0]?.delivery.properties }, { tenant: 'acme' }, 'the properties of the handler');
      const letters = await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME);
      const { REAL_TOPIC, ORIGIN_MESSAGE_ID } = letters[0]?.properties ?? {};
      expectEqual([payloadTexts(letters), { REAL_TOPIC, ORIGIN_MESSAGE_ID }], [['"a"'], origin], 'the dead letter');
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: the original is acknowledged only after its retry topic message is confirmed`,
    releasedTitle: `runtime, ${type}: a message goes only after the receipt of its retry letter`,
    rules: [
      'D-22: the original stays unacknowledged if its retry copy cannot be published',
      'D-17: the original is acknowledged only after its copy is published',
    ],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const watched = new TransportSpy(await world.newTransport(), retryTopicName(topic, TEST_SUBSCRIPTION_NAME));
      watched.shouldFailPublishes = true;
      const handler = await startWithRetryTopic(world, topic, { type, transport: watched.transport }, ({ attempt }) =>
        attempt === 1 ? retry() : success(),
      );
      await world.publish(topic, jsonMessage('a'));
      await world.eventually(() => watched.recordedCalls.length > 1, 'the second publish of the retry message');
      expectEqual(
        watched.recordedCalls.includes('acknowledged'),
        false,
        'whether the original was acknowledged too early',
      );
      watched.shouldFailPublishes = false;
      await handler.drainAfterRuns('a2');
      const done = watched.recordedCalls.filter((call) => call !== 'failed');
      expectEqual(done, ['published', 'acknowledged', 'acknowledged'], 'the calls that succeeded');
      handler.expectRuns('a1', 'a2');
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: a message that exhausts its attempts through the retry topic becomes one dead letter`,
    releasedTitle: `runtime, ${type}: what was published again to the end is one dead letter`,
    rules: [
      'D-21: maxDeliveries also applies to retry copies',
      'G-20: maxDeliveries: 3 means three handler calls and then one dead letter',
    ],
    needs: ['delayed-delivery'],
    run: withNewTopic(async (world, topic) => {
      const handler = await startWithRetryTopic(world, topic, { type }, () => retry('never'));
      const [id] = await world.publish(topic, jsonMessage('a'));
      await handler.drainAfterRuns('a3');
      handler.expectRuns('a1', 'a2', 'a3');
      const letters = await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME);
      const { REAL_TOPIC, ORIGIN_MESSAGE_ID } = letters[0]?.properties ?? {};
      const origin = [topic, id === undefined ? 'unknown' : formatMessageId(id)];
      expectEqual([payloadTexts(letters), [REAL_TOPIC, ORIGIN_MESSAGE_ID]], [['"a"'], origin], 'the dead letter');
    }),
  }),
);
