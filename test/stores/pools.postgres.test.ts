// The PostgreSQL stores behind PgBouncer, and on pools with unusual options.
import assert from 'node:assert';
import { promisify } from 'node:util';
import type { Duplex } from 'node:stream';
import pg from 'pg';
import { Runtime, consoleLogger, topic, type RuntimeOptions } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import {
  postgresAttemptStore,
  postgresEffects,
  postgresIdempotencyStore,
  postgresOutbox,
  postgresWorkflowStore,
} from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { describe, expect, onTestFinished, vi } from 'vitest';
import { beginWithLocksSql } from '../../src/stores/postgres/database/locked-statement.js';
import {
  LEASE_REQUEST,
  WORKFLOW_KEY,
  startAndAcquireLease,
  createStepJournalEntry,
  createWorkflowWrite,
} from '../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { pgbouncerMissing, startPgBouncer } from '../support/servers/postgres/pgbouncer.js';
import { test } from '../support/servers/postgres/postgres-test.js';
import { inTransaction } from '../support/servers/postgres/in-transaction.js';

const mails = topic('mails');
const PATIENT = { timeout: 60_000 };
const SUCCESS = { version: 1, kind: 'success', messages: [] } as const;

async function start(options: Partial<RuntimeOptions>) {
  const lines: string[] = [];
  const logger = consoleLogger({ level: 'warn', write: (line) => void lines.push(line) });
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger, ...options });
  onTestFinished(async () => {
    await runtime.close();
  });
  return { runtime, lines };
}

/** Rewrites the statements of one class of clients in a way that their prototype chain does not show. */
function patchDriver(Client: typeof pg.Client, rewrite: (statement: string) => unknown, isAsync = false): void {
  const query = Reflect.get(pg.Client.prototype, 'query') as (...values: unknown[]) => unknown;
  Reflect.set(pg.Client.prototype, 'query', function (this: unknown, text: string, ...rest: unknown[]) {
    if (!(this instanceof Client)) return query.call(this, text, ...rest);
    const send = () => query.call(this, rewrite(text), ...rest);
    return isAsync ? Promise.resolve().then(send) : send();
  });
  onTestFinished(() => void Reflect.set(pg.Client.prototype, 'query', query));
}

