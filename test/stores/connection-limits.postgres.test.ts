// The workflow store opens connections beyond the pool's size only where the server's limits leave room for them.
import { postgresWorkflowStore } from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { expect, onTestFinished } from 'vitest';
import { databaseFindings } from '../../src/tools/operations/doctor/database-findings.js';
import { databaseOf } from '../../src/ports/store-database.js';
import { PostgresServer, postgresMissing } from '../support/servers/postgres/postgres-server.js';
import { PostgresPlace, test } from '../support/servers/postgres/postgres-test.js';

const KEY = { name: 'job', id: 'a' };
const POOL_SIZE = 4;

async function limitedRole(postgres: PostgresPlace, limit: number) {
  const { schema } = postgres;
  const { role, url } = await postgres.newRole();
  await databaseOf(postgresWorkflowStore({ pool: postgres.pool, schema }))!.migrate(role);
  await postgres.pool.query(`ALTER ROLE ${role} CONNECTION LIMIT ${limit}`);
  const clock = new FakeClock();
  const newStore = () => {
    const pool = postgres.newPool({ connectionString: url, max: POOL_SIZE, idleTimeoutMillis: 0 });
    return { pool, store: postgresWorkflowStore({ pool, schema, clock }) };
  };
  const count = async (condition = 'true') =>
    (await postgres.pool.query(`SELECT FROM pg_stat_activity WHERE usename = $1 AND ${condition}`, [role])).rowCount;
  return {
    clock,
    count,
    newPool: (max: number) => postgres.newPool({ connectionString: url, max, idleTimeoutMillis: 0 }),
    listeners: () => count(`(query LIKE 'LISTEN%' OR query LIKE '%heartbeat')`),
    /** Starts a worker with a caller that waits for a workflow. */
    async startWorker() {
      const { pool, store } = newStore();
      await store.open();
      onTestFinished(() => store.close());
      onTestFinished(store.changes.watch(KEY, 0, () => undefined));
      await clock.advanceBy(5);
      await store.get(KEY);
      const fillPool = () => Promise.all(Array.from({ length: POOL_SIZE }, () => pool.connect()));
      return { store, fillPool };
    },
    async poolFindings() {
      const findings = await databaseFindings({ workflows: { store: newStore().store, definitions: [] } }, []);
      return findings.filter(({ check }) => check === 'pool');
    },
  };
}

test('a pool as large as the limit of its role can open all its connections', async ({ postgres }) => {
  const role = await limitedRole(postgres, POOL_SIZE);
  const { fillPool } = await role.startWorker();
  await role.clock.advanceBy(1_000);

  for (const client of await fillPool()) client.release();
  expect([await role.count(), await role.listeners()]).toEqual([POOL_SIZE, 0]);
});

test('a store with room for three more connections listens, and answers while its pool is full', async ({
  postgres,
}) => {
  const role = await limitedRole(postgres, POOL_SIZE + 3);
  const { store, fillPool } = await role.startWorker();
  await expect.poll(role.listeners).toBe(1);
  const held = await fillPool();

  expect(await store.get(KEY)).toBeUndefined();
  for (const client of held) client.release();
});

test('a store returns its extra connections when the pools of later workers need the room', async ({ postgres }) => {
  const role = await limitedRole(postgres, 3 * POOL_SIZE);
  const first = await role.startWorker();
  await expect.poll(role.listeners).toBe(1);
  const held = await first.fillPool();
  await first.store.get(KEY);
  for (const client of held) client.release();
  const others = [await role.startWorker(), await role.startWorker()];
  await expect.poll(() => role.clock.advanceBy(1_000).then(role.listeners)).toBe(0);

  // A closed connection counts until its server process has ended.
  await expect
    .poll(async () => {
      const clients = await Promise.all([first, ...others].map(({ fillPool }) => fillPool()));
      for (const client of clients.flat()) client.release();
      return role.count();
    })
    .toBe(3 * POOL_SIZE);
  expect(await role.listeners()).toBe(0);
});

test('a store returns its extra connections when a second pool of its process needs the room', async ({ postgres }) => {
  const role = await limitedRole(postgres, POOL_SIZE + 6);
  const { store, fillPool } = await role.startWorker();
  await expect.poll(role.listeners).toBe(1);
  const second = role.newPool(6);
  for (const client of await Promise.all(Array.from({ length: 6 }, () => second.connect()))) client.release();
  await role.clock.advanceBy(5_000);
  await store.get(KEY);
  await expect.poll(() => role.clock.advanceBy(1_000).then(role.listeners)).toBe(0);

  for (const client of await fillPool()) client.release();
  expect(await role.count()).toBe(POOL_SIZE + 6);
});

test('a store opens spare connections, but no listener, if the pools exceed `max_connections`', async ({ skip }) => {
  skip(postgresMissing() !== undefined, postgresMissing());
  const server = await PostgresServer.start({ max_connections: '20' });
  const postgres = new PostgresPlace(server.url);
  onTestFinished(() => postgres.end().then(() => server.stop()));
  const role = await limitedRole(postgres, -1);
  for (let n = 0; n < 3; n++) await role.startWorker();
  const { store, fillPool } = await role.startWorker();
  const held = await fillPool();

  expect(await store.get(KEY)).toBeUndefined();
  for (const client of held) client.release();
  await expect.poll(() => role.clock.advanceBy(1_000).then(role.listeners)).toBe(0);
  expect(await role.poolFindings()).toMatchObject([
    { message: expect.stringContaining('wake-ups and results take longer') as string },
  ]);
});

test('doctor warns, without failing `--strict`, if a limit leaves no room for one worker', async ({ postgres }) => {
  expect(await (await limitedRole(postgres, 6)).poolFindings()).toMatchObject([
    { status: 'warning', message: expect.stringMatching(/7 connections.*role.* is 6/) as string, isOptional: true },
  ]);
  expect(await (await limitedRole(postgres, 7)).poolFindings()).toMatchObject([{ status: 'ok' }]);
});

test('doctor counts the pools of the running workers', async ({ postgres }) => {
  const role = await limitedRole(postgres, 14);
  await role.startWorker();
  await role.startWorker();
  expect(await role.poolFindings()).toMatchObject([{ status: 'ok' }]);
  await role.startWorker();

  expect(await role.poolFindings()).toMatchObject([{ fix: expect.stringContaining('21') as string }]);
});
