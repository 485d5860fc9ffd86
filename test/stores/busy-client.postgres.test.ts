// The stores send no statement to a client that is running one, because `pg` has deprecated its queue.
import pg from 'pg';
import type { EffectStore } from 'pulsework';
import { postgresEffects, postgresOutbox, type PostgresQuerier } from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { expect, onTestFinished } from 'vitest';
import { waitForRealEventLoopTurn } from '../../src/system/real-event-loop.js';
import { test, type PostgresPlace } from '../support/servers/postgres/postgres-test.js';

const DONE = { version: 1, kind: 'success', messages: [] } as const;

/** `queued` lists the statements that reached a busy client. */
function watchedPool(postgres: PostgresPlace, config: pg.PoolConfig = {}) {
  const pool = postgres.newPool(config);
  const queued: unknown[] = [];
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (...args: unknown[]) => unknown;
    const watchedQuery = (...args: unknown[]): unknown => {
      if (Reflect.get(client, '_activeQuery')) queued.push(args[0]);
      return query(...args);
    };
    Object.assign(client, { query: watchedQuery });
  });
  const clock = new FakeClock();
  return { queued, clock, options: { pool, clock, schema: postgres.schema } };
}

async function begin(store: EffectStore<PostgresQuerier>) {
  const answer = await store.begin('key', { ttlMs: 60_000, waitMs: 5_000 });
  if (answer.kind !== 'begun') throw new Error(answer.kind);
  return answer.transaction;
}

/** Begins an `effects` transaction whose handler waits for a locked table. */
async function beginBlockedInsert(postgres: PostgresPlace, config?: pg.PoolConfig) {
  const { schema } = postgres;
  await postgresEffects({ pool: postgres.pool, schema }).open();
  await postgres.pool.query(`CREATE TABLE ${schema}.orders (id text)`);
  const holder = new pg.Client({ connectionString: postgres.url, application_name: schema });
  holder.on('error', () => undefined);
  await holder.connect();
  onTestFinished(() => holder.end());
  await holder.query(`BEGIN; LOCK TABLE ${schema}.orders`);
  const { queued, clock, options } = watchedPool(postgres, config);
  const transaction = await begin(postgresEffects(options));
  const insert = transaction.tx.query(`INSERT INTO ${schema}.orders VALUES ('A-1')`).catch((error: unknown) => error);
  await postgres.waiting(1);
  const unlock = () => holder.query('COMMIT');
  const orders = async () => (await postgres.pool.query<object>(`SELECT id FROM ${schema}.orders`)).rows;
  return { queued, clock, pool: options.pool, transaction, insert, unlock, orders };
}

test("a rollback waits for the handler's statement that timed out, and keeps the connection", async ({ postgres }) => {
  const blocked = await beginBlockedInsert(postgres, { query_timeout: 1_000 });
  await blocked.clock.advanceBy(5_000);
  expect(await blocked.insert).toMatchObject({ message: 'Query read timeout' });

  const rollback = blocked.transaction.rollback();
  await blocked.unlock();
  await rollback;

  expect(blocked.queued).toEqual([]);
  expect(await blocked.orders()).toEqual([]);
  expect(blocked.pool.idleCount).toBe(1);
});

test.for(['rollback', 'commit'] as const)(
  'a %s cancels a statement that timed out and stays blocked',
  async (end, { postgres }) => {
    const blocked = await beginBlockedInsert(postgres, { query_timeout: 1_000 });
    await blocked.insert;

    const ending = blocked.transaction[end](DONE).catch((error: unknown) => error);
    if (end === 'commit') {
      // A commit first gives the statement a second to end.
      await waitForRealEventLoopTurn();
      await blocked.clock.advanceBy(1_000);
    }
    await blocked.clock.advanceBy(1_000);

    expect(await ending).toEqual(end === 'commit' ? expect.objectContaining({ code: 'STORE_UNREACHABLE' }) : undefined);
    await postgres.waiting(0);
    expect(blocked.queued).toEqual([]);
  },
);

test('a commit waits for a statement that the handler did not await', async ({ postgres }) => {
  const blocked = await beginBlockedInsert(postgres);

  const commit = blocked.transaction.commit(DONE);
  await blocked.clock.advanceBy(20_000);
  await blocked.unlock();
  await commit;

  expect(await blocked.orders()).toEqual([{ id: 'A-1' }]);
  expect(blocked.queued).toEqual([]);
});

test('heartbeats continue after a long statement of the handler', async ({ postgres }) => {
  const blocked = await beginBlockedInsert(postgres);
  await blocked.clock.advanceBy(5_000);
  await blocked.unlock();
  await blocked.insert;

  await blocked.clock.advanceBy(5_000);

  const heartbeats = `SELECT FROM pg_stat_activity WHERE application_name = $1 AND query = '-- pulsework heartbeat'`;
  await expect.poll(async () => (await postgres.pool.query(heartbeats, [postgres.schema])).rowCount).toBe(1);
  await blocked.transaction.commit(DONE);
  expect(blocked.queued).toEqual([]);
});

test("the outbox leader's simultaneous calls take turns on its connection", async ({ postgres }) => {
  const { queued, options } = watchedPool(postgres);
  const lead = await postgresOutbox(options).store.lead();

  const summaries = await Promise.all([lead?.summary(), lead?.summary(), lead?.summary()]);
  await lead?.end();

  expect(summaries).toMatchObject([{ waiting: 0 }, { waiting: 0 }, { waiting: 0 }]);
  expect(queued).toEqual([]);
});
