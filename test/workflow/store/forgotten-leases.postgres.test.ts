// A lease that is sent alone does not wait for the disk, so a crash or a failover can forget it. Its owner must then be
// unable to write. Starts, events and writes must survive.
import pg from 'pg';
import { Runtime } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { Workflows, type WorkflowStore } from 'pulsework/workflow';
import { expect, onTestFinished, test, type TestContext } from 'vitest';
import { systemClock } from '../../../src/index.js';
import {
  LEASE_REQUEST,
  NEW_WORKFLOW,
  createSignalEvent,
  createWorkflowWrite,
  startAndAcquireLease,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { ReplicatedPostgres } from '../../support/servers/postgres/replicated-postgres.js';
import { grantOf, recordsOf, startWithLease } from '../../support/workflow/early-leases.js';
import { eventually } from '../../support/workflow/every-store.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { releasedPackage } from '../../support/workflow/released-package.js';
import { SILENT_LOGGER } from '../../support/workflow/worker-parts.js';

const OTHER = { ...LEASE_REQUEST, owner: 'other' };
const RELEASE = { release: { seen: 0 } };
const keyOf = (id: string) => ({ name: 'job', id });

async function startServer<Server extends { stop(): Promise<void> }>(
  { skip }: Pick<TestContext, 'skip'>,
  start: () => Promise<Server>,
): Promise<Server> {
  skip(postgresMissing() !== undefined, postgresMissing());
  skipWithoutCommit({ skip }, LAST_RELEASE);
  const server = await start();
  onTestFinished(() => server.stop());
  return server;
}

function poolOf({ url }: { readonly url: string }): pg.Pool {
  const pool = new pg.Pool({ connectionString: url }).on('error', () => undefined);
  onTestFinished(() => pool.end());
  return pool;
}

async function open(server: { readonly url: string }, createStore = postgresWorkflowStore): Promise<WorkflowStore> {
  const store = closedAfterTest(createStore({ pool: poolOf(server) }));
  await store.open();
  return store;
}

test('after a failover, the owner of a forgotten lease is rejected, whichever release takes over', async (context) => {
  const server = await startServer(context, () => ReplicatedPostgres.start());
  const before = await open(server);
  const ids = ['new, this release', 'used, this release', 'new, last release', 'used, last release'];
  for (const key of ids.map(keyOf)) {
    if (key.id.startsWith('new')) await before.start(key, NEW_WORKFLOW, 0);
    else await before.write(key, createWorkflowWrite(await startAndAcquireLease(before, key), RELEASE));
  }

  await server.cutOffStandby();
  const forgotten = await Promise.all(ids.map((id) => before.acquire(keyOf(id), LEASE_REQUEST)));
  await server.failOver();

  const current = await open(server);
  const last = await open(server, (await releasedPackage(LAST_RELEASE)).postgresWorkflowStore);
  for (const lease of forgotten) {
    const key = keyOf(lease!.record.id);
    const write = () => current.write(key, createWorkflowWrite(lease!));
    await expect(write()).rejects.toMatchObject({ code: 'WORKFLOW_LEASE_LOST' });
    const successor = key.id.endsWith('last release') ? last : current;
    const taken = await successor.acquire(key, OTHER);
    await expect(write()).rejects.toMatchObject({ code: 'WORKFLOW_LEASE_LOST' });
    expect(await current.renew(key, lease!.epoch, LEASE_REQUEST)).toBeUndefined();
    await successor.write(key, createWorkflowWrite(taken!));
    await expect(write()).rejects.toMatchObject({ code: 'WORKFLOW_LEASE_LOST' });
  }
});

test('the standby must have an early lease, a claiming write, and a lease whose epoch only counts up', async (context) => {
  const server = await startServer(context, () => ReplicatedPostgres.start());
  const store = await open(server);
  const { inboxes, leases } = recordsOf(store);
  const admin = poolOf(server);
  for (const id of ['signalled', 'clock went back']) await store.start(keyOf(id), NEW_WORKFLOW, 0);
  await admin.query(`UPDATE pulsework.workflow SET epoch = 8e15 WHERE id = 'clock went back'`);
  const writer = await startAndAcquireLease(store, keyOf('writing'));
  const outgoing = [{ messageId: 'm', message: { topic: 'jobs', payload: '', properties: {} } }];
  const write = { ...createWorkflowWrite(writer, { outgoing }), claimOffer: { ...LEASE_REQUEST, heldMessageIds: [] } };

  await server.cutOffStandby();
  const calls = Promise.allSettled([
    startWithLease(store, keyOf('started'), LEASE_REQUEST),
    grantOf(LEASE_REQUEST, (leaseOffer) => inboxes.append(keyOf('signalled'), createSignalEvent('go'), { leaseOffer })),
    leases.write(keyOf('writing'), write),
    store.acquire(keyOf('clock went back'), LEASE_REQUEST),
  ]);
  const waitsSql = `SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND backend_type = 'client backend'`;
  await eventually(async () => (await admin.query(waitsSql)).rowCount).toBe(4);
  await server.failOver();

  expect((await calls).map(({ status }) => status)).toEqual(['rejected', 'rejected', 'rejected', 'rejected']);
});

test('through database crashes, workers of two releases record each attempt and repeat no finished step', async (context) => {
  // The server then keeps a commit that skips its flush in memory.
  const server = await startServer(context, () => PostgresServer.start({ wal_writer_delay: '10s' }));
  const last = await releasedPackage(LAST_RELEASE);
  const stepsById = new Map<string, number[]>();
  const leaf = define('leaf', async (flow) => {
    await flow.signal('go');
    for (let n = 0; n < 3; n++) await flow.step('work', () => stepsById.getOrInsert(flow.id, []).push(n));
    return 'done';
  });
  const broker = new EmbeddedBroker({ clock: systemClock });
  const startWorker = async (
    release: { Runtime: typeof Runtime; Workflows: typeof Workflows },
    store: WorkflowStore,
  ) => {
    const options = { transport: embedded({ broker }), handlers: [], logger: SILENT_LOGGER };
    const runtime = closedAfterTest(await release.Runtime.start(options));
    return release.Workflows.start({ runtime, store, definitions: [leaf], leaseMs: 3_000, scanIntervalMs: 300 });
  };
  const observer = await open(server);
  const workers = [
    await startWorker({ Runtime, Workflows }, await open(server)),
    await startWorker(last, await open(server, last.postgresWorkflowStore)),
  ];
  const ids: string[] = [];
  let isOver = false as boolean;
  const call = async (caller: number): Promise<void> => {
    const workflows = workers[caller % 2]!;
    while (!isOver) {
      const id = `w${ids.length}`;
      ids.push(id);
      await workflows.start(leaf, { id, input: null });
      await workflows.signal('leaf', id, 'go', 1);
    }
  };

  const callers = Promise.all([0, 1, 2, 3].map(call));
  for (let crashes = 0; crashes < 2; crashes++) {
    const goal = stepsById.size + 20;
    await eventually(() => stepsById.size).toBeGreaterThan(goal);
    await server.crash();
    await server.recover();
  }
  isOver = true;
  await callers;

  for (const id of ids) {
    const read = () => observer.read({ name: 'leaf', id });
    await eventually(async () => (await read())?.record.status).toBe('completed');
    const steps = stepsById.get(id) ?? [];
    expect(steps).toEqual(steps.toSorted());
    expect((await read())?.journal.filter(({ kind }) => kind === 'attempt').length).toBeGreaterThanOrEqual(
      steps.length,
    );
  }
}, 180_000);
