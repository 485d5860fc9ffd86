// A current worker takes over the databases of older releases, and shares one with a worker of the last release.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import type { ExtendedFlow, WorkflowStore } from 'pulsework/workflow';
import { beforeEach, describe } from 'vitest';
import { z } from 'zod';
import { ADDITIVE_MIGRATIONS, MIGRATIONS, migrate } from '../../../src/stores/postgres/database/postgres-migrations.js';
import { COMMIT_BY_VERSION, LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { Fleet } from '../../support/workflow/every-store.js';
import { define, publishEvent } from '../../support/workflow/fleet-tools.js';
import { releasedPackage, type Package } from '../../support/workflow/released-package.js';

const IDS = Array.from({ length: 8 }, (_, n) => `w${n}`);
const OPTIONS = { scanIntervalMs: 200 };

interface Deploy {
  readonly released: Package;
  readonly oldStore: () => WorkflowStore;
  readonly rollsBack: boolean;
}

async function upgrade(fleet: Fleet, { released, oldStore, rollsBack }: Deploy): Promise<void> {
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
  if (!rollsBack) return;
  await upgraded.runtime.drain();

  await withOldWorker(async (old) => {
    // After a rollback, the old release opens the migrated database, and finishes the runs of both releases.
    for (const id of ['rolled-back', 'dated']) await old.signal('job', id, 'go');
    expect(await old.handle('job', 'rolled-back').result()).toBe(5);
    expect(await old.handle('job', 'dated').result()).toBe(5);

    // In a mixed fleet, either release may receive a signal or a timeout marker.
    const { workflows } = await fleet.worker([job], OPTIONS);
    for (const id of IDS) await publishEvent(fleet.broker, 'job', { id });
    expect(await Promise.all(IDS.map((id) => workflows.handle(job, id).result()))).toEqual(IDS.map(() => 5));
  });
  expect(steps).toEqual(expect.arrayContaining(['upgraded new', 'rolled-back old', 'dated old']));
  expect(fleet.broker.topics().filter((name) => name.endsWith('-DLQ'))).toEqual([]);
}

describe.each([
  { name: 'an upgrade from the first release', commit: COMMIT_BY_VERSION['0.0.0'], rollsBack: false },
  { name: 'an upgrade from 1.9.0', commit: COMMIT_BY_VERSION['1.9.0'], rollsBack: false },
  { name: 'an upgrade from the last release, a rollback and a mixed fleet', commit: LAST_RELEASE, rollsBack: true },
])('through $name', ({ commit, rollsBack }) => {
  beforeEach(({ skip }) => skipWithoutCommit({ skip }, commit));

  test.concurrent('workflows keep running on SQLite', async ({ expect, onTestFinished }) => {
    const released = await releasedPackage(commit);
    const dir = mkdtempSync(join(tmpdir(), 'pulsework-upgrade-'));
    onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
    const options = { path: join(dir, 'workflows.db') };
    await new Fleet(() => sqliteWorkflowStore(options), expect).run((fleet) =>
      upgrade(fleet, { released, oldStore: () => released.sqliteWorkflowStore(options), rollsBack }),
    );
  });

  test.concurrent('workflows keep running on PostgreSQL', async ({ expect, postgres }) => {
    const released = await releasedPackage(commit);
    const options = { pool: postgres.pool, schema: postgres.schema };
    await new Fleet(() => postgresWorkflowStore(options), expect).run((fleet) =>
      upgrade(fleet, { released, oldStore: () => released.postgresWorkflowStore(options), rollsBack }),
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
