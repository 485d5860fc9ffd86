// The PostgreSQL idempotency store: the conformance cases, and behaviour specific to PostgreSQL.
import type { IdempotencyStore, RecordedOutcome } from 'pulsework';
import { postgresEffects, postgresIdempotencyStore } from 'pulsework/postgres';
import { describe, expect } from 'vitest';
import { PostgresDatabase } from '../../src/stores/postgres/database/postgres-database.js';
import { PostgresIdempotencyStore } from '../../src/stores/postgres/idempotency/postgres-idempotency-store.js';
import { waitForRealEventLoopTurn } from '../../src/system/real-event-loop.js';
import { systemClock } from '../../src/system/system-clock.js';
import { idempotencyStoreCases } from '../conformance/idempotency-store-cases.js';
import { POSTGRES_SETUPS } from '../support/servers/postgres/hosted-postgres.js';
import { test, type PostgresPlace } from '../support/servers/postgres/postgres-test.js';

const SKIPPED: RecordedOutcome = { version: 1, kind: 'skip', reason: 'done' };
const LEASE = { nowMs: 0, leaseMs: 60_000 };

/** Its clock is a row, set to the time of each call. */
async function storeWithClock({ pool, schema }: PostgresPlace): Promise<IdempotencyStore> {
  const database = new PostgresDatabase({ pool, schema, clock: systemClock });
  await database.ensureMigrated();
  await pool.query(
    `CREATE TABLE ${schema}.clock AS SELECT now() AS at; ALTER TABLE ${schema}.clock REPLICA IDENTITY FULL`,
  );
  const store = new PostgresIdempotencyStore(
    database,
    schema,
    waitForRealEventLoopTurn,
    `(SELECT at FROM ${schema}.clock)`,
  );
  const moveTo = ({ nowMs }: { readonly nowMs: number }) =>
    database.transaction('setting the clock', (client) =>
      client.query(`UPDATE ${schema}.clock SET at = to_timestamp($1::double precision / 1000)`, [nowMs]),
    );
  return {
    name: store.name,
    claim: (key, owner, times) => moveTo(times).then(() => store.claim(key, owner, times)),
    renew: (key, owner, times) => moveTo(times).then(() => store.renew(key, owner, times)),
    record: (key, owner, outcome, times) => moveTo(times).then(() => store.record(key, owner, outcome, times)),
    release: (key, owner) => store.release(key, owner),
    rewriteOutcomes: (match, rewrite) => store.rewriteOutcomes(match, rewrite),
    findRecorded: (keys, times) => moveTo(times).then(() => store.findRecorded(keys)),
  };
}

describe.each(POSTGRES_SETUPS)('an idempotency store ($setup)', ({ test: inSetup }) => {
  for (const { title, run } of idempotencyStoreCases) {
    inSetup(title, async ({ postgres }) => run(await storeWithClock(postgres)));
  }
});

test("the idempotency store uses the server's clock and ignores the caller's", async ({ postgres }) => {
  const { pool, schema } = postgres;
  const store = postgresIdempotencyStore({ pool, schema });
  const inTenYears = Date.now() + 10 * 365 * 24 * 3_600_000;
  await store.claim('k', 'one', { nowMs: 0, leaseMs: 60_000 });

  const answer = await store.claim('k', 'two', { nowMs: inTenYears, leaseMs: 60_000 });
  expect(answer).toMatchObject({ kind: 'busy' });
  const { remainingMs } = answer as { readonly remainingMs: number };
  expect(remainingMs).toBeGreaterThan(50_000);
  expect(remainingMs).toBeLessThanOrEqual(60_000);
});

test('looking up keys creates no schema', async ({ postgres: { pool, schema } }) => {
  expect(await postgresIdempotencyStore({ pool, schema }).findRecorded?.(['k'], { nowMs: 0 })).toEqual([]);
  expect((await pool.query('SELECT 1 FROM pg_tables WHERE schemaname = $1', [schema])).rows).toEqual([]);
});

test('an effect store finds the keys that its transactions have recorded', async ({ postgres: { pool, schema } }) => {
  const store = postgresEffects({ pool, schema });
  await store.open();
  const answer = await store.begin('k', { ttlMs: 60_000, waitMs: 1_000 });
  if (answer.kind === 'begun') await answer.transaction.commit(SKIPPED);
  expect(await store.findRecorded?.(['other', 'k'], { nowMs: 0 })).toEqual(['k']);
});

