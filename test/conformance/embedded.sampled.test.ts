// The conformance suite on the embedded broker, in virtual time.
import { FakeClock, conformanceCases, runConformanceCase, type ConformanceHarness } from 'pulsework/testing';
import { missingFor } from '../../src/testing/conformance/transport/conformance-case.js';
import { EmbeddedBroker, embedded, memoryMetadataStore, type EmbeddedTransport } from 'pulsework/embedded';
import { deadLetterTopicName } from 'pulsework';
import { describe, test } from 'vitest';
import { STOCK_BROKER } from '../support/fixtures/stock-broker.js';
import { IS_FULL } from '../support/sample.js';
import { brokerControls } from './embedded-harness.js';
import { readAll } from './read-all.js';

function embeddedHarness(isStock: boolean, deduplication: boolean): ConformanceHarness {
  const clock = new FakeClock();
  const broker = new EmbeddedBroker({
    ...(isStock ? STOCK_BROKER : {}),
    clock,
    deduplication,
    transactions: { store: memoryMetadataStore() },
  });
  return {
    ...brokerControls(broker),
    clock,
    brokerBehaviour: async () => ({
      ...(isStock ? { batchIndexAck: false, earlyDeliveryMs: STOCK_BROKER.delayedDeliveryTickMs } : {}),
      rewindsOnAbort: true,
    }),
    newTransport: async () => embedded({ broker }),
    elapse: (ms) => clock.advanceBy(ms),
    publisherAs: (transport, topic, accessMode) => (transport as EmbeddedTransport).publisher(topic, { accessMode }),
    readDeadLetters: (topic, subscription) =>
      readAll(embedded({ broker }), deadLetterTopicName(topic, subscription), () => clock.advanceBy(1)),
  };
}

describe.each([
  ['default options', false],
  ["Pulsar's defaults", true],
])('the embedded transport with %s', (_, isStock) => {
  // In a sample the two brokers take turns, so each case still runs once.
  const cases = conformanceCases.filter((_case, index) => IS_FULL || index % 2 === Number(isStock));
  for (const conformanceCase of cases) {
    test(conformanceCase.description, async ({ skip }) => {
      const harness = embeddedHarness(isStock, conformanceCase.needs?.includes('deduplicate') === true);
      const { capabilities } = await harness.newTransport();
      const missing = missingFor(conformanceCase, capabilities, harness);
      skip(missing !== undefined, missing);
      await runConformanceCase(conformanceCase, harness);
    });
  }
});
