// Transactional handlers after an abort. On Exclusive and Failover, the abort also redelivers messages that are in flight.
import { TransportError } from '../../../../core/base/errors.js';
import { success } from '../../../../core/outcome/outcome.js';
import type { MessageId } from '../../../../core/message/message-id.js';
import { SUBSCRIPTION_TYPES, type SubscriptionType } from '../../../../core/message/subscription-spec.js';
import { topic } from '../../../../core/message/topic.js';
import type { InTransaction } from '../../../../ports/transaction.js';
import type { Subscription, Transport } from '../../../../ports/transport.js';
import { overrideSubscription } from '../../../faults/override-subscription.js';
import { forSubscriptionTypes, type TransportCase } from '../conformance-case.js';
import type { ConformanceWorld } from '../conformance-world.js';
import { expectEqual, payloadTexts } from '../expectations.js';
import { TEST_SUBSCRIPTION_NAME, HandlerSpy, jsonMessage } from '../handler-spy.js';

/** Replaces the first acknowledgement call. */
function interceptFirstAck(
  inner: Transport,
  acknowledge: (subscription: Subscription, ids: readonly MessageId[], where?: InTransaction) => Promise<void>,
): Transport {
  let acknowledgements = 0;
  return {
    name: inner.name,
    capabilities: inner.capabilities,
    clock: inner.clock,
    maxMessageBytes: inner.maxMessageBytes,
    ...(inner.newTransaction && { newTransaction: inner.newTransaction.bind(inner) }),
    ...(inner.unsupportedOptions && { unsupportedOptions: inner.unsupportedOptions.bind(inner) }),
    publisher: (name, options) => inner.publisher(name, options),
    close: () => inner.close(),
    subscribe: async (spec) => {
      const subscription = await inner.subscribe(spec);
      return overrideSubscription(subscription, {
        acknowledge: (ids, where) => {
          acknowledgements += 1;
          return acknowledgements === 1 ? acknowledge(subscription, ids, where) : subscription.acknowledge(ids, where);
        },
      });
    },
  };
}

/** The first acknowledgement reaches the broker but appears to fail, so the runtime aborts its transaction. */
function dropFirstAckReceipt(inner: Transport): Transport {
  return interceptFirstAck(inner, async (subscription, ids, where) => {
    await subscription.acknowledge(ids, where);
    throw new TransportError('CONNECTION_LOST', 'the test dropped the receipt', { retriable: true });
  });
}

/** Runs the messages a, b and c in one group, and checks their results and the handler's runs. */
async function expectGroupedTransactionResults(
  world: ConformanceWorld,
  { type, transport }: { readonly type: SubscriptionType; readonly transport: Transport },
  expected: { readonly results: readonly string[]; readonly runs: readonly string[] },
): Promise<void> {
  const input = await world.newTopic();
  const output = await world.newTopic();
  const results = topic(output);
  const reader = await world.subscribe(output);
  await world.publish(input, ...['a', 'b', 'c'].map((key) => jsonMessage(key, { key })));
  const options = { type, transport, concurrency: 4, transactional: { timeoutMs: 60_000 } };
  const together = Promise.withResolvers<void>();
  const handler = await HandlerSpy.start(world, input, options, async ({ payload }) => {
    await together.promise;
    return success(results.message(payload));
  });
  await handler.waitForRuns('a1', 'b1', 'c1');
  together.resolve();
  expectEqual(payloadTexts(await reader.take(expected.results.length)).toSorted(), expected.results, 'the results');
  await world.backlogIs(input, 0, TEST_SUBSCRIPTION_NAME);
  await handler.drain();
  await reader.expectQuiet();
  handler.expectRuns(...expected.runs);
}

const groupedTransactionCases: readonly TransportCase[] = forSubscriptionTypes(
  ['shared', 'exclusive'],
  (type) => ({
    description: `runtime, ${type}: after an abort the whole group runs again, and each result is published once`,
    rules: ['T-17: an abort redelivers the messages that the transaction acknowledged'],
    needs: ['transactions', 'statistics'],
    async run(world) {
      const transport = dropFirstAckReceipt(await world.newTransport());
      const runs = ['a1', 'a1', 'b1', 'b1', 'c1', 'c1'];
      await expectGroupedTransactionResults(world, { type, transport }, { results: ['"a"', '"b"', '"c"'], runs });
    },
  }),
  (type) => ({
    description: `runtime, ${type}: a conflict on one input leaves the rest of its group to commit without a second run`,
    rules: ['T-11: after a conflict on one id, none of the acknowledgements takes effect'],
    needs: ['transactions', 'statistics'],
    async run(world) {
      const inner = await world.newTransport();
      const transport = interceptFirstAck(inner, async (subscription, ids, where) => {
        const transaction = await inner.newTransaction?.();
        await subscription.acknowledge(ids.slice(1, 2), { transaction });
        await transaction?.commit();
        await subscription.acknowledge(ids, where);
      });
      await expectGroupedTransactionResults(
        world,
        { type, transport },
        { results: ['"a"', '"c"'], runs: ['a1', 'b1', 'c1'] },
      );
    },
  }),
);

const abortCases: readonly TransportCase[] = forSubscriptionTypes(SUBSCRIPTION_TYPES, (type) => ({
  description: `runtime, ${type}: after an abort only the aborted message runs again, and each result is published once`,
  rules: ['T-17: an abort redelivers the messages that the transaction acknowledged'],
  needs: ['transactions', 'statistics'],
  async run(world) {
    const input = await world.newTopic();
    const output = await world.newTopic();
    const results = topic(output);
    const reader = await world.subscribe(output);
    await world.publish(input, ...['b', 'c', 'a'].map((key) => jsonMessage(key, { key })));
    const transport = dropFirstAckReceipt(await world.newTransport());
    const options = { type, transport, concurrency: 4, publishes: [results], transactional: { timeoutMs: 60_000 } };
    const others = Promise.withResolvers<void>();
    const handler = await HandlerSpy.start(world, input, options, async ({ payload }) => {
      if (payload !== 'a') await others.promise;
      return success(results.message(payload));
    });
    await reader.expectTexts('"a"');
    others.resolve();
    expectEqual(payloadTexts(await reader.take(2)).toSorted(), ['"b"', '"c"'], 'the other results');
    await world.backlogIs(input, 0, TEST_SUBSCRIPTION_NAME);
    await handler.drain();
    await reader.expectQuiet();
    handler.expectRuns('a1', 'a1', 'b1', 'c1');
  },
}));

export const transactionalHandlerCases: readonly TransportCase[] = [...abortCases, ...groupedTransactionCases];
