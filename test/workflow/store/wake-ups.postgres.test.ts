// A client wakes one worker through PostgreSQL, and through the broker whenever that fails. No worker scans here.
import { setImmediate } from 'node:timers/promises';
import type pg from 'pg';
import { Runtime, consoleLogger } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { WorkflowClient, Workflows, defineWorkflow, workflowContract } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { databaseOf } from '../../../src/ports/store-database.js';
import { BuiltInTraits } from '../../../src/ports/store-traits.js';
import { systemClock } from '../../../src/system/system-clock.js';
import { pgbouncerMissing, startPgBouncer } from '../../support/servers/postgres/pgbouncer.js';
import type { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test as base } from '../../support/servers/postgres/private-postgres.js';
import { SilentProxy } from '../../support/servers/postgres/silent-proxy.js';
import { eventually } from '../../support/workflow/every-store.js';
import { NO_SCANS, gate } from '../../support/workflow/fleet-tools.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { releasedPackage } from '../../support/workflow/released-package.js';

const CURRENT = { Runtime, WorkflowClient, Workflows, defineWorkflow, postgresWorkflowStore, workflowContract };
const JOB = { name: 'job', version: 1, input: z.any() };
const WORKER_LOCKS = `pg_locks JOIN pg_stat_activity USING (pid)
  WHERE locktype = 'advisory' AND objsubid = 2 AND mode = 'ExclusiveLock' AND application_name = $1`;

interface ProcessOptions {
  readonly release?: typeof CURRENT;
  readonly url?: string;
  readonly version?: number;
  readonly concurrency?: number;
  readonly work?: () => Promise<void>;
  /** Receives nothing from the broker, so that a published wake-up reaches another worker. */
  readonly isOffBroker?: boolean;
}

/** The stores' clocks stand still, so a test decides when they check their wake-ups and connections. */
function createFleet(postgres: PostgresPlace) {
  const broker = new EmbeddedBroker({ clock: systemClock });
  const ranOn = new Map<string, string>();
  const runtimes: Runtime[] = [];
  let startCount = 0;
  async function startProcess({ release = CURRENT, url = postgres.url, isOffBroker = false }: ProcessOptions) {
    const pool = postgres.newPool({ connectionString: url, max: 1 });
    const clock = new FakeClock();
    const transport = embedded({ broker });
    const runtime = await release.Runtime.start({
      transport,
      handlers: [],
      logger: consoleLogger({ level: 'silent' }),
    });
    runtimes.push(runtime);
    if (isOffBroker) {
      const subscribe = transport.subscribe.bind(transport);
      transport.subscribe = (request, ...rest) =>
        subscribe({ ...request, topics: ['persistent://public/default/unused'] }, ...rest);
    }
    return { pool, clock, runtime, store: release.postgresWorkflowStore({ pool, schema: postgres.schema, clock }) };
  }
  return {
    close: () => Promise.all(runtimes.map((runtime) => runtime.close())),
    published: () => broker.stats('pulsework-workflow-job').messagesIn,
    listeners: async () => (await postgres.pool.query(`SELECT FROM ${WORKER_LOCKS}`, [postgres.schema])).rowCount,
    async worker(label: string, options: ProcessOptions = {}) {
      const { release = CURRENT, version = 1, concurrency, work } = options;
      const started = await startProcess(options);
      const job = release.defineWorkflow({
        ...JOB,
        version,
        run: (flow) => flow.step('work', async () => (ranOn.set(flow.id, label), work?.())),
      });
      const { runtime, store, pool } = started;
      await release.Workflows.start({ runtime, store, definitions: [job], concurrency, ...NO_SCANS });
      await untilIdle(pool);
      return started;
    },
    /** Has read the list of workers, which it keeps until its clock advances. */
    async client(options: ProcessOptions = {}) {
      const { release = CURRENT, version = 1 } = options;
      const { runtime, store, pool, clock } = await startProcess(options);
      const job = release.workflowContract({ ...JOB, version });
      const client = await release.WorkflowClient.connect({ runtime, store, contracts: [job] });
      await BuiltInTraits.of(store).wakeUps?.send({ name: 'job', id: 'none' }, 0, () => Promise.resolve());
      await untilIdle(pool);
      /** @returns the workers that began the workflows */
      const run = async (count = 1) => {
        const ids = Array.from({ length: count }, () => `job-${startCount++}`);
        await Promise.all(ids.map((id) => client.start(job, { id, input: 0 })));
        await eventually(() => ids.every((id) => ranOn.has(id))).toBe(true);
        return [...new Set(ids.map((id) => ranOn.get(id)))];
      };
      return { clock, pool, run };
    },
  };
}

async function untilIdle(pool: pg.Pool): Promise<void> {
  await setImmediate();
  await eventually(() => pool.totalCount - pool.idleCount + pool.waitingCount).toBe(0);
}

const test = base.extend<{ fleet: ReturnType<typeof createFleet> }>({
  fleet: async ({ postgres }, use) => {
    const fleet = createFleet(postgres);
    await use(fleet);
    await fleet.close();
  },
});

/** The options of a worker that cannot listen. */
async function withoutRoom(postgres: PostgresPlace): Promise<ProcessOptions> {
  const { role, url } = await postgres.newRole();
  await databaseOf(postgresWorkflowStore({ pool: postgres.pool, schema: postgres.schema }))?.migrate(role);
  await postgres.pool.query(`ALTER ROLE ${role} CONNECTION LIMIT 3`);
  return { url };
}

test('twenty workers share the starts of a client without the broker', async ({ fleet }) => {
  for (let n = 0; n < 20; n++) await fleet.worker(`worker ${n}`, { concurrency: 1_000 });
  await eventually(fleet.listeners).toBe(20);
  const client = await fleet.client();

  expect(await client.run(150)).toHaveLength(20);
  await client.clock.advanceBy(1_000);
  await untilIdle(client.pool);
  expect(fleet.published()).toBe(0);
});

