// What the PostgreSQL workflow store does for busy pools, waiting callers and large searches.
import pg from 'pg';
import { postgresWorkflowStore, type PostgresStoreOptions } from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { expect, onTestFinished, vi } from 'vitest';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { eventually } from '../../support/workflow/every-store.js';

const KEY = { name: 'job', id: 'a' };
const NEW = { version: 1, seed: 's', attributes: {} };
const LEASE = { owner: 'one', nowMs: 0, leaseMs: 1_000 };
const range = (length: number) => Array.from({ length }, (_, n) => n);

async function open({ pool, schema, clock }: PostgresStoreOptions) {
  const store = postgresWorkflowStore({ pool, schema, clock });
  await store.open();
  onTestFinished(() => store.close());
  return store;
}

test('a lease is renewed while other queries fill the pool, on a connection with the same setup', async ({
  postgres,
}) => {
  const pool = postgres.newPool({ max: 2 });
  const store = await open({ pool, schema: postgres.schema });
  await store.start(KEY, NEW, 0);
  const { epoch } = (await store.acquire(KEY, LEASE))!;
  const held = [await pool.connect(), await pool.connect()];
  const setUp = vi.fn<(client: pg.PoolClient) => void>();
  pool.on('connect', setUp);

  expect(await store.renew(KEY, epoch, LEASE)).toEqual({ inboxSeq: 0 });
  expect(setUp).toHaveBeenCalledOnce();
  for (const client of held) client.release();
});

test('an announcement reaches a watcher of another store', async ({ postgres }) => {
  const worker = await open(postgres);
  const client = await open(postgres);
  const listener = vi.fn<() => void>();
  // The workflow does not exist, so polling reports nothing.
  onTestFinished(client.changes.watch(KEY, 0, listener));
  await eventually(() => (worker.changes.announce(KEY), listener.mock.calls.length)).toBeGreaterThan(0);

  expect(listener).toHaveBeenCalledWith({ ended: false, inboxSeq: 0, isAnnounced: true });
});

test('the listening connection closes soon after the pool has ended', async ({ postgres }) => {
  const { schema, url } = postgres;
  const clock = new FakeClock();
  const pool = new pg.Pool({ connectionString: url, application_name: schema, max: 1 });
  const sql = `SELECT FROM pg_stat_activity JOIN pg_locks USING (pid) WHERE application_name = $1 AND locktype = 'advisory' AND objsubid = 1`;
  const listeners = async () => (await postgres.pool.query(sql, [schema])).rowCount;
  const unwatch = (await open({ pool, schema, clock })).changes.watch(KEY, 0, () => undefined);
  await clock.advanceBy(5);
  await eventually(listeners).toBe(1);
  unwatch();
  await pool.end();
  await clock.advanceBy(5_000);

  await eventually(listeners).toBe(0);
});

test('concurrent reads of schedules share statements', async ({ postgres }) => {
  const store = await open(postgres);
  const keys = range(64).map((n) => ({ name: 'pulsework/schedule/job', id: `${n}` }));
  await Promise.all(keys.map((key) => store.start(key, NEW, 0)));
  const checkouts = vi.spyOn(postgres.pool, 'connect');

  expect((await Promise.all(keys.map((key) => store.read(key)))).map((each) => each?.record)).toMatchObject(keys);
  expect(checkouts).toHaveBeenCalledTimes(2);
});

test('a search finds a frequent attribute value behind many newer workflows', async ({ postgres }) => {
  const store = await open(postgres);
  await Promise.all(
    range(1_500).map((n) =>
      store.start({ name: 'job', id: `${n}` }, { ...NEW, attributes: { batch: n < 1_100 ? 'old' : 'new' } }, n),
    ),
  );
  const find = async (filter: object) =>
    (await store.list({ attributes: { batch: 'old' }, limit: 2, ...filter })).map(({ id }) => id);

  expect(await find({ order: 'newest' })).toEqual(['1099', '1098']);
  expect(await find({ name: 'job' })).toEqual(['0', '1']);
  expect(await find({ status: 'failed' })).toEqual([]);
});
