// A rehearsal needs only the right to read, and neither migrates nor changes the tables.
import pg from 'pg';
import { systemClock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { rehearse, startApplication } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';

function release(step: string, pool: pg.Pool, schema: string) {
  const ship = defineWorkflow({
    name: 'ship',
    version: 1,
    input: z.unknown(),
    run: (flow) => flow.step(step, () => 1).then(() => flow.signal('paid')),
  });
  return { workflows: { store: postgresWorkflowStore({ pool, schema }), definitions: [ship] } };
}

/** Includes the system columns that any update or row lock changes. */
async function contentsOf({ pool, schema }: PostgresPlace) {
  const tables = await pool.query<{ name: string }>(
    'SELECT tablename AS name FROM pg_tables WHERE schemaname = $1 ORDER BY 1',
    [schema],
  );
  const read = ({ name }: { name: string }) =>
    pool.query<object>(`SELECT t::text AS row, xmin::text, xmax::text FROM ${schema}.${name} t ORDER BY 1`);
  return (await Promise.all(tables.rows.map(read))).map(({ rows }) => rows);
}

test('a read-only role rehearses tables that await a migration, and nothing changes', async ({ postgres }) => {
  const { pool, schema } = postgres;
  const broker = new EmbeddedBroker({ clock: systemClock });
  const { runtime, workflows } = await startApplication(release('scan', pool, schema), embedded({ broker }));
  for (const id of ['a', 'b']) await workflows!.start('ship', { id, input: {} });
  await workflows!.schedules.set('ship', 'yearly', { cron: '0 0 1 1 *', input: {} });
  const waits = async () => (await workflows!.list({ name: 'ship', limit: 9 })).map((run) => run.waits[0]?.name);
  await expect.poll(waits).toEqual(['paid', 'paid']);
  await runtime.drain();
  const { role, url } = await postgres.newRole();
  await pool.query(`UPDATE ${schema}.format SET additions = 0; ALTER ROLE ${role} SET default_transaction_read_only = on;
    GRANT USAGE ON SCHEMA ${schema} TO ${role}; GRANT SELECT ON ALL TABLES IN SCHEMA ${schema} TO ${role}`);
  const readOnly = new pg.Pool({ connectionString: url }).on('error', () => undefined);
  onTestFinished(() => readOnly.end());
  const before = await contentsOf(postgres);

  for (const each of [readOnly, pool]) {
    const safe = await rehearse(release('scan', each, schema), embedded({ broker }));
    const unsafe = await rehearse(release('extract', each, schema), embedded({ broker }));
    expect(safe).toMatchObject({ ok: true, checked: { runs: 2, schedules: 1 } });
    expect(unsafe.findings[0]).toMatchObject({ status: 'error', examples: ['a', 'b'] });
  }

  expect(await contentsOf(postgres)).toEqual(before);
});

test('a rehearsal creates no tables', async ({ postgres }) => {
  expect(await rehearse(release('scan', postgres.pool, postgres.schema), embedded())).toMatchObject({ ok: true });
  expect(await contentsOf(postgres)).toEqual([]);
});