test('a worker does not listen if its connection limit leaves no room', async ({ fleet, postgres }) => {
  await fleet.worker('limited', await withoutRoom(postgres));

  expect(await (await fleet.client()).run()).toEqual(['limited']);
  expect([await fleet.listeners(), fleet.published()]).toEqual([0, 1]);
});

test.for(['transaction', 'session'])(
  'behind PgBouncer in %s mode, a worker relies on the broker and a client does not',
  async (mode, { fleet, postgres, skip }) => {
    const missing = pgbouncerMissing();
    skip(missing !== undefined, missing);
    const url = await startPgBouncer(postgres.url, `pool_mode = ${mode}`);
    await fleet.worker('pooled', { url });
    expect(await (await fleet.client({ url })).run()).toEqual(['pooled']);
    expect([await fleet.listeners(), fleet.published()]).toEqual([0, 1]);
    await fleet.worker('direct');
    await eventually(fleet.listeners).toBe(1);

    expect(await (await fleet.client({ url })).run()).toEqual(['direct']);
    expect(fleet.published()).toBe(1);
  },
);

test('the broker wakes a worker that has lost its listener, until it has connected again', async ({
  fleet,
  postgres,
}) => {
  const worker = await fleet.worker('only');
  await eventually(fleet.listeners).toBe(1);
  const client = await fleet.client();
  await postgres.pool.query(`SELECT pg_terminate_backend(pid) FROM ${WORKER_LOCKS}`, [postgres.schema]);
  await eventually(fleet.listeners).toBe(0);
  await client.run();
  expect(fleet.published()).toBe(1);
  await untilIdle(worker.pool);
  await worker.clock.advanceBy(5_000);
  await eventually(fleet.listeners).toBe(1);

  await client.run();
  expect(fleet.published()).toBe(1);
});

test('a worker listens again after a failover that leaves its connections silent', async ({ fleet, postgres }) => {
  const proxy = await SilentProxy.start(postgres.url);
  onTestFinished(() => proxy.close());
  const worker = await fleet.worker('only', { url: proxy.url });
  await eventually(fleet.listeners).toBe(1);
  const client = await fleet.client();
  proxy.silence({ endsSessions: true });
  await eventually(fleet.listeners).toBe(0);
  await eventually(() => worker.clock.advanceBy(250).then(fleet.listeners)).toBe(1);

  expect(await client.run()).toEqual(['only']);
  expect(fleet.published()).toBe(0);
});

test('a wake-up whose worker dies before it takes the workflow is repeated through the broker', async ({
  fleet,
  postgres,
}) => {
  await fleet.worker('survivor', await withoutRoom(postgres));
  const dying = postgresWorkflowStore({ pool: postgres.newPool({ max: 1 }), schema: postgres.schema });
  await dying.open();
  const stop = BuiltInTraits.of(dying).wakeUps!.receive(['job'], () => stop());
  await eventually(fleet.listeners).toBe(1);
  const client = await fleet.client();
  const running = client.run();
  await eventually(fleet.listeners).toBe(0);
  await Promise.all([dying.close(), untilIdle(client.pool)]);
  expect(fleet.published()).toBe(0);
  await client.clock.advanceBy(1_000);

  expect(await running).toEqual(['survivor']);
});

test('a busy worker passes a wake-up on', async ({ fleet, postgres }) => {
  const work = gate();
  await fleet.worker('free', await withoutRoom(postgres));
  await fleet.worker('busy', { concurrency: 1, work: () => work.opened, isOffBroker: true });
  await eventually(fleet.listeners).toBe(1);
  const client = await fleet.client();

  expect([await client.run(), await client.run().finally(work.open)]).toEqual([['busy'], ['free']]);
  expect(fleet.published()).toBe(1);
});

test("a worker without the run's version passes its wake-up on", async ({ fleet, postgres }) => {
  await fleet.worker('version 2', { ...(await withoutRoom(postgres)), version: 2 });
  await fleet.worker('version 1', { isOffBroker: true });
  await eventually(fleet.listeners).toBe(1);

  expect(await (await fleet.client({ version: 2 })).run()).toEqual(['version 2']);
  expect(fleet.published()).toBe(1);
});

test('a worker ignores malformed notifications', async ({ fleet, postgres }) => {
  await fleet.worker('only');
  await eventually(fleet.listeners).toBe(1);
  for (const payload of ['', 'null', '["job",1]', '["other","a"]']) {
    await postgres.pool.query(`SELECT pg_notify('pulsework_wake_' || objid, $2) FROM ${WORKER_LOCKS}`, [
      postgres.schema,
      payload,
    ]);
  }

  expect(await (await fleet.client()).run()).toEqual(['only']);
  expect(fleet.published()).toBe(0);
});

test('clients of both releases wake the workers through an upgrade and a rollback', async ({ fleet, skip }) => {
  skipWithoutCommit({ skip }, LAST_RELEASE);
  const release = await releasedPackage(LAST_RELEASE);
  const expectWakeUps = async (worker: string): Promise<void> => {
    await eventually(fleet.listeners).toBe(1);
    expect(await (await fleet.client()).run(1)).toEqual([worker]);
    expect(await (await fleet.client()).run(5)).toEqual([worker]);
    expect(await (await fleet.client({ release })).run(5)).toEqual([worker]);
  };
  const old = await fleet.worker('old', { release });
  await expectWakeUps('old');

  const upgraded = await fleet.worker('new');
  await old.runtime.drain();
  await expectWakeUps('new');

  await fleet.worker('rolled back', { release });
  await upgraded.runtime.drain();
  await expectWakeUps('rolled back');
});
