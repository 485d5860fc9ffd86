// Cases for dead letters: attempt limits, content, publishing before acknowledging, and retention.
import { formatMessageId } from '../../../../core/message/message-id.js';
import { poison, retry, success } from '../../../../core/outcome/outcome.js';
import { deadLetterTopicName } from '../../../../core/message/topic-name.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { expectEqual, payloadText, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads } from '../subscription-expectations.js';
import { TransportSpy } from '../transport-spy.js';
import { TEST_SUBSCRIPTION_NAME, HandlerSpy, expectNoUnackedMessages, jsonMessage } from '../handler-spy.js';

const encoder = new TextEncoder();

const contentCases: readonly TransportCase[] = [
  {
    description: "runtime: a dead letter keeps the original's binary key, ordering key, event time and properties",
    releasedTitle: 'runtime: a dead letter carries key bytes, ordering key, event time and properties of its original',
    rules: [
      'D-14: key, ordering key, payload and event time are copied',
      'G-18: the dead letter carries the original payload and properties',
    ],
    run: withNewTopic(async (world, topic) => {
      const key = Uint8Array.of(0xff, 1, 2);
      const orderingKey = encoder.encode('o');
      await world.publish(topic, jsonMessage('a', { key, orderingKey, eventTimeMs: 7_000, properties: { ä: '日本' } }));
      const handler = await HandlerSpy.start(world, topic, {}, () => poison('wrong'));
      await handler.drainAfterRuns('a1');
      const [letter] = await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME);
      const carried = [letter?.key, letter?.orderingKey, letter?.eventTimeMs, letter?.properties['ä']];
      expectEqual(carried, [key, orderingKey, 7_000, '日本'], 'key, ordering key, event time and property');
    }),
  },
  {
    description: 'runtime: a message that is dead-lettered again keeps its first origin',
    releasedTitle: 'runtime: a message that was a dead letter before keeps its first origin',
    rules: ['D-11: REAL_TOPIC and ORIGIN_MESSAGE_ID are set once and kept by later copies'],
    run: withNewTopic(async (world, topic) => {
      const properties = { REAL_TOPIC: 'persistent://public/default/first', ORIGIN_MESSAGE_ID: '(7,8,-1,-1)' };
      await world.publish(topic, jsonMessage('a', { properties }));
      const handler = await HandlerSpy.start(world, topic, {}, () => poison('wrong'));
      await handler.drainAfterRuns('a1');
      const [letter] = await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME);
      const { REAL_TOPIC, ORIGIN_MESSAGE_ID } = letter?.properties ?? {};
      expectEqual({ REAL_TOPIC, ORIGIN_MESSAGE_ID }, properties, 'the origin');
    }),
  },
  {
    description: 'runtime: the origin id of a batched message includes its partition and batch index',
    releasedTitle: 'runtime: the origin id of a message of a batch on a partition names partition and index',
    rules: [
      'D-12: the origin id is written as ledger:entry:partition:index',
      'D-13: REAL_TOPIC is the full topic name without a partition',
      'D-07: the messages of a batch are dead-lettered individually',
    ],
    needs: ['producer-batches'],
    async run(world) {
      const topic = await world.newTopic(1);
      const [, bad] = await world.publishBatch(topic, jsonMessage('good'), jsonMessage('bad'));
      const handler = await HandlerSpy.start(world, topic, {}, ({ payload }) =>
        payload === 'bad' ? poison('wrong') : success(),
      );
      await handler.drainAfterRuns('good1', 'bad1');
      const dead = await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME);
      const { REAL_TOPIC, ORIGIN_MESSAGE_ID } = dead[0]?.properties ?? {};
      const origin = bad === undefined ? 'unknown' : formatMessageId(bad);
      expectEqual([payloadTexts(dead), REAL_TOPIC, ORIGIN_MESSAGE_ID], [['"bad"'], topic, origin], 'text and origin');
      expectEqual(/^\d+:\d+:0:1$/.test(origin), true, 'whether the id names partition 0 and index 1');
      await expectNoUnackedMessages(world, topic);
    },
  },
  ...forSubscriptionTypes(['shared', 'exclusive'], (type) => ({
    description: `runtime, ${type}: the original is acknowledged after the receipt of its dead letter, and not before`,
    rules: [
      'D-17: the original is acknowledged only after its dead letter is published',
      'D-18: a failed dead letter publish is retried, and the original stays unacknowledged meanwhile',
    ],
    run: withNewTopic(async (world, topic) => {
      const watched = new TransportSpy(await world.newTransport(), deadLetterTopicName(topic, TEST_SUBSCRIPTION_NAME));
      watched.shouldFailPublishes = true;
      const options = { type, transport: watched.transport };
      const handler = await HandlerSpy.start(world, topic, options, () => poison('wrong'));
      await world.publish(topic, jsonMessage('a'));
      await world.eventually(() => watched.recordedCalls.length > 1, 'the second publish of the dead letter');
      expectEqual(
        watched.recordedCalls.includes('acknowledged'),
        false,
        'whether the original was acknowledged too early',
      );
      watched.shouldFailPublishes = false;
      await world.eventually(
        () => watched.recordedCalls.includes('acknowledged'),
        'the acknowledgement of the original',
      );
      await handler.drain();
      const last = watched.recordedCalls.filter((call) => call !== 'failed');
      expectEqual(last, ['published', 'acknowledged'], 'the calls that succeeded');
      handler.expectRuns('a1');
      expectEqual(
        payloadTexts(await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME)),
        ['"a"'],
        'the dead letters',
      );
      await expectNoUnackedMessages(world, topic, { type });
    }),
  })),
];

