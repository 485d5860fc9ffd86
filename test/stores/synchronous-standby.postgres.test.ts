// A write that waits for a synchronous standby stays unconfirmed and hidden, and such writes do not pile up.
import type pg from 'pg';
import type { EffectStore } from 'pulsework';
import {
  postgresAttemptStore,
  postgresEffects,
  postgresIdempotencyStore,
  postgresWorkflowStore,
  type PostgresQuerier,
  type PostgresStoreOptions,
} from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { test as base, describe, expect, onTestFinished, type TestContext } from 'vitest';
import { databaseOf } from '../../src/ports/store-database.js';
import { BuiltInTraits } from '../../src/ports/store-traits.js';
import { createWorkflowWrite } from '../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { pgbouncerMissing, startPgBouncer } from '../support/servers/postgres/pgbouncer.js';
import { PostgresServer, postgresMissing } from '../support/servers/postgres/postgres-server.js';
import {
  PostgresPlace,
  test as testWithoutStandby,
  type PostgresFixtures,
} from '../support/servers/postgres/postgres-test.js';
import { ReplicatedPostgres } from '../support/servers/postgres/replicated-postgres.js';

const KEY = { name: 'job', id: 'a' };
const JOB = { version: 1, input: null, seed: 's', attributes: {} };
const LEASE = { nowMs: 0, leaseMs: 60_000 };
const DONE = { version: 1, kind: 'success', messages: [] } as const;
const ROUTES = ['a direct connection', 'PgBouncer'];

/** The standby never connects. Only the role of `connectWorker` waits for it. */
const test = base.extend<PostgresFixtures & { readonly server: PostgresServer | undefined }>({
  server: [
    // oxlint-disable-next-line no-empty-pattern -- Vitest reads the dependencies of a fixture from this pattern.
    async ({}, use) => {
      const settings = { synchronous_standby_names: 'absent', synchronous_commit: 'local' };
      const server = postgresMissing() === undefined ? await PostgresServer.start(settings) : undefined;
      await use(server);
      await server?.stop();
    },
    { scope: 'file' },
  ],
  postgres: async ({ server, skip }, use) => {
    if (server === undefined) return skip(postgresMissing());
    const place = new PostgresPlace(server.url);
    await use(place);
    await place.end();
  },
});

async function connectWorker(
  postgres: PostgresPlace,
  skip: TestContext['skip'],
  route = ROUTES[0],
  more: pg.PoolConfig = {},
) {
  const missing = route === 'PgBouncer' ? pgbouncerMissing() : undefined;
  skip(missing !== undefined, missing);
  const { schema } = postgres;
  const { role, url } = await postgres.newRole();
  await databaseOf(postgresEffects({ pool: postgres.pool, schema }))!.migrate(role);
  await postgres.pool.query(`ALTER ROLE ${role} SET synchronous_commit = on`);
  const connectionString = route === 'PgBouncer' ? await startPgBouncer(url, 'pool_mode = transaction') : url;
  const clock = new FakeClock();
  const count = async (from: string) => (await postgres.pool.query(`SELECT FROM ${from}`)).rowCount;
  return {
    clock,
    options: { pool: postgres.newPool({ connectionString, ...more }), clock, schema },
    rowsIn: (table: string) => count(`${schema}.${table}`),
    commits: () => count(`pg_stat_activity WHERE usename = '${role}' AND wait_event = 'SyncRep'`),
    /** Makes new sessions switch to another role, as is usual with rotating credentials. */
    switchRole: async () => {
      const { role: owner } = await postgres.newRole();
      await databaseOf(postgresEffects({ pool: postgres.pool, schema }))!.migrate(owner);
      await postgres.pool.query(`GRANT ${owner} TO ${role}; ALTER ROLE ${role} SET role = ${owner}`);
      return owner;
    },
    /** Ends the waits, and lets new sessions commit. */
    removeStandby: async () => {
      await postgres.pool.query(`ALTER ROLE ${role} RESET synchronous_commit`);
      await postgres.pool.query('SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = $1', [
        role,
      ]);
    },
  };
}

