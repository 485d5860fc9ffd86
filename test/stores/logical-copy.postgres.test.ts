// Follows the guide to moving PostgreSQL, with its own commands. Set NEW_POSTGRES_BIN to the `bin` folder of a newer
// version to test a major upgrade.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import pg from 'pg';
import { Runtime, days, defineHandler, effects, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresEffects, postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { Workflows, defineWorkflow } from 'pulsework/workflow';
import { expect, onTestFinished, test, type TestContext } from 'vitest';
import { z } from 'zod';
import { databaseFindings } from '../../src/tools/operations/doctor/database-findings.js';
import { sectionOf } from '../architecture/markdown.js';
import { PostgresServer, pathWithPostgres, postgresMissing } from '../support/servers/postgres/postgres-server.js';
import { eventually } from '../support/workflow/every-store.js';
import { inTransaction } from '../support/servers/postgres/in-transaction.js';

const NEW_BIN = process.env['NEW_POSTGRES_BIN'];
const [COPY = '', SWITCH = ''] = commandsOf('Copy by logical replication');
const [REPAIR = ''] = commandsOf('Repair a copied database');
const ROLE = 'worker';
const PARTS = [1, 2, 3];

const entries = topic('entries', { payload: z.string() });

function commandsOf(heading: string): string[] {
  const section = sectionOf('docs/guides/production/moving-postgresql.md', heading);
  return [...section.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, commands = '']) => commands);
}

async function startServer({ skip }: TestContext, bin?: string): Promise<string> {
  skip(postgresMissing() !== undefined, postgresMissing());
  const server = await PostgresServer.start({ wal_level: 'logical', wal_retrieve_retry_interval: '20ms' }, bin);
  onTestFinished(() => server.stop());
  return server.url;
}

/** Creates the workers' role, and returns its connection string. */
async function createWorkerRole(adminUrl: string): Promise<string> {
  const sql = `CREATE ROLE ${ROLE} LOGIN PASSWORD 'secret'; GRANT ALL ON DATABASE postgres TO ${ROLE}; GRANT ALL ON SCHEMA public TO ${ROLE}`;
  await runCommands(`psql "$NEW" -c "${sql}"`, { NEW: adminUrl });
  return Object.assign(new URL(adminUrl), { username: ROLE, password: 'secret' }).href;
}

async function runCommands(commands: string, urls: { readonly OLD?: string; readonly NEW: string }): Promise<void> {
  const env = { ...urls, ROLE, PATH: pathWithPostgres(NEW_BIN) };
  const { stderr } = await promisify(execFile)('sh', ['-ec', commands], { env, timeout: 100_000 });
  expect(stderr).not.toMatch(/error/i);
}

