// Acknowledgement of single messages, one by one and cumulative.
import { SUBSCRIPTION_TYPES } from '../../../../core/message/subscription-spec.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { expectEqual, expectRejectedWithCode, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads, expectNewConsumerReceives } from '../subscription-expectations.js';
import { receiveFromSubscriptions } from '../test-subscription.js';

const SINGLE_ACTIVE_TYPES = ['exclusive', 'failover'] as const;
const SHARED_TYPES = ['shared', 'key-shared'] as const;

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `${type}: an acknowledged message is not redelivered`,
    releasedTitle: `${type}: what was acknowledged does not come again`,
    rules: ['S-25: acknowledged entries are skipped'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const first = await world.subscribe(topic, { type });
      await first.acknowledge(...(await first.take(2)));
      await first.close();
      await expectNewConsumerReceives(world, topic, [], { type });
    }),
  }),
  (type) => ({
    description: `${type}: individual acknowledgements after a gap are remembered`,
    releasedTitle: `${type}: acknowledgements beyond a gap are kept one by one`,
    rules: ['S-25: acknowledgements after the mark-delete position are tracked individually'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, '0', '1', '2', '3', '4', '5');
      const first = await world.subscribe(topic, { type });
      const messages = await first.take(6);
      await first.acknowledge(messages[1], messages[3], messages[4]);
      await first.close();
      await expectNewConsumerReceives(world, topic, ['0', '2', '5'], { type });
    }),
  }),
  (type) => ({
    description: `${type}: a repeated acknowledgement succeeds`,
    releasedTitle: `${type}: acknowledging again is no error`,
    rules: ['A-15: acknowledging twice is not an error'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic, { type });
      const [a, b] = await subscription.take(2);
      await subscription.acknowledge(a);
      await subscription.acknowledge(a);
      await subscription.acknowledge(a, b, a);
    }),
  }),
);

const cumulativeAckCases: readonly TransportCase[] = forSubscriptionTypes(
  SINGLE_ACTIVE_TYPES,
  (type) => ({
    description: `${type}: a cumulative acknowledgement covers everything up to its message`,
    rules: ['S-25: a cumulative acknowledgement moves the mark-delete position'],
    needs: ['cumulative-ack'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c', 'd');
      const first = await world.subscribe(topic, { type });
      const messages = await first.take(4);
      await first.acknowledgeCumulative(messages[2]);
      await first.close();
      await expectNewConsumerReceives(world, topic, ['d'], { type });
    }),
  }),
  (type) => ({
    description: `${type}: a cumulative acknowledgement keeps later individual acknowledgements`,
    releasedTitle: `${type}: a cumulative acknowledgement takes in what was acknowledged beyond it`,
    rules: ['S-25: the mark-delete position is the end of the contiguous acknowledged prefix'],
    needs: ['cumulative-ack'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c', 'd');
      const first = await world.subscribe(topic, { type });
      const messages = await first.take(4);
      await first.acknowledge(messages[2]);
      await first.acknowledgeCumulative(messages[1]);
      await first.close();
      await expectNewConsumerReceives(world, topic, ['d'], { type });
    }),
  }),
  (type) => ({
    description: `${type}: a cumulative acknowledgement of an earlier message does not move the cursor back`,
    releasedTitle: `${type}: a cumulative acknowledgement of an earlier message takes nothing back`,
    rules: ['A-15: acknowledging twice is not an error'],
    needs: ['cumulative-ack'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const first = await world.subscribe(topic, { type });
      const messages = await first.take(3);
      await first.acknowledgeCumulative(messages[1]);
      await first.acknowledgeCumulative(messages[0]);
      await first.close();
      const second = await world.subscribe(topic, { type });
      await second.expectTexts('c');
    }),
  }),
);

const sharedSubscriptionCases: readonly TransportCase[] = forSubscriptionTypes(
  SHARED_TYPES,
  (type) => ({
    description: `${type}: a cumulative acknowledgement is rejected and acknowledges nothing`,
    releasedTitle: `${type}: cumulative acknowledgement is refused and acknowledges nothing`,
    rules: ['A-13: cumulative acknowledgement works only on Exclusive and Failover'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const first = await world.subscribe(topic, { type });
      const [, b] = await first.take(2);
      await expectRejectedWithCode(first.acknowledgeCumulative(b), 'NOT_SUPPORTED', `acknowledgeCumulative on ${type}`);
      await first.close();
      const second = await world.subscribe(topic, { type });
      await second.expectTexts('a', 'b');
    }),
  }),
  (type) => ({
    description: `${type}: a consumer may acknowledge another consumer's messages`,
    releasedTitle: `${type}: a consumer may acknowledge what another one holds`,
    rules: ['A-14: a consumer may acknowledge a message that was delivered to another consumer'],
    run: withNewTopic(async (world, topic) => {
      const one = await world.subscribe(topic, { type });
      const two = await world.subscribe(topic, { type, transport: await world.newTransport() });
      await world.publish(topic, ...Array.from({ length: 20 }, (_, i) => ({ key: `key-${i}` })));
      const [ofOne = [], ofTwo = []] = await receiveFromSubscriptions(world, [one, two], 20);
      await one.acknowledge(...ofTwo);
      await two.acknowledge(...ofOne);
      // A close before the acknowledgements arrive starts a redelivery, which could reach the next consumer.
      if (world.hasStatistics) await world.backlogIs(topic, 0);
      await one.close();
      await two.close();
      await expectNewConsumerReceives(world, topic, [], { type });
    }),
  }),
  (type) => ({
    description: `${type}: an acknowledgement cancels a redelivery that is waiting for permits`,
    releasedTitle: `${type}: an acknowledgement overtakes a redelivery that waits for permits`,
    rules: ['S-21: redelivery skips entries that were acknowledged in the meantime'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic, { type, prefetch: 0 });
      const a = await subscription.takeOne();
      await subscription.redeliver(a);
      await subscription.acknowledge(a);
      await expectOnlyPayloads(subscription, 'b');
    }),
  }),
);

