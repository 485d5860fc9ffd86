// One seed of the `retry-rules` campaign for each combination of workers, batching, broker setting and restarts.
import { expect, it } from 'vitest';
import { SHAPES } from '../../campaign/retry-rules/retry-program.js';
import { retryRulesCampaign } from '../../campaign/retry-rules/retry-rules-campaign.js';
import { IS_FULL } from '../../support/sample.js';

/** Every fifth seed still covers each value of each setting. */
const SEEDS = Array.from({ length: SHAPES }, (_, seed) => seed).filter((seed) => IS_FULL || seed % 5 === 0);

it.each(SEEDS)(
  'retries keep their limits, delays and order across workers and rolling restarts (seed %i)',
  async (seed) => {
    expect(await retryRulesCampaign.run(seed, 0, {})).toEqual([]);
  },
);
