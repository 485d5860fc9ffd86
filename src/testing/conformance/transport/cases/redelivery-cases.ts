// Redelivery of single messages on Shared and Key_Shared: order, counts when they grow and when they reset.
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { redeliveryCounts, expectEqual, expectTrue, payloadText, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads } from '../subscription-expectations.js';
import { receiveFromSubscriptions } from '../test-subscription.js';

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  ['shared', 'key-shared'],
  (type) => ({
    description: `${type}: each redelivery request raises the redelivery count by one`,
    releasedTitle: `${type}: each request for redelivery counts one`,
    rules: ["A-17: each redelivery request raises the entry's redelivery count by one, whatever its reason"],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const subscription = await world.subscribe(topic, { type });
      for (const count of [0, 1, 2, 3]) {
        const message = await subscription.takeOne();
        expectEqual(message.redeliveryCount, count, 'the redelivery count');
        await subscription.redeliver(message);
      }
    }),
  }),
  (type) => ({
    description: `${type}: only the nacked message is redelivered, and only its redelivery count rises`,
    releasedTitle: `${type}: only what was asked for comes again, and only its count grows`,
    rules: ["A-17: each redelivery request raises the entry's redelivery count by one, whatever its reason"],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic, { type });
      const [, b] = await subscription.take(3);
      await subscription.redeliver(b);
      expectEqual(redeliveryCounts(await subscription.expectTexts('b')), [1], 'the redelivery count');
      await subscription.expectQuiet();
      await world.publish(topic, 'd');
      expectEqual(redeliveryCounts(await subscription.expectTexts('d')), [0], 'the redelivery count of a new message');
    }),
  }),
  (type) => ({
    description: `${type}: redeliveries arrive before new messages, lowest position first`,
    releasedTitle: `${type}: what comes again goes before what is new, smallest position first`,
    rules: ['S-20: redeliveries are dispatched before new messages, in topic order'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b', 'c', 'd', 'e');
      const subscription = await world.subscribe(topic, { type, prefetch: 0 });
      const [a, , c] = await subscription.take(3);
      await subscription.redeliver(c, a);
      await subscription.expectTexts('a', 'c', 'd', 'e');
    }),
  }),
  (type) => ({
    description: `${type}: a nack of another consumer's message is ignored`,
    releasedTitle: `${type}: an id that is not pending at the asking consumer is ignored and not counted`,
    rules: ['S-22: a redelivery request ignores messages that are not assigned to the requesting consumer'],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const one = await world.subscribe(topic, { type });
      const two = await world.subscribe(topic, { type, transport: await world.newTransport() });
      await world.publish(topic, ...Array.from({ length: 20 }, (_, i) => ({ key: `key-${i}` })));
      const [ofOne = [], ofTwo = []] = await receiveFromSubscriptions(world, [one, two], 20);
      await one.redeliver(...ofTwo);
      await one.expectQuiet();
      await two.expectQuiet();
      await one.redeliver(...ofOne);
      // On a Shared subscription, either consumer may receive the redeliveries.
      const again = (await receiveFromSubscriptions(world, [one, two], ofOne.length)).flat();
      expectTrue(
        again.every(({ redeliveryCount }) => redeliveryCount === 1),
        `counts must be 1, got ${redeliveryCounts(again).join(', ')}`,
      );
    }),
  }),
  (type) => ({
    description: `${type}: a nack of an acknowledged message is ignored`,
    releasedTitle: `${type}: an acknowledged message is not asked back`,
    rules: [
      'S-22: a redelivery request ignores messages that are not assigned to the requesting consumer',
      'N-26: the broker ignores a redelivery request for an acknowledged message',
    ],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const subscription = await world.subscribe(topic, { type });
      const a = await subscription.takeOne();
      await subscription.acknowledge(a);
      await subscription.redeliver(a);
      await subscription.expectQuiet();
    }),
  }),
  (type) => ({
    description: `${type}: an id listed twice in a request is redelivered once`,
    releasedTitle: `${type}: an id that is listed twice is asked for once`,
    rules: ["A-17: each redelivery request raises the entry's redelivery count by one"],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const subscription = await world.subscribe(topic, { type });
      const a = await subscription.takeOne();
      await subscription.redeliver(a, a);
      expectEqual(redeliveryCounts(await subscription.expectTexts('a')), [1], 'the redelivery count');
      await subscription.expectQuiet();
    }),
  }),
  (type) => ({
    description: `${type}: redelivery counts reset when the last consumer leaves`,
    releasedTitle: `${type}: the last consumer leaving resets the counts`,
    rules: ['A-19: redelivery counts reset when the last consumer leaves'],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const first = await world.subscribe(topic, { type });
      await first.redeliver(await first.takeOne());
      await first.takeOne();
      await first.close();
      const second = await world.subscribe(topic, { type });
      expectEqual(redeliveryCounts(await second.expectTexts('a')), [0], 'the redelivery count');
    }),
  }),
  (type) => ({
    description: `${type}: a closed consumer's messages go to other consumers with unchanged redelivery counts`,
    releasedTitle: `${type}: a consumer that leaves gives its messages to the others, counts unchanged`,
    rules: [
      'S-24: the unacknowledged entries of a closed consumer go to the remaining consumers',
      'A-18: closing does not count as a redelivery',
    ],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const leaving = await world.subscribe(topic, { type });
      await world.publish(topic, 'a', 'b', 'c');
      const [a, b] = await leaving.take(3);
      await leaving.redeliver(a);
      await leaving.takeOne();
      await leaving.acknowledge(b);
      const staying = await world.subscribe(topic, { type, transport: await world.newTransport() });
      await leaving.close();
      expectEqual(redeliveryCounts(await staying.expectTexts('a', 'c')), [1, 0], 'redelivery counts');
      await staying.expectQuiet();
    }),
  }),
  (type) => ({
    description: `${type}: a message nacked while still in the receiver queue is delivered once`,
    releasedTitle: `${type}: a message that still lies in the client when it is asked back is handed on once`,
    rules: ['N-33: the client drops prefetched copies before it requests redelivery'],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      // One read serves the whole backlog, so b arrives with a. A nack that crosses b in transit yields two copies.
      const [, id] = await world.publish(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic, { type });
      await subscription.expectTexts('a');
      await world.elapse(200);
      if (id !== undefined) await subscription.port.redeliver([id]);
      const messages = await subscription.take(2);
      expectEqual([...payloadTexts(messages)].sort(), ['b', 'c'], 'the received messages');
      await subscription.expectQuiet();
    }),
  }),
  (type) => ({
    description: `${type}: a nack does not redeliver a message whose acknowledgement is in flight`,
    releasedTitle: `${type}: a message whose acknowledgement is under way does not come again for a request made after it`,
    rules: ['A-10: a message is not delivered again while its acknowledgement is in transit'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic, { type });
      const [a, b] = await subscription.take(2);
      await Promise.all([subscription.acknowledge(a), subscription.redeliver(a, b)]);
      await expectOnlyPayloads(subscription, 'b');
    }),
  }),
  (type) => ({
    description: `${type}: a nack also raises the redelivery count of messages still in the receiver queue`,
    releasedTitle: `${type}: asking for everything counts also what only lies in the client`,
    rules: ['A-20: redelivering all messages also raises the redelivery counts of prefetched messages'],
    needs: ['redelivery-count', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const ids = await world.publish(topic, 'a', 'b', 'c');
      const subscription = await world.subscribe(topic, { type });
      await subscription.takeOne();
      await world.eventually(
        async () => (await world.figures(topic)).unacknowledged === 3,
        'the client has prefetched all messages',
      );
      await world.until(subscription.port.redeliver(ids), 'a request for redelivery');
      expectEqual(redeliveryCounts(await subscription.expectTexts('a', 'b', 'c')), [1, 1, 1], 'redelivery counts');
      await subscription.expectQuiet();
    }),
  }),
  (type) => ({
    description: `${type}: a new first consumer receives each unacknowledged message once, despite earlier nacks`,
    releasedTitle: `${type}: the first consumer after a time without any finds what is left once, whatever was asked back`,
    rules: ['S-06: the first consumer of an empty subscription receives each unacknowledged message only once'],
    needs: ['redelivery-count', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const texts = ['a', 'b', 'c', 'd', 'e', 'f'];
      await world.publish(topic, ...texts);
      const first = await world.subscribe(topic, { type, prefetch: 1 });
      const [a, b] = await first.take(2);
      // A read that is still in progress at the close would reach the next consumer as an extra copy.
      await world.eventually(
        async () => (await world.figures(topic)).unacknowledged > 2,
        'the next message is prefetched',
      );
      await first.redeliver(a, b);
      await first.close();
      const second = await world.subscribe(topic, { type });
      expectEqual(redeliveryCounts(await second.expectTexts(...texts)), [0, 0, 0, 0, 0, 0], 'redelivery counts');
      await second.expectQuiet();
    }),
  }),
  (type) => ({
    description: `${type}: a steady stream of redelivery requests starves neither old nor new messages`,
    releasedTitle: `${type}: a steady stream of redelivery requests starves neither the old nor the new`,
    rules: [
      'S-20: redeliveries are dispatched before new messages',
      'S-10: the client grants more permits as it consumes messages',
    ],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, ...Array.from({ length: 10 }, (_, i) => String(i)));
      const subscription = await world.subscribe(topic, { type, prefetch: 4 });
      const counts = new Map<string, number>();
      const deliveries = new Set<string>();
      // Each fails five times, so 60 deliveries settle all ten. The margin allows for duplicates.
      for (let left = 70; left > 0 && counts.size < 10; left -= 1) {
        const message = await subscription.takeOne();
        const delivery = `${payloadText(message)}/${message.redeliveryCount}`;
        // A request for a duplicate would raise the count a second time.
        if (deliveries.has(delivery) || counts.has(payloadText(message))) continue;
        deliveries.add(delivery);
        if (message.redeliveryCount < 5) await subscription.redeliver(message);
        else {
          counts.set(payloadText(message), message.redeliveryCount);
          await subscription.acknowledge(message);
        }
      }
      expectEqual([...counts.values()], new Array(10).fill(5), 'the count at which each message was acknowledged');
    }),
  }),
  (type) => ({
    description: `${type}: repeated redelivery requests leak no permits`,
    releasedTitle: `${type}: asking back without end leaves the permits right`,
    rules: [
      'G-12: the client grants a new permit for each message that it discards',
      "A-21: a redelivery request lowers the consumer's unacknowledged count",
    ],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type, prefetch: 2 });
      const ids = await world.publish(topic, 'a', 'b', 'c', 'd');
      await world.elapse(100);
      // Only some of the messages are buffered in the client. None may be lost.
      for (let round = 0; round < 10; round++) {
        await subscription.port.redeliver(ids);
        await world.elapse(10);
      }
      // A copy that was in flight during the redelivery request may arrive in addition to the new copy.
      const messages = [await subscription.takeOne()];
      while (new Set(payloadTexts(messages)).size < ids.length) messages.push(await subscription.takeOne());
      expectEqual([...new Set(payloadTexts(messages))].sort(), ['a', 'b', 'c', 'd'], 'the received messages');
      await subscription.acknowledge(...messages);
      await world.publish(topic, 'last');
      await subscription.takeThrough('last');
      await subscription.expectQuiet();
    }),
  }),
);

