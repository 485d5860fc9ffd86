// The round trips of a transaction of `postgresEffects`, and what becomes of its prepared statements.
import pg from 'pg';
import type { RecordedOutcome } from 'pulsework';
import { postgresEffects, type PostgresPool, type PostgresQuerier } from 'pulsework/postgres';
import { expect, onTestFinished } from 'vitest';
import { pgbouncerMissing, startPgBouncer } from '../support/servers/postgres/pgbouncer.js';
import { test, type PostgresPlace } from '../support/servers/postgres/postgres-test.js';
import { countRoundTrips } from '../support/servers/postgres/round-trips.js';

const DONE: RecordedOutcome = { version: 1, kind: 'success', messages: [] };
const TIMES = { ttlMs: 60_000, waitMs: 5_000 };

type Query = (...args: unknown[]) => unknown;

async function openLedger({ schema, pool: own }: PostgresPlace, pool: PostgresPool) {
  const store = postgresEffects({ pool, schema });
  await store.open();
  await own.query(`CREATE TABLE ${schema}.line (line text)`);
  return {
    store,
    /** Writes one row, unless the key is recorded. */
    book: async (key: string, more?: (tx: PostgresQuerier) => Promise<unknown>): Promise<void> => {
      const answer = await store.begin(key, TIMES);
      if (answer.kind !== 'begun') return;
      await answer.transaction.tx.query(`INSERT INTO ${schema}.line VALUES ($1)`, [key]);
      await more?.(answer.transaction.tx);
      await answer.transaction.commit(DONE);
    },
    lines: async () =>
      (await own.query<{ line: string }>(`SELECT line FROM ${schema}.line ORDER BY 1`)).rows.map(({ line }) => line),
  };
}

async function countPrepared(pool: pg.Pool): Promise<number> {
  return (await pool.query('SELECT FROM pg_prepared_statements')).rows.length;
}

test('a handler with one statement takes four round trips, and so does a duplicate', async ({ postgres }) => {
  const pool = postgres.newPool({ max: 1 });
  const roundTrips = countRoundTrips(pool);
  const { book, lines } = await openLedger(postgres, pool);
  roundTrips();

  for (const key of ['a', 'b', 'a']) {
    await book(key);
    expect(roundTrips()).toBe(4);
  }
  expect(await lines()).toEqual(['a', 'b']);
  expect(await countPrepared(pool)).toBe(4);
});

test('a driver that accepts only SQL text takes five round trips', async ({ postgres }) => {
  const pool = postgres.newPool({ max: 1 });
  const roundTrips = countRoundTrips(pool);
  const { book } = await openLedger(postgres, {
    connect: () => pool.connect(),
    query: (text, values) => pool.query(text, values),
  });
  roundTrips();
  await book('a');

  expect(roundTrips()).toBe(5);
});

test('behind PgBouncer, a transaction takes four round trips and leaves no statement in a session', async ({
  postgres,
  skip,
}) => {
  skip(pgbouncerMissing() !== undefined, pgbouncerMissing());
  const connectionString = await startPgBouncer(postgres.url, 'pool_mode = transaction\ndefault_pool_size = 1');
  const pool = postgres.newPool({ connectionString, max: 1 });
  const roundTrips = countRoundTrips(pool);
  const { book, lines } = await openLedger(postgres, pool);
  roundTrips();

  for (const key of ['a', 'b', 'a']) {
    await book(key);
    expect(roundTrips()).toBe(4);
  }
  expect(await lines()).toEqual(['a', 'b']);
  expect(await countPrepared(pool)).toBe(0);
});

test.for(['DISCARD ALL', 'DEALLOCATE ALL'])(
  'no transaction fails after %s on its connection',
  async (reset, { postgres }) => {
    const pool = postgres.newPool({ max: 1 });
    const roundTrips = countRoundTrips(pool);
    const { book, lines } = await openLedger(postgres, pool);
    for (const key of ['a', 'b', 'a']) {
      await book(key);
      await pool.query(reset);
    }
    roundTrips();
    await book('c');

    expect(roundTrips()).toBe(4);
    expect(await lines()).toEqual(['a', 'b', 'c']);
  },
);

test('a handler that removes the prepared statements still commits', async ({ postgres }) => {
  const { book, lines } = await openLedger(postgres, postgres.newPool({ max: 1 }));
  await book('a');
  await book('b', (tx) => tx.query('DEALLOCATE ALL'));
  await book('c');

  expect(await lines()).toEqual(['a', 'b', 'c']);
});

const WRAPPERS: Readonly<Record<string, (query: Query) => Query>> = {
  'needs a string': (query) => (text, values) => query((text as string).trim(), values),
  'sends only the text': (query) => (statement, values) =>
    query((statement as { text?: string }).text ?? statement, values),
  'waits for its own callback': (query) => (statement, values) =>
    new Promise((resolve, reject) => {
      query(statement, values, (error: Error | null, result: unknown) => (error ? reject(error) : resolve(result)));
    }),
};

