// A sample of the `exact-values` and `letter-ledger` campaigns.
import { expect, it } from 'vitest';
import { exactValuesCampaign } from '../../campaign/exact-values/exact-values-campaign.js';
import { letterLedgerCampaign } from '../../campaign/letter-ledger/letter-ledger-campaign.js';

it.each([
  { campaign: exactValuesCampaign, seeds: 8 },
  { campaign: letterLedgerCampaign, seeds: 1 },
])(
  'dead letters and payload values stay intact in the first $seeds seeds of $campaign.name',
  { timeout: 300_000 },
  async ({ campaign, seeds }) => {
    for (let seed = 1; seed <= seeds; seed++) expect(await campaign.run(seed, 0, {}), `seed ${seed}`).toEqual([]);
  },
);
