// A few fixed seeds of the `load-balance` campaign.
import { expect, it } from 'vitest';
import { loadBalanceCampaign } from '../../campaign/load-balance/load-balance-campaign.js';

it.each([1, 2, 12, 23, 70, 94])(
  'workers share the load and stay within their memory limit as job speed and size change (seed %i)',
  async (seed) => {
    expect(await loadBalanceCampaign.run(seed, 0, {})).toEqual([]);
  },
);