const redeliveryRequestCases: readonly TransportCase[] = [
  {
    description: 'shared: a nacked message may be redelivered to another consumer',
    releasedTitle: 'shared: what one consumer gave back may go to another one',
    rules: ['S-20: a redelivery can go to any consumer'],
    needs: ['flow-pause', 'redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const one = await world.subscribe(topic, { prefetch: 0 });
      const a = await one.takeOne();
      const two = await world.subscribe(topic, { transport: await world.newTransport() });
      await one.redeliver(a);
      expectEqual(redeliveryCounts(await two.expectTexts('a')), [1], 'the redelivery count');
    }),
  },
  {
    description: 'an empty list of ids redelivers nothing',
    releasedTitle: 'an empty list of ids asks for nothing',
    rules: [],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a');
      const subscription = await world.subscribe(topic);
      await subscription.takeOne();
      await subscription.redeliver();
      await subscription.acknowledge();
      await subscription.expectQuiet();
    }),
  },
  {
    description: "a redelivery request lowers the consumer's unacknowledged count",
    releasedTitle: 'a redelivery request lowers what the consumer holds',
    rules: ["A-21: a redelivery request lowers the consumer's unacknowledged count"],
    needs: ['statistics'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, 'a', 'b');
      const subscription = await world.subscribe(topic, { prefetch: 0 });
      const [a] = await subscription.take(2);
      await subscription.redeliver(a);
      await world.eventually(
        async () => (await world.figures(topic)).unacknowledged === 1,
        'the unacknowledged count drops by one',
      );
    }),
  },
];

export const redeliveryCases: readonly TransportCase[] = [...perSubscriptionTypeCases, ...redeliveryRequestCases];
