// The workflow store sends a transaction at once, and does no work twice.
import type pg from 'pg';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { expect, onTestFinished, vi } from 'vitest';
import type { HintedWorkflowReader } from '../../../src/ports/workflow/omitted-values.js';
import { databaseOf } from '../../../src/ports/store-database.js';
import { beginWithLocksSql } from '../../../src/stores/postgres/database/locked-statement.js';
import { toWorkflowIndexKey } from '../../../src/stores/postgres/workflows/workflow-rows.js';
import {
  WORKFLOW_KEY as KEY,
  createWorkflowWrite,
  startAndAcquireLease,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test as testOnOwnServer } from '../../support/servers/postgres/private-postgres.js';

const NEW = { version: 1, input: null, seed: 's', attributes: {} };

async function openStore(postgres: PostgresPlace, options: pg.PoolConfig = {}) {
  const pool = postgres.newPool({ max: 1, idleTimeoutMillis: 0, ...options });
  const clock = new FakeClock();
  const store = postgresWorkflowStore({ pool, schema: postgres.schema, clock });
  await store.open();
  onTestFinished(() => store.close());
  const client = await pool.connect();
  client.release();
  return { store, clock, client, query: vi.spyOn(client, 'query') };
}

test.for([
  [1, {}],
  [1, { query_timeout: 60_000 }],
  [3, { pipeline: true }],
] as const)('a start takes %i round trips with the pool options %j', async ([count, options], { postgres }) => {
  const { store, query } = await openStore(postgres, options);

  expect([await store.start(KEY, NEW, 0), await store.start(KEY, NEW, 0)]).toEqual([true, false]);
  expect(query).toHaveBeenCalledTimes(2 * count);
});

test('a start works if the application wraps the promise of each query', async ({ postgres }) => {
  const { store, client, query } = await openStore(postgres);
  query.mockRestore();
  const original = client.query.bind(client);
  const answered = vi.fn<() => void>();
  Object.assign(client, { query: (text: string, values: unknown[]) => original(text, values).finally(answered) });

  expect(await store.start(KEY, NEW, 0)).toBe(true);
  expect(answered).toHaveBeenCalledTimes(1);
});

test.for(['the query', 'a copy'])('tracing that sends %s sees a start end once', async (sent, { postgres }) => {
  const { store, client, query } = await openStore(postgres);
  query.mockRestore();
  const original = client.query.bind(client);
  const endSpan = vi.fn<(result: unknown) => void>();
  // OpenTelemetry's instrumentation of `pg` does this. It makes the copy to add a comment to the SQL.
  function traced(given: { text: string; callback: (error: unknown, result: unknown) => void }): unknown {
    const { callback } = given;
    const config = sent === 'a copy' ? { ...given } : given;
    config.callback = (error, result) => {
      endSpan(result);
      callback(error, result);
    };
    const answer: unknown = original(config);
    return answer instanceof Promise ? answer.then((result: unknown) => (endSpan(result), result)) : answer;
  }
  Object.assign(client, { query: traced });

  expect(await store.start(KEY, NEW, 0)).toBe(true);
  expect(endSpan.mock.calls).toMatchObject([[{ rowCount: 1 }]]);
});

test('a rejected start leaves its connection usable', async ({ postgres }) => {
  const { store } = await openStore(postgres);
  await postgres.pool.query(`ALTER TABLE ${postgres.schema}.workflow ADD CHECK (id <> 'forbidden')`);

  await expect(store.start({ ...KEY, id: 'forbidden' }, NEW, 0)).rejects.toMatchObject({ code: 'STORE_FAILED' });
  expect(await store.start(KEY, NEW, 0)).toBe(true);
});

test('a start receives an early signal that was committed while it waited for its lock', async ({ postgres }) => {
  const { store } = await openStore(postgres);
  const signal = { eventId: 'early', kind: 'signal', name: 'paid' } as const;
  await store.append({ ...KEY, id: 'other' }, signal, { nowMs: 0, keepMs: 1_000 });
  const holder = await postgres.pool.connect();
  await holder.query(beginWithLocksSql(postgres.schema, [toWorkflowIndexKey(KEY)]));
  await holder.query(`UPDATE ${postgres.schema}.workflow_signal SET key = $1`, [toWorkflowIndexKey(KEY)]);
  const starting = store.start(KEY, NEW, 0);
  await postgres.waiting(1);
  await holder.query('COMMIT');
  holder.release();
  await starting;

  expect(await store.inbox(KEY, 0)).toMatchObject([signal]);
});

test('a quiet connection keeps its plans for a minute', async ({ postgres }) => {
  const { store, clock, query } = await openStore(postgres);
  for (let second = 0; second < 70; second += 2) await store.get(KEY).then(() => clock.advanceBy(2_000));

  expect(query.mock.calls.filter(([text]) => text === 'DISCARD PLANS')).toHaveLength(1);
});

test('a start prepares its statements once, and plans them again after a minute', async ({ postgres }) => {
  const { store, clock, client, query } = await openStore(postgres);
  const prepared = async () =>
    (await client.query<object>('SELECT name, prepare_time::text FROM pg_prepared_statements ORDER BY name')).rows;
  await store.start(KEY, NEW, 0);
  const first = await prepared();
  await clock.advanceBy(61_000);
  await store.start({ ...KEY, id: 'other' }, NEW, 0);

  expect(first).toHaveLength(5);
  expect(await prepared()).toEqual(first);
  expect(query.mock.calls.filter(([text]) => text === 'DISCARD PLANS')).toHaveLength(1);
});

