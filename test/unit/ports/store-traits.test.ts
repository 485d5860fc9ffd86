// Which traits each built-in store has, and which of them a wrapper around the store keeps.
import pg from 'pg';
import { describe, expect, it } from 'vitest';
import { BuiltInTraits } from '../../../src/ports/store-traits.js';
import type { WorkflowStore } from '../../../src/ports/workflow/workflow-store.js';
import { postgresWorkflowStore } from '../../../src/postgres.js';
import { sqliteWorkflowStore } from '../../../src/sqlite.js';
import { resolvePostgresOptions } from '../../../src/stores/postgres/database/postgres-options.js';
import { PostgresWorkflowStore } from '../../../src/stores/postgres/workflows/postgres-workflow-store.js';
import { resolveSqliteTableOptions } from '../../../src/stores/sqlite/application/sqlite-table-options.js';
import { SqliteWorkflowStore } from '../../../src/stores/sqlite/application/sqlite-workflow-store.js';
import { CrashableClock } from '../../../src/testing/faults/crashable-clock.js';
import { FakeClock } from '../../../src/testing/faults/fake-clock.js';
import { SimulatedDatabase } from '../../../src/testing/faults/simulated-database.js';
import { interceptMethods } from '../../../src/testing/faults/intercept-methods.js';
import { StepRunTracker } from '../../../src/testing/workflow/step-run-tracker.js';
import { memoryWorkflowStore } from '../../../src/workflow.js';
import { withPayloadCodec } from '../../../src/workflow/storage/encoded-store.js';
import { WorkflowRecords } from '../../../src/workflow/storage/workflow-records.js';
import { addBuiltInTraits } from '../../support/workflow/store-traits.js';
import { testCodec } from '../../support/workflow/test-codec.js';

// No test opens a SQL store, so the pool never connects and the file is never created.
const postgresOptions = { pool: new pg.Pool({ host: '127.0.0.1' }) };
const sqliteOptions = { path: 'unopened.db' };
const clock = new FakeClock();

const SQLITE_TRAITS = ['acceptsListHints'];
const POSTGRES_TRAITS = ['acceptsEarlyCalls', 'acceptsListHints', 'omitsValues', 'sharesStarts', 'wakeUps'];

const STORES = [
  { name: 'memory', create: memoryWorkflowStore, traits: ['acceptsListHints'] },
  { name: 'SQLite', create: () => sqliteWorkflowStore(sqliteOptions), traits: SQLITE_TRAITS },
  { name: 'PostgreSQL', create: () => postgresWorkflowStore(postgresOptions), traits: POSTGRES_TRAITS },
];

interface Wrapper {
  readonly wrapper: string;
  readonly wrap: (store: WorkflowStore) => object;
  readonly traits: readonly string[];
}

/** Like a reactive framework, wraps each object that is read from the target. */
function deepProxy(target: object): object {
  return new Proxy(target, {
    get(_, name) {
      const value: unknown = Reflect.get(target, name);
      return typeof value === 'object' && value !== null ? deepProxy(value) : value;
    },
  });
}

const WRAPPERS: readonly Wrapper[] = [
  { wrapper: 'a spread', wrap: (store) => ({ ...store }), traits: [] },
  { wrapper: 'a Proxy', wrap: (store) => new Proxy(store, {}), traits: [] },
  { wrapper: 'a deep Proxy', wrap: deepProxy, traits: [] },
  {
    wrapper: 'a Proxy that takes each member for a method',
    wrap: (store) => new Proxy(store, { get: (_, name: string) => () => Promise.resolve(`called ${name}`) }),
    traits: [],
  },
  { wrapper: 'Object.create', wrap: (store) => Object.create(store) as object, traits: [] },
  { wrapper: 'the workflow codec', wrap: (store) => withPayloadCodec(store, testCodec()), traits: [] },
  { wrapper: "the test kit's interceptor", wrap: (store) => interceptMethods(store, (_, call) => call()), traits: [] },
  { wrapper: "the test kit's step tracker", wrap: (store) => new StepRunTracker().wrapStore(store), traits: [] },
  {
    wrapper: "the test kit's simulated connection",
    wrap: (store) => new SimulatedDatabase(clock, store).connect(store, new CrashableClock(clock)),
    traits: ['pollTimers'],
  },
];

