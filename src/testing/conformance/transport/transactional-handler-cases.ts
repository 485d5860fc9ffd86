// Transactional handlers after an abort. On Exclusive and Failover, the abort also redelivers messages that are in flight.
import { deferred } from '../../../core/base/waits.js';
import { TransportError } from '../../../core/base/errors.js';
import { success } from '../../../core/outcome/outcome.js';
import { SUBSCRIPTION_TYPES } from '../../../core/message/subscription-spec.js';
import { topic } from '../../../core/message/topic.js';
import type { Transport } from '../../../ports/transport.js';
import { subscriptionWith } from '../../faults/subscription-with.js';
import { forTypes, type TransportCase } from './conformance-case.js';
import { expectEqual, payloadTexts } from './expectations.js';
import { SUBSCRIPTION, WatchedHandler, json } from './watched-handler.js';

/** The first acknowledgement reaches the broker but appears to fail, so the runtime aborts its transaction. */
function losingFirstAckReceipt(inner: Transport): Transport {
  let acknowledgements = 0;
  return {
    name: inner.name,
    capabilities: inner.capabilities,
    clock: inner.clock,
    maxMessageBytes: inner.maxMessageBytes,
    ...(inner.newTransaction && { newTransaction: inner.newTransaction.bind(inner) }),
    publisher: (name, options) => inner.publisher(name, options),
    close: () => inner.close(),
    subscribe: async (spec) => {
      const subscription = await inner.subscribe(spec);
      return subscriptionWith(subscription, {
        acknowledge: async (ids, where) => {
          await subscription.acknowledge(ids, where);
          acknowledgements += 1;
          if (acknowledgements === 1)
            throw new TransportError('CONNECTION_LOST', 'the test dropped the receipt', { retriable: true });
        },
      });
    },
  };
}

export const transactionalHandlerCases: readonly TransportCase[] = forTypes(SUBSCRIPTION_TYPES, (type) => ({
  description: `runtime, ${type}: after an abort only the aborted message runs again, and each result is published once`,
  rules: ['T-17: an abort redelivers the messages that the transaction acknowledged'],
  needs: ['transactions', 'statistics'],
  async run(world) {
    const [input, output] = [await world.newTopic(), await world.newTopic()];
    const results = topic(output);
    const reader = await world.subscribe(output);
    await world.publish(input, ...['b', 'c', 'a'].map((key) => json(key, { key })));
    const transport = losingFirstAckReceipt(await world.newTransport());
    const options = { type, transport, concurrency: 4, publishes: [results], transactional: { timeoutMs: 60_000 } };
    const others = deferred();
    const handler = await WatchedHandler.start(world, input, options, async ({ payload }) => {
      if (payload !== 'a') await others.promise;
      return success(results.message(payload));
    });
    await reader.expectTexts('"a"');
    others.resolve();
    expectEqual(payloadTexts(await reader.take(2)).toSorted(), ['"b"', '"c"'], 'the other results');
    await world.backlogIs(input, 0, SUBSCRIPTION);
    await handler.drain();
    await reader.expectQuiet();
    handler.expectRuns('a1', 'a1', 'b1', 'c1');
  },
}));
