// A sample of the `redelivery-delay` campaign. It checks that no retry is early, because lateness depends on the
// machine.
import { expect } from 'vitest';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { earlyOrMissing, redeliveryDelays } from '../../campaign/redelivery-delay/redelivery-delay.js';

test('a failed message is redelivered once per backoff step, never early', async ({ pulsar }) => {
  const delays = await redeliveryDelays(pulsar.serviceUrl, pulsar.newTopic(), { jobs: 30, gapMs: 5 });

  expect(earlyOrMissing(delays)).toEqual([]);
});