describe('behind PgBouncer', () => {
  test.beforeEach(({ skip }) => {
    const missing = pgbouncerMissing();
    skip(missing !== undefined, missing);
  });

  test.for(['server_round_robin = 0', 'server_round_robin = 1', 'default_pool_size = 1'])(
    'the outbox relay and the attempt store fail at start in transaction mode (%s)',
    async (setting, { postgres }) => {
      const { schema } = postgres;
      const connectionString = await startPgBouncer(postgres.url, `pool_mode = transaction\n${setting}`);
      const application = postgres.newPool({ connectionString });
      await Promise.all([1, 2].map(() => application.query('SELECT pg_sleep(0.05)')));
      const pool = postgres.newPool({ connectionString, max: 1 });
      await expect(start({ outbox: postgresOutbox({ pool, schema }) })).rejects.toThrow('pooler in transaction mode');
      await expect(postgresAttemptStore({ pool, schema }).open()).rejects.toMatchObject({ code: 'NOT_SUPPORTED' });
    },
  );

  test('the inbox, idempotency and workflow stores and outbox.add work in transaction mode and leave no session state behind', async ({
    postgres,
  }) => {
    const { schema } = postgres;
    const connectionString = await startPgBouncer(postgres.url, 'pool_mode = transaction\ndefault_pool_size = 1');
    const pool = postgres.newPool({ connectionString });
    const state = `SELECT name FROM pg_settings WHERE source = 'session' AND name <> 'application_name'
      UNION SELECT locktype FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()
      UNION SELECT name FROM pg_prepared_statements UNION SELECT pg_listening_channels() ORDER BY 1`;
    const before = (await pool.query(state)).rows;
    const outbox = postgresOutbox({ pool, schema });
    await outbox.open();
    await expect(outbox.store.lead()).rejects.toThrow('transaction mode');
    await expect(postgresAttemptStore({ pool, schema }).open()).rejects.toThrow('transaction mode');

    const answer = await postgresEffects({ pool, schema }).begin('key', { ttlMs: 600_000, waitMs: 60_000 });
    if (answer.kind !== 'begun') expect.unreachable();
    await outbox.add(answer.transaction.tx, mails.message('hello'));
    await answer.transaction.commit(SUCCESS);
    const claim = await postgresIdempotencyStore({ pool, schema }).claim('key', 'me', { leaseMs: 1, nowMs: 0 });
    expect(claim.kind).toBe('recorded');
    const workflows = postgresWorkflowStore({ pool, schema });
    await workflows.open();
    await workflows.write(
      WORKFLOW_KEY,
      createWorkflowWrite(await startAndAcquireLease(workflows), { entries: [createStepJournalEntry(0)] }),
    );
    expect((await workflows.read(WORKFLOW_KEY))?.journal).toEqual([createStepJournalEntry(0)]);
    await workflows.close();
    expect((await pool.query(state)).rows).toEqual(before);

    const { runtime } = await start({ outbox: postgresOutbox({ pool: postgres.pool, schema }) });
    await expect.poll(() => runtime.outboxHealth()?.relayed, PATIENT).toBeGreaterThan(0);
    await runtime.drain();
  });

  test("a claim of workflow messages releases its lock without waiting for the worker's next statement", async ({
    postgres,
  }) => {
    const { schema } = postgres;
    const connectionString = await startPgBouncer(postgres.url, 'pool_mode = transaction');
    const pool = postgres.newPool({ connectionString });
    const sockets: Duplex[] = [];
    pool.on('connect', (client) => sockets.push(client.connection.stream));
    const store = postgresWorkflowStore({ pool, schema });
    await store.open();
    onTestFinished(() => store.close());
    const outgoing = [{ messageId: 'm1', message: { topic: 'mails', payload: null, properties: {} } }];
    await store.write(WORKFLOW_KEY, createWorkflowWrite(await startAndAcquireLease(store), { outgoing }));
    const otherWorker = await postgres.pool.connect();
    await otherWorker.query(beginWithLocksSql(schema, ['messages']));
    const claim = store.takeOutgoing({ ...LEASE_REQUEST, limit: 9 });
    await postgres.waiting(1);

    for (const socket of sockets) socket.cork();
    await otherWorker.query('COMMIT');
    await otherWorker.query(beginWithLocksSql(schema, ['messages']));
    const { rows } = await otherWorker.query(`SELECT owner FROM ${schema}.workflow_outgoing`);
    await otherWorker.query('COMMIT');
    otherWorker.release();
    for (const socket of sockets) socket.uncork();

    expect(rows).toEqual([{ owner: LEASE_REQUEST.owner }]);
    expect(await claim).toEqual([{ key: WORKFLOW_KEY, ...outgoing[0] }]);
  });

  test.for([1, 100_000])(
    'a start with an input of length %i sets its limits without set_config, for which RDS Proxy pins',
    async (length, { postgres }) => {
      const connectionString = await startPgBouncer(postgres.url, 'pool_mode = transaction');
      const pool = postgres.newPool({ connectionString, max: 1 });
      const store = postgresWorkflowStore({ pool, schema: postgres.schema });
      await store.open();
      onTestFinished(() => store.close());
      await postgres.pool.query(`ALTER TABLE ${postgres.schema}.workflow ADD CHECK (
      current_setting('lock_timeout') <> '0' AND current_setting('idle_in_transaction_session_timeout') = '10s')`);
      const client = await pool.connect();
      const write = vi.spyOn(client.connection.stream, 'write');
      client.release();

      expect(
        await store.start(WORKFLOW_KEY, { version: 1, input: 'x'.repeat(length), seed: 's', attributes: {} }, 0),
      ).toBe(true);

      const sent = write.mock.calls.map(([bytes]) => String(bytes)).join('');
      expect(sent).toContain('INSERT');
      expect(sent.match(/set_config/g)).toBeNull();
    },
  );

  test.for<[string, (statement: string) => unknown]>([
    ['tag SQL text', (text) => `/* shop */ ${text}`],
    ['throw for anything but SQL text', (text) => text.trim()],
    ['assert that they receive SQL text', (text: unknown) => (assert.strictEqual(typeof text, 'string'), text)],
    ['use only the text of a query object', (statement) => (statement as { text?: string }).text ?? statement],
  ])('the workflow store works in transaction mode with clients that %s', async ([, rewrite], { postgres }) => {
    const connectionString = await startPgBouncer(postgres.url, 'pool_mode = transaction');
    class Client extends pg.Client {}
    patchDriver(Client, rewrite);
    const pool = postgres.newPool({ connectionString, Client });
    const store = postgresWorkflowStore({ pool, schema: postgres.schema });
    await store.open();
    onTestFinished(() => store.close());
    const outgoing = [{ messageId: 'm1', message: { topic: 'mails', payload: null, properties: {} } }];
    await store.write(WORKFLOW_KEY, createWorkflowWrite(await startAndAcquireLease(store), { outgoing }));

    expect(await store.takeOutgoing({ ...LEASE_REQUEST, limit: 9 })).toEqual([{ key: WORKFLOW_KEY, ...outgoing[0] }]);
  });

  test.for(['client', 'subclass'])(
    'the workflow store works if a %s tags SQL only during requests',
    async (owner, { postgres }) => {
      class Client extends pg.Client {}
      const pool = postgres.newPool({
        connectionString: await startPgBouncer(postgres.url, 'pool_mode = transaction'),
        Client,
      });
      let tag = '';
      const original = Reflect.get(pg.Client.prototype, 'query') as (...values: unknown[]) => unknown;
      function query(this: Client, text: string, ...rest: unknown[]): unknown {
        return original.call(this, tag ? tag + text : text, ...rest);
      }
      pool.on('connect', (client) => Object.assign(owner === 'client' ? client : Client.prototype, { query }));
      const store = postgresWorkflowStore({ pool, schema: postgres.schema });
      await store.open();
      onTestFinished(() => store.close());

      tag = '/* GET /orders */ ';

      expect(await startAndAcquireLease(store)).toMatchObject({ record: WORKFLOW_KEY });
    },
  );

  test.for<[string, (statement: string) => string, boolean?]>([
    ['tags SQL', (statement) => `/* GET /orders */ ${statement}`],
    ['trims SQL', (statement) => statement.trim()],
    ['trims SQL in an async function', (statement) => statement.trim(), true],
    ['sends only the text', (statement) => (statement as { text?: string }).text ?? statement],
  ])(
    'the workflow store works if a patch of the driver %s only after the start',
    async ([, rewrite, isAsync], { postgres }) => {
      class Client extends pg.Client {}
      const connectionString = await startPgBouncer(postgres.url, 'pool_mode = transaction');
      const pool = postgres.newPool({ connectionString, Client });
      const store = postgresWorkflowStore({ pool, schema: postgres.schema });
      await store.open();
      onTestFinished(() => store.close());

      patchDriver(Client, rewrite, isAsync);

      expect(await startAndAcquireLease(store)).toMatchObject({ record: WORKFLOW_KEY });
    },
  );

  test('the workflow store opens without a timeout if a wrapper uses the callbacks of pg', async ({ postgres }) => {
    const pool = postgres.newPool({ connectionString: await startPgBouncer(postgres.url, 'pool_mode = transaction') });
    pool.on('connect', (client) => {
      const query = client.query.bind(client) as (...values: unknown[]) => unknown;
      Object.assign(client, { query: promisify(query) });
    });
    // No timeout can pass on this clock.
    const store = postgresWorkflowStore({ pool, schema: postgres.schema, clock: new FakeClock() });

    await store.open();
    onTestFinished(() => store.close());

    expect(await startAndAcquireLease(store)).toMatchObject({ record: WORKFLOW_KEY });
  });

  test.for(['session', 'transaction'])(
    'a waiting caller and a full pool need no extra server session in %s mode',
    async (mode, { postgres }) => {
      const connectionString = await startPgBouncer(postgres.url, `pool_mode = ${mode}\ndefault_pool_size = 3`);
      const pool = postgres.newPool({ connectionString, max: 3, idleTimeoutMillis: 0 });
      const store = postgresWorkflowStore({ pool, schema: postgres.schema });
      await store.open();
      onTestFinished(() => store.close());
      await startAndAcquireLease(store);
      let polls = 0;
      onTestFinished(
        store.changes.watch(WORKFLOW_KEY, 0, () => {
          polls++;
        }),
      );
      await expect.poll(() => polls, PATIENT).toBeGreaterThan(10);
      const queries = Promise.all([1, 2, 3].map(() => pool.query('SELECT pg_sleep(0.2)')));

      expect(await store.get(WORKFLOW_KEY)).toMatchObject(WORKFLOW_KEY);
      expect(await queries).toHaveLength(3);
    },
  );

  test('in session mode, only one outbox relay becomes leader and the attempt store opens', async ({ postgres }) => {
    const connectionString = await startPgBouncer(postgres.url, 'pool_mode = session');
    const options = () => ({ pool: postgres.newPool({ connectionString, max: 1 }), schema: postgres.schema });
    const lead = await postgresOutbox(options()).store.lead();
    expect(lead).toBeDefined();
    expect(await postgresOutbox(options()).store.lead()).toBeUndefined();
    await lead?.end();
    const attempts = postgresAttemptStore(options());
    expect(await attempts.open()).toEqual({ records: 0, suspects: 0 });
    await attempts.close();
  });
});

