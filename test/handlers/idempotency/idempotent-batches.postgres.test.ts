// The messages of a batch share the statements of `idempotent`.
import {
  Runtime,
  days,
  defineHandler,
  idempotent,
  success,
  topic,
  type IdempotencyStore,
  type RecordedOutcome,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresIdempotencyStore } from 'pulsework/postgres';
import { expect, onTestFinished } from 'vitest';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { countRoundTrips } from '../../support/servers/postgres/round-trips.js';

const DONE: RecordedOutcome = { version: 1, kind: 'success', messages: [] };
const LEASE = { nowMs: 0, leaseMs: 60_000 };
const TTL = { nowMs: 0, ttlMs: 60_000 };
const readings = topic<string>('readings');

const keysOf = (count: number): string[] => Array.from({ length: count }, (_, index) => `k${index}`);

async function openStore(postgres: PostgresPlace) {
  const pool = postgres.newPool({ max: 1 });
  const roundTrips = countRoundTrips(pool);
  const store = postgresIdempotencyStore({ pool, schema: postgres.schema });
  await store.release('creates the tables', '');
  roundTrips();
  return { store, roundTrips };
}

/** Publishes one full batch. @returns the payloads that reached the handler */
async function handleBatch(store: IdempotencyStore, payloads: readonly string[], during?: () => Promise<unknown>) {
  const handled: string[] = [];
  let settledCount = 0;
  const handler = defineHandler({
    name: 'archive',
    source: readings,
    subscription: 'archive',
    batch: { maxMessages: payloads.length, maxWaitMs: 60_000 },
    idempotent: idempotent(readings, { key: ({ payload }) => payload, scope: 'readings', store, ttlMs: days(1) }),
    async handle(deliveries) {
      handled.push(...deliveries.map(({ payload }) => payload));
      await during?.();
      return success();
    },
  });
  const plugins = [{ name: 'count', onSettled: () => void (settledCount += 1) }];
  const runtime = await Runtime.start({ transport: embedded(), handlers: [handler], plugins });
  onTestFinished(async () => {
    await runtime.close();
  });
  await Promise.all(payloads.map((payload) => runtime.publisher(readings).publish(payload)));
  await expect.poll(() => settledCount).toBe(payloads.length);
  await runtime.drain();
  return handled;
}

/** Implements the required members of the port, and nothing else. */
function wrap(store: IdempotencyStore): IdempotencyStore {
  return {
    name: 'custom',
    claim: (...args) => store.claim(...args),
    renew: (...args) => store.renew(...args),
    record: (...args) => store.record(...args),
    release: (...args) => store.release(...args),
  };
}

test.for(['built-in', 'custom'])(
  'a batch of 500 claims in one commit and records in another (%s store)',
  async (kind, { postgres }) => {
    const opened = await openStore(postgres);
    const store = kind === 'custom' ? wrap(opened.store) : opened.store;
    const commits: unknown[] = [];
    const sql = `SELECT count(*)::integer AS keys, count(outcome)::integer AS outcomes FROM ${postgres.schema}.idempotency GROUP BY xmin::text`;
    const readCommits = async () => commits.push(...(await postgres.pool.query<object>(sql)).rows);

    expect(await handleBatch(store, keysOf(500), readCommits)).toEqual(keysOf(500));
    await readCommits();
    expect(commits).toEqual([
      { keys: 500, outcomes: 0 },
      { keys: 500, outcomes: 500 },
    ]);
    expect(await handleBatch(store, keysOf(503))).toEqual(['k500', 'k501', 'k502']);
  },
);