test('a relay looks for outgoing messages before it locks, unless its store has just written one', async ({
  postgres,
}) => {
  const { store, client, query } = await openStore(postgres);
  const { store: other } = await openStore(postgres);
  const message = { topic: 'orders', payload: '', properties: {} };
  const takeAfterWrite = async (writer: typeof store, id: string, messageIds: string[]) => {
    const key = { ...KEY, id };
    const outgoing = messageIds.map((messageId) => ({ messageId, message }));
    await writer.write(key, createWorkflowWrite(await startAndAcquireLease(writer, key), { outgoing }));
    query.mockClear();
    const taken = await store.takeOutgoing({ owner: 'relay', nowMs: 0, leaseMs: 1_000, limit: 10 });
    await other.sent(messageIds);
    return [taken.length, ...query.mock.calls.map(([sql]) => (typeof sql === 'string' ? 'look' : 'lock'))];
  };

  expect(await takeAfterWrite(store, 'a', [])).toEqual([0, 'look']);
  expect(await takeAfterWrite(store, 'b', ['own'])).toEqual([1, 'lock']);
  expect(await takeAfterWrite(other, 'c', ['foreign'])).toEqual([1, 'look', 'lock']);
  // The best plan for a claim depends on its values.
  const claims = await client.query("SELECT FROM pg_prepared_statements WHERE statement LIKE 'WITH picked AS%'");
  expect(claims.rows).toEqual([]);
});

test.for([
  [256 * 1_024, 1],
  [256 * 1_024 + 1, 2],
  [undefined, 2],
] as const)('two reads with a journal limit of %s bytes take %i statements', async ([limit, count], { postgres }) => {
  const { store, query } = await openStore(postgres);
  await store.start(KEY, NEW, 0);
  query.mockClear();
  const found = await Promise.all(
    [KEY.id, 'unknown'].map((id) => store.read({ ...KEY, id }, { maxJournalBytes: limit })),
  );

  expect(found.map((snapshot) => snapshot?.record.id)).toEqual([KEY.id, undefined]);
  expect(query).toHaveBeenCalledTimes(count);
});

test('identical reads share a statement, but not their objects', async ({ postgres }) => {
  const { store, query } = await openStore(postgres);
  await store.start(KEY, { ...NEW, input: [1] }, 0);
  query.mockClear();
  const [first, second] = await Promise.all([store.get(KEY), store.get(KEY)]);

  expect(query).toHaveBeenCalledTimes(1);
  expect([first?.input, second?.input]).toEqual([[1], [1]]);
  expect(first?.input).not.toBe(second?.input);
});

test('simultaneous reads with and without the input take one statement for each kind', async ({ postgres }) => {
  const { store, query } = await openStore(postgres);
  const reader: HintedWorkflowReader = store;
  const input = 'x'.repeat(5_000);
  await store.start(KEY, { ...NEW, input }, 0);
  query.mockClear();
  const hints = { omitsInput: true };
  const records = await Promise.all([hints, undefined, hints, undefined].map((each) => reader.get(KEY, each)));

  expect(query).toHaveBeenCalledTimes(2);
  expect(records.map((record) => record?.id)).toEqual([KEY.id, KEY.id, KEY.id, KEY.id]);
  expect(records.map((record) => record?.input)).toEqual([undefined, input, undefined, input]);
});

test('a large journal entry is read back unchanged, and leaves the settings of its connection alone', async ({
  postgres,
}) => {
  const { store, client } = await openStore(postgres);
  const settings = async () => (await client.query<object>('SELECT name, setting FROM pg_settings')).rows;
  const before = await settings();
  const entries = [{ kind: 'command', at: 0, command: 'step', name: `'"\\\0\ud800é`.repeat(10_000), atMs: 0 }] as const;
  await store.write(KEY, createWorkflowWrite(await startAndAcquireLease(store), { entries }));

  expect((await store.read(KEY))?.journal).toEqual(entries);
  expect(await settings()).toEqual(before);
});

test('a large input is stored once, with its early signal, and leaves the settings of its connection alone', async ({
  postgres,
}) => {
  const { store, client } = await openStore(postgres);
  const settings = async () => (await client.query<object>('SELECT name, setting FROM pg_settings')).rows;
  const before = await settings();
  const input = [`'"\\\0\ud800é`.repeat(10_000)];
  await store.append(KEY, { eventId: 'early', kind: 'signal', name: 'go' }, { nowMs: 0, keepMs: 1 });

  expect(await store.start(KEY, { ...NEW, input }, 0)).toBe(true);
  expect(await store.start(KEY, { ...NEW, input: [...input, ...input] }, 0)).toBe(false);
  expect(await store.read(KEY)).toMatchObject({ record: { input }, inbox: [{ eventId: 'early' }] });
  expect(await settings()).toEqual(before);
});

testOnOwnServer("a role that may not read the server's settings writes a large journal entry", async ({ postgres }) => {
  const { role, url } = await postgres.newRole();
  await databaseOf(postgresWorkflowStore({ pool: postgres.pool, schema: postgres.schema }))?.migrate(role);
  await postgres.pool.query('REVOKE SELECT ON pg_settings FROM public');
  const { store } = await openStore(postgres, { connectionString: url });
  const entries = [{ kind: 'command', at: 0, command: 'step', name: 'x'.repeat(100_000), atMs: 0 }] as const;
  await store.write(KEY, createWorkflowWrite(await startAndAcquireLease(store), { entries }));

  expect((await store.read(KEY))?.journal).toEqual(entries);
});