describe('a PostgreSQL connection pool that is too small', () => {
  test('makes the runtime fail to start if the attempt store leaves no connection for the outbox relay', async ({
    postgres,
  }) => {
    const options = { pool: postgres.newPool({ max: 1 }), schema: postgres.schema };
    const starting = start({ attemptStore: postgresAttemptStore(options), outbox: postgresOutbox(options) });
    await expect(starting).rejects.toThrow('raise the "max" pool option above 1');
  });

  test('makes the outbox relay log an error and free its connection for the application', async ({ postgres }) => {
    const pool = postgres.newPool({ max: 1 });
    const { runtime, lines } = await start({ outbox: postgresOutbox({ pool, schema: postgres.schema }) });
    await expect.poll(() => runtime.outboxHealth()?.role, PATIENT).toBe('leading');
    await pool.query('SELECT 1');
    await expect.poll(() => lines.join(), PATIENT).toContain('the connection pool is too small');
    await runtime.drain();
  });
});

test('the PostgreSQL outbox fails to open on a connection pool with the "binary" option', async ({ postgres }) => {
  const pool = postgres.newPool({ binary: true } as pg.PoolConfig);
  await expect(postgresOutbox({ pool, schema: postgres.schema }).open()).rejects.toThrow('"binary" pool option');
});

