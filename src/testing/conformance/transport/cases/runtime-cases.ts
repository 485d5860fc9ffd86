// The runtime on top of a transport: the promises that a user relies on, seen from a handler.
import { fixedBackoff } from '../../../../core/outcome/backoff.js';
import type { Delivery } from '../../../../core/handler/delivery.js';
import { defer, poison, retry, success, type Outcome } from '../../../../core/outcome/outcome.js';
import { SUBSCRIPTION_TYPES } from '../../../../core/message/subscription-spec.js';
import { topic as declareTopic } from '../../../../core/message/topic.js';
import { forSubscriptionTypes, withNewTopic, type TransportCase } from '../conformance-case.js';
import { expectEqual, expectTrue, payloadTexts } from '../expectations.js';
import { drainRuntime, expectNoUnackedMessages, jsonMessage, startHandler } from '../handler-spy.js';

const perSubscriptionTypeCases: readonly TransportCase[] = forSubscriptionTypes(
  SUBSCRIPTION_TYPES,
  (type) => ({
    description: `runtime, ${type}: a handler is retried until it succeeds, with correct attempt numbers`,
    releasedTitle: `runtime, ${type}: a handler is asked again until it succeeds, and attempts are counted truly`,
    rules: ['G-20: attempt numbers start at 1 and grow by one with each failure'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, jsonMessage('a'), jsonMessage('b'));
      const runs: string[] = [];
      const handle = ({ payload, attempt }: Delivery): Outcome => {
        runs.push(`${String(payload)}${attempt}`);
        return payload === 'a' && attempt < 3 ? retry('not yet') : success();
      };
      const runtime = await startHandler(world, topic, handle, { type });
      await world.eventually(() => runs.length === 4, 'four runs');
      await drainRuntime(world, runtime);
      expectEqual(runs.sort(), ['a1', 'a2', 'a3', 'b1'], 'the runs');
      await expectNoUnackedMessages(world, topic, { type });
    }),
  }),
  (type) => ({
    description: `runtime, ${type}: a message that always fails is dead-lettered with the reason, and the original is acknowledged`,
    releasedTitle: `runtime, ${type}: what never succeeds becomes a dead letter that says why, and its original goes`,
    rules: [
      'D-11: REAL_TOPIC and ORIGIN_MESSAGE_ID are set',
      'D-12: the origin id is written as ledger:entry:partition',
      'D-05: maxDeliveries also applies on Exclusive and Failover, where the broker counts no redeliveries',
      'G-20: maxDeliveries: 3 means three handler calls and then one dead letter',
    ],
    run: withNewTopic(async (world, topic) => {
      const message = { ...jsonMessage('bad'), key: 'k', properties: { tenant: 'acme' }, eventTimeMs: 5_000 };
      const [id] = await world.publish(topic, message);
      let runs = 0;
      const handle = (): Outcome => {
        runs += 1;
        return retry('always busy');
      };
      const runtime = await startHandler(world, topic, handle, { type });
      await world.eventually(() => runs === 3, 'three runs');
      await drainRuntime(world, runtime);
      const letters = await world.readDeadLetters(topic, 'billing');
      expectEqual(payloadTexts(letters), ['"bad"'], 'the dead letters');
      const [letter] = letters;
      expectEqual([letter?.key, letter?.eventTimeMs], ['k', 5_000], 'key and event time of the dead letter');
      const { properties = {} } = letter ?? {};
      const wanted = {
        tenant: 'acme',
        REAL_TOPIC: topic,
        ORIGIN_MESSAGE_ID: `${id?.ledgerId}:${id?.entryId}:-1`,
        'pulsework-cause': 'redeliveries-exhausted',
        'pulsework-reason': 'always busy',
        'pulsework-attempt': '3',
        'pulsework-handler': 'billing',
      };
      const shown = Object.fromEntries(Object.keys(wanted).map((name) => [name, properties[name]]));
      expectEqual(shown, wanted, 'properties of the dead letter');
      await expectNoUnackedMessages(world, topic, { type });
    }),
  }),
);

