// A few fixed seeds of the `load-balance` campaign.
import { expect, it } from 'vitest';
import { loadBalanceCampaign } from '../../campaign/load-balance/load-balance-campaign.js';

it.each([1, 2, 3, 4, 5, 6])('workers share changing jobs within their memory bound (seed %i)', async (seed) => {
  expect(await loadBalanceCampaign.run(seed, 0, {})).toEqual([]);
});
