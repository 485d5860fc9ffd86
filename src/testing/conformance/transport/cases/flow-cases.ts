// Cases for flow control: permits, pausing and ending a pending `receive`.
import { withNewTopic, type TransportCase } from '../conformance-case.js';
import { expectEqual, expectTrue, payloadTexts } from '../expectations.js';
import { receiveFromSubscriptions } from '../test-subscription.js';

const numberedPayloads = (count: number): string[] => Array.from({ length: count }, (_, i) => String(i));

const prefetchLimitCases: readonly TransportCase[] = [
  {
    description: 'an idle consumer buffers at most its prefetch',
    releasedTitle: 'no more than the prefetch lies in a client that takes nothing',
    rules: ['S-10: without permits nothing is sent'],
    run: withNewTopic(async (world, topic) => {
      const slow = await world.subscribe(topic, { prefetch: 3 });
      const quick = await world.subscribe(topic, { transport: await world.newTransport() });
      await world.publish(topic, ...numberedPayloads(30));
      await quick.take(27);
      await quick.expectQuiet();
      await slow.take(3);
      await slow.expectQuiet();
    }),
  },
  {
    description: 'an idle consumer with a prefetch of 0 buffers nothing',
    releasedTitle: 'with a prefetch of 0 nothing lies in a client that does not ask',
    rules: ['S-10: without permits nothing is sent'],
    run: withNewTopic(async (world, topic) => {
      const idle = await world.subscribe(topic, { prefetch: 0 });
      const quick = await world.subscribe(topic, { transport: await world.newTransport() });
      await world.publish(topic, ...numberedPayloads(10));
      await quick.take(10);
      await idle.expectQuiet();
    }),
  },
  {
    description: 'permits are returned as messages are received, even without acknowledgements',
    releasedTitle: 'permits come back as messages are taken, acknowledged or not',
    rules: ['S-10: the client grants more permits each time it has consumed half of its receiver queue'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, ...numberedPayloads(60));
      for (const prefetch of [0, 1, 2, 5]) {
        const subscription = await world.subscribe(topic, { prefetch, subscription: `s${prefetch}` });
        await subscription.expectTexts(...numberedPayloads(60));
      }
    }),
  },
  {
    description: 'shared: two consumers together receive each message exactly once',
    releasedTitle: 'shared: two consumers get all messages, each one once',
    rules: ['S-04: Shared dispatches round-robin'],
    run: withNewTopic(async (world, topic) => {
      const one = await world.subscribe(topic, { prefetch: 5 });
      const two = await world.subscribe(topic, { prefetch: 5, transport: await world.newTransport() });
      await world.publish(topic, ...numberedPayloads(100));
      const taken = await receiveFromSubscriptions(world, [one, two], 100);
      const sorted = payloadTexts(taken.flat()).sort((a, b) => Number(a) - Number(b));
      expectEqual(sorted, numberedPayloads(100), 'the messages received by both consumers');
      expectTrue(
        taken.every((messages) => messages.length > 0),
        'each of two consumers with equal permits must receive messages',
      );
    }),
  },
  {
    description: "a consumer's permits equal its prefetch minus its buffered messages",
    releasedTitle: 'what a consumer may still get is its prefetch less what lies in it',
    rules: ['S-11: permits count messages'],
    needs: ['statistics'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { prefetch: 10, consumerName: 'c' });
      await world.publish(topic, ...numberedPayloads(4));
      await world.eventually(async () => (await world.figures(topic)).permits['c'] === 6, '6 permits are left');
      await subscription.take(4);
      await world.publish(topic, ...numberedPayloads(6));
      await subscription.take(6);
      await world.eventually(async () => {
        const permits = (await world.figures(topic)).permits['c'] ?? 0;
        return permits > 5 && permits <= 10;
      }, 'permits are granted again, to no more than 10');
    }),
  },
  {
    description: '50,000 unacknowledged messages block a consumer until half of them are acknowledged',
    rules: ['S-12: dispatch to a consumer stops at 50,000 unacknowledged messages and resumes at half of that'],
    needs: ['producer-batches'],
    realTime: { only: 'campaign', reason: 'publishes and holds 50,000 messages' },
    run: withNewTopic(async (world, topic) => {
      const batch = numberedPayloads(1_000);
      for (let i = 0; i < 51; i++) await world.publishBatch(topic, ...batch);
      const subscription = await world.subscribe(topic, { prefetch: 1_000 });
      const held = await subscription.take(50_000);
      await subscription.expectQuiet();
      await subscription.acknowledge(...held.slice(0, 24_000));
      await subscription.expectQuiet();
      await subscription.acknowledge(...held.slice(24_000, 26_000));
      await subscription.take(1_000);
    }),
  },
];