test('a PostgreSQL store fails to open on a connection pool that leaves every value as text', async ({ postgres }) => {
  const pool = postgres.newPool({ types: { getTypeParser: () => String } });
  await expect(postgresOutbox({ pool, schema: postgres.schema }).open()).rejects.toThrow('"types" option');
});

test('a custom bytea parser does not change payloads', async ({ postgres }) => {
  const types = new pg.TypeOverrides();
  types.setTypeParser(pg.types.builtins.BYTEA, String);
  const { store } = postgresOutbox({ pool: postgres.newPool({ types }), schema: postgres.schema });
  await store.open();
  const payload = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
  const record = { topic: 'mails', orderedBy: undefined, payload, headers: '{}' };
  await inTransaction(postgres.pool, async (client) => store.append(client, [record]));
  const lead = await store.lead();
  expect(await lead?.claim({ limit: 9, exceptTopics: [], nowMs: 0 })).toMatchObject([{ payload }]);
  await lead?.end();
});

test('a connection that the server ends right after its login fails one call, and not the process', async ({
  postgres,
}) => {
  const pool = new pg.Pool({ connectionString: postgres.url }).on('error', () => undefined);
  onTestFinished(() => pool.end());
  const store = postgresIdempotencyStore({ pool, schema: postgres.schema });
  const claim = () => store.claim('key', 'me', { leaseMs: 1, nowMs: 0 });
  const fatal = Object.assign(new Error('terminating connection'), { severity: 'FATAL', code: '57P01' });
  // As when both messages arrive in one packet: the error precedes every promise callback.
  pool.once('connect', (client) =>
    process.nextTick(() => (client as unknown as pg.Client).connection.emit('errorMessage', fatal)),
  );

  await expect(claim()).rejects.toMatchObject({ code: 'STORE_UNREACHABLE' });
  expect(await claim()).toMatchObject({ kind: 'claimed' });
});
