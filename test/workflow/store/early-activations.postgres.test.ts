// Workers whose starts and events take their leases, and whose writes claim their messages. No lease expires and no scan
// repeats during a test, so a lease or a claim that a worker has dropped would stop its workflow.
import { AsyncLocalStorage } from 'node:async_hooks';
import { Runtime, hours, systemClock, type LogFields, type Logger, type WorkflowCodec } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { Workflows, type WorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { Lockstep } from '../../support/servers/postgres/lockstep.js';
import { pgbouncerMissing, startPgBouncer } from '../../support/servers/postgres/pgbouncer.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { SilentProxy } from '../../support/servers/postgres/silent-proxy.js';
import { eventually } from '../../support/workflow/every-store.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { releasedPackage } from '../../support/workflow/released-package.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { testCodec } from '../../support/workflow/test-codec.js';
import { SILENT_LOGGER } from '../../support/workflow/worker-parts.js';

interface WorkerOptions {
  readonly release?: { readonly Runtime: typeof Runtime; readonly Workflows: typeof Workflows };
  readonly workflowCodec?: WorkflowCodec;
  readonly concurrency?: number;
  readonly logger?: Logger;
}

const caller = new AsyncLocalStorage<string>();

/** An order waits for a signal, and then for a child with one step. */
class Shop {
  readonly steps: { readonly id: string; readonly worker: string; readonly caller: string | undefined }[] = [];
  readonly #broker = new EmbeddedBroker({ clock: systemClock });

  async startWorker(worker: string, store: WorkflowStore, options: WorkerOptions = {}) {
    const { release = { Runtime, Workflows }, workflowCodec, concurrency, logger = SILENT_LOGGER } = options;
    const definitions = [
      define('order', async (flow) => flow.child('pack', await flow.signal('paid'))),
      define('pack', async (flow, input) => {
        await flow.step('pack', () => this.steps.push({ id: flow.id, worker, caller: caller.getStore() }));
        return input;
      }),
    ];
    const transport = embedded({ broker: this.#broker });
    const runtime = await release.Runtime.start({
      transport,
      handlers: [],
      logger,
      maxLogRepeats: Infinity,
      workflowCodec,
    });
    closedAfterTest(runtime);
    const times = { leaseMs: hours(1), scanIntervalMs: hours(1) };
    return {
      runtime,
      workflows: await release.Workflows.start({ runtime, store, definitions, concurrency, ...times }),
    };
  }

  /** Each order starts on one worker, and is paid on the next. */
  async expectOrdersToComplete(workers: readonly { readonly workflows: Workflows }[]): Promise<void> {
    const ids = Array.from({ length: 24 }, (_, n) => `order ${n}`);
    const results = ids.map(async (id, n) => {
      const handle = await workers[n % workers.length]!.workflows.start('order', { id, input: null });
      await workers[(n + 1) % workers.length]!.workflows.signal('order', id, 'paid', `secret of ${id}`);
      return handle.result();
    });
    expect(await Promise.all(results)).toEqual(ids.map((id) => `secret of ${id}`));
    expect(this.steps).toHaveLength(ids.length);
  }
}

function storeOf(postgres: PostgresPlace, connectionString = postgres.url): WorkflowStore {
  return postgresWorkflowStore({ pool: postgres.newPool({ connectionString }), schema: postgres.schema });
}

/** Records whether each lease was taken early, which is by the transaction that last changed the workflow. */
async function recordLeases({ pool, schema }: PostgresPlace): Promise<() => Promise<readonly boolean[]>> {
  await pool.query(`CREATE TABLE ${schema}.lease_log (seq serial, is_early boolean);
    CREATE FUNCTION ${schema}.log_lease() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      INSERT INTO ${schema}.lease_log (is_early) VALUES (OLD.xmin = pg_current_xact_id()::xid); RETURN NULL; END $$;
    CREATE TRIGGER log_lease AFTER UPDATE ON ${schema}.workflow FOR EACH ROW
      WHEN (OLD.epoch <> NEW.epoch AND NEW.name IN ('order', 'pack')) EXECUTE FUNCTION ${schema}.log_lease()`);
  return async () => {
    const { rows } = await pool.query<{ is_early: boolean }>(`SELECT is_early FROM ${schema}.lease_log ORDER BY seq`);
    return rows.map((row) => row.is_early);
  };
}

async function untilReleased({ pool, schema }: PostgresPlace): Promise<void> {
  await eventually(
    async () => (await pool.query(`SELECT FROM ${schema}.workflow WHERE owner IS NOT NULL`)).rowCount,
  ).toBe(0);
}

// Nothing waits for the first read of the result, or for the relay's two deletions.
test('a workflow that starts in its worker takes 7 round trips, and 13 with a child', async ({ postgres }) => {
  const lockstep = new Lockstep(postgres);
  const { clock } = lockstep;
  const store = postgresWorkflowStore({ pool: lockstep.newPool(), schema: postgres.schema, clock });
  const leaf = define('leaf', async (flow) => {
    for (let n = 0; n < 3; n++) await flow.step('work', () => 1);
  });
  const definitions = [leaf, define('parent', (flow) => flow.child('leaf', null))];
  await store.open();
  const runtime = await lockstep.run(() =>
    Runtime.start({ transport: embedded({ clock }), clock, handlers: [], logger: SILENT_LOGGER }),
  );
  const workflows = await lockstep.run(() => Workflows.start({ runtime, store, definitions }));
  const measure = async (name: string, id: string): Promise<number> => {
    lockstep.roundTrips = 0;
    await lockstep.run(async () => (await workflows.start(name, { id, input: null })).result());
    return lockstep.roundTrips;
  };

  await measure('parent', 'warm-up');
  const counts = [await measure('leaf', 'alone'), await measure('parent', 'counted')];
  await lockstep.run(() => runtime.close().then(() => store.close()));

  expect(counts).toEqual([7, 13]);
});

test.for([
  { name: 'directly', pooler: undefined, workflowCodec: undefined },
  { name: 'with a workflow codec', pooler: undefined, workflowCodec: testCodec() },
  { name: 'behind PgBouncer in transaction mode', pooler: 'transaction', workflowCodec: undefined },
  { name: 'behind PgBouncer in session mode', pooler: 'session', workflowCodec: undefined },
])('starts and events take their leases $name', async ({ pooler, workflowCodec }, { postgres, skip }) => {
  const missing = pooler && pgbouncerMissing();
  skip(missing !== undefined, missing);
  const url = pooler && (await startPgBouncer(postgres.url, `pool_mode = ${pooler}`));
  const shop = new Shop();
  const worker = await shop.startWorker('one', storeOf(postgres, url), { ...(workflowCodec && { workflowCodec }) });
  const readLeases = await recordLeases(postgres);

  const handle = await worker.workflows.start('order', { id: 'first', input: null });
  await untilReleased(postgres);
  await handle.signal('paid', 'by card');
  expect(await handle.result()).toBe('by card');

  // The first scan may still find the order, and an event needs no lease while the order is active.
  expect((await readLeases()).filter((isEarly) => isEarly).length).toBeGreaterThanOrEqual(3);
  const stored = await postgres.pool.query(`SELECT FROM ${postgres.schema}.workflow w WHERE w::text LIKE '%by card%'`);
  expect(stored.rowCount === 0).toBe(workflowCodec !== undefined);
  shop.steps.length = 0;
  await shop.expectOrdersToComplete([
    worker,
    await shop.startWorker('two', storeOf(postgres, url), { ...(workflowCodec && { workflowCodec }) }),
  ]);
});

test('a wrapped store sees each lease and each claim as a call of its own', async ({ postgres }) => {
  const inner = storeOf(postgres);
  const claimedIds = new Set<string>();
  const takeOutgoing: WorkflowStore['takeOutgoing'] = async (request) => {
    const rows = await inner.takeOutgoing(request);
    for (const { messageId } of rows) claimedIds.add(messageId);
    return rows;
  };
  const shop = new Shop();
  const worker = await shop.startWorker('one', storeWith(inner, { takeOutgoing }));
  const readLeases = await recordLeases(postgres);

  await shop.expectOrdersToComplete([worker]);

  expect(new Set(await readLeases())).toEqual(new Set([false]));
  expect(claimedIds.size).toBe(2 * shop.steps.length);
});

test('two workers on one store object each run the workflows that they have started', async ({ postgres }) => {
  const store = storeOf(postgres);
  const shop = new Shop();
  const workers = [await shop.startWorker('0', store), await shop.startWorker('1', store)];
  const ids = ['0', '1'];

  const handles = await Promise.all(
    workers.map(({ workflows }, n) => workflows.start('pack', { id: ids[n]!, input: n })),
  );
  await Promise.all(handles.map((handle) => handle.result()));

  expect(shop.steps.map(({ id, worker }) => `${id} on ${worker}`).toSorted()).toEqual(['0 on 0', '1 on 1']);
  shop.steps.length = 0;
  await shop.expectOrdersToComplete(workers);
});

test('orders complete beside a worker of the last release', async ({ postgres, skip }) => {
  skipWithoutCommit({ skip }, LAST_RELEASE);
  const release = await releasedPackage(LAST_RELEASE);
  const shop = new Shop();
  const oldStore = release.postgresWorkflowStore({ pool: postgres.newPool(), schema: postgres.schema });

  await shop.expectOrdersToComplete([
    await shop.startWorker('new', storeOf(postgres)),
    await shop.startWorker('old', oldStore, { release }),
  ]);
});

test('a worker with one slot completes a burst of orders', async ({ postgres }) => {
  const shop = new Shop();

  await shop.expectOrdersToComplete([await shop.startWorker('one', storeOf(postgres), { concurrency: 1 })]);
});

test('a step does not inherit the async context of the caller that started its workflow', async ({ postgres }) => {
  const shop = new Shop();
  const { workflows } = await shop.startWorker('one', storeOf(postgres));

  const handle = await caller.run('request', () => workflows.start('pack', { id: 'a', input: null }));
  await handle.result();

  expect(shop.steps).toEqual([{ id: 'a', worker: 'one', caller: undefined }]);
});

test('a shutdown waits for a start that is taking its lease, and releases the workflow', async ({ postgres }) => {
  const { pool, schema } = postgres;
  const shop = new Shop();
  const { runtime, workflows } = await shop.startWorker('leaving', storeOf(postgres));
  const readLeases = await recordLeases(postgres);
  await pool.query(`CREATE FUNCTION ${schema}.pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      PERFORM pg_advisory_xact_lock(hashtext('${schema}')); RETURN NULL; END $$;
    CREATE TRIGGER pause AFTER INSERT ON ${schema}.workflow FOR EACH ROW WHEN (NEW.name = 'pack') EXECUTE FUNCTION ${schema}.pause()`);
  const blocker = await pool.connect();
  await blocker.query(`BEGIN; SELECT pg_advisory_xact_lock(hashtext('${schema}'))`);
  const started = workflows.start('pack', { id: 'a', input: 'parcel' });
  await postgres.waiting(1);

  const drained = runtime.drain();
  await blocker.query('COMMIT');
  blocker.release();
  await Promise.all([started, drained]);

  expect(await readLeases()).toEqual([true]);
  expect((await pool.query(`SELECT FROM ${schema}.workflow WHERE owner IS NOT NULL`)).rowCount).toBe(0);
  const next = await shop.startWorker('next', storeOf(postgres));
  expect(await next.workflows.handle('pack', 'a').result()).toBe('parcel');
  expect(shop.steps).toHaveLength(1);
});

test('a worker reports the lease that a start may have taken before its answer was lost', async ({ postgres }) => {
  const proxy = closedAfterTest(await SilentProxy.start(postgres.url));
  const pool = postgres.newPool({ connectionString: proxy.url, query_timeout: 2_000 });
  const reports: (LogFields | undefined)[] = [];
  const warn: Logger['warn'] = (message, fields) => {
    if (message.includes('until its lease expires')) reports.push(fields);
  };
  const store = postgresWorkflowStore({ pool, schema: postgres.schema });
  const { workflows } = await new Shop().startWorker('one', store, { logger: { ...SILENT_LOGGER, warn } });
  proxy.onRequest = (text) => {
    if (!text.includes('unanswered')) return;
    proxy.onRequest = undefined;
    proxy.silence();
  };

  await workflows.start('pack', { id: 'unanswered', input: null });

  const { rows } = await postgres.pool.query<{ until_ms: number }>(
    `SELECT until_ms FROM ${postgres.schema}.workflow WHERE id = 'unanswered' AND owner IS NOT NULL`,
  );
  expect(rows).toHaveLength(1);
  await eventually(() => reports[0]).toMatchObject({ workflow: 'pack', id: 'unanswered', untilMs: rows[0]?.until_ms });
});