const generalRuntimeCases: readonly TransportCase[] = [
  {
    description: 'runtime: the dead letter topic of a partitioned topic has no partition in its name',
    rules: [
      'D-08: the dead letter topic is `<topic>-<subscription>-DLQ`',
      'D-09: the partitions of a topic share one dead letter topic, without a partition in its name',
      'D-13: REAL_TOPIC is the full topic name without a partition',
    ],
    async run(world) {
      const topic = await world.newTopic(2);
      await world.publish(topic, { ...jsonMessage(1), key: 'a' }, { ...jsonMessage(2), key: 'b' });
      let runs = 0;
      const runtime = await startHandler(world, topic, () => {
        runs += 1;
        return poison('wrong');
      });
      await world.eventually(() => runs === 2, 'two runs');
      await drainRuntime(world, runtime);
      const letters = await world.readDeadLetters(topic, 'billing');
      expectEqual(payloadTexts(letters).sort(), ['1', '2'], 'the dead letters');
      expectEqual(
        letters.map(({ properties }) => properties['REAL_TOPIC']),
        [topic, topic],
        'REAL_TOPIC',
      );
    },
  },
  {
    description: 'runtime: an undecodable payload is dead-lettered with its original bytes',
    releasedTitle: 'runtime: a payload that cannot be read becomes a dead letter with its bytes',
    rules: ['G-18: the dead letter carries the original bytes'],
    run: withNewTopic(async (world, topic) => {
      const seen: unknown[] = [];
      await world.publish(topic, { payload: Uint8Array.of(0xff, 0x7b) }, jsonMessage('fine'));
      const runtime = await startHandler(world, topic, ({ payload }) => {
        seen.push(payload);
        return success();
      });
      await world.eventually(() => seen.length === 1, 'the run of the message that can be read');
      await drainRuntime(world, runtime);
      const [letter] = await world.readDeadLetters(topic, 'billing');
      expectEqual(
        [letter?.payload, letter?.properties['pulsework-cause']],
        [Uint8Array.of(0xff, 0x7b), 'undecodable'],
        'the dead letter',
      );
      expectEqual(seen, ['fine'], 'the payloads passed to the handler');
      await expectNoUnackedMessages(world, topic);
    }),
  },
  {
    description: 'runtime: an outgoing message gets a stable id derived from the incoming message',
    releasedTitle: 'runtime: what follows from a message is published with an id that is the same on each repeat',
    rules: [],
    async run(world) {
      const orders = await world.newTopic();
      const receipts = await world.newTopic();
      const receipt = declareTopic(receipts);
      const [id] = await world.publish(orders, jsonMessage('a'));
      let runs = 0;
      const handle = ({ payload }: Delivery): Outcome => {
        runs += 1;
        return success(receipt.message({ order: payload }, { key: 'k' }));
      };
      const runtime = await startHandler(world, orders, handle);
      const reader = await world.subscribe(receipts);
      const message = await reader.takeOne();
      await drainRuntime(world, runtime);
      expectEqual([payloadTexts([message]), message.key, runs], [['{"order":"a"}'], 'k', 1], 'text, key and runs');
      const origin = `${id?.ledgerId}:${id?.entryId}:-1`;
      expectEqual(message.properties['pulsework-message-id'], `${origin}/billing/0`, 'the id of the outgoing message');
      await expectNoUnackedMessages(world, orders);
    },
  },
  {
    description: 'runtime: each attempt sees the original properties',
    rules: ['G-18: every attempt sees the original properties and bytes'],
    run: withNewTopic(async (world, topic) => {
      const given = { tenant: 'acme', __count: '1' };
      await world.publish(topic, { ...jsonMessage('a'), properties: given });
      const seen: unknown[] = [];
      const handle = ({ properties, attempt }: Delivery): Outcome => {
        seen.push({ ...properties });
        return attempt < 3 ? retry() : success();
      };
      const runtime = await startHandler(world, topic, handle);
      await world.eventually(() => seen.length === 3, 'three runs');
      await drainRuntime(world, runtime);
      expectEqual(seen, [given, given, given], 'properties on each attempt');
    }),
  },
  {
    description: 'runtime: deferring a message does not count as an attempt',
    releasedTitle: 'runtime: a message put off spends no attempt',
    rules: ['Y-22: waiting for a delivery time does not count as an attempt'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, jsonMessage('a'));
      const attempts: number[] = [];
      const handle = ({ attempt }: Delivery): Outcome => {
        attempts.push(attempt);
        return attempts.length < 4 ? defer(50, 'too early') : success();
      };
      const runtime = await startHandler(world, topic, handle, { redelivery: { maxDeliveries: 2 } });
      await world.eventually(() => attempts.length === 4, 'four runs');
      await drainRuntime(world, runtime);
      expectEqual(attempts, [1, 1, 1, 1], 'attempts');
      await expectNoUnackedMessages(world, topic);
    }),
  },
  {
    description: 'runtime: a failing key waits while other keys continue',
    releasedTitle: 'runtime: a failing key waits, the other keys go on',
    rules: ['K-08: only one consumer at a time has unacknowledged messages for a key'],
    run: withNewTopic(async (world, topic) => {
      const sent = ['bad0', 'good0', 'bad1', 'good1'];
      await world.publish(topic, ...sent.map((text) => ({ ...jsonMessage(text), key: text.slice(0, -1) })));
      const done: string[] = [];
      const handle = ({ payload, attempt }: Delivery): Outcome => {
        if (payload === 'bad0' && (attempt < 3 || !done.includes('good1'))) return retry();
        done.push(String(payload));
        return success();
      };
      const runtime = await startHandler(world, topic, handle, {
        type: 'key-shared',
        ordering: 'key',
        redelivery: { maxDeliveries: 1_000, backoff: fixedBackoff(300) },
      });
      await world.eventually(() => done.length === 4, 'four successes');
      await drainRuntime(world, runtime);
      expectEqual(done, ['good0', 'good1', 'bad0', 'bad1'], 'the order of success');
    }),
  },
  {
    description:
      'runtime: a graceful shutdown finishes running handlers and returns other messages without raising their redelivery count',
    releasedTitle: 'runtime: a drain finishes what runs and gives the rest back uncounted',
    rules: ['A-18: closing does not count as a redelivery', 'G-17: handlers run normally until the shutdown deadline'],
    run: withNewTopic(async (world, topic) => {
      await world.publish(topic, ...Array.from({ length: 10 }, (_, i) => jsonMessage(i)));
      const finished: number[] = [];
      const { promise: held, resolve: release } = Promise.withResolvers<void>();
      let begun = 0;
      const handle = async ({ payload }: Delivery): Promise<Outcome> => {
        begun += 1;
        await held;
        finished.push(Number(payload));
        return success();
      };
      const runtime = await startHandler(world, topic, handle, { concurrency: 2 });
      await world.eventually(() => begun === 2, 'two runs at a time');
      const draining = runtime.drain({ deadlineMs: world.timeoutMs });
      release();
      const report = await world.until(draining, 'runtime shutdown');
      expectEqual(
        [report.complete, finished.sort()],
        [true, [0, 1]],
        'whether shutdown completed, and the finished runs',
      );
      const rest = await world.subscribe(topic, { subscription: 'billing' });
      const messages = await rest.take(8);
      expectTrue(
        messages.every(({ redeliveryCount }) => redeliveryCount === 0),
        'shutdown increased the redelivery count of returned messages',
      );
      await rest.expectQuiet();
    }),
  },
  {
    description: 'runtime: each message of a producer batch is acknowledged, retried or dead-lettered on its own',
    releasedTitle: 'runtime: messages of a batch have a fate of their own',
    rules: [
      'N-22: the unit of redelivery is the entry',
      'N-27: acknowledging one message of a batch does not cancel the nack of another',
      'D-07: the messages of a batch are dead-lettered individually',
      'A-11: acknowledged messages of a batch are not redelivered',
    ],
    needs: ['producer-batches'],
    run: withNewTopic(async (world, topic) => {
      // The retried message is last, so that the whole redelivered batch has arrived before the drain starts.
      await world.publishBatch(
        topic,
        jsonMessage('fine'),
        jsonMessage('poison'),
        jsonMessage('fine'),
        jsonMessage('again'),
      );
      const runs: string[] = [];
      const handle = ({ payload, attempt }: Delivery): Outcome => {
        runs.push(`${String(payload)}${attempt}`);
        if (payload === 'poison') return poison('wrong');
        return payload === 'again' && attempt === 1 ? retry() : success();
      };
      const runtime = await startHandler(world, topic, handle);
      await world.eventually(() => runs.includes('again2'), 'the retry of the failed message');
      await drainRuntime(world, runtime);
      expectEqual(runs.sort(), ['again1', 'again2', 'fine1', 'fine1', 'poison1'], 'the runs');
      expectEqual(payloadTexts(await world.readDeadLetters(topic, 'billing')), ['"poison"'], 'the dead letters');
      await expectNoUnackedMessages(world, topic);
    }),
  },
];

export const runtimeCases: readonly TransportCase[] = [...perSubscriptionTypeCases, ...generalRuntimeCases];