function traitNamesOf(store: object): string[] {
  const present = Object.entries(BuiltInTraits.of(store)).filter(([, value]) => Boolean(value));
  return present.map(([name]) => name).toSorted();
}

it.each(STORES)('the $name store has the traits $traits', ({ create, traits }) => {
  expect(traitNamesOf(create())).toEqual(traits);
});

it.each(WRAPPERS)('a store that is wrapped by $wrapper has the traits $traits', ({ wrap, traits }) => {
  for (const { name, create, traits: ownTraits } of STORES) {
    const store = create();

    expect(traitNamesOf(wrap(store)), name).toEqual(traits);
    expect(traitNamesOf(store), name).toEqual(ownTraits);
  }
});

it.each(STORES)('the $name store keeps its traits when a method is replaced in place', ({ create, traits }) => {
  const store = create();
  store.close = () => Promise.resolve();

  expect(traitNamesOf(store)).toEqual(traits);
});

it('a subclass of the memory store has no traits', () => {
  class Subclass extends (memoryWorkflowStore().constructor as new () => object) {}

  expect(traitNamesOf(new Subclass())).toEqual([]);
});

it('a subclass of the SQLite store has its traits', () => {
  class Subclass extends SqliteWorkflowStore {}

  const store = new Subclass(resolveSqliteTableOptions('sqliteWorkflowStore', sqliteOptions, clock));

  expect(traitNamesOf(store)).toEqual(SQLITE_TRAITS);
});

it('a subclass of the PostgreSQL store has its traits', () => {
  class Subclass extends PostgresWorkflowStore {}
  const { database, schema } = resolvePostgresOptions('postgresWorkflowStore', postgresOptions, clock);

  expect(traitNamesOf(new Subclass(database, schema, () => Promise.resolve()))).toEqual(POSTGRES_TRAITS);
});

it.each([undefined, null, 'all', { omitsValues: true }])(
  "a user's store whose builtInTraits is %j has none",
  (value) => {
    expect(traitNamesOf({ name: 'own', builtInTraits: value })).toEqual([]);
  },
);

it.each(STORES)('the member does not make the $name store circular', ({ create }) => {
  expect(JSON.stringify(Reflect.get(create(), 'builtInTraits'))).toBe('{}');
});

describe('reads that need no values', () => {
  const key = { name: 'job', id: 'a' };
  const filter = { name: 'job', limit: 1 };

  /** Makes the reads, and returns the calls of `get` and `list` that the wrapper has seen. */
  async function callsSeenBy(wrap: (store: WorkflowStore, methods: Partial<WorkflowStore>) => object) {
    const store = memoryWorkflowStore();
    addBuiltInTraits(store, { omitsValues: true });
    await store.open();
    const calls: unknown[][] = [];
    const wrapper = wrap(store, {
      get: async (...args) => void calls.push(['get', ...args]),
      list: async (...args) => (calls.push(['list', ...args]), []),
    });
    const { runs } = WorkflowRecords.of(wrapper as WorkflowStore, { clock });

    await runs.getWithoutValues(key);
    await runs.getWithoutInput(key);
    await runs.list({ ...filter, omitsValues: true });
    return calls;
  }

  it('bypass `get`, or pass hints, in a built-in store', async () => {
    expect(await callsSeenBy(Object.assign)).toEqual([
      ['get', key, { omitsInput: true }],
      ['list', { ...filter, omitsValues: true }],
    ]);
  });

  it.each<{ name: string; wrap: Parameters<typeof callsSeenBy>[0] }>([
    { name: 'a spread', wrap: (store, methods) => ({ ...store, ...methods }) },
    { name: 'a Proxy', wrap: (store, methods) => interceptMethods(store, (_, call) => call(), methods) },
    { name: 'Object.create', wrap: (store, methods) => Object.assign(Object.create(store) as object, methods) },
    { name: "a user's own store", wrap: (_, methods) => ({ name: 'own', ...methods }) },
    {
      name: 'a subclass of the memory store',
      wrap: (store, methods) =>
        Object.assign(new (class extends (store.constructor as new () => object) {})(), methods),
    },
  ])('reach the methods of $name as the port describes them', async ({ wrap }) => {
    expect(await callsSeenBy(wrap)).toEqual([
      ['get', key],
      ['get', key],
      ['list', filter],
    ]);
  });
});
