// The database, pool and clock checks of `pulsework doctor`.
import pg from 'pg';
import { brokerMessageKey, defineHandler, effects, success } from 'pulsework';
import { postgresAttemptStore, postgresEffects, postgresOutbox } from 'pulsework/postgres';
import { expect } from 'vitest';
import { planApplication } from '../../../src/tools/operations/application-plan.js';
import type { PulseworkConfig } from '../../../src/tools/operations/config.js';
import { databaseFindings } from '../../../src/tools/operations/doctor/database-findings.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { pgbouncerMissing, startPgBouncer } from '../../support/servers/postgres/pgbouncer.js';
import type { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test } from '../../support/servers/postgres/private-postgres.js';
import { poolWithServerClock } from '../../support/servers/postgres/server-clock.js';

function configOf({ schema }: PostgresPlace, pool: pg.Pool): PulseworkConfig {
  const inbox = effects({ key: brokerMessageKey, scope: 'inbox', store: postgresEffects({ pool, schema }), ttlMs: 1 });
  const options = { name: 'charge', source: 'orders', subscription: 'billing', concurrency: 4, effects: inbox };
  return {
    handlers: [defineHandler({ ...options, handle: () => success() })],
    attemptStore: postgresAttemptStore({ pool, schema }),
    outbox: postgresOutbox({ pool, schema }),
  };
}

async function problems(postgres: PostgresPlace, pool: pg.Pool): Promise<string[]> {
  const config = configOf(postgres, pool);
  const findings = await databaseFindings(config, planApplication(config).plans);
  expect(new Set(findings.map(({ check }) => check))).toEqual(new Set(['database', 'pool', 'clock']));
  return findings
    .filter(({ status }) => status !== 'ok')
    .map((each) => `${each.status} ${each.check}: ${each.message}; ${each.fix}`);
}

test('doctor finds no problem with a healthy database, and creates nothing', async ({ postgres }) => {
  expect(await problems(postgres, postgres.pool)).toEqual([]);
  expect((await postgres.pool.query('SELECT FROM pg_namespace WHERE nspname = $1', [postgres.schema])).rowCount).toBe(
    0,
  );
});

test('doctor notes the size of each table, largest first', async ({ postgres }) => {
  const config = configOf(postgres, postgres.pool);
  const notes = async () =>
    (await databaseFindings(config, planApplication(config).plans))
      .filter(({ check }) => check === 'database')
      .map(({ status, message }) => `${status} ${message}`);
  expect(await notes()).toEqual([
    expect.stringMatching('^ok the database is not read-only.*disk space is not checked'),
  ]);
  await runCli(['migrate'], { config });
  await postgres.pool.query(`CREATE TABLE ${postgres.schema}.large AS SELECT generate_series(1, 10000)`);

  expect(await notes()).toEqual([
    expect.stringMatching('^ok the database is not read-only.*disk space is not checked'),
    expect.stringMatching(/^ok store .* use: large \d{3} kB, .*outbox \d+ kB/),
  ]);
});

test('doctor has no database findings for an application without PostgreSQL', async () => {
  expect(await databaseFindings({}, [])).toEqual([]);
});

test('doctor reports missing tables and rights until `migrate --grant` has run, and warns about missing indexes', async ({
  postgres,
}) => {
  const { role, url } = await postgres.newRole();
  const limited = postgres.newPool({ connectionString: url });
  const migrate = (...args: string[]) => runCli(['migrate', ...args], { config: configOf(postgres, postgres.pool) });

  expect(await problems(postgres, limited)).toEqual([
    expect.stringMatching(`^error database.*missing.*migrate --grant ${role}`),
  ]);
  await migrate();
  expect(await problems(postgres, limited)).toEqual([expect.stringMatching('^error database.*lacks rights')]);
  await migrate('--grant', role);
  expect(await problems(postgres, limited)).toEqual([]);
  await postgres.pool.query(`UPDATE ${postgres.schema}.format SET additions = 0`);
  expect(await problems(postgres, limited)).toEqual([expect.stringMatching('^warning database.*indexes are missing')]);
});

