// Generated handlers, steps and compensations whose writes outlive them, with and without `guardTransactions`.
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { expect } from 'vitest';
import { systemClock } from '../../../src/system/system-clock.js';
import { runUntidyShop, type UntidyReport } from '../../support/fixtures/untidy-shop.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';

const SEEDS = [1, 2];

function runShop(postgres: PostgresPlace, seed: number, guardTransactions: boolean): Promise<UntidyReport> {
  const broker = new EmbeddedBroker({ clock: systemClock });
  return runUntidyShop({
    seed,
    guardTransactions,
    workerCount: 1,
    schema: postgres.schema,
    newPool: () => postgres.newPool({ max: 12 }),
    newTransport: () => embedded({ broker }),
  });
}

test.for(SEEDS)(
  'with the guard, only the writes of committed runs are stored, and none joins another transaction (seed %i)',
  async (seed, { postgres }) => {
    const report = await runShop(postgres, seed, true);

    expect(report).toMatchObject({ kept: [], lost: [], joined: [] });
    expect(report.lateCount).toBeGreaterThan(0);
  },
);

test('without the guard, the same code keeps writes of runs that were rolled back', async ({ postgres }) => {
  const { kept } = await runShop(postgres, 1, false);

  expect(kept).not.toEqual([]);
});