async function begin(store: EffectStore<PostgresQuerier>, key = 'key') {
  const answer = await store.begin(key, { ttlMs: 60_000, waitMs: 5_000 });
  if (answer.kind !== 'begun') throw new Error(answer.kind);
  return answer.transaction;
}

function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(() => 'confirmed', String);
}

async function openWorkflowStore(options: PostgresStoreOptions) {
  const store = postgresWorkflowStore(options);
  await store.open();
  onTestFinished(() => store.close());
  return store;
}

/** Makes the COMMIT of an effects transaction wait for a lock, as a deferred constraint can. */
async function blockCommits({ pool, schema }: PostgresPlace) {
  await pool.query(`CREATE TABLE ${schema}.gate (); GRANT SELECT ON ${schema}.gate TO PUBLIC;
    CREATE FUNCTION ${schema}.pass() RETURNS trigger LANGUAGE plpgsql
      AS 'BEGIN PERFORM FROM ${schema}.gate; RETURN NULL; END';
    CREATE CONSTRAINT TRIGGER pass AFTER INSERT ON ${schema}.idempotency INITIALLY DEFERRED
      FOR EACH ROW WHEN (NEW.key = 'slow' OR NEW.key = 'slow too') EXECUTE FUNCTION ${schema}.pass()`);
  const holder = await pool.connect();
  await holder.query(`BEGIN; LOCK TABLE ${schema}.gate`);
  return () => holder.release(true);
}

const WRITES: Readonly<Record<string, (options: PostgresStoreOptions, key: string) => Promise<unknown>>> = {
  'an effects commit': async (options, key) => (await begin(postgresEffects(options), key)).commit(DONE),
  'an idempotency claim': (options, key) => postgresIdempotencyStore(options).claim(key, 'one', LEASE),
  'a workflow start': async (options, id) => (await openWorkflowStore(options)).start({ ...KEY, id }, JOB, 0),
};

describe.for(ROUTES)('while the standby is away, through %s', (route) => {
  test.for(Object.keys(WRITES))('%s times out, and stays hidden', async (write, { postgres, skip }) => {
    const { clock, options, commits, rowsIn } = await connectWorker(postgres, skip, route);
    const outcome = outcomeOf(WRITES[write]!(options, 'key'));
    await expect.poll(commits).toBe(1);
    await clock.advanceBy(15_000);

    expect(await outcome).toContain('no response from the server within 15000 ms');
    expect([await commits(), await rowsIn('idempotency'), await rowsIn('workflow')]).toEqual([1, 0, 0]);
  });

  test('an abandoned commit stops the writes of its pool until it ends, but not the reads', async ({
    postgres,
    skip,
  }) => {
    const { options, commits, removeStandby } = await connectWorker(postgres, skip, route, { query_timeout: 1_000 });
    const store = await openWorkflowStore(options);
    expect(await outcomeOf(store.start(KEY, JOB, 0))).toContain('no response');

    for (const [name, write] of Object.entries(WRITES)) {
      expect(await outcomeOf(write(options, name))).toContain('check the synchronous standby');
    }
    expect([await store.get(KEY), await commits()]).toEqual([undefined, 1]);
    await removeStandby();
    await expect.poll(() => outcomeOf(store.start({ ...KEY, id: 'later' }, JOB, 0))).toBe('confirmed');
  });

  test('writes that time out waiting for a lock do not pile up', async ({ postgres, skip }) => {
    const { options } = await connectWorker(postgres, skip, route, { query_timeout: 700 });
    const store = postgresIdempotencyStore(options);
    const holder = await postgres.pool.connect();
    await holder.query(`BEGIN; LOCK TABLE ${postgres.schema}.idempotency`);
    for (const key of ['a', 'b', 'c']) expect(await outcomeOf(store.claim(key, 'one', LEASE))).toContain('no response');

    const waits = `SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'`;
    await expect.poll(async () => (await postgres.pool.query(waits)).rowCount).toBeLessThanOrEqual(1);
    holder.release(true);
  });

  test('after SET ROLE, an abandoned commit still stops the writes, and the pool keeps its role', async ({
    postgres,
    skip,
  }) => {
    const settings = { query_timeout: 1_000, max: 1 };
    const { options, commits, switchRole } = await connectWorker(postgres, skip, route, settings);
    const owner = await switchRole();
    const store = postgresIdempotencyStore(options);
    expect(await outcomeOf(store.claim('a', 'one', LEASE))).toContain('no response');

    expect(await outcomeOf(store.claim('b', 'one', LEASE))).toContain('check the synchronous standby');
    expect(await commits()).toBe(1);
    expect((await options.pool.query('SELECT current_user AS role')).rows).toEqual([{ role: owner }]);
  });

  test('a read that times out is cancelled', async ({ postgres, skip }) => {
    const { clock, options } = await connectWorker(postgres, skip, route);
    const store = await openWorkflowStore(options);
    const holder = await postgres.pool.connect();
    await holder.query(`BEGIN; LOCK TABLE ${postgres.schema}.workflow`);
    const outcome = outcomeOf(store.get(KEY));
    await postgres.waiting(1);
    await clock.advanceBy(15_000);

    expect(await outcome).toContain('no response');
    await postgres.waiting(0);
    holder.release(true);
  });
});