const individualAckCases: readonly TransportCase[] = [
  {
    description: 'a message id can be acknowledged after the subscription is reopened',
    releasedTitle: 'an id acknowledges its message also after the subscription was opened again',
    rules: ['A-15: a message can be acknowledged without a pending delivery'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const first = await world.subscribe(topic);
      const [a] = await first.take(2);
      await first.close();
      const second = await world.subscribe(topic, { prefetch: 0 });
      await second.acknowledge(a);
      await expectOnlyPayloads(second, 'b');
    }),
  },
  {
    description: 'a list of ids with one from another topic is rejected and acknowledges nothing',
    releasedTitle: 'a list of ids with one of a foreign topic fails before anything is acknowledged',
    rules: ['G-04: an acknowledgement with an invalid id acknowledges no message'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const first = await world.subscribe(topic);
      const { id } = await first.takeOne();
      const foreign = { ...id, topic: await world.newTopic() };
      await expectRejectedWithCode(
        first.port.acknowledge([id, foreign]),
        'MESSAGE_ID_INVALID',
        'using a message id from another topic',
      );
      await first.close();
      const second = await world.subscribe(topic);
      await second.expectTexts('a');
    }),
  },
  {
    description: 'invalid id lists, ids and signals are rejected with a code and acknowledge nothing',
    releasedTitle: 'what is no list, no message id and no signal is refused by name, and nothing is acknowledged',
    rules: ['G-04: an acknowledgement with an invalid id acknowledges no message'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const first = await world.subscribe(topic);
      const [a] = await first.expectTexts('a');
      const { port } = first;
      for (const wrong of [undefined, 5, [a?.id, null], [a?.id, 'b']] as never[]) {
        await expectRejectedWithCode(port.acknowledge(wrong), 'MESSAGE_ID_INVALID', `acknowledging ${String(wrong)}`);
        await expectRejectedWithCode(
          port.redeliver(wrong),
          'MESSAGE_ID_INVALID',
          `requesting redelivery of ${String(wrong)}`,
        );
      }
      await expectRejectedWithCode(
        port.receive(undefined as never),
        'CONFIGURATION_INVALID',
        'receiving without a signal',
      );
      await first.close();
      await (await world.subscribe(topic)).expectTexts('a');
    }),
  },
  {
    description: 'many messages are acknowledged by one call',
    rules: [],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, ...Array.from({ length: 120 }, (_, i) => String(i)));
      const first = await world.subscribe(topic, { prefetch: 200 });
      const messages = await first.take(120);
      await first.acknowledge(...messages.filter((_, i) => i % 40 !== 7));
      await first.close();
      const second = await world.subscribe(topic);
      expectEqual(payloadTexts(await second.take(3)), ['7', '47', '87'], 'the remaining messages');
      await second.expectQuiet();
    }),
  },
  {
    description: 'concurrent acknowledgements all take effect',
    releasedTitle: 'acknowledgements made at the same time are all kept',
    rules: [],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, ...Array.from({ length: 50 }, (_, i) => String(i)));
      const first = await world.subscribe(topic);
      const messages = await first.take(50);
      await Promise.all(messages.map((message) => first.acknowledge(message)));
      await first.close();
      await expectNewConsumerReceives(world, topic, []);
    }),
  },
  {
    description: 'the broker has an acknowledgement once its promise has resolved',
    rules: ['A-09: an acknowledgement is sent at once, and resolves when the broker has received it'],
    needs: ['ack-receipts', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic);
      const [a, , c] = await subscription.take(3);
      await subscription.acknowledge(a, c);
      expectEqual((await world.figures(topic)).unacknowledged, 1, 'messages that the consumer still holds');
    }),
  },
];

export const acknowledgementCases: readonly TransportCase[] = [
  ...perSubscriptionTypeCases,
  ...cumulativeAckCases,
  ...sharedSubscriptionCases,
  ...individualAckCases,
];