const pauseCases: readonly TransportCase[] = [
  {
    description: 'a paused subscription receives only the messages already requested, and continues on resume',
    releasedTitle: 'a paused subscription gets nothing beyond what it was granted, and goes on when resumed',
    rules: ['S-10: without permits nothing is sent'],
    needs: ['flow-pause'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { prefetch: 4 });
      await world.publish(topic, ...numberedPayloads(12));
      await subscription.expectTexts('0');
      await world.elapse(100);
      subscription.port.pause();
      const granted = (await subscription.takeUntilQuiet()).length;
      expectTrue(granted <= 8, `expected at most twice the prefetch after pause(), got ${granted}`);
      subscription.port.resume();
      await subscription.take(11 - granted);
    }),
  },
  {
    description: 'a subscription paused from the start receives nothing until it resumes',
    releasedTitle: 'a subscription that is paused from the start gets nothing, and everything when resumed',
    rules: ['S-10: without permits nothing is sent'],
    needs: ['flow-pause'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { prefetch: 0 });
      subscription.port.pause();
      await world.publish(topic, 'a', 'b');
      await subscription.expectQuiet();
      subscription.port.resume();
      await subscription.expectTexts('a', 'b');
    }),
  },
  {
    description: 'a paused consumer leaves the messages to the others',
    rules: ['S-10: without permits nothing is sent'],
    needs: ['flow-pause'],
    run: withNewTopic(async (world, topic) => {
      const paused = await world.subscribe(topic, { prefetch: 0 });
      const other = await world.subscribe(topic, { transport: await world.newTransport() });
      paused.port.pause();
      await world.publish(topic, ...numberedPayloads(10));
      await other.expectTexts(...numberedPayloads(10));
    }),
  },
  {
    description: 'repeated pause and resume calls grant no extra permits',
    releasedTitle: 'pausing and resuming again and again grants nothing twice',
    rules: ['S-11: permits count messages'],
    needs: ['flow-pause', 'statistics'],
    run: withNewTopic(async (world, topic) => {
      const { port } = await world.subscribe(topic, { prefetch: 10, consumerName: 'c' });
      for (let i = 0; i < 20; i++) {
        port.pause();
        port.resume();
      }
      // The message uses one of the 10 permits.
      await world.publish(topic, 'a');
      await world.eventually(async () => (await world.figures(topic)).permits['c'] === 9, '9 permits are left');
    }),
  },
];

const cancelledReceiveCases: readonly TransportCase[] = [
  {
    description: 'an aborted receive resolves to undefined and loses no message',
    releasedTitle: 'an aborted receive gives undefined and takes no message with it',
    rules: [],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      await subscription.expectQuiet(50);
      await world.publish(topic, 'a', 'b');
      await subscription.expectTexts('a', 'b');
      expectEqual(
        await subscription.port.receive(AbortSignal.abort()),
        undefined,
        'receive() with an already aborted signal',
      );
    }),
  },
  {
    description: 'a pending receive resolves to undefined when the subscription closes',
    releasedTitle: 'a waiting receive gives undefined when the subscription closes',
    rules: [],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic);
      const receiving = subscription.port.receive(new AbortController().signal);
      await subscription.close();
      expectEqual(await world.until(receiving, 'the pending receive() call'), undefined, 'the result of receive()');
    }),
  },
];

export const flowControlCases: readonly TransportCase[] = [
  ...prefetchLimitCases,
  ...pauseCases,
  ...cancelledReceiveCases,
];