const STRICT_WRAPPERS: typeof WRAPPERS = {
  'builds a config': (query) => (text, values) => query({ text, values }),
  'rejects anything but text': (query) => (text, values) =>
    typeof text === 'string' ? query(text, values) : Promise.reject(new Error('pass SQL text')),
};

test.for(Object.entries(WRAPPERS))(
  'transactions commit through a wrapper of query that is added after the start and %s',
  async ([, wrap], { postgres }) => {
    const pool = postgres.newPool({ max: 1 });
    const { book, lines } = await openLedger(postgres, pool);
    pool.once('acquire', (client: pg.PoolClient) =>
      Object.assign(client, { query: wrap(client.query.bind(client) as Query) }),
    );
    for (const key of ['a', 'b', 'a']) await book(key);

    expect(await lines()).toEqual(['a', 'b']);
  },
);

function withTenant(query: Query): Query {
  return function (this: unknown, text, ...rest) {
    const isBegin = typeof text === 'string' && text.startsWith('BEGIN');
    return query.call(this, isBegin ? `${text}; SET LOCAL app.tenant = 'north'` : text, ...rest);
  };
}

const driverQuery = Reflect.get(pg.Client.prototype, 'query') as Query;

const ADD_TENANT: Readonly<Record<string, (pool: pg.Pool) => void>> = {
  'a wrapper of each client': (pool) => {
    pool.on('acquire', (client) => Object.assign(client, { query: withTenant(driverQuery) }));
  },
  'a patch of the driver': () => {
    Reflect.set(pg.Client.prototype, 'query', withTenant(driverQuery));
    onTestFinished(() => void Reflect.set(pg.Client.prototype, 'query', driverQuery));
  },
  'a proxy of each client': (pool) => {
    const connect = pool.connect.bind(pool);
    const get = (client: pg.PoolClient, name: PropertyKey): unknown =>
      name === 'query' ? withTenant(driverQuery).bind(client) : Reflect.get(client, name);
    Object.assign(pool, { connect: async () => new Proxy(await connect(), { get }) });
  },
};

test.for(Object.keys(ADD_TENANT).flatMap((name) => ['before', 'after'].map((when) => ({ name, when }))))(
  '$name that is added $when the start sees each BEGIN, and can add a setting to it',
  async ({ name, when }, { postgres }) => {
    const pool = postgres.newPool({ max: 1 });
    if (when === 'before') ADD_TENANT[name]!(pool);
    const { book } = await openLedger(postgres, pool);
    if (when === 'after') ADD_TENANT[name]!(pool);
    let rows: unknown;
    await book('a', async (tx) => ({ rows } = await tx.query(`SELECT current_setting('app.tenant', true) AS tenant`)));

    expect(rows).toEqual([{ tenant: 'north' }]);
  },
);

test("a library's transaction joins through a wrapper that accepts only SQL text", async ({ postgres }) => {
  const pool = postgres.newPool({ max: 1 });
  const wrap = STRICT_WRAPPERS['rejects anything but text']!;
  pool.on('connect', (client) => Object.assign(client, { query: wrap(client.query.bind(client) as Query) }));
  const { book, lines } = await openLedger(postgres, pool);

  await book('a', async (tx) => {
    await tx.query('BEGIN');
    await tx.query('COMMIT');
  });

  expect(await lines()).toEqual(['a']);
});

test.for(Object.entries({ ...WRAPPERS, ...STRICT_WRAPPERS }))(
  'transactions commit through a wrapper of query that %s',
  async ([, wrap], { postgres }) => {
    const pool = postgres.newPool({ max: 1 });
    pool.on('connect', (client) => Object.assign(client, { query: wrap(client.query.bind(client) as Query) }));
    const { book, lines } = await openLedger(postgres, pool);
    for (const key of ['a', 'b', 'a']) await book(key);

    expect(await lines()).toEqual(['a', 'b']);
  },
);

test.for(['new', 'expired'])(
  "a handler whose key is %s has the user's lock timeout and the store's limits",
  async (kind, { postgres }) => {
    const { book } = await openLedger(postgres, postgres.newPool({ options: '-c lock_timeout=7s' }));
    if (kind === 'expired') {
      await postgres.pool.query(`INSERT INTO ${postgres.schema}.idempotency VALUES ('a', '', '{}', now())`);
    }
    const sql = `SELECT current_setting('lock_timeout') AS lock, current_setting('idle_in_transaction_session_timeout') AS idle`;
    let settings: unknown;
    await book('a', async (tx) => (settings = (await tx.query(sql)).rows));

    expect(settings).toEqual([{ lock: '7s', idle: '30s' }]);
  },
);
