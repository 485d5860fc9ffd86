// The PostgreSQL effect store: the conformance cases, and behaviour specific to PostgreSQL.
import { postgresEffects, postgresIdempotencyStore, type PostgresQuerier } from 'pulsework/postgres';
import { describe, expect } from 'vitest';
import type { RecordedOutcome } from '../../src/index.js';
import { EFFECT_STORE_CASES, type EffectPlace } from '../conformance/effect-store-cases.js';
import { POSTGRES_SETUPS } from '../support/servers/postgres/hosted-postgres.js';
import { test, type PostgresPlace } from '../support/servers/postgres/postgres-test.js';

const DONE: RecordedOutcome = { version: 1, kind: 'success', messages: [] };
const TIMES = { ttlMs: 60_000, waitMs: 5_000 };

async function placeIn({ pool, schema }: Pick<PostgresPlace, 'pool' | 'schema'>): Promise<EffectPlace> {
  const store = postgresEffects({ pool, schema });
  await store.open();
  await pool.query(`CREATE TABLE ${schema}.line (line text PRIMARY KEY)`);
  return {
    store,
    write: async (tx, line) => {
      await (tx as PostgresQuerier).query(`INSERT INTO ${schema}.line VALUES ($1)`, [line]);
    },
    read: async () => {
      const { rows } = await pool.query<{ line: string }>(`SELECT line FROM ${schema}.line`);
      return rows.map(({ line }) => line);
    },
  };
}

async function beginIn(place: EffectPlace, key = 'k') {
  const answer = await place.store.begin(key, TIMES);
  if (answer.kind !== 'begun') throw new Error(answer.kind);
  return answer.transaction;
}

describe.each(POSTGRES_SETUPS)('a transactional inbox store ($setup)', ({ test: inSetup }) => {
  for (const { name, run } of EFFECT_STORE_CASES) inSetup(name, async ({ postgres }) => run(await placeIn(postgres)));
});

test('commit() fails after a failed statement, even when the handler swallowed the error', async ({ postgres }) => {
  const place = await placeIn(postgres);
  const transaction = await beginIn(place);
  await place.write(transaction.tx, 'a');
  await place.write(transaction.tx, 'a').catch(() => undefined);
  await expect(transaction.commit(DONE)).rejects.toMatchObject({ code: 'STORE_FAILED' });
  await transaction.rollback();
  expect(await place.read()).toEqual([]);
  await (await beginIn(place)).rollback();
});

test('commit() fails when the handler rolled the transaction back itself', async ({ postgres }) => {
  const place = await placeIn(postgres);
  const transaction = await beginIn(place);
  await (transaction.tx as PostgresQuerier).query('ROLLBACK');
  await expect(transaction.commit(DONE)).rejects.toThrow(/was rolled back through tx/);
  await transaction.rollback();
});

test('commit() records the outcome when the handler committed the transaction itself', async ({ postgres }) => {
  const place = await placeIn(postgres);
  const transaction = await beginIn(place);
  await place.write(transaction.tx, 'a');
  await (transaction.tx as PostgresQuerier).query('COMMIT');
  try {
    await transaction.commit(DONE);
  } finally {
    await transaction.rollback();
  }
  expect(await place.store.begin('k', TIMES)).toEqual({ kind: 'recorded', outcome: DONE });
  expect(await place.read()).toEqual(['a']);
});

test('a handler that sends COMMIT and then fails keeps no write, and releases its key', async ({ postgres }) => {
  const place = await placeIn(postgres);
  const transaction = await beginIn(place);
  await place.write(transaction.tx, 'a');
  await (transaction.tx as PostgresQuerier).query('COMMIT');
  await transaction.rollback();

  expect(await place.read()).toEqual([]);
  await (await beginIn(place)).rollback();
});

test('a transaction whose connection is terminated writes nothing and releases its idempotency key at once', async ({
  postgres,
}) => {
  const place = await placeIn(postgres);
  const transaction = await beginIn(place);
  await place.write(transaction.tx, 'a');
  const { rows } = await (transaction.tx as PostgresQuerier).query('SELECT pg_backend_pid() AS pid');
  await postgres.pool.query('SELECT pg_terminate_backend($1, 60000)', [rows[0]?.['pid']]);
  await expect(transaction.commit(DONE)).rejects.toMatchObject({ code: 'STORE_UNREACHABLE' });
  await transaction.rollback();
  expect(await place.read()).toEqual([]);
  await (await beginIn(place)).rollback();
});

test('in one schema, the idempotency store returns an outcome that the effect store committed, and its claim makes the effect store answer "busy"', async ({
  postgres,
}) => {
  const { pool, schema } = postgres;
  const place = await placeIn(postgres);
  await (await beginIn(place, 'a')).commit(DONE);
  const keys = postgresIdempotencyStore({ pool, schema });
  const lease = { nowMs: 0, leaseMs: 60_000 };
  expect(await keys.claim('a', 'somebody', lease)).toEqual({ kind: 'recorded', outcome: DONE });
  await keys.claim('b', 'somebody', lease);
  expect(await place.store.begin('b', TIMES)).toMatchObject({ kind: 'busy' });
});

test.for(['read committed', 'repeatable read', 'serializable'])(
  'begin() waits for a concurrent transaction with the same key, and afterwards begin() returns the committed outcome (%s)',
  async (isolation, { postgres }) => {
    const pool = postgres.newPool({ options: `-c default_transaction_isolation=${isolation.replace(' ', '\\ ')}` });
    const place = await placeIn({ pool, schema: postgres.schema });
    const transaction = await beginIn(place);
    const meanwhile = place.store.begin('k', { ...TIMES, waitMs: 120_000 });
    await postgres.waiting(1);
    await transaction.commit(DONE);

    const answer = await meanwhile;
    // A transaction that has begun does not see it there: it is to be asked again, at once.
    const isBusy = { kind: 'busy', remainingMs: 0 };
    const recorded = { kind: 'recorded', outcome: DONE };
    expect(answer).toEqual(isolation === 'read committed' ? recorded : isBusy);
    expect(await place.store.begin('k', TIMES)).toEqual(recorded);
  },
);
