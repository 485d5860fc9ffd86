// A sample of the campaign `transaction-kills`: random programs with transactions on a durable embedded broker are killed.
import { expect, it } from 'vitest';
import { runTransactionKills } from '../../campaign/transaction-kills/transaction-kills-run.js';

const SEEDS = [20_261_130, 20_261_131, 20_261_132];
const LIMIT_MS = 120_000;

it(
  'randomly generated transactions stay atomic when the broker is killed, and leave no transaction metadata behind',
  async () => {
    const totals = { kills: 0, committed: 0, aborted: 0, cut: 0 };
    for (const seed of SEEDS) expect(await runTransactionKills(seed, totals), `seed ${seed}`).toEqual([]);
    expect(totals.committed).toBeGreaterThan(0);
  },
  LIMIT_MS,
);