test('concurrent calls share a round trip, and each gets the answer for its own key and owner', async ({
  postgres,
}) => {
  const { store, roundTrips } = await openStore(postgres);
  const odd = ['"quoted\\', 'nul\0', '\ud800', 'é'.repeat(1_024)];
  await store.claim('expired', 'other', { ...LEASE, leaseMs: 0 });
  for (const key of ['busy', 'done']) await store.claim(key, 'other', LEASE);
  await store.record('done', 'other', DONE, TTL);
  const keys = ['busy', 'done', 'expired', ...odd];
  const forEachKey = <T>(call: (key: string) => Promise<T>) => Promise.all(keys.map(call));
  const isOwn = keys.map((key) => key !== 'busy' && key !== 'done');
  roundTrips();

  const answers = await forEachKey((key) => store.claim(key, 'own', LEASE));
  expect(answers.map(({ kind }) => kind === 'claimed')).toEqual(isOwn);
  expect(answers.slice(0, 2)).toMatchObject([{ kind: 'busy' }, { kind: 'recorded', outcome: DONE }]);
  expect(roundTrips()).toBe(2);
  expect(await forEachKey((key) => store.renew(key, 'own', LEASE))).toEqual(isOwn);
  expect(roundTrips()).toBe(1);
  await Promise.all(['busy', 'expired'].map((key) => store.release(key, 'own')));
  expect(roundTrips()).toBe(1);
  const recorded = await forEachKey((key) => store.record(key, 'own', { version: 1, kind: 'skip', reason: key }, TTL));
  expect(recorded).toEqual([false, false, false, true, true, true, true]);
  expect(roundTrips()).toBe(1);
  await forEachKey((key) => store.release(key, 'own'));
  expect(await forEachKey((key) => store.claim(key, 'last', LEASE))).toMatchObject([
    { kind: 'busy' },
    { outcome: DONE },
    { kind: 'claimed' },
    ...odd.map((reason) => ({ outcome: { reason } })),
  ]);
});

test('the first of several concurrent claims for a key gets it', async ({ postgres }) => {
  const { store } = await openStore(postgres);
  const answers = await Promise.all(
    ['a', 'b', 'a', 'a'].map((key, index) => store.claim(key, `owner ${index}`, LEASE)),
  );

  expect(answers.map(({ kind }) => kind)).toEqual(['claimed', 'claimed', 'busy', 'busy']);
});

test('two workers that claim the same keys in opposite orders get each key once', async ({ postgres }) => {
  const workers = [await openStore(postgres), await openStore(postgres)];
  const claimAll = (keys: string[], index: number) =>
    Promise.all(
      keys.map(async (key) =>
        (await workers[index]?.store.claim(key, `w${index}`, LEASE))?.kind === 'claimed' ? [key] : [],
      ),
    );
  const claimed = await Promise.all([keysOf(900), keysOf(900).reverse()].map(claimAll));

  expect(claimed.flat(2).sort()).toEqual(keysOf(900).sort());
});

test('a key that a long transaction holds does not block the other keys', async ({ postgres }) => {
  const { pool, schema } = postgres;
  await openStore(postgres);
  const store = postgresIdempotencyStore({ pool, schema });
  const holder = await pool.connect();
  await holder.query(`BEGIN; INSERT INTO ${schema}.idempotency VALUES ('held', 'other', NULL, now())`);
  const held = store.claim('held', 'own', LEASE);

  expect(await store.claim('free', 'own', LEASE)).toEqual({ kind: 'claimed' });
  await holder.query('ROLLBACK');
  holder.release();
  expect(await held).toEqual({ kind: 'claimed' });
});

test('an outcome that the server rejects fails only its own key', async ({ postgres }) => {
  const { store } = await openStore(postgres);
  await postgres.pool.query(`ALTER TABLE ${postgres.schema}.idempotency ADD CHECK (key <> 'k1' OR outcome IS NULL)`);
  await Promise.all(keysOf(3).map((key) => store.claim(key, 'own', LEASE)));
  const results = await Promise.allSettled(keysOf(3).map((key) => store.record(key, 'own', DONE, TTL)));

  expect(results).toMatchObject([{ value: true }, { reason: { code: 'STORE_FAILED' } }, { value: true }]);
});
