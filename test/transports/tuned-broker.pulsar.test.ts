// Repeats the tests that depend on batch index acknowledgement or on the precision of delayed delivery, on a broker
// where both differ from the defaults of Pulsar 4.0. No namespace or topic policy can change them.
import { describe, expect } from 'vitest';
import { conformanceCases } from '../../src/testing.js';
import { runExactlyOnce } from '../campaign/exactly-once/exactly-once-run.js';
import { runOnRealBroker, wireHarness } from '../conformance/real-broker-harness.js';
import { differenceOf } from '../campaign/differential/differential-run.js';
import { programFrom } from '../campaign/differential/program.js';
import { testWithBroker } from '../support/servers/real-pulsar/integration-test.js';
import { SharedPulsar } from '../support/servers/real-pulsar/shared-pulsar.js';
import { partialBatchCases } from './partial-batch-cases.js';

/** Includes the start of the broker. */
const PATIENT = { timeout: 600_000 };

const settings = {
  acknowledgmentAtBatchIndexLevelEnabled: true,
  isDelayedDeliveryDeliverAtTimeStrict: true,
  delayedDeliveryTickTimeMillis: 100,
};
const test = testWithBroker({ proxies: 0, transactions: true, settings });

describe('on a broker with batch index acknowledgement enabled', PATIENT, () => {
  for (const { title, run } of partialBatchCases) {
    test(title('Java'), ({ broker, java }) => run(new SharedPulsar(broker), java));
    test(title('Python'), ({ broker, python }) => run(new SharedPulsar(broker), python));
  }

  test('workers that handle several messages per transaction publish each output exactly once, even when they are killed', async ({
    broker,
    java,
  }) => {
    const options = { type: 'key-shared', ordering: 'none', concurrency: 16 } as const;
    const plan = { seed: 7, jobs: 150, batchSize: 10, kills: 3, brokerKills: 0, processes: 2, options, group: true };
    const totals = { jobs: 0, kills: 0, brokerKills: 0, told: 0 };

    expect(await runExactlyOnce(plan, broker, java, totals)).toEqual([]);
    expect(totals.kills).toBe(3);
  });
});

describe.concurrent('the wire client on a broker with batch index acks and strict delayed delivery', PATIENT, () => {
  for (const conformanceCase of conformanceCases) {
    const { description, needs = [], realTime = 'gate' } = conformanceCase;
    if (realTime !== 'gate' || !(needs.includes('producer-batches') || needs.includes('delayed-delivery'))) continue;
    test(description, ({ broker, java, skip }) =>
      runOnRealBroker(conformanceCase, wireHarness(new SharedPulsar(broker), java), skip),
    );
  }
});

test(
  'random programs give the same results on the embedded broker and on Pulsar with batch index acknowledgement',
  PATIENT,
  async ({ startBroker }) => {
    // With transactions on, Pulsar 4.0.7 still withholds the acknowledged messages of a batch after a seek.
    const broker = await startBroker({ proxies: 0, settings });
    const differences = [1, 2, 3, 4].map((seed) => differenceOf(programFrom(seed), new SharedPulsar(broker), 30_000));

    expect((await Promise.all(differences)).filter((found) => found !== undefined)).toEqual([]);
  },
);