/** A shop whose workflows and outbox both write to a ledger, which deduplicates by message id. */
class Shop {
  readonly #broker = embedded().broker;
  readonly steps: string[] = [];
  readonly handled: { readonly entry: string; readonly id: string }[] = [];
  readonly warnings: string[] = [];
  readonly order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.string(),
    streams: { progress: z.number() },
    publishes: [entries],
    run: async (flow, id) => {
      const parts: unknown[] = [];
      for (const part of PARTS) {
        parts.push(await flow.signal('part'));
        await flow.step('pack', () => void this.steps.push(`${id}/${part}`));
        flow.write('progress', part);
        await flow.publish(entries, `${id}/${part}`, { key: id });
      }
      return parts;
    },
  });

  connect(url: string) {
    const pool = new pg.Pool({ connectionString: url }).on('error', () => undefined);
    onTestFinished(() => void pool.end());
    const outbox = postgresOutbox({ pool });
    return {
      pool,
      outbox,
      debit: (...names: string[]): Promise<void> =>
        inTransaction(pool, (client) =>
          outbox.add(client, ...names.map((name) => entries.message(name, { key: 'debit' }))),
        ),
      booked: async (): Promise<string[]> =>
        (await pool.query<{ entry: string }>('SELECT entry FROM ledger ORDER BY id')).rows.map(({ entry }) => entry),
      problems: async (): Promise<string[]> =>
        (await databaseFindings({ outbox }, [])).filter(({ status }) => status !== 'ok').map(({ message }) => message),
    };
  }

  async startWorker({ pool, outbox }: ReturnType<Shop['connect']>) {
    await pool.query('CREATE TABLE IF NOT EXISTS ledger (id serial PRIMARY KEY, entry text)');
    const inbox = effects(entries, {
      scope: 'entries',
      store: postgresEffects({ pool }),
      key: ({ properties }) => properties['pulsework-message-id'] ?? '',
      ttlMs: days(30),
    });
    const ledger = defineHandler({
      name: 'ledger',
      source: entries,
      subscription: 'ledger',
      concurrency: 1,
      effects: inbox,
      handle: async (delivery) => {
        await inbox.transaction(delivery).query('INSERT INTO ledger (entry) VALUES ($1)', [delivery.payload]);
        this.handled.push({ entry: delivery.payload, id: delivery.properties['pulsework-message-id'] ?? '' });
        return success();
      },
    });
    const warn = (message: string, fields?: { readonly error?: unknown }): void => {
      if (!message.includes('in memory')) this.warnings.push(`${message}: ${String(fields?.error)}`);
    };
    const logger = { debug: () => undefined, info: () => undefined, warn, error: warn };
    const runtime = await Runtime.start({
      transport: embedded({ broker: this.#broker }),
      handlers: [ledger],
      outbox,
      logger,
    });
    onTestFinished(async () => {
      await runtime.close();
    });
    const store = postgresWorkflowStore({ pool });
    return {
      runtime,
      workflows: await Workflows.start({
        runtime,
        store,
        definitions: [this.order],
        leaseMs: 2_000,
        scanIntervalMs: 100,
      }),
    };
  }

  /** Checks that the orders have run each step once, with their signals and chunks in order. */
  async expectCompleted(workflows: Workflows, ids: readonly string[]): Promise<void> {
    for (const id of ids) {
      const handle = workflows.handle(this.order, id);
      expect(await handle.result()).toEqual(PARTS);
      const chunks = [];
      for await (const event of handle.stream('progress')) chunks.push(event.kind === 'chunk' && event.value);
      expect(chunks).toEqual(PARTS);
    }
    expect(this.steps.toSorted()).toEqual(ids.flatMap(partsOf));
  }
}

function partsOf(id: string): string[] {
  return PARTS.map((part) => `${id}/${part}`);
}

test("the guide's logical copy loses, repeats and blocks nothing that is in flight", async (context) => {
  const [OLD, NEW] = await Promise.all([startServer(context), startServer(context, NEW_BIN)]);
  const shop = new Shop();
  const old = shop.connect(await createWorkerRole(OLD));
  const next = shop.connect(await createWorkerRole(NEW));
  const before = await shop.startWorker(old);
  const begin = async ({ workflows }: typeof before, id: string) => workflows.start(shop.order, { id, input: id });
  const send = ({ workflows }: typeof before, id: string, part: number) =>
    workflows.handle('order', id).signal('part', part);

  await begin(before, 'a').then(() => send(before, 'a', 1));
  await old.debit('debit/1', 'debit/2');
  await eventually(old.booked).toHaveLength(3);
  const copied = runCommands(COPY, { OLD, NEW });
  await begin(before, 'b').then(() => send(before, 'b', 1));
  await old.debit('debit/3');
  await copied;
  await send(before, 'c', 1);
  await Promise.all([send(before, 'a', 2), send(before, 'b', 2), old.debit('debit/4')]);
  await before.runtime.drain();
  await old.debit('debit/5');
  const forgotten = (await old.pool.connect()).on('error', () => undefined);
  await runCommands(SWITCH, { OLD, NEW });

  await expect(forgotten.query("INSERT INTO ledger (entry) VALUES ('lost')")).rejects.toThrow(/connection/i);
  forgotten.release();
  await expect(old.debit('lost')).rejects.toThrow('role "worker" is not permitted to log in');
  expect(await next.problems()).toEqual([]);
  await next.debit('debit/6');
  const after = await shop.startWorker(next);
  for (const { entry, id } of shop.handled.slice(0, 3)) {
    await after.runtime.publisher(entries).publish(entry, { properties: { 'pulsework-message-id': id } });
  }
  await send(after, 'c', 2);
  await begin(after, 'c');
  for (const id of ['a', 'b', 'c']) await send(after, id, 3);
  await shop.expectCompleted(after.workflows, ['a', 'b', 'c']);
  await eventually(next.booked).toHaveLength(15);
  // A stable sort by key shows the order within each key.
  expect((await next.booked()).toSorted((one, other) => one.charCodeAt(0) - other.charCodeAt(0))).toEqual([
    ...['a', 'b', 'c'].flatMap(partsOf),
    ...[1, 2, 3, 4, 5, 6].map((number) => `debit/${number}`),
  ]);
  expect(shop.warnings).toEqual([]);
});

test("the guide's repair continues the workflows and the outbox of a copy without sequences and with doubled rows", async (context) => {
  const NEW = await startServer(context, NEW_BIN);
  const shop = new Shop();
  const database = shop.connect(NEW);
  const setSequences = (value: number) =>
    database.pool.query(
      `SELECT setval(oid, ${value}, false) FROM pg_class WHERE relkind = 'S' AND relname LIKE 'workflow%'`,
    );
  await database.outbox.open();
  await setSequences(1_000_000);
  const before = await shop.startWorker(database);
  await (await before.workflows.start(shop.order, { id: 'a', input: 'a' })).signal('part', 1);
  await database.debit('debit/1');
  await eventually(database.booked).toHaveLength(2);
  await before.runtime.drain();
  await setSequences(1);
  await database.pool
    .query(`ALTER TABLE pulsework.outbox ALTER id RESTART; INSERT INTO pulsework.outbox_relay DEFAULT VALUES;
    INSERT INTO pulsework.format SELECT * FROM pulsework.format`);

  const broken = await shop.startWorker(database);
  await broken.workflows.handle('order', 'a').signal('part', 2);
  await database.debit('debit/2');
  for (const problem of ['the sequence of the table workflow_entry is behind', 'outbox_relay has more than one row']) {
    await eventually(() => shop.warnings).toContainEqual(expect.stringMatching(`${problem}.*Repair a copied database`));
  }
  expect(await database.problems()).toContainEqual(expect.stringContaining('workflow_entry_seq_seq is behind'));
  await broken.runtime.close();
  await database.pool.query(`ALTER SEQUENCE ledger_id_seq RESTART; CREATE SCHEMA "Shop";
    CREATE TABLE "Shop"."Invoices" ("Number" bigint GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY);
    INSERT INTO "Shop"."Invoices" VALUES (1), (7)`);
  await runCommands(REPAIR, { NEW });

  const invoice = await database.pool.query('INSERT INTO "Shop"."Invoices" DEFAULT VALUES RETURNING "Number"');
  expect(invoice.rows).toEqual([{ Number: '8' }]);
  expect(await database.problems()).toEqual([]);
  expect((await database.pool.query('SELECT FROM pulsework.format')).rowCount).toBe(1);
  const repaired = await shop.startWorker(database);
  await repaired.workflows.handle('order', 'a').signal('part', 3);
  await shop.expectCompleted(repaired.workflows, ['a']);
  await eventually(async () => (await database.booked()).toSorted()).toEqual([...partsOf('a'), 'debit/1', 'debit/2']);
});

test('a worker that was forgotten in the move takes no work away from the new server', async (context) => {
  const [OLD, NEW] = await Promise.all([startServer(context), startServer(context, NEW_BIN)]);
  const shop = new Shop();
  const old = shop.connect(await createWorkerRole(OLD));
  const next = shop.connect(await createWorkerRole(NEW));
  const forgotten = await shop.startWorker(old);
  await runCommands(COPY + SWITCH, { OLD, NEW });

  await forgotten.runtime.publisher(entries).publish('debit/1', { properties: { 'pulsework-message-id': '1' } });
  const start = { v: 1, id: 'a', kind: 'start', input: 'a' };
  await forgotten.runtime.publisher(topic('pulsework-workflow-order')).publish(start, { key: 'a' });
  await eventually(() => shop.warnings.filter((line) => line.startsWith('subscription paused'))).toHaveLength(2);
  await forgotten.runtime.close();

  const { workflows } = await shop.startWorker(next);
  await eventually(next.booked).toEqual(['debit/1']);
  await eventually(() => workflows.describe('order', 'a')).toMatchObject({ status: 'running' });
});