const maxDeliveriesCases: readonly TransportCase[] = [
  ...forSubscriptionTypes(['shared', 'key-shared', 'exclusive', 'failover'], (type) => ({
    description: `runtime, ${type}: maxDeliveries of 1 runs the handler once before dead-lettering`,
    releasedTitle: `runtime, ${type}: a limit of 1 means one call, then the dead letter`,
    rules: ['D-01: maxDeliveries counts all handler calls, including the first'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, jsonMessage('a'));
      const handler = await HandlerSpy.start(world, topic, { type, redelivery: { maxDeliveries: 1 } }, () =>
        retry('never'),
      );
      await handler.drainAfterRuns('a1');
      handler.expectRuns('a1');
      const [letter] = await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME);
      const cause = letter?.properties['pulsework-cause'];
      expectEqual(
        [cause, letter?.properties['pulsework-attempt']],
        ['redeliveries-exhausted', '1'],
        'the dead-letter reason',
      );
      await expectNoUnackedMessages(world, topic, { type });
    }),
  })),
  ...forSubscriptionTypes(['shared', 'key-shared'], (type) => ({
    description: `runtime, ${type}: a message whose redelivery count already exceeds the limit is still handled once`,
    releasedTitle: `runtime, ${type}: what the broker has counted past the limit already is still handled once`,
    rules: [
      'D-02: a message reaches the handler at least once before it is dead-lettered',
      'A-18: the messages of a closed consumer go to others with unchanged redelivery counts',
    ],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const before = await world.subscribe(topic, { type, subscription: TEST_SUBSCRIPTION_NAME });
      await world.publish(topic, jsonMessage('a'));
      for (let failure = 0; failure < 4; failure++) await before.redeliver(await before.takeOne());
      await before.takeOne();
      const handler = await HandlerSpy.start(world, topic, { type }, () => retry('never'));
      await before.close();
      await world.eventually(() => handler.runs.length === 1, 'a run');
      await handler.drain();
      const dead = await world.readDeadLetters(topic, TEST_SUBSCRIPTION_NAME);
      expectEqual([payloadTexts(dead), handler.runs.length], [['"a"'], 1], 'dead letters and runs');
      expectEqual(handler.runs[0]?.delivery.redeliveryCount, 4, "the broker's redelivery count");
      await expectNoUnackedMessages(world, topic, { type });
    }),
  })),
];

const retentionCases: readonly TransportCase[] = [
  ...[0, 2].map((partitions): TransportCase => ({
    description: `a publisher's initial subscription retains its messages, with ${partitions} partitions`,
    releasedTitle: `what is published is kept for the initial subscription of its publisher, ${partitions} partitions`,
    rules: ['D-19: the initial subscription is created with the producer, at the earliest message'],
    async run(world) {
      const topic = await world.newTopic(partitions);
      const transport = await world.newTransport();
      const publisher = await world.until(transport.publisher(topic, { initialSubscription: 'desk' }), 'a publisher');
      const texts = ['a', 'b', 'c', 'd'];
      for (const text of texts) {
        const message = { payload: encoder.encode(text), key: text, properties: {} };
        await world.until(publisher.publish(message, publisher.nextSequenceId()), 'a receipt');
      }
      // A newly created subscription would start after these messages.
      const desk = await world.subscribe(topic, { subscription: 'desk', initialPosition: 'latest' });
      expectEqual([...payloadTexts(await desk.take(4))].sort(), texts, 'the retained messages');
    },
  })),
  {
    description: 'a publisher does not reset an initial subscription that already exists',
    releasedTitle: 'an initial subscription that is there already stays as it is',
    rules: ['D-19: an existing initial subscription is left unchanged'],
    run: withNewTopic(async (world, topic) => {
      const desk = await world.subscribe(topic, { subscription: 'desk' });
      await world.publish(topic, 'a', 'b');
      await desk.acknowledge(await desk.takeOne());
      const transport = await world.newTransport();
      const publisher = await world.until(transport.publisher(topic, { initialSubscription: 'desk' }), 'a publisher');
      await world.until(publisher.close(), 'closing the publisher');
      await expectOnlyPayloads(desk, 'b');
    }),
  },
  {
    description: 'runtime: deadLetterSubscription retains dead letters for a later consumer',
    releasedTitle: 'runtime: a dead letter is kept for who reads it later, from the first one on',
    rules: ['D-19: the dead letter producer creates an initial subscription that retains dead letters'],
    run: withNewTopic(async (world, topic) => {
      const options = { deadLetterSubscription: 'desk' };
      const handler = await HandlerSpy.start(world, topic, options, () => poison('wrong'));
      await world.publish(topic, jsonMessage('a'));
      await handler.drainAfterRuns('a1');
      const desk = await world.subscribe(deadLetterTopicName(topic, TEST_SUBSCRIPTION_NAME), {
        subscription: 'desk',
        initialPosition: 'latest',
      });
      expectEqual(payloadText(await desk.takeOne()), '"a"', 'the dead letter');
      await desk.expectQuiet();
    }),
  },
];

export const deadLetterCases: readonly TransportCase[] = [...contentCases, ...maxDeliveriesCases, ...retentionCases];