testWithoutStandby('after SET ROLE, a write that waits for a lock is cancelled', async ({ postgres, skip }) => {
  const { clock, options, switchRole } = await connectWorker(postgres, skip);
  await switchRole();
  const holder = await postgres.pool.connect();
  await holder.query(`BEGIN; LOCK TABLE ${postgres.schema}.idempotency`);
  const outcome = outcomeOf(postgresIdempotencyStore(options).claim('a', 'one', LEASE));
  await postgres.waiting(1);
  await clock.advanceBy(15_000);

  expect(await outcome).toContain('no response');
  await postgres.waiting(0);
  holder.release(true);
});

describe('a COMMIT that times out for another reason than the standby', () => {
  const commit = WRITES['an effects commit']!;

  testWithoutStandby('is cancelled on a server without a standby', async ({ postgres, skip }) => {
    const { clock, options } = await connectWorker(postgres, skip);
    const unblock = await blockCommits(postgres);
    const outcome = outcomeOf(commit(options, 'slow'));
    await postgres.waiting(1);
    await clock.advanceBy(15_000);

    expect(await outcome).toContain('no response');
    await postgres.waiting(0);
    unblock();
  });

  test.for(ROUTES)(
    'stops other writes only once a pool of them waits, through %s',
    async (route, { postgres, skip }) => {
      const { options, removeStandby } = await connectWorker(postgres, skip, route, { query_timeout: 1_000, max: 2 });
      await removeStandby();
      const unblock = await blockCommits(postgres);

      expect(await outcomeOf(commit(options, 'slow'))).toContain('no response');
      expect(await outcomeOf(commit(options, 'quick'))).toBe('confirmed');
      expect(await outcomeOf(commit(options, 'slow too'))).toContain('no response');
      expect(await outcomeOf(commit(options, 'later'))).toContain('too many earlier commits');
      unblock();
    },
  );
});

