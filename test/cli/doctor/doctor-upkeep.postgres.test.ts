// `pulsework doctor` names the sequences that are behind their tables, and what holds back vacuum.
import type pg from 'pg';
import { postgresOutbox } from 'pulsework/postgres';
import { expect, onTestFinished } from 'vitest';
import { databaseFindings } from '../../../src/tools/operations/doctor/database-findings.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { PostgresServer } from '../../support/servers/postgres/postgres-server.js';
import type { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test } from '../../support/servers/postgres/private-postgres.js';

/** Migrates the schema, and returns a pool of a role with the manual's grants. */
async function migrateForWorker(postgres: PostgresPlace) {
  const { role, url } = await postgres.newRole();
  await runCli(['migrate', '--grant', role], { config: { outbox: postgresOutbox(optionsOf(postgres)) } });
  return { role, worker: postgres.newPool({ connectionString: url }) };
}

function optionsOf({ pool, schema }: PostgresPlace) {
  return { pool, schema };
}

async function findings({ schema }: PostgresPlace, pool: pg.Pool, about: string): Promise<string[]> {
  return (await databaseFindings({ outbox: postgresOutbox({ pool, schema }) }, []))
    .filter(({ status, message }) => status === 'error' || message.includes(about))
    .map(({ status, isOptional, message }) => `${isOptional === true ? 'optional ' : ''}${status}: ${message}`);
}

async function commitTransactions({ pool }: PostgresPlace, count: number): Promise<void> {
  await pool.query(`DO $$ BEGIN FOR n IN 1..${count} LOOP PERFORM txid_current(); COMMIT; END LOOP; END $$`);
}

test.for([
  { next: 8, isCalled: true, owner: [], worker: [] },
  { next: 7, isCalled: true, owner: ['^error.*outbox_id_seq is behind'], worker: ['^error.*outbox_id_seq is behind'] },
  { next: 8, isCalled: false, owner: [], worker: ['^optional warning.*outbox_id_seq may be behind'] },
  { next: 7, isCalled: false, owner: ['^error.*is behind'], worker: ['^optional warning.*may be behind'] },
])(
  'doctor compares the id 7 with a sequence whose next value is $next and whose is_called is $isCalled',
  async ({ next, isCalled, ...expected }, { postgres }) => {
    const { pool, schema } = postgres;
    const { role, worker } = await migrateForWorker(postgres);
    await pool.query(`INSERT INTO ${schema}.outbox (id, topic, headers) OVERRIDING SYSTEM VALUE VALUES (7, '', '');
      SELECT setval('${schema}.outbox_id_seq', ${isCalled ? next - 1 : next}, ${isCalled})`);
    const matching = (patterns: string[]) => patterns.map((pattern): unknown => expect.stringMatching(pattern));

    expect(await findings(postgres, pool, 'behind')).toEqual(matching(expected.owner));
    expect(await findings(postgres, worker, 'behind')).toEqual(matching(expected.worker));
    await pool.query(`REVOKE ALL ON ALL SEQUENCES IN SCHEMA ${schema} FROM ${role}`);
    expect(await findings(postgres, worker, 'behind')).toEqual([]);
  },
);

