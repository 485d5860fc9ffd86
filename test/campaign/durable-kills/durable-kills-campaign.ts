// `durable-kills`: a process with a durable embedded broker dies by `kill -9` under load, again and again: what a receipt was
// given for is there, what was acknowledged with a receipt stays so, and the file is whole.
import { runDurableKills, type DurableKillTotals } from './durable-kills.js';
import type { Campaign } from '../campaign.js';

const KILLS_PER_RUN = 10;
const totals: DurableKillTotals = { kills: 0, published: 0, acknowledged: 0 };

export const durableKillsCampaign: Campaign = {
  name: 'durable-kills',
  says: `kills a durable embedded broker ${KILLS_PER_RUN} times per run; confirmed writes must survive without corruption`,
  defaultRuns: 20,
  runLimitMs: 180_000,
  run: (seed) => runDurableKills(seed, KILLS_PER_RUN, totals),
  summary: () =>
    `${totals.kills} kills, ${totals.published} receipts of publishes, ${totals.acknowledged} of acknowledgements`,
};