describe('when an effects handler times out', () => {
  test.for([
    ['update', "UPDATE outbox SET reason = CASE WHEN true THEN 'commit' END"],
    ['update with a comment', "UPDATE outbox SET reason = CASE WHEN true THEN 'a' -- always\n END WHERE true"],
    ['DO block', 'DO $$ BEGIN IF true THEN DELETE FROM outbox; END IF; END; $$'],
  ] as const)('its slow %s is cancelled', async ([, update], { postgres, skip }) => {
    const settings = { options: `-c search_path=${postgres.schema}` };
    const { options } = await connectWorker(postgres, skip, undefined, settings);
    const transaction = await begin(postgresEffects(options));
    const holder = await postgres.pool.connect();
    await holder.query(`BEGIN; LOCK TABLE ${postgres.schema}.outbox`);
    const outcome = outcomeOf(transaction.tx.query(update));
    await postgres.waiting(1);
    transaction.abort?.();

    expect(await outcome).not.toBe('confirmed');
    await postgres.waiting(0);
    holder.release(true);
  });

  test.for([
    ['commit', ['commit']],
    ['END after a comment', ['/* traced */ END']],
    ['END after a DO block', ['DO $$ BEGIN END $$; END WORK AND CHAIN -- done']],
    [
      'write outside the transaction',
      ['ROLLBACK', "INSERT INTO idempotency (key, owner, until) VALUES ('', '', now())"],
    ],
  ] as const)('its %s on the client is not cancelled', async ([, statements], { postgres, skip }) => {
    const settings = { options: `-c search_path=${postgres.schema}` };
    const { options, commits, rowsIn } = await connectWorker(postgres, skip, undefined, settings);
    const clients: pg.PoolClient[] = [];
    options.pool.on('acquire', (client) => clients.push(client));
    const transaction = await begin(postgresEffects(options));
    // Unlike `tx`, a method that was added to the pool's clients can end the transaction.
    const send = async (): Promise<void> => {
      for (const statement of statements) await clients.at(-1)!.query(statement);
    };
    const outcome = outcomeOf(send());
    await expect.poll(commits).toBe(1);
    transaction.abort?.();

    expect(await outcome).not.toBe('confirmed');
    expect([await commits(), await rowsIn('idempotency')]).toEqual([1, 0]);
  });
});

test("the server's own timeouts leave a commit waiting for the standby", async ({ postgres, skip }) => {
  const limits = ['statement_timeout', 'lock_timeout', 'client_connection_check_interval'];
  const settings = { options: limits.map((name) => `-c ${name}=500`).join(' '), query_timeout: 1_500 };
  const { options, commits, rowsIn } = await connectWorker(postgres, skip, undefined, settings);

  expect(await outcomeOf(postgresIdempotencyStore(options).claim('key', 'one', LEASE))).toContain('no response');
  expect([await commits(), await rowsIn('idempotency')]).toEqual([1, 0]);
});

test('a write of the attempt store is cancelled, because it never waits for the standby', async ({
  postgres,
  skip,
}) => {
  const { clock, options } = await connectWorker(postgres, skip);
  const store = postgresAttemptStore(options);
  await store.open();
  const holder = await postgres.pool.connect();
  await holder.query(`BEGIN; LOCK TABLE ${postgres.schema}.attempt`);
  void outcomeOf(store.close());
  await postgres.waiting(1);
  const waits = `SELECT pid FROM pg_stat_activity WHERE wait_event_type = 'Lock'`;
  const [first] = (await postgres.pool.query<object>(waits)).rows;
  await clock.advanceBy(15_000);

  await expect.poll(async () => (await postgres.pool.query<object>(waits)).rows).not.toContainEqual(first);
  holder.release(true);
});

base('a transaction whose id the promoted standby reuses does not count as committed', async ({ skip }) => {
  skip(postgresMissing() !== undefined, postgresMissing());
  const servers = await ReplicatedPostgres.start();
  const postgres = new PostgresPlace(servers.url);
  onTestFinished(() => postgres.end().then(() => servers.stop()));
  const store = postgresEffects({ pool: postgres.pool, schema: postgres.schema });
  await store.open();
  await servers.cutOffStandby();
  const lost = await begin(store);
  const failedCommit = expect(lost.commit(DONE)).rejects.toMatchObject({ code: 'STORE_COMMIT_UNKNOWN' });
  const waits = `SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'`;
  await expect.poll(async () => (await postgres.pool.query(waits)).rowCount).toBe(1);
  await servers.failOver();
  await failedCommit;
  await lost.rollback();
  await (await begin(store, 'another key')).commit(DONE);

  await lost.tx.query(`CREATE TABLE ${postgres.schema}.late ()`);

  await expect(postgres.pool.query(`TABLE ${postgres.schema}.late`)).rejects.toThrow('does not exist');
});

