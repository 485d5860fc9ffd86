// The workflow store refuses a row that would sort before older ones, because its sequence was not copied.
import { postgresWorkflowStore } from 'pulsework/postgres';
import type { WorkflowStore } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import type { WorkflowWrite } from '../../../src/ports/workflow/workflow-store.js';
import {
  LEASE_REQUEST,
  NEW_WORKFLOW,
  SIGNAL_RETENTION,
  WORKFLOW_KEY as KEY,
  createSignalEvent,
  createStepJournalEntry,
  createWorkflowWrite,
  startAndAcquireLease,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';

interface OrderedRows {
  readonly table: string;
  /** Returns a function that adds row `n`. */
  readonly begin: (store: WorkflowStore) => Promise<(n: number) => Promise<unknown>>;
  readonly read: (store: WorkflowStore) => Promise<readonly unknown[] | undefined>;
}

function writing(parts: (n: number) => Partial<WorkflowWrite>): OrderedRows['begin'] {
  return async (store) => {
    const { epoch, writeVersion } = await startAndAcquireLease(store);
    return (n) => store.write(KEY, createWorkflowWrite({ epoch, writeVersion: writeVersion + n }, parts(n)));
  };
}

const readJournal: OrderedRows['read'] = async (store) =>
  (await store.read(KEY))?.journal.map((entry) => 'at' in entry && entry.at);

const ORDERED_ROWS: Readonly<Record<string, OrderedRows>> = {
  'a history entry': {
    table: 'workflow_entry',
    begin: writing((n) => ({ entries: [createStepJournalEntry(n)] })),
    read: readJournal,
  },
  'a large history entry': {
    table: 'workflow_entry',
    begin: writing((at) => ({
      entries: [{ kind: 'command', at, command: 'step', name: 'x'.repeat(100_000), atMs: 0 }],
    })),
    read: readJournal,
  },
  'a batch of a stream': {
    table: 'workflow_stream',
    begin: writing((n) => ({ streamBatches: [{ id: String(n), start: 'seed', run: 1, items: n }] })),
    read: async (store) => (await store.readStream(KEY, { fromSeq: 0, limit: 10 })).map(({ items }) => items),
  },
  'an outgoing message': {
    table: 'workflow_outgoing',
    begin: writing((n) => ({
      outgoing: [{ messageId: String(n), message: { topic: 'shipped', payload: '', properties: {} } }],
    })),
    read: async (store) =>
      (await store.takeOutgoing({ ...LEASE_REQUEST, limit: 10 })).map(({ messageId }) => Number(messageId)),
  },
  'an early signal': {
    table: 'workflow_signal',
    begin: async (store) => (n) => store.append(KEY, createSignalEvent(String(n), n), SIGNAL_RETENTION),
    read: async (store) => (await startAndAcquireLease(store)).inbox.map(({ payload }) => payload),
  },
};

/** The store's role has no rights on the sequences, which workflows have never needed. */
async function openStore(postgres: PostgresPlace) {
  const { pool, schema } = postgres;
  const { role, url } = await postgres.newRole();
  const owner = postgresWorkflowStore({ pool, schema });
  await owner.open().then(() => owner.close());
  await pool.query(
    `GRANT USAGE ON SCHEMA ${schema} TO ${role}; GRANT ALL ON ALL TABLES IN SCHEMA ${schema} TO ${role}`,
  );
  const store = postgresWorkflowStore({ pool: postgres.newPool({ connectionString: url }), schema });
  await store.open();
  onTestFinished(() => store.close());
  const restartAt = (table: string, next: number, column = 'seq') =>
    pool.query(`ALTER TABLE ${schema}.${table} ALTER ${column} RESTART ${next}`);
  return { store, restartAt };
}

test.for(Object.entries(ORDERED_ROWS))(
  'the store refuses %s while its sequence is behind, and accepts it after the repair',
  async ([, { table, begin, read }], { postgres }) => {
    const { store, restartAt } = await openStore(postgres);
    const add = await begin(store);
    await restartAt(table, 100);
    await add(0);

    await restartAt(table, 1);
    await expect(add(1)).rejects.toThrow(new RegExp(`sequence of the table ${table} is behind.*Repair a copied`));
    await restartAt(table, 101);
    await add(1);

    expect(await read(store)).toEqual([0, 1]);
  },
);

test.for(Object.entries(ORDERED_ROWS))(
  'with a generated column on its table, the store accepts %s and still guards its order',
  async ([, { table, begin, read }], { postgres }) => {
    const { store, restartAt } = await openStore(postgres);
    await postgres.pool.query(
      `ALTER TABLE ${postgres.schema}.${table} ADD doubled bigint GENERATED ALWAYS AS (2 * seq) STORED`,
    );
    const add = await begin(store);
    await restartAt(table, 100);
    await add(0);
    await add(1);

    await restartAt(table, 1);
    await expect(add(2)).rejects.toThrow(`sequence of the table ${table} is behind`);
    expect(await read(store)).toEqual([0, 1]);
  },
);

test('the error names the cache of a sequence, and its remedy lets the write succeed', async ({ postgres }) => {
  const { schema } = postgres;
  const connect = async () => {
    const store = postgresWorkflowStore({ pool: postgres.newPool({ max: 1 }), schema });
    await store.open();
    onTestFinished(() => store.close());
    return store;
  };
  const setCache = (size: number) =>
    postgres.pool.query(`ALTER TABLE ${schema}.workflow_entry ALTER seq SET CACHE ${size}`);
  const first = await connect();
  const second = await connect();
  await setCache(100);
  const { epoch, writeVersion } = await startAndAcquireLease(first);
  const write = (store: WorkflowStore, n: number) =>
    store.write(
      KEY,
      createWorkflowWrite({ epoch, writeVersion: writeVersion + n }, { entries: [createStepJournalEntry(n)] }),
    );
  await write(first, 0);
  await write(second, 1);

  await expect(write(first, 2)).rejects.toThrow('if its CACHE is above 1, set it to 1');
  await setCache(1);
  await write(first, 2);
  expect(await readJournal(first)).toEqual([0, 1, 2]);
});

test('a start names the sequence if its number is taken', async ({ postgres }) => {
  const { store, restartAt } = await openStore(postgres);
  // A start that fails in a group is tried again alone, with the next number.
  for (const id of ['first', 'second']) await store.start({ ...KEY, id }, NEW_WORKFLOW, 0);
  await restartAt('workflow', 1, 'number');

  await expect(store.start({ ...KEY, id: 'B' }, NEW_WORKFLOW, 0)).rejects.toThrow('of the table workflow is behind');
});

test('a sequence that is behind only the rows of other workflows stops no write', async ({ postgres }) => {
  const { store, restartAt } = await openStore(postgres);
  const entries = [createStepJournalEntry(0)];
  for (const [id, next] of [
    ['old', 100],
    ['new', 1],
  ] as const) {
    await restartAt('workflow_entry', next);
    const key = { ...KEY, id };
    await store.write(key, createWorkflowWrite(await startAndAcquireLease(store, key), { entries }));

    expect((await store.read(key))?.journal).toEqual(entries);
  }
});

test('an inbox keeps its order when every sequence starts again', async ({ postgres }) => {
  const { store } = await openStore(postgres);
  await store.start(KEY, NEW_WORKFLOW, 0);
  for (const [n, next] of [100, 1].entries()) {
    await postgres.pool.query(
      `SELECT setval(oid, $2, false) FROM pg_class WHERE relkind = 'S' AND relnamespace = $1::regnamespace`,
      [postgres.schema, next],
    );
    await store.append(KEY, createSignalEvent(String(n), n), SIGNAL_RETENTION);
  }

  expect((await store.inbox(KEY, 0)).map(({ payload }) => payload)).toEqual([0, 1]);
});
