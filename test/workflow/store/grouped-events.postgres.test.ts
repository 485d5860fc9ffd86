// The concurrent events of one workflow share a commit, and get the answers that they would get alone.
import { postgresWorkflowStore, type PostgresStoreOptions } from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { memoryWorkflowStore, type WorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import {
  NEW_WORKFLOW,
  SIGNAL_RETENTION,
  WORKFLOW_KEY as KEY,
  createSignalEvent,
  createWorkflowWrite,
  startAndAcquireLease,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

const range = (length: number) => Array.from({ length }, (_, n) => n);
const send = (store: WorkflowStore, id: number, payload: unknown = id) =>
  store.append(KEY, createSignalEvent(String(id), payload), SIGNAL_RETENTION);
const readPayloads = async (store: WorkflowStore) => (await store.inbox(KEY, 0)).map(({ payload }) => payload);

async function open({ pool, schema, clock }: PostgresStoreOptions): Promise<WorkflowStore> {
  const store = closedAfterTest(postgresWorkflowStore({ pool, schema, clock }));
  await store.open();
  return store;
}

test('250 concurrent events take three commits, and keep their order', async ({ postgres: { pool, schema } }) => {
  const store = await open({ pool, schema, clock: new FakeClock() });
  await store.start(KEY, NEW_WORKFLOW, 0);

  expect(new Set(await Promise.all(range(250).map((n) => send(store, n))))).toEqual(new Set(['added']));
  expect(await readPayloads(store)).toEqual(range(250));
  expect((await pool.query(`SELECT DISTINCT xmin::text FROM ${schema}.workflow_event`)).rowCount).toBe(3);
});

test('a large or repeated event does not reorder the events around it', async ({ postgres: { pool, schema } }) => {
  const store = await open({ pool, schema, clock: new FakeClock() });
  await store.start(KEY, NEW_WORKFLOW, 0);
  const ids = [...range(20), 3, ...range(40).slice(20)];
  await Promise.all(ids.map((id) => send(store, id, id === 10 ? 'x'.repeat(100_000) : id)));

  expect((await store.inbox(KEY, 0)).map(({ eventId }) => Number(eventId))).toEqual(range(40));
});

test('groups of new, known and repeated events get the answers of the memory store', async ({ postgres }) => {
  async function observe(store: WorkflowStore) {
    const sendAll = (ids: number[]) => Promise.all(ids.map((id) => send(store, id)));
    const unknown = await Promise.all(
      ['a', 'b'].map((eventId) => store.append(KEY, { kind: 'cancel', eventId }, SIGNAL_RETENTION)),
    );
    const early = await sendAll([1, 2]);
    const lease = await startAndAcquireLease(store);
    const mixed = await sendAll([2, 3, 1, 4]);
    // Either copy may be the first.
    const repeated = (await sendAll([5, 5, 6])).toSorted();
    const large = await Promise.all([send(store, 7, 'x'.repeat(100_000)), send(store, 8)]);
    const payloads = new Set(await readPayloads(store));
    await store.write(KEY, createWorkflowWrite(lease, { change: { status: 'completed', result: 1 } }));
    return { unknown, early, mixed, repeated, large, payloads, ended: [await sendAll([1, 2]), await sendAll([9, 10])] };
  }
  const memory = memoryWorkflowStore();
  await memory.open();

  expect(await observe(await open(postgres))).toEqual(await observe(memory));
});

test('a group of known events does not wake its workflow', async ({ postgres }) => {
  const store = await open(postgres);
  const lease = await startAndAcquireLease(store);
  await Promise.all([send(store, 1), send(store, 2)]);
  const consumed = (await store.inbox(KEY, 0)).map(({ seq }) => seq);
  await store.write(KEY, createWorkflowWrite(lease, { consumed, release: { seen: 2, wakeMs: 9e12 } }));

  expect(await Promise.all([send(store, 1), send(store, 2)])).toEqual(['known', 'known']);
  expect(await store.get(KEY)).toMatchObject({ wakeMs: 9e12 });
});

test('an event that the database rejects does not fail the others of its group', async ({ postgres }) => {
  const store = await open(postgres);
  await store.start(KEY, NEW_WORKFLOW, 0);
  await postgres.pool.query(`ALTER TABLE ${postgres.schema}.workflow_event ADD CHECK (event NOT LIKE '%forbidden%')`);

  expect(await Promise.allSettled([send(store, 1), send(store, 2, 'forbidden'), send(store, 3)])).toMatchObject([
    { value: 'added' },
    { reason: { code: 'STORE_FAILED' } },
    { value: 'added' },
  ]);
});

test('a statement that hangs delays later events by a second, and its lost connection fails only its own', async ({
  postgres,
}) => {
  const { pool, schema } = postgres;
  const clock = new FakeClock();
  const store = await open({ pool, schema, clock });
  await store.start(KEY, NEW_WORKFLOW, 0);
  const holder = await pool.connect();
  await holder.query(`BEGIN; SELECT FROM ${schema}.workflow FOR UPDATE`);
  const first = Promise.allSettled([send(store, 1), send(store, 2)]);
  await postgres.waiting(1);
  const waiters = `SELECT pid FROM pg_stat_activity WHERE application_name = $1 AND wait_event_type = 'Lock'`;
  const [hanging] = (await pool.query<{ pid: number }>(waiters, [schema])).rows;
  const later = Promise.all([send(store, 3), send(store, 4)]);
  await clock.advanceBy(1_000);
  await postgres.waiting(2);
  await pool.query('SELECT pg_terminate_backend($1)', [hanging?.pid]);

  expect(await first).toMatchObject(range(2).map(() => ({ reason: { code: 'STORE_UNREACHABLE' } })));
  await holder.query('COMMIT');
  holder.release();
  expect(await later).toEqual(['added', 'added']);
});

test('closing the store finishes the events that it has accepted, and rejects later ones', async ({ postgres }) => {
  const store = await open(postgres);
  await store.start(KEY, NEW_WORKFLOW, 0);
  const accepted = Promise.all(range(201).map((n) => send(store, n)));
  await store.close();

  await expect(send(store, 201)).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
  expect(new Set(await accepted)).toEqual(new Set(['added']));
  expect(new Set(await readPayloads(await open(postgres)))).toEqual(new Set(range(201)));
});

test('the pool can end as soon as the store has closed', async ({ postgres }) => {
  const pool = postgres.newPool();
  const store = await open({ pool, schema: postgres.schema });
  await store.start(KEY, NEW_WORKFLOW, 0);
  const accepted = Promise.all(range(3).map((n) => send(store, n)));
  await store.close();
  await new Promise(setImmediate);
  await pool.end();

  expect(await accepted).toEqual(['added', 'added', 'added']);
});
