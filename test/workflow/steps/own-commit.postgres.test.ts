// Transactional steps that send their own COMMIT, and the guide's recipes for Drizzle and SERIALIZABLE.
import { sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/node-postgres';
import type pg from 'pg';
import { retry } from 'pulsework';
import { postgresEffects, postgresWorkflowStore } from 'pulsework/postgres';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { Fleet } from '../../support/workflow/every-store.js';
import { define, gate } from '../../support/workflow/fleet-tools.js';

const redelivery = { backoff: () => 1 };

async function postgresLedger({ pool, schema }: PostgresPlace) {
  const effects = postgresEffects({ pool, schema });
  await effects.open();
  await pool.query(`CREATE TABLE "${schema}".ledger (cents int)`);
  return {
    effects,
    debitAndCommit: (tx: pg.PoolClient) =>
      drizzle(tx).transaction((db) => db.execute(`INSERT INTO "${schema}".ledger VALUES (5)`)),
    count: async () => (await pool.query(`SELECT FROM "${schema}".ledger`)).rows.length,
  };
}

/** @returns the result or the error's message */
async function run({ pool, schema }: PostgresPlace, code: (flow: ExtendedFlow) => Promise<unknown>) {
  const fleet = new Fleet(() => postgresWorkflowStore({ pool, schema }));
  let outcome: unknown;
  await fleet.run(async () => {
    const { workflows } = await fleet.worker([define('pay', code)]);
    const handle = await workflows.start('pay', { id: 'a', input: null });
    outcome = await handle.result().catch(String);
  });
  return outcome;
}

test.for([
  ['throws', () => Promise.reject(new Error('no seat'))],
  ['asks for a retry', () => retry('busy')],
] as const)('a step that commits and then %s is repeated, and writes once', async ([, fail], { postgres }) => {
  const ledger = await postgresLedger(postgres);
  const outcome = await run(postgres, (flow) =>
    flow.step(
      'debit',
      async ({ tx, attempt }) => {
        await ledger.debitAndCommit(tx);
        return attempt === 1 ? fail() : attempt;
      },
      { effects: ledger.effects, redelivery },
    ),
  );
  expect([outcome, await ledger.count()]).toEqual([2, 1]);
});

test('a step is not repeated if it has committed on a worker of 1.9.0 without recording its result', async ({
  postgres,
}) => {
  const ledger = await postgresLedger(postgres);
  const begin = ledger.effects.begin.bind(ledger.effects);
  ledger.effects.begin = async (key, times) => {
    const leaveClaim = `INSERT INTO ${postgres.schema}.idempotency (key, owner, until) VALUES ($1, 'effects', now())`;
    await postgres.pool.query(leaveClaim, [key]);
    return begin(key, times);
  };
  const outcome = await run(postgres, (flow) =>
    flow.step('debit', ({ tx }) => ledger.debitAndCommit(tx), { effects: ledger.effects, redelivery }),
  );
  expect([outcome, await ledger.count()]).toEqual([expect.stringContaining('own COMMIT'), 0]);
});

test("Drizzle's statements on tx roll back with a failed attempt", async ({ postgres }) => {
  const ledger = await postgresLedger(postgres);
  const outcome = await run(postgres, (flow) =>
    flow.step(
      'debit',
      async ({ tx, attempt }) => {
        await drizzle(tx).execute(sql`INSERT INTO ${sql.identifier(postgres.schema)}.ledger VALUES (5)`);
        return attempt === 1 ? retry('busy') : attempt;
      },
      { effects: ledger.effects, redelivery },
    ),
  );
  expect([outcome, await ledger.count()]).toEqual([2, 1]);
});

test('of two serializable steps that both find the last seat free, one is retried and finds it taken', async ({
  postgres,
}) => {
  const ledger = await postgresLedger(postgres);
  const pool = postgres.newPool({ max: 4, options: '-c default_transaction_isolation=serializable' });
  const effects = postgresEffects({ pool, schema: postgres.schema });
  const bothHaveRead = gate();
  let readCount = 0;
  const outcome = await run(postgres, async (flow) => {
    const booked = await flow.map(
      'book',
      [1, 2],
      async (_, { tx }) => {
        const { rows } = await tx.query(`SELECT FROM "${postgres.schema}".ledger`);
        if (++readCount === 2) bothHaveRead.open();
        await bothHaveRead.opened;
        if (rows.length === 0) await tx.query(`INSERT INTO "${postgres.schema}".ledger VALUES (5)`);
        return rows.length === 0;
      },
      { effects, redelivery },
    );
    return booked.filter(Boolean).length;
  });
  expect([outcome, await ledger.count()]).toEqual([1, 1]);
});
