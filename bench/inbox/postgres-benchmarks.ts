// What `effects`, and `idempotent` with `batch`, cost a PostgreSQL server.
import type pg from 'pg';
import type { Delivery, Topic } from '../../src/index.js';
import { loadEntryPoint, onBothBuilds, type Build } from '../harness/builds.js';
import { newSchemaName, prepareDatabase } from '../harness/database.js';
import type { Benchmark } from '../harness/variant.js';
import { SUBSCRIPTION, afterSetUp, startHandler, type Payment, type Round } from './inbox-load.js';
import { meteredPool } from './postgres-meter.js';

const MESSAGES = 1_000;
const CONCURRENCY = 8;
const BATCH = { maxMessages: 250 };
const TTL_MS = 86_400_000;
const BY_HAND = 'hand-written inbox';
const PLAIN_BATCH = 'batch';

const SHARED = { processes: 1, rounds: 5, prepare: prepareDatabase };

export const postgresInboxBenchmarks: readonly Benchmark[] = [
  {
    ...SHARED,
    name: 'inbox/postgres',
    variants: [
      { name: BY_HAND, warmUpRounds: 1, measure: afterSetUp(startOwnInbox) },
      ...onBothBuilds((build) => ({
        name: 'effects',
        warmUpRounds: 1,
        baseline: BY_HAND,
        measure: afterSetUp(() => startEffects(build)),
      })),
    ],
  },
  {
    ...SHARED,
    name: 'inbox/batch',
    variants: [
      { name: PLAIN_BATCH, warmUpRounds: 1, measure: afterSetUp(() => startBatches('this build', false)) },
      ...onBothBuilds((build) => ({
        name: 'batch, idempotent',
        warmUpRounds: 1,
        baseline: PLAIN_BATCH,
        measure: afterSetUp(() => startBatches(build, true)),
      })),
    ],
  },
];

/** @returns the name of a new schema with the application's tables */
async function createTables(pool: pg.Pool): Promise<string> {
  const schema = newSchemaName();
  await pool.query(`CREATE SCHEMA ${schema}; CREATE TABLE ${schema}.ledger (id text, cents integer);
    CREATE TABLE ${schema}.inbox (id text PRIMARY KEY, until timestamptz); CREATE INDEX ON ${schema}.inbox (until)`);
  return schema;
}

async function book(tx: pg.PoolClient, schema: string, { id, cents }: Payment): Promise<void> {
  await tx.query(`INSERT INTO ${schema}.ledger VALUES ($1, $2)`, [id, cents]);
}

function keyOf({ payload }: Delivery<Payment>): string {
  return payload.id;
}

async function startOwnInbox(): Promise<Round> {
  const { defineHandler, success } = await loadEntryPoint('index', 'this build');
  const { pool, meter } = meteredPool(MESSAGES);
  const schema = await createTables(pool);
  const claimSql = `INSERT INTO ${schema}.inbox VALUES ($1, now()) ON CONFLICT DO NOTHING`;
  const handle = async ({ payload }: Delivery<Payment>) => {
    const tx = await pool.connect();
    await tx.query('BEGIN');
    const { rowCount } = await tx.query(claimSql, [payload.id]);
    if (rowCount === 1) await book(tx, schema, payload);
    await tx.query('COMMIT');
    tx.release();
    return success();
  };
  const handlerFor = (source: Topic<Payment, Payment>) =>
    defineHandler({ name: 'book', source, subscription: SUBSCRIPTION, concurrency: CONCURRENCY, handle });
  return startHandler('this build', handlerFor, { count: MESSAGES, meter });
}

async function startEffects(build: Build): Promise<Round> {
  const { defineHandler, effects, success } = await loadEntryPoint('index', build);
  const { postgresEffects } = await loadEntryPoint('postgres', build);
  const { pool, meter } = meteredPool(MESSAGES);
  const schema = await createTables(pool);
  const inbox = effects({
    key: keyOf,
    scope: 'inbox',
    store: postgresEffects({ pool, schema: newSchemaName() }),
    ttlMs: TTL_MS,
  });
  const handle = async (delivery: Delivery<Payment>) => {
    await book(inbox.transaction(delivery), schema, delivery.payload);
    return success();
  };
  const handlerFor = (source: Topic<Payment, Payment>) =>
    defineHandler({
      name: 'book',
      source,
      subscription: SUBSCRIPTION,
      concurrency: CONCURRENCY,
      effects: inbox,
      handle,
    });
  return startHandler(build, handlerFor, { count: MESSAGES, meter });
}

async function startBatches(build: Build, isIdempotent: boolean): Promise<Round> {
  const { defineHandler, idempotent, success } = await loadEntryPoint('index', build);
  const { postgresIdempotencyStore } = await loadEntryPoint('postgres', build);
  const { pool, meter } = meteredPool(MESSAGES);
  const schema = await createTables(pool);
  const store = postgresIdempotencyStore({ pool, schema: newSchemaName() });
  const once = isIdempotent ? idempotent({ key: keyOf, scope: 'once', store, ttlMs: TTL_MS }) : undefined;
  const handle = async (deliveries: readonly Delivery<Payment>[]) => {
    const columns = [deliveries.map(keyOf), deliveries.map(({ payload }) => payload.cents)];
    await pool.query(`INSERT INTO ${schema}.ledger SELECT * FROM unnest($1::text[], $2::integer[])`, columns);
    return success();
  };
  const handlerFor = (source: Topic<Payment, Payment>) =>
    defineHandler({ name: 'book', source, subscription: SUBSCRIPTION, batch: BATCH, idempotent: once, handle });
  return startHandler(build, handlerFor, { count: MESSAGES, meter });
}
