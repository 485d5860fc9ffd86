// The conformance suite over the wire on a real Pulsar, in real time.
import { conformanceCases } from 'pulsework/testing';
import { describe } from 'vitest';
import { test } from '../support/servers/real-pulsar/integration-test.js';
import { runOnRealBroker, wireHarness } from './real-broker-harness.js';

describe.concurrent('the built-in wire client against a real broker', () => {
  for (const conformanceCase of conformanceCases) {
    const { description, needs = [], realTime = 'gate' } = conformanceCase;
    if (realTime !== 'gate') test(description, ({ skip }) => skip(`${realTime.only}: ${realTime.reason}`));
    else if (needs.includes('transactions')) {
      test(description, ({ skip }) =>
        skip('the shared broker has no transactions: test/handlers/transactions/transactions.pulsar.test.ts runs it'),
      );
    } else if (needs.includes('producer-batches')) {
      test(description, ({ pulsar, java, skip }) => runOnRealBroker(conformanceCase, wireHarness(pulsar, java), skip));
    } else test(description, ({ pulsar, skip }) => runOnRealBroker(conformanceCase, wireHarness(pulsar), skip));
  }
});
