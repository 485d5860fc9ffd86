// A worker of the last release and a current worker share one database and one broker.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import type { ExtendedFlow, WorkflowStore } from 'pulsework/workflow';
import { beforeAll, beforeEach, describe } from 'vitest';
import { z } from 'zod';
import { ADDITIVE_MIGRATIONS, MIGRATIONS, migrate } from '../../../src/stores/postgres/database/postgres-migrations.js';
import { RELEASE } from '../../compat/stored-data.js';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { Fleet, eventually } from '../../support/workflow/every-store.js';
import { define, publishEvent } from '../../support/workflow/fleet-tools.js';
import { hasRelease, releasedPackage, type Package } from '../../support/workflow/released-package.js';

const IDS = Array.from({ length: 8 }, (_, n) => `w${n}`);
const OPTIONS = { scanIntervalMs: 200 };

let released: Package;

async function upgradeAndRollBack(fleet: Fleet, oldStore: () => WorkflowStore): Promise<void> {
  const { expect } = fleet;
  const steps: string[] = [];
  const run = (release: string) => async (flow: ExtendedFlow) => {
    const first = await flow.step('first', () => (release === 'new' && flow.id === 'dated' ? new Date(5) : 5));
    await flow.signal('go');
    await flow.signal('never', { timeoutMs: 10 });
    return flow.step('second', () => (steps.push(`${flow.id} ${release}`), Number(first)));
  };
  const job = define('job', run('new'));
  const withOldWorker = async (
    body: (workflows: Awaited<ReturnType<Package['Workflows']['start']>>) => Promise<void>,
  ) => {
    const runtime = await released.Runtime.start({ transport: embedded({ broker: fleet.broker }), handlers: [] });
    try {
      const definitions = [released.defineWorkflow({ name: 'job', version: 1, input: z.any(), run: run('old') })];
      await body(await released.Workflows.start({ runtime, store: oldStore(), definitions, ...OPTIONS }));
    } finally {
      await runtime.close();
    }
  };

  await withOldWorker(async (old) => {
    for (const id of ['rolled-back', 'upgraded']) await fleet.waitsFor(await old.start('job', { id, input: 0 }), 'go');
  });
  const upgraded = await fleet.worker([job], OPTIONS);
  for (const id of ['dated', ...IDS]) await fleet.waitsFor(await upgraded.workflows.start(job, { id, input: 0 }), 'go');
  await upgraded.workflows.signal(job, 'upgraded', 'go');
  expect(await upgraded.workflows.handle(job, 'upgraded').result()).toBe(5);
  await upgraded.runtime.drain();

  await withOldWorker(async (old) => {
    // After a rollback, the old release opens the migrated database, finishes its own journals and runs no newer one.
    for (const id of ['rolled-back', 'dated']) await old.signal('job', id, 'go');
    expect(await old.handle('job', 'rolled-back').result()).toBe(5);
    await eventually(() => old.describe('job', 'dated'), expect).toMatchObject({ status: 'blocked' });

    // In a mixed fleet, either release may receive a signal or a timeout marker.
    const { workflows } = await fleet.worker([job], OPTIONS);
    expect(await workflows.handle(job, 'dated').result()).toBe(5);
    for (const id of IDS) await publishEvent(fleet.broker, 'job', { id });
    expect(await Promise.all(IDS.map((id) => workflows.handle(job, id).result()))).toEqual(IDS.map(() => 5));
  });
  expect(new Set(steps.filter((step) => step.endsWith(' old')))).toEqual(new Set(['rolled-back old']));
  expect(fleet.broker.topics().filter((name) => name.endsWith('-DLQ'))).toEqual([]);
}

describe('across a Pulsework upgrade, a rollback, and old and new workers side by side', () => {
  beforeAll(async () => {
    if (hasRelease) released = await releasedPackage();
  }, 180_000);
  beforeEach(({ skip }) => skip(!hasRelease, `this clone does not contain commit ${RELEASE}`));

  // Beside the old worker, each test can be idle for two minutes, so they wait together.
  test.concurrent('workflows keep running on SQLite', ({ expect, onTestFinished }) => {
    const dir = mkdtempSync(join(tmpdir(), 'pulsework-upgrade-'));
    onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
    const options = { path: join(dir, 'workflows.db') };
    return new Fleet(() => sqliteWorkflowStore(options), expect).run((fleet) =>
      upgradeAndRollBack(fleet, () => released.sqliteWorkflowStore(options)),
    );
  });

  test.concurrent('workflows keep running on PostgreSQL', ({ expect, postgres }) => {
    const options = { pool: postgres.pool, schema: postgres.schema };
    return new Fleet(() => postgresWorkflowStore(options), expect).run((fleet) =>
      upgradeAndRollBack(fleet, () => released.postgresWorkflowStore(options)),
    );
  });
});

test('a table added by a later release is created once, and this release can still migrate the same schema', async ({
  expect,
  postgres,
}) => {
  const { schema } = postgres;
  const pool = postgres.newPool({ max: 1 });
  const later = [...ADDITIVE_MIGRATIONS, 'CREATE TABLE later AS SELECT 1 AS x'];
  for (const additions of [later, ADDITIVE_MIGRATIONS, later]) {
    await migrate(pool, schema, 'test', MIGRATIONS, additions);
  }

  expect((await pool.query(`SELECT x FROM ${schema}.later`)).rows).toEqual([{ x: 1 }]);
});

test('a migration without DDL privileges skips a new index but fails on a new table', async ({ expect, postgres }) => {
  const { pool, schema } = postgres;
  await migrate(postgres.newPool({ max: 1 }), schema, 'test', MIGRATIONS, []);
  const { role, url } = await postgres.newRole();
  await pool.query(`GRANT USAGE ON SCHEMA ${schema} TO ${role}; GRANT SELECT ON ${schema}.format TO ${role}`);
  const client = await postgres.newPool({ connectionString: url }).connect();
  const add = (sql: string) => migrate(client, schema, 'test', MIGRATIONS, [sql]);

  await expect(add('CREATE INDEX later ON workflow (run)')).resolves.toMatchObject({ code: 'STORE_NOT_WRITABLE' });
  await expect(add('CREATE TABLE later ()')).rejects.toMatchObject({ code: '42501' });
  client.release();
});
