// Publishing through both clients on a real, deduplicating broker with a faulty network.
import { expect } from 'vitest';
import { pulsar } from '../../src/pulsar.js';
import { newWireClient, officialClients, type NewClient } from '../campaign/publishes/publishes-clients.js';
import { realPlace } from '../campaign/publishes/publishes-places.js';
import { runPublishes } from '../campaign/publishes/publishes-run.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { test } from '../support/pulsar-client/addon-test.js';
import { SILENT, message } from '../support/pulsar-client/message-kit.js';
import type { RealPulsar } from '../support/servers/real-pulsar/real-pulsar.js';
import { SharedPulsar } from '../support/servers/real-pulsar/shared-pulsar.js';

const PATIENT = { timeout: 400_000 };

async function violationsOfSample(broker: RealPulsar, newClient: NewClient): Promise<readonly string[]> {
  const place = closedAfterTest(await realPlace(new SharedPulsar(broker)));
  const violations: string[] = [];
  for (const seed of [1, 2, 3, 4, 5]) {
    violations.push(...(await runPublishes(seed, place, newClient)).map((text) => `seed ${seed}: ${text}`));
  }
  return violations;
}

test('wire() stores each confirmed publish once and in order, despite faults', PATIENT, async ({ startBroker }) => {
  expect(await violationsOfSample(await startBroker({ proxies: 1, transactions: true }), newWireClient)).toEqual([]);
});

test(
  'pulsar() stores each confirmed publish once and in order, despite faults',
  PATIENT,
  async ({ startBroker, module }) => {
    expect(await violationsOfSample(await startBroker({ proxies: 1 }), officialClients(module))).toEqual([]);
  },
);

test('on pulsar(), a chunked message counts once against maxPendingMessages', async ({ module, pulsar: broker }) => {
  const options = { module, serviceUrl: broker.serviceUrl, maxPendingMessages: 1, logger: SILENT };
  const publisher = await closedAfterTest(pulsar(options)).publisher(broker.newTopic(), { chunking: true });

  const receipts = [1, 6_000_000, 1].map((bytes) =>
    publisher.publish(message('x'.repeat(bytes)), publisher.nextSequenceId()),
  );

  await expect(Promise.all(receipts)).resolves.toHaveLength(3);
});
