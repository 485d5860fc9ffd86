// A start wakes its worker, and an end reaches its caller, in the round trip of the write.
import type pg from 'pg';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import type { WorkflowStore } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { BuiltInTraits } from '../../../src/ports/store-traits.js';
import { createWorkflowWrite } from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { pgbouncerMissing, startPgBouncer } from '../../support/servers/postgres/pgbouncer.js';
import type { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test } from '../../support/servers/postgres/private-postgres.js';
import { countRoundTrips } from '../../support/servers/postgres/round-trips.js';
import { eventually } from '../../support/workflow/every-store.js';
import { releasedPackage } from '../../support/workflow/released-package.js';

const JOB = { version: 1, input: null, seed: 's', attributes: {} };
const END = { change: { status: 'completed', result: 1 } } as const;
/** Too long for a pipeline, so its start takes a round trip each for the locks, the statement and the commit. */
const LARGE_INPUT = 'x'.repeat(50_000);
const keyOf = (id: string) => ({ name: 'job', id });

async function open(store: WorkflowStore): Promise<WorkflowStore> {
  await store.open();
  onTestFinished(() => store.close());
  return store;
}

/** A store that waits for the ends of "a" and "b". Its polls have a `writeVersion`, so `ended` has only notifications. */
async function listenForEnds(postgres: PostgresPlace, createStore = postgresWorkflowStore) {
  const store = await open(createStore({ pool: postgres.newPool(), schema: postgres.schema }));
  const ended: string[] = [];
  for (const id of ['a', 'b']) {
    onTestFinished(store.changes.watch(keyOf(id), 0, (news) => news.writeVersion ?? ended.push(id)));
  }
  const locks = `SELECT FROM pg_locks JOIN pg_stat_activity USING (pid)
    WHERE application_name = $1 AND locktype = 'advisory' AND mode = 'ShareLock' AND objsubid = 1`;
  await eventually(async () => (await postgres.pool.query(locks, [postgres.schema])).rowCount).toBe(1);
  return ended;
}

/** A store on one connection. Its clock stands still, so it makes no call of its own. */
async function connect(postgres: PostgresPlace, options: pg.PoolConfig = {}) {
  const worker = await open(postgresWorkflowStore({ pool: postgres.newPool(), schema: postgres.schema }));
  const woken: string[] = [];
  onTestFinished(BuiltInTraits.of(worker).wakeUps!.receive(['job'], ({ id }) => woken.push(id)));
  const pool = postgres.newPool({ max: 1, idleTimeoutMillis: 0, ...options });
  const takeCount = countRoundTrips(pool);
  const clock = new FakeClock();
  const store = await open(postgresWorkflowStore({ pool, schema: postgres.schema, clock }));
  const channel = BuiltInTraits.of(store).wakeUps!;
  const wake = (id: string) => channel.send(keyOf(id), 0, () => Promise.resolve());
  await eventually(async () => (await wake('probe'), woken.length > 0 || clock.advanceBy(500))).toBe(true);
  /** The connection takes its statements in turn, so the count includes those that `act` has left behind. */
  const roundTripsOf = async (act: () => Promise<unknown>): Promise<number> => {
    await store.get(keyOf('none'));
    takeCount();
    await act();
    await store.get(keyOf('none'));
    return takeCount() - 1;
  };
  const startAndWake = async (id: string, input: string | null = null): Promise<void> => {
    const stopExpecting = channel.expectStart(keyOf(id));
    await store.start(keyOf(id), { ...JOB, input }, 0);
    await wake(id).finally(stopExpecting);
  };
  const lease = async (id: string, nowMs = 0) => {
    await store.start(keyOf(id), JOB, 0);
    return (await store.acquire(keyOf(id), { owner: `at ${nowMs}`, nowMs, leaseMs: 1_000 }))!;
  };
  return { store, pool, woken, roundTripsOf, startAndWake, lease };
}

/** Wraps the only client of the pool. */
async function sendOnlySqlText(pool: pg.Pool): Promise<void> {
  const client = await pool.connect();
  const query = client.query.bind(client);
  Object.assign(client, {
    query: (given: string | { text: string }, values: unknown[]) =>
      query(typeof given === 'string' ? given : given.text, values),
  });
  client.release();
}