test('doctor warns about indexes that the role could create, without failing `--strict`', async ({ postgres }) => {
  const { pool, schema } = postgres;
  const config = configOf(postgres, pool);
  await runCli(['migrate'], { config });
  await pool.query(`DROP INDEX ${schema}.workflow_name_ended; UPDATE ${schema}.format SET additions = 3`);

  expect(await databaseFindings(config, planApplication(config).plans)).toMatchObject([
    { status: 'warning', message: expect.stringContaining('indexes are missing') as string, isOptional: true },
    { status: 'ok', message: expect.stringContaining('their indexes use') },
    { status: 'ok' },
    { status: 'ok' },
  ]);
  await runCli(['migrate'], { config });
  expect(await problems(postgres, pool)).toEqual([]);
});

test.for([
  [{ options: '-c default_transaction_read_only=on' }, '^error database.*read-only'],
  [{ max: 2 }, '^error pool.*allows 2 connections.*to 8 or more'],
  [{ max: 7 }, '^warning pool.*allows 7 connections.*to 8 or more'],
  [{ max: 1_000_000 }, '^warning pool.*the server accepts'],
] as const)(
  'doctor reports a problem for a connection pool with the options %j',
  async ([options, expected], { postgres }) => {
    expect(await problems(postgres, postgres.newPool(options))).toEqual([expect.stringMatching(expected)]);
  },
);

test('doctor reports a pool without an error listener', async ({ postgres }) => {
  const pool = new pg.Pool({ connectionString: postgres.url });
  const found = await problems(postgres, pool);
  await pool.end();

  expect(found).toEqual([expect.stringMatching('^warning pool.*no error listener')]);
});

test('doctor reports a database that it cannot reach, and skips the other checks', async ({ postgres }) => {
  const pool = postgres.newPool({ connectionString: new URL('/missing', postgres.url).href });

  expect((await problems(postgres, pool)).map((line) => line.split(':')[0])).toEqual([
    'error database',
    'skipped pool',
    'skipped clock',
  ]);
});

test('doctor reports clock skew', async ({ postgres }) => {
  const found = await problems(postgres, await poolWithServerClock(postgres, -3_600_000));

  expect(found).toEqual([expect.stringMatching(/^warning clock.* 3\d{3} s ahead/)]);
});

test('doctor reports an error when the stores need session locks but PgBouncer is in transaction mode', async ({
  postgres,
  skip,
}) => {
  const missing = pgbouncerMissing();
  skip(missing !== undefined, missing);
  const pool = postgres.newPool({ connectionString: await startPgBouncer(postgres.url, 'pool_mode = transaction') });

  expect(await problems(postgres, pool)).toEqual([expect.stringMatching('^error pool.*transaction mode')]);
});

test("doctor names a role's full connection limit", async ({ postgres }) => {
  const { role, url } = await postgres.newRole();
  await postgres.pool.query(`ALTER ROLE ${role} CONNECTION LIMIT 1`);
  await postgres.newPool({ connectionString: url, idleTimeoutMillis: 0 }).query('SELECT');

  expect(await problems(postgres, postgres.newPool({ connectionString: url }))).toContainEqual(
    expect.stringMatching("^error database: the database's connection limit is full: .*for role.*CONNECTION LIMIT"),
  );
});

test("doctor names the server's full connection limit", async ({ postgres }) => {
  const { url } = await postgres.newRole();
  // A session that ends later frees a slot. So the pool's only session stays checked out, and those of earlier tests
  // must end first.
  const admin = await postgres.pool.connect();
  const otherSessions = `SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`;
  await expect.poll(async () => (await admin.query(otherSessions)).rowCount).toBe(0);
  const sessions: pg.PoolClient[] = [admin];
  const crowd = postgres.newPool({ connectionString: url, max: 10_000 });
  try {
    await expect(async () => {
      for (;;) sessions.push(await crowd.connect());
    }).rejects.toThrow('remaining connection slots');

    expect(await problems(postgres, postgres.newPool({ connectionString: url }))).toContainEqual(
      expect.stringMatching("^error database: the database's connection limit is full: .*slots.*max_connections"),
    );
  } finally {
    for (const session of sessions) session.release(true);
  }
});

test("doctor names PgBouncer's full connection limit", async ({ postgres, skip }) => {
  const missing = pgbouncerMissing();
  skip(missing !== undefined, missing);
  const connectionString = await startPgBouncer(postgres.url, 'max_client_conn = 1');
  await postgres.newPool({ connectionString, idleTimeoutMillis: 0 }).query('SELECT');

  expect(await problems(postgres, postgres.newPool({ connectionString }))).toContainEqual(
    expect.stringMatching("^error database: the database's connection limit is full: .*pooler's max_client_conn"),
  );
});
