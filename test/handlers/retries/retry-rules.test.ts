// One seed of the `retry-rules` campaign for each combination of workers, batching, broker setting and restarts.
import { expect, it } from 'vitest';
import { SHAPES } from '../../campaign/retry-rules/retry-program.js';
import { retryRulesCampaign } from '../../campaign/retry-rules/retry-rules-campaign.js';

it.each(Array.from({ length: SHAPES }, (_, seed) => seed))(
  'retries keep their limits, delays and order across workers and rolling restarts (seed %i)',
  async (seed) => {
    expect(await retryRulesCampaign.run(seed, 0, {})).toEqual([]);
  },
);