async function expectRoundTrips(connected: Awaited<ReturnType<typeof connect>>, ended: string[], counts: number[]) {
  const { store, woken, roundTripsOf, startAndWake, lease } = connected;
  const ofStart = await roundTripsOf(() => startAndWake('a'));
  const write = createWorkflowWrite(await lease('a'), END);
  const ofEnd = await roundTripsOf(() => store.write(keyOf('a'), write));

  await eventually(() => [woken.filter((id) => id === 'a'), ended]).toEqual([['a'], ['a']]);
  expect([ofStart, ofEnd]).toEqual(counts);
}

test('a start with its wake-up and an end with its report take one round trip each', async ({ postgres }) => {
  await expectRoundTrips(await connect(postgres), await listenForEnds(postgres), [1, 1]);
});

test('a caller of the last release hears an end', async ({ postgres, skip }) => {
  skipWithoutCommit({ skip }, LAST_RELEASE);
  const ended = await listenForEnds(postgres, (await releasedPackage(LAST_RELEASE)).postgresWorkflowStore);

  await expectRoundTrips(await connect(postgres), ended, [1, 1]);
});

test.for([
  ['transaction', 2],
  ['session', 1],
] as const)(
  'behind PgBouncer in %s mode, a write and its notification take %i round trips',
  async ([mode, count], { postgres, skip }) => {
    const missing = pgbouncerMissing();
    skip(missing !== undefined, missing);
    const connectionString = await startPgBouncer(postgres.url, `pool_mode = ${mode}`);

    await expectRoundTrips(await connect(postgres, { connectionString }), await listenForEnds(postgres), [
      count,
      count,
    ]);
  },
);

test('a wrapper that sends only SQL text stores an end once, and reports it', async ({ postgres }) => {
  const { store, pool, lease } = await connect(postgres);
  const ended = await listenForEnds(postgres);
  const write = createWorkflowWrite(await lease('a'), END);
  await sendOnlySqlText(pool);

  expect(await store.write(keyOf('a'), write)).toMatchObject({ writeVersion: write.expectedVersion + 1 });
  await eventually(() => ended).toEqual(['a']);
});

test('a start with a large input wakes its worker in the round trip of its commit', async ({ postgres }) => {
  const { store, woken, roundTripsOf, startAndWake } = await connect(postgres);

  expect(await roundTripsOf(() => startAndWake('a', LARGE_INPUT))).toBe(3);
  await eventually(() => woken.filter((id) => id !== 'probe')).toEqual(['a']);
  expect(await store.get(keyOf('a'))).toMatchObject({ input: LARGE_INPUT });
});

test('a wrapper that sends only SQL text stores a large start, and wakes its worker', async ({ postgres }) => {
  const { store, pool, woken, startAndWake } = await connect(postgres);
  await sendOnlySqlText(pool);

  await startAndWake('a', LARGE_INPUT);

  await eventually(() => woken.filter((id) => id !== 'probe')).toEqual(['a']);
  expect(await store.get(keyOf('a'))).toMatchObject({ input: LARGE_INPUT });
});

test('a write that has lost its lease reports no end, and does not silence the next report', async ({ postgres }) => {
  const { store, lease } = await connect(postgres);
  const ended = await listenForEnds(postgres);
  const lost = await lease('a');
  await lease('a', 5_000);

  await expect(store.write(keyOf('a'), createWorkflowWrite(lost, END))).rejects.toMatchObject({
    code: 'WORKFLOW_LEASE_LOST',
  });
  await store.write(keyOf('b'), createWorkflowWrite(await lease('b'), END));

  await eventually(() => ended).toEqual(['b']);
});

test('a start that finds its workflow leaves the wake-up to a later statement', async ({ postgres }) => {
  const { store, roundTripsOf, startAndWake } = await connect(postgres);
  await store.start(keyOf('a'), JOB, 0);

  expect(await roundTripsOf(() => startAndWake('a'))).toBe(2);
});

test('a start that nobody expects wakes no worker', async ({ postgres }) => {
  const { store, woken, startAndWake } = await connect(postgres);
  await store.start(keyOf('local'), JOB, 0);
  await startAndWake('remote');

  await eventually(() => woken.filter((id) => id !== 'probe')).toEqual(['remote']);
});
