// Seeds of the `stopped-sagas` campaign, with each of its faults.
import { expect, test } from 'vitest';
import { FAULTS, stoppedSagasCampaign, verdictCounts } from '../../campaign/stopped-sagas/stopped-sagas-campaign.js';
import { sampleSize } from '../../support/sample.js';

test('every charge of a stopped saga is kept, refunded or named by its run', async () => {
  for (let seed = 1; seed <= sampleSize(3, 3 * FAULTS.length); seed++) {
    expect({ seed, violations: await stoppedSagasCampaign.run(seed, 0, {}) }).toEqual({ seed, violations: [] });
  }
  expect(Object.keys(verdictCounts).toSorted()).toEqual(['kept', 'named', 'refunded']);
});
