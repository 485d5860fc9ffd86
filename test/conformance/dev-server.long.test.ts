// The conformance suite with the wire client on the development server, in real time. It runs a sample of the cases
// unless DEV_SERVER_CONFORMANCE is "all".
import { setTimeout as sleep } from 'node:timers/promises';
import { deadLetterTopicName, systemClock } from 'pulsework';
import { conformanceCases, type ConformanceHarness } from 'pulsework/testing';
import { wire, type WireTransport } from 'pulsework/wire';
import { describe, test } from 'vitest';
import { startDevBroker, type DevBroker } from '../support/servers/dev-broker.js';
import { brokerControls } from './embedded-harness.js';
import { readToEnd, runOnRealBroker } from './real-broker-harness.js';

const STEP = process.env['DEV_SERVER_CONFORMANCE'] === 'all' ? 1 : 12;
const CASES = conformanceCases.filter(({ realTime = 'gate' }) => realTime === 'gate').filter((_, i) => i % STEP === 0);

function harnessOf({ broker, serviceUrl }: DevBroker): ConformanceHarness {
  return {
    ...brokerControls(broker),
    clock: systemClock,
    timeoutMs: 50_000,
    brokerBehaviour: async () => ({ rewindsOnAbort: true }),
    newTransport: async () => wire({ serviceUrl }),
    elapse: (ms) => sleep(ms),
    publisherAs: (transport, topic, accessMode) =>
      (transport as WireTransport).client.publisher(topic, { batching: { maxDelayMs: 0 }, accessMode }),
    readDeadLetters: (topic, subscription) => readToEnd({ serviceUrl }, deadLetterTopicName(topic, subscription)),
  };
}

describe.concurrent('the built-in wire client against the development broker', () => {
  for (const conformanceCase of CASES) {
    test(conformanceCase.description, async ({ skip }) => {
      const dev = await startDevBroker({ deduplication: conformanceCase.needs?.includes('deduplicate') });
      try {
        await runOnRealBroker(conformanceCase, harnessOf(dev), skip);
      } finally {
        await dev.close();
      }
    });
  }
});
