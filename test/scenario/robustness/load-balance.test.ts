// A few fixed seeds of the `load-balance` campaign.
import { expect, it } from 'vitest';
import { loadBalanceCampaign } from '../../campaign/load-balance/load-balance-campaign.js';

it.each([1, 2, 12, 23, 70, 94])('workers share changing jobs within their memory bound (seed %i)', async (seed) => {
  expect(await loadBalanceCampaign.run(seed, 0, {})).toEqual([]);
});
