// The conformance suite on the adapter for the official client, with the real addon. Cases that the client cannot pass are
// skipped with the reason.
import { conformanceCases, type ConformanceCase } from 'pulsework/testing';
import { pulsar as pulsarTransport, type OfficialModule } from 'pulsework/pulsar';
import { describe } from 'vitest';
import { test } from '../support/pulsar-client/addon-test.js';
import type { SharedPulsar } from '../support/servers/real-pulsar/integration-test.js';
import { UNSUPPORTED } from './official-client-skips.js';
import { pausingBeforeRewinds } from './pausing-before-rewinds.js';
import { realBrokerHarness, runOnRealBroker } from './real-broker-harness.js';

async function run(
  conformanceCase: ConformanceCase,
  {
    module,
    pulsar,
    java,
  }: { module: OfficialModule; pulsar: SharedPulsar; java?: Parameters<typeof realBrokerHarness>[2] },
  skip: Parameters<typeof runOnRealBroker>[2],
): Promise<void> {
  const newTransport = async () => pausingBeforeRewinds(pulsarTransport({ module, serviceUrl: pulsar.serviceUrl }));
  await runOnRealBroker(conformanceCase, realBrokerHarness(pulsar, newTransport, java), skip);
}

describe.concurrent('the pulsar-client transport against a real broker', () => {
  for (const conformanceCase of conformanceCases) {
    const { description, needs = [], realTime = 'gate' } = conformanceCase;
    const reason = UNSUPPORTED[description];
    if (realTime !== 'gate') test(description, ({ skip }) => skip(`${realTime.only}: ${realTime.reason}`));
    else if (reason !== undefined) {
      test(description, ({ skip }) => skip(`not possible with the official client: ${reason}`));
    } else if (needs.includes('producer-batches')) {
      test(description, ({ module, pulsar, java, skip }) => run(conformanceCase, { module, pulsar, java }, skip));
    } else test(description, ({ module, pulsar, skip }) => run(conformanceCase, { module, pulsar }, skip));
  }
});