test('idempotency stores share keys within a schema but not across schemas', async ({ postgres }) => {
  const { pool, schema } = postgres;
  await postgresIdempotencyStore({ pool, schema }).claim('k', 'one', LEASE);
  const other = `${schema} "2"`;

  expect(await postgresIdempotencyStore({ pool, schema }).claim('k', 'two', LEASE)).toMatchObject({ kind: 'busy' });
  expect(await postgresIdempotencyStore({ pool, schema: other }).claim('k', 'two', LEASE)).toEqual({ kind: 'claimed' });
  await pool.query(`DROP SCHEMA "${other.replaceAll('"', '""')}" CASCADE`);
});

test('the idempotency store deletes expired outcomes, and keeps unexpired outcomes and claims', async ({
  postgres,
}) => {
  const { pool, schema } = postgres;
  const store = postgresIdempotencyStore({ pool, schema });
  await store.claim('held', 'one', LEASE);
  await store.claim('ended', 'one', { nowMs: 0, leaseMs: 1 });
  for (let n = 0; n < 99; n++) {
    await store.claim(`k${n}`, 'one', LEASE);
    await store.record(`k${n}`, 'one', SKIPPED, { nowMs: 0, ttlMs: n < 40 ? 0 : 60_000 });
  }
  await store.claim('last', 'one', LEASE);
  await store.record('last', 'one', SKIPPED, { nowMs: 0, ttlMs: 60_000 });

  const count = async (): Promise<number> =>
    Number((await pool.query<{ count: string }>(`SELECT count(*) FROM ${schema}.idempotency`)).rows[0]?.count);
  // It is done beside, and takes a moment.
  await expect.poll(count).toBe(62);
  expect(await store.renew('ended', 'one', LEASE)).toBe(true);
});

test('exactly one of 50 concurrent claims succeeds under serializable isolation', async ({ postgres }) => {
  const pool = postgres.newPool({ options: '-c default_transaction_isolation=serializable' });
  const store = postgresIdempotencyStore({ pool, schema: postgres.schema });
  const answers = await Promise.all(Array.from({ length: 50 }, (_, n) => store.claim('k', `owner-${n}`, LEASE)));

  expect(answers.filter(({ kind }) => kind === 'claimed')).toHaveLength(1);
  expect(answers.filter(({ kind }) => kind === 'busy')).toHaveLength(49);
});

test('rewriting many keys compares each record with only a few prefixes', async ({ postgres }) => {
  const { pool, schema } = postgres;
  await postgresIdempotencyStore({ pool, schema }).claim('first', 'one', LEASE);
  // These hide PostgreSQL's two ways to test for a prefix, and count their calls.
  await pool.query(`CREATE SEQUENCE ${schema}.comparisons;
    CREATE FUNCTION ${schema}.counted(text, text) RETURNS boolean LANGUAGE plpgsql
      AS $$ BEGIN PERFORM nextval('${schema}.comparisons'); RETURN starts_with($1, $2); END $$;
    CREATE OPERATOR ${schema}.^@ (LEFTARG = text, RIGHTARG = text, FUNCTION = ${schema}.counted);
    CREATE FUNCTION ${schema}.left(text, integer) RETURNS text LANGUAGE plpgsql
      AS $$ BEGIN PERFORM nextval('${schema}.comparisons'); RETURN pg_catalog.left($1, $2); END $$;
    INSERT INTO ${schema}.idempotency (key, owner, outcome, until)
      SELECT E'scope\\t' || n || E'\\ttype paid', '', '${JSON.stringify(SKIPPED)}', now() FROM generate_series(0, 499) n`);
  const counting = postgres.newPool({ options: `-c search_path=${schema},pg_catalog` });
  const prefixes = Array.from({ length: 100 }, (_, n) => `scope\t${n}\ttype `);
  const seen = new Set<string>();

  await postgresIdempotencyStore({ pool: counting, schema }).rewriteOutcomes?.(
    { keys: [], prefixes },
    (_, key) => void seen.add(key),
  );

  expect(seen).toEqual(new Set(prefixes.map((prefix) => `${prefix}paid`)));
  const { rows } = await pool.query<{ count: number }>(
    `SELECT last_value::integer AS count FROM ${schema}.comparisons`,
  );
  expect(rows[0]?.count).toBeGreaterThanOrEqual(500);
  expect(rows[0]?.count).toBeLessThan(2_000);
});