test("wake-ups use one connection while another application's commit blocks NOTIFY, and then fall back", async ({
  postgres,
}) => {
  const { schema } = postgres;
  const worker = await openWorkflowStore({ pool: postgres.newPool(), schema });
  onTestFinished(BuiltInTraits.of(worker).wakeUps!.receive([KEY.name], () => undefined));
  const pool = postgres.newPool();
  const clock = new FakeClock();
  const channel = BuiltInTraits.of(await openWorkflowStore({ pool, schema, clock })).wakeUps!;
  const wake = async (id: string): Promise<string> => {
    let route = 'NOTIFY';
    await channel.send({ ...KEY, id }, 0, async () => void (route = 'broker'));
    return route;
  };
  await expect.poll(() => clock.advanceBy(500).then(() => wake('first'))).toBe('NOTIFY');
  const blocked = `SET synchronous_commit = on; CREATE TABLE ${schema}.other (); NOTIFY other`;
  void outcomeOf(postgres.newPool().query(blocked));
  const commits = `pg_stat_activity WHERE wait_event = 'SyncRep'`;
  await expect.poll(async () => (await postgres.pool.query(`SELECT FROM ${commits}`)).rowCount).toBe(1);

  const routes: Promise<string>[] = [];
  for (let n = 0; n < 12; n++) {
    routes.push(wake(`job ${n}`));
    await postgres.waiting(1);
    await clock.advanceBy(400);
  }
  await clock.advanceBy(1_000);
  expect(new Set(await Promise.all(routes))).toEqual(new Set(['broker']));
  await postgres.waiting(1);
  await postgres.pool.query(`SELECT pg_terminate_backend(pid, 60000) FROM ${commits}`);
  expect(await wake('last')).toBe('NOTIFY');
});

test("a start and an end are confirmed while another application's commit blocks NOTIFY", async ({ postgres }) => {
  const { schema } = postgres;
  const worker = await openWorkflowStore({ pool: postgres.newPool(), schema });
  const woken: string[] = [];
  const ends: boolean[] = [];
  onTestFinished(BuiltInTraits.of(worker).wakeUps!.receive([KEY.name], ({ id }) => woken.push(id)));
  onTestFinished(worker.changes.watch(KEY, 0, (news) => news.writeVersion ?? ends.push(news.ended)));
  const clock = new FakeClock();
  const store = await openWorkflowStore({ pool: postgres.newPool(), schema, clock });
  const channel = BuiltInTraits.of(store).wakeUps!;
  const wake = (id: string) => channel.send({ ...KEY, id }, 0, () => Promise.resolve());
  await expect.poll(() => clock.advanceBy(500).then(() => wake('first').then(() => woken))).toContain('first');
  const sharedLocks = `SELECT FROM pg_locks WHERE locktype = 'advisory' AND mode = 'ShareLock' AND objsubid = 1`;
  await expect.poll(async () => (await postgres.pool.query(sharedLocks)).rowCount).toBe(1);
  void outcomeOf(
    postgres.newPool().query(`SET synchronous_commit = on; CREATE TABLE ${schema}.other (); NOTIFY other`),
  );
  const commits = `pg_stat_activity WHERE wait_event = 'SyncRep'`;
  await expect.poll(async () => (await postgres.pool.query(`SELECT FROM ${commits}`)).rowCount).toBe(1);

  channel.expectStart(KEY);
  expect(await store.start(KEY, JOB, 0)).toBe(true);
  const waking = wake(KEY.id);
  const lease = await store.acquire(KEY, { ...LEASE, owner: 'one' });
  await store.write(KEY, createWorkflowWrite(lease!, { change: { status: 'completed', result: 1 } }));

  expect(await worker.get(KEY)).toMatchObject({ status: 'completed' });
  await postgres.waiting(2);
  await postgres.pool.query(`SELECT pg_terminate_backend(pid, 60000) FROM ${commits}`);
  await waking;
  await expect.poll(() => [woken.includes(KEY.id), ends.includes(true)]).toEqual([true, true]);
});
