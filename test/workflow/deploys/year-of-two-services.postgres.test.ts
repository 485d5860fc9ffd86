// A year of two services on one database. Both deploy every two weeks, and they rotate their key twice.
import Database from 'libsql';
import {
  Runtime,
  aesGcmCodec,
  days,
  defineHandler,
  idempotent,
  success,
  topic,
  type IdempotencyStore,
  type OutgoingMessage,
  type RuntimeOptions,
  type WorkflowCodec,
} from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { sqliteOutbox, sqliteWorkflowStore } from 'pulsework/sqlite';
import { Workflows, defineWorkflow, type WorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { workflowKeyFindings } from '../../../src/tools/operations/doctor/workflow-key-findings.js';
import { PostgresDatabase } from '../../../src/stores/postgres/database/postgres-database.js';
import { PostgresIdempotencyStore } from '../../../src/stores/postgres/idempotency/postgres-idempotency-store.js';
import { SqliteIdempotencyStoreImpl } from '../../../src/stores/sqlite/application/sqlite-idempotency-store.js';
import { resolveSqliteTableOptions } from '../../../src/stores/sqlite/application/sqlite-table-options.js';
import { waitForRealEventLoopTurn } from '../../../src/system/real-event-loop.js';
import { systemClock } from '../../../src/system/system-clock.js';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { eventually } from '../../support/workflow/every-store.js';
import { LeapingClock } from '../../support/workflow/leaping-clock.js';
import { inTransaction } from '../../support/servers/postgres/in-transaction.js';

const DEPLOY_INTERVAL_MS = days(14);
const DEPLOYS = 26;
const RETENTION_MS = { thumbnails: days(7), payments: days(50) };
/** By deploy. An old key goes at the first deploy after the longer retention, and no schedule is set again. */
const KEYS: Readonly<Record<number, readonly string[]>> = {
  0: ['k1'],
  4: ['k1', 'k2'],
  9: ['k2'],
  14: ['k2', 'k3'],
  19: ['k3'],
};
const TABLES = ['idempotency', 'outbox', 'workflow_entry', 'workflow_signal', 'workflow_outgoing'];

interface SharedDatabase {
  readonly outbox: NonNullable<RuntimeOptions['outbox']>;
  readonly keys: IdempotencyStore;
  newStore(): WorkflowStore;
  add(message: OutgoingMessage): Promise<void> | void;
  /** Sets the clock of the idempotency store. */
  setTime(nowMs: number): unknown;
  countRows(table: string): Promise<number> | number;
}

class Service {
  readonly name: keyof typeof RETENTION_MS;
  readonly handled: number[] = [];
  readonly job;
  readonly report;

  constructor(name: keyof typeof RETENTION_MS) {
    this.name = name;
    this.report = defineWorkflow({ name: `${name}-report`, version: 1, input: z.string(), run: async () => 'sent' });
    this.job = defineWorkflow({
      name,
      version: 1,
      input: z.string(),
      limits: { rate: { limit: 5, perMs: days(1) }, perKey: { key: (tenant) => tenant, concurrency: 1 } },
      async run(flow, tenant) {
        flow.query('tenant', () => tenant);
        await flow.publish(topic('done'), tenant);
      },
    });
  }

  async start(database: SharedDatabase, options: Omit<RuntimeOptions, 'handlers'>) {
    const source = topic<number>(this.name);
    const handler = defineHandler({
      name: this.name,
      source,
      subscription: this.name,
      idempotent: idempotent(source, {
        key: ({ payload }) => String(payload),
        scope: this.name,
        store: database.keys,
        ttlMs: days(20),
      }),
      handle: ({ payload }) => (this.handled.push(payload), success()),
    });
    const runtime = await Runtime.start({ ...options, handlers: [handler], outbox: database.outbox });
    const settings = { store: database.newStore(), retentionMs: RETENTION_MS[this.name], scanIntervalMs: 500 };
    return {
      runtime,
      workflows: await Workflows.start({ runtime, definitions: [this.job, this.report], ...settings }),
    };
  }

  async work(deploy: number, workflows: Workflows, database: SharedDatabase): Promise<void> {
    if (deploy === 0) {
      await workflows.schedules.set(this.report, 'rare', { cron: '0 0 1 12 *', input: 'rare' });
      await workflows.schedules.set(this.report, 'weekly', { everyMs: days(7), input: 'weekly' });
      await workflows.handle(this.job, 'never-started').signal('early');
    }
    if (deploy === 2) await workflows.schedules.delete(this.report, 'weekly');
    const tenant = deploy % 11 === 0 ? 'quiet' : 'busy';
    const handle = await workflows.start(this.job, { id: `job-${deploy}`, input: tenant });
    await handle.result();
    expect(await handle.query('tenant')).toBe(tenant);
    for (const n of [Math.max(0, deploy - 1), deploy]) await database.add(topic(this.name).message(n, { key: 'a' }));
    await eventually(() => this.handled).toContain(deploy);
  }
}

async function liveThroughAYear(database: SharedDatabase): Promise<void> {
  const clock = new LeapingClock();
  const broker = new EmbeddedBroker({ clock });
  const services = [new Service('thumbnails'), new Service('payments')];
  const errors: string[] = [];
  const ignore = (): void => undefined;
  const logger = { debug: ignore, info: ignore, warn: ignore, error: (message: string) => void errors.push(message) };
  const store = database.newStore();
  await store.open();
  const records = () => store.list({ limit: 1_000 });
  const jobsOf = async (name: string) => (await store.list({ name, limit: 1_000 })).map(({ id }) => id);
  const diagnose = async (workflowCodec: WorkflowCodec) => {
    const definitions = services.flatMap(({ job, report }) => [job, report]);
    const found = await workflowKeyFindings({ workflowCodec, workflows: { store: database.newStore(), definitions } });
    return found.map(({ status }) => status);
  };
  let ids: readonly string[] = [];
  // The last five deploys have no traffic.
  for (let deploy = 0; deploy < DEPLOYS + 5; deploy++) {
    ids = KEYS[deploy] ?? ids;
    const keys = Object.fromEntries(ids.map((id) => [id, new Uint8Array(32).fill(Number(id[1]))]));
    const workflowCodec = aesGcmCodec({ keys, encryptWith: ids.at(-1)! });
    if (deploy in KEYS) expect(await diagnose(workflowCodec)).toEqual([ids.length === 1 ? 'ok' : 'warning']);
    const startedMs = clock.now();
    await database.setTime(startedMs);
    const runtimes: Runtime[] = [];
    try {
      for (const service of services) {
        const options = { transport: embedded({ broker }), clock, logger, workflowCodec };
        const { runtime, workflows } = await service.start(database, options);
        runtimes.push(runtime);
        if (deploy < DEPLOYS) await service.work(deploy, workflows, database);
      }
      // A seed secret, a namespace and the live workers' limits have no encoded value, so they are not written again.
      const isCurrent = ({ name, status, runStartedMs }: Awaited<ReturnType<typeof records>>[number]): boolean =>
        status !== 'running' || runStartedMs >= startedMs || /^pulsework\/(seeds|presence|namespaces)\//.test(name);
      await eventually(async () => (await records()).every(isCurrent)).toBe(true);
      for (const { name } of services) {
        const kept = Array.from({ length: Math.min(deploy + 1, DEPLOYS) }, (_, n) => n).filter(
          (n) => (deploy - n) * DEPLOY_INTERVAL_MS < RETENTION_MS[name],
        );
        await eventually(() => jobsOf(name)).toEqual(kept.map((n) => `job-${n}`));
      }
      if (deploy < DEPLOYS + 4) continue;
      clock.leap(10_000);
      for (const table of TABLES) await eventually(() => database.countRows(table)).toBe(0);
      await eventually(async () => (await records()).map(({ name, id }) => `${name} ${id}`).sort()).toEqual([
        'pulsework/namespaces/payments namespaces',
        'pulsework/namespaces/payments-report namespaces',
        'pulsework/namespaces/thumbnails namespaces',
        'pulsework/namespaces/thumbnails-report namespaces',
        'pulsework/presence/payments presence',
        'pulsework/presence/thumbnails presence',
        'pulsework/schedule/payments-report rare',
        'pulsework/schedule/thumbnails-report rare',
        'pulsework/seeds/payments secret',
        'pulsework/seeds/payments-report secret',
        'pulsework/seeds/thumbnails secret',
        'pulsework/seeds/thumbnails-report secret',
      ]);
    } finally {
      await Promise.all(runtimes.map((runtime) => runtime.drain()));
      clock.leap(DEPLOY_INTERVAL_MS);
    }
  }
  await store.close();
  for (const { handled } of services) expect(handled).toEqual(Array.from({ length: DEPLOYS }, (_, n) => n));
  // The early signal of each service has expired.
  expect(errors).toEqual(services.map(() => 'delivery dead-lettered'));
}

test('after a year on SQLite, only the records of live schedules and limits remain', { timeout: 300_000 }, async () => {
  const database = new Database(':memory:');
  database.exec('CREATE TABLE clock AS SELECT 0 AS ms');
  const outbox = sqliteOutbox({ database });
  const settings = resolveSqliteTableOptions('test', { database }, systemClock);
  await liveThroughAYear({
    outbox,
    keys: new SqliteIdempotencyStoreImpl(settings, '(SELECT ms FROM clock)'),
    newStore: () => sqliteWorkflowStore({ database }),
    add: (message) => database.transaction(() => outbox.add(database, message))(),
    setTime: (nowMs) => database.exec(`UPDATE clock SET ms = ${nowMs}`),
    countRows: (table) => database.prepare(`SELECT 1 FROM pulsework_${table}`).all().length,
  });
});

test(
  'after a year on PostgreSQL, only the records of live schedules and limits remain',
  { timeout: 300_000 },
  async ({ postgres }) => {
    const { pool, schema } = postgres;
    const outbox = postgresOutbox({ pool, schema });
    await outbox.open();
    await pool.query(`CREATE TABLE ${schema}.clock AS SELECT now() AS at`);
    const database = new PostgresDatabase({ pool, schema, clock: systemClock });
    await liveThroughAYear({
      outbox,
      keys: new PostgresIdempotencyStore(
        database,
        schema,
        waitForRealEventLoopTurn,
        `(SELECT at FROM ${schema}.clock)`,
      ),
      newStore: () => postgresWorkflowStore({ pool, schema }),
      add: (message) => inTransaction(pool, (client) => outbox.add(client, message)),
      setTime: (nowMs) => pool.query(`UPDATE ${schema}.clock SET at = to_timestamp(${nowMs} / 1000.0)`),
      countRows: async (table) => (await pool.query(`SELECT FROM ${schema}.${table}`)).rows.length,
    });
  },
);