test('doctor names each sequence that a copy has left behind', async ({ postgres }) => {
  const { pool, schema } = postgres;
  await migrateForWorker(postgres);
  await pool.query(`BEGIN; SET LOCAL search_path = ${schema};
    INSERT INTO workflow (key, name, id, beginning, created_ms, version, run, run_started_ms, seed, status, waits)
      VALUES ('', '', '', '', 0, 1, 1, 0, '', '', '');
    INSERT INTO workflow_entry (workflow, entry) VALUES (1, '');
    INSERT INTO workflow_stream (workflow, batch) VALUES (1, '');
    INSERT INTO workflow_outgoing (workflow, key, message_id, message) VALUES (1, '', '', '');
    INSERT INTO workflow_signal (key, event_id, event, until_ms) VALUES ('', '', '', 0);
    INSERT INTO outbox (topic, headers) VALUES ('', '');
    INSERT INTO attempt VALUES ('', 'closed', 1, 0, NULL, 1, nextval('attempt_touched')); COMMIT`);
  expect(await findings(postgres, pool, 'behind')).toEqual([]);
  const { rows } = await pool.query<{ name: string }>(
    `SELECT relname AS name, setval(oid, 1, false) FROM pg_class
      WHERE relkind = 'S' AND relnamespace = $1::regnamespace AND relname <> 'attempt_process'`,
    [schema],
  );

  const found = (await findings(postgres, pool, 'behind')).map((line) => line.replace(/:.* sequence (\w+).*/, ' $1'));
  expect(found.toSorted()).toEqual(
    rows.map(({ name }) => `${name === 'attempt_touched' ? 'optional warning' : 'error'} ${name}`).toSorted(),
  );
});

test("doctor notes the oldest transaction that holds back vacuum, also for a worker's role", async ({ postgres }) => {
  const { worker } = await migrateForWorker(postgres);
  const connect = (name: string) => postgres.newPool({ application_name: `${postgres.schema} ${name}` }).connect();
  const dump = await connect('dump');
  const report = await connect('report');
  await dump.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
  expect(await findings(postgres, worker, 'vacuum')).toEqual([]);
  await commitTransactions(postgres, 1);
  await report.query('BEGIN; SELECT txid_current()');
  await commitTransactions(postgres, 10_000);

  for (const [client, name] of [
    [dump, 'dump'],
    [report, 'report'],
  ] as const) {
    expect(await findings(postgres, worker, 'vacuum')).toEqual([
      expect.stringMatching(
        `^ok.*transaction of process \\d+ of role postgres \\(\\w+ ${name}\\).* 10\\d{3} transactions`,
      ),
    ]);
    await client.query('COMMIT');
  }
  expect(await findings(postgres, worker, 'vacuum')).toEqual([]);
});

test('doctor notes a standby that holds back vacuum, and its slot once it has one', async ({ postgres, server }) => {
  const { worker } = await migrateForWorker(postgres);
  const standby = await PostgresServer.start({ hot_standby_feedback: 'on', wal_receiver_status_interval: '1' });
  onTestFinished(() => standby.stop());
  if (server !== undefined) await standby.follow(server);
  const onStandby = postgres.newPool({
    connectionString: postgres.url.replace(/:\d+\//, `:${new URL(standby.url).port}/`),
  });
  const report = await onStandby.connect();
  await report.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
  await commitTransactions(postgres, 10_000);
  const notes = () => expect.poll(() => findings(postgres, worker, 'vacuum'));

  await notes().toEqual([expect.stringMatching('^ok.*the standby of process')]);
  await postgres.pool.query(`SELECT pg_create_physical_replication_slot('reports')`);
  await onStandby.query(`ALTER SYSTEM SET primary_slot_name = 'reports'`);
  await onStandby.query('SELECT pg_reload_conf()');
  await notes().toEqual([expect.stringMatching("^ok.*the replication slot 'reports'")]);
});

test('doctor passes if the role may not see other sessions', async ({ postgres }) => {
  const { worker } = await migrateForWorker(postgres);
  await postgres.pool.query('REVOKE SELECT ON pg_replication_slots FROM PUBLIC');
  const found = await findings(postgres, worker, 'vacuum');
  await postgres.pool.query('GRANT SELECT ON pg_replication_slots TO PUBLIC');

  expect(found).toEqual([]);
});

test('doctor asks for no migration that only sets a storage parameter', async ({ postgres }) => {
  const { worker } = await migrateForWorker(postgres);
  await postgres.pool.query(`ALTER TABLE ${postgres.schema}.workflow_outgoing RESET (fillfactor)`);

  expect(await findings(postgres, worker, 'missing')).toEqual([]);
});
