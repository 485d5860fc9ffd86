// Retention reads only what it needs to decide.
import { postgresWorkflowStore } from 'pulsework/postgres';
import { expect, onTestFinished } from 'vitest';
import type { WorkflowKey, WorkflowStore } from '../../../src/ports/workflow/workflow-store.js';
import {
  LEASE_REQUEST,
  NEW_WORKFLOW,
  createWorkflowWrite,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { WorkflowRecords } from '../../../src/workflow/storage/workflow-records.js';
import { purgeExpiredWorkflows } from '../../../src/workflow/worker/retention.js';
import { nodesOf, openExplainingPool } from '../../campaign/query-plans/explaining-pool.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

const LARGE = 'x'.repeat(50_000);

/** Stores two expired reports. The running parent of one of them still needs it. */
async function storeReports(store: WorkflowStore): Promise<void> {
  await store.open();
  onTestFinished(() => store.close());
  const complete = async (id: string, parent?: WorkflowKey): Promise<void> => {
    const key = { name: 'report', id };
    await store.start(key, { ...NEW_WORKFLOW, input: LARGE, parent: parent && { ...parent, run: 1, at: 0 } }, 0);
    const lease = await store.acquire(key, LEASE_REQUEST);
    if (lease !== undefined) {
      await store.write(key, createWorkflowWrite(lease, { change: { status: 'completed', result: LARGE } }));
    }
  };
  const parent = { name: 'month', id: 'running' };
  await store.start(parent, { ...NEW_WORKFLOW, input: LARGE }, 0);
  await complete('needed', parent);
  await complete('expired');
}

function purgeReports(store: WorkflowStore): Promise<void> {
  const { runs } = WorkflowRecords.of(store, { clock: { now: () => 9 } });
  return purgeExpiredWorkflows(
    'report',
    {
      runs,
      nowMs: 9,
      endedBeforeMs: 5,
      yieldToEventLoop: () => Promise.resolve(),
    },
    async () => true,
  );
}

test('retention downloads no input or result of the expired workflows or their parents', async ({ postgres }) => {
  const pool = postgres.newPool();
  let bytes = 0;
  pool.on('connect', (client) => client.connection.stream.on('data', (data: Buffer) => void (bytes += data.length)));
  const store = postgresWorkflowStore({ pool, schema: postgres.schema });
  await storeReports(store);
  bytes = 0;

  await purgeReports(store);

  expect(bytes).toBeLessThan(LARGE.length);
  expect((await store.list({ name: 'report', limit: 10 })).map(({ id }) => id)).toEqual(['needed']);
});

test('during retention, a wrapper around the store receives whole records and reads no history', async ({
  postgres,
}) => {
  const store = postgresWorkflowStore({ pool: postgres.pool, schema: postgres.schema });
  await storeReports(store);
  const inputs = new Set<unknown>();
  const historiesRead: WorkflowKey[] = [];
  const overrides: Partial<WorkflowStore> = {
    async list(filter) {
      const records = await store.list(filter);
      for (const { input } of records) inputs.add(input);
      return records;
    },
    read(key) {
      historiesRead.push(key);
      return store.read(key);
    },
  };
  const wrapper = new Proxy(store, {
    get(target, name) {
      const member: unknown = Reflect.get(overrides, name) ?? Reflect.get(target, name);
      return typeof member === 'function' ? (member.bind(target) as unknown) : member;
    },
  });

  await purgeReports(wrapper);

  expect([...inputs]).toEqual([LARGE]);
  expect(historiesRead).toEqual([]);
  expect((await store.list({ name: 'report', limit: 10 })).map(({ id }) => id)).toEqual(['needed']);
});

test('a purge that finds nothing reads a few pages, however many workflows are kept', async ({ postgres }) => {
  const { schema } = postgres;
  const { pool, takePlans } = openExplainingPool(postgres.url);
  const store = postgresWorkflowStore({ pool, schema });
  await store.open();
  onTestFinished(() => store.close().then(() => pool.end()));
  await postgres.pool.query(`INSERT INTO ${schema}.workflow
      (key, name, id, beginning, created_ms, version, run, run_started_ms, seed, status, waits, ended_ms)
    SELECT n, 'report', n, '{}', n, 1, 1, n, '""', 'completed', '[]', n FROM generate_series(1, 10000) n`);

  expect(await store.purge({ names: ['report'], nowMs: 0, endedBeforeMs: 0, limit: 1_000 })).toBe(0);
  const purge = takePlans().filter(({ text }) => text.includes('AS purged'));
  const pages = purge.flatMap(({ root }) =>
    nodesOf(root).map((node) => node['Shared Hit Blocks'] + node['Shared Read Blocks']),
  );
  expect(pages).not.toEqual([]);
  expect(Math.max(...pages)).toBeLessThan(10);
});
