import { expect, it } from 'vitest';
import { longOutagesCampaign } from './long-outages-campaign.js';

it.each([1, 2])('workers report long outages, recover and lose nothing (seed %i)', async (seed) => {
  expect(await longOutagesCampaign.run(seed, 0, {})).toEqual([]);
});
