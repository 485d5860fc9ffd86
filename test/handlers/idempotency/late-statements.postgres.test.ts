// Statements that outlive their transaction on PostgreSQL: the view of `guardTransactions`, its warnings and the shutdown.
import { once } from 'node:events';
import { Readable } from 'node:stream';
import { drizzle } from 'drizzle-orm/node-postgres';
import pg from 'pg';
import { Runtime, days, defineHandler, effects, poison, success, topic, type Delivery, type Outcome } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresEffects, postgresOutbox, postgresWorkflowStore, type PostgresQuerier } from 'pulsework/postgres';
import { Workflows, memoryWorkflowStore } from 'pulsework/workflow';
import { describe, expect, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { deferred } from '../../../src/core/base/waits.js';
import { problemLog } from '../../support/problem-log.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { define } from '../../support/workflow/fleet-tools.js';

const orders = topic<string>('orders');
const TIMES = { ttlMs: 60_000, waitMs: 5_000 };
const DONE = { version: 1, kind: 'skip', reason: 'done' } as const;
const LATE_WARNING = 'a statement arrived after its transaction had ended';
const NO_GUARD_WARNING = 'set guardTransactions: true';
const COMMIT_WARNING = 'handler has committed its own transaction';

async function openShop(postgres: PostgresPlace, guardTransactions: boolean | undefined, poolOptions?: pg.PoolConfig) {
  const { schema } = postgres;
  const pool = postgres.newPool(poolOptions);
  const store = postgresEffects({ pool, schema, guardTransactions });
  await store.open();
  await pool.query(`CREATE TABLE ${schema}.lines (id serial, line text UNIQUE)`);
  const { logger, problems } = problemLog();
  const insertSql = (line: string) => `INSERT INTO ${schema}.lines (line) VALUES ('${line}')`;
  return {
    pool,
    store,
    insertSql,
    insert: (tx: PostgresQuerier, line: string) => tx.query(insertSql(line)),
    countWarnings: (text: string) => problems().split(text).length - 1,
    async lines() {
      const { rows } = await postgres.pool.query<{ line: string }>(`SELECT line FROM ${schema}.lines ORDER BY id`);
      return rows.map(({ line }) => line);
    },
    async begin(key = 'A') {
      const answer = await store.begin(key, TIMES);
      if (answer.kind !== 'begun') expect.unreachable();
      return { transaction: answer.transaction, tx: answer.transaction.tx as pg.PoolClient };
    },
    /** Resolves once the handler has ended for each payload. */
    async handle(payloads: string[], act: (tx: pg.PoolClient, delivery: Delivery<string>) => Promise<Outcome>) {
      const inbox = effects(orders, { store, ttlMs: days(1) });
      let endedCount = 0;
      const handler = defineHandler({
        name: 'save',
        source: orders,
        subscription: 'shop',
        concurrency: 1,
        effects: inbox,
        handle: (delivery) =>
          act(inbox.transaction(delivery) as pg.PoolClient, delivery).finally(() => (endedCount += 1)),
      });
      const runtime = await Runtime.start({ transport: embedded(), handlers: [handler], logger });
      onTestFinished(async () => void (await runtime.close()));
      for (const payload of payloads) await runtime.publisher(orders).publish(payload);
      await expect.poll(() => endedCount).toBe(payloads.length);
      return runtime;
    },
  };
}

describe('a late statement on a guarded tx', () => {
  test.for([
    { end: 'commit', expected: ['promise', 'callback', 'config', 'custom'] },
    { end: 'rollback', expected: [] },
  ])('follows a $end in each form that pg accepts, and keeps its order', async ({ end, expected }, { postgres }) => {
    const shop = await openShop(postgres, true, { max: 1 });
    const { transaction, tx } = await shop.begin();
    await (end === 'commit' ? transaction.commit(DONE) : transaction.rollback());

    const results = await Promise.all([
      tx.query(shop.insertSql('promise')),
      new Promise((resolve) => tx.query(shop.insertSql('callback'), (_, result) => resolve(result))),
      new Promise((resolve) => {
        const config = { text: shop.insertSql('config'), callback: (_: unknown, result: unknown) => resolve(result) };
        void tx.query(config);
      }),
      once(tx.query(new pg.Query(shop.insertSql('custom'))), 'end').then(([result]: unknown[]) => result),
    ]);
    await tx.query('SELECT');

    expect(results).toMatchObject(Array.from({ length: 4 }, () => ({ rowCount: 1 })));
    expect(await shop.lines()).toEqual(expected);
  });

  test('is sent as it was called, although its arrays and its config are then reused', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    const { transaction, tx } = await shop.begin();
    await transaction.commit(DONE);
    const text = `INSERT INTO ${postgres.schema}.lines (line) SELECT unnest($1::text[])`;
    const batch = ['first'];
    const config = { text, values: [batch] };

    const first = tx.query(text, config.values);
    batch[0] = 'second';
    const second = tx.query(config);
    batch.length = 0;
    config.text = 'SELECT $1::text[]';
    await Promise.all([first, second]);

    expect(await shop.lines()).toEqual(['first', 'second']);
  });

  test('keeps the text of a statement whose class computes it', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    const { transaction, tx } = await shop.begin();
    await transaction.commit(DONE);
    class Statement {
      get text(): string {
        return shop.insertSql('computed');
      }
    }

    await tx.query(new Statement());

    expect(await shop.lines()).toEqual(['computed']);
  });

  test('keeps the text of a config that does not enumerate it', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    const { transaction, tx } = await shop.begin();
    await transaction.commit(DONE);

    await tx.query(Object.defineProperty({}, 'text', { value: shop.insertSql('hidden') }) as pg.QueryConfig);

    expect(await shop.lines()).toEqual(['hidden']);
  });

  test('accepts a subclass of Array that has its own constructor', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    const { transaction, tx } = await shop.begin();
    await transaction.commit(DONE);
    class Batch extends Array<string> {
      constructor(lines: readonly string[]) {
        super();
        this.push(...lines);
      }
    }

    await tx.query(`INSERT INTO ${postgres.schema}.lines (line) SELECT unnest($1::text[])`, [new Batch(['a', 'b'])]);

    expect(await shop.lines()).toEqual(['a', 'b']);
  });

  test('reports its own error, and harms neither the commit nor the next statement', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    const { transaction, tx } = await shop.begin();
    await shop.insert(tx, 'order');

    const committing = transaction.commit(DONE);
    await expect(shop.insert(tx, 'order')).rejects.toMatchObject({ code: '23505' });
    expect(await once(tx.query(new pg.Query(shop.insertSql('order'))), 'error')).toMatchObject([{ code: '23505' }]);
    await shop.insert(tx, 'audit');
    await committing;

    expect(await shop.lines()).toEqual(['order', 'audit']);
  });

  test('fails in each form once the pool has ended', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    const { transaction, tx } = await shop.begin();
    await transaction.commit(DONE);
    await shop.pool.end();

    await expect(tx.query('SELECT')).rejects.toThrow('sending a late statement');
    expect(String(await new Promise((resolve) => tx.query('SELECT', resolve)))).toContain('sending a late statement');
    expect(String(await once(tx.query(new pg.Query('SELECT')), 'error'))).toContain('sending a late statement');
  });

  test('is not sent if it is a stream that was destroyed while it waited', async ({ postgres }) => {
    const shop = await openShop(postgres, true, { max: 1 });
    const { transaction, tx } = await shop.begin();
    await transaction.commit(DONE);
    const query = new pg.Query(shop.insertSql('stream'));
    const stream = Object.assign(new Readable(), {
      submit: (connection: pg.Connection) => query.submit(connection),
      handleCommandComplete: (): void => undefined,
      handleReadyForQuery: (): void => undefined,
    });

    tx.query(stream).destroy();
    await shop.insert(tx, 'next');

    expect(await shop.lines()).toEqual(['next']);
  });

  test('still fails after a timeout', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    const { transaction, tx } = await shop.begin();
    transaction.abort?.();
    await transaction.rollback();

    await expect(shop.insert(tx, 'late')).rejects.toThrow();
    expect(await shop.lines()).toEqual([]);
  });

  test.for([
    { lostPart: 'answer', expected: ['order', 'late'] },
    { lostPart: 'request', expected: [] },
  ])('asks the database if the $lostPart of the COMMIT was lost', async ({ lostPart, expected }, { postgres }) => {
    const shop = await openShop(postgres, true);
    const acquired = once(shop.pool, 'acquire');
    const { transaction, tx } = await shop.begin();
    const [client] = (await acquired) as [pg.PoolClient & pg.Client];
    const { stream } = client.connection;
    const send = client.connection.query.bind(client.connection);
    vi.spyOn(client.connection, 'query').mockImplementation((text) => {
      if (text !== 'COMMIT') return send(text);
      if (lostPart === 'request') return void stream.destroy();
      stream.removeAllListeners('data').once('data', () => stream.destroy());
      send(text);
    });
    await shop.insert(tx, 'order');

    await expect(transaction.commit(DONE)).rejects.toMatchObject({ code: 'STORE_COMMIT_UNKNOWN' });
    await transaction.rollback();
    await shop.insert(tx, 'late');

    expect(await shop.lines()).toEqual(expected);
  });

  test('is durable although the pool sets synchronous_commit off', async ({ postgres }) => {
    const shop = await openShop(postgres, true, { options: '-c synchronous_commit=off' });
    const { transaction, tx } = await shop.begin();
    await transaction.commit(DONE);

    expect((await tx.query('SHOW synchronous_commit')).rows).toEqual([{ synchronous_commit: 'on' }]);
  });

  test('adds a message to the outbox with the ids of its delivery, and only after a commit', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    const outbox = postgresOutbox({ pool: shop.pool, schema: postgres.schema });
    const receipts = topic('receipts', { payload: z.string().refine(async () => true) });
    const leftovers: { tx: pg.PoolClient; delivery: Delivery<string> }[] = [];
    await shop.handle(['good', 'bad'], async (tx, delivery) => {
      leftovers.push({ tx, delivery });
      return delivery.payload === 'good' ? success() : poison('no such customer');
    });

    for (const { tx, delivery } of leftovers) await outbox.add(tx, receipts.message(delivery.payload));

    const { rows } = await postgres.pool.query(`SELECT headers FROM ${postgres.schema}.outbox`);
    expect(rows).toEqual([{ headers: expect.stringContaining(`${leftovers[0]!.delivery.originId}/save/0`) }]);
  });
});

describe('a guarded tx', () => {
  test("keeps the members of a function that was added to the pool's client", async ({ postgres }) => {
    const shop = await openShop(postgres, true, { max: 1 });
    const client = await shop.pool.connect();
    const raw = (text: string) => client.query(text);
    const extensions = { sql: Object.assign((line: string) => raw(shop.insertSql(line)), { raw }), Row: Map };
    Object.assign(client, extensions).release();
    const { transaction, tx } = await shop.begin();
    const { sql, Row } = tx as pg.PoolClient & typeof extensions;

    await sql('called');
    await sql.raw(shop.insertSql('member'));
    await transaction.commit(DONE);

    expect(new Row()).toBeInstanceOf(Map);
    expect(await shop.lines()).toEqual(['called', 'member']);
  });

  test.for([
    { end: 'commit', expected: ['prototype', 'view'] },
    { end: 'rollback', expected: [] },
  ])(
    'runs Client.prototype.query.call(tx) in its transaction, up to a $end',
    async ({ end, expected }, { postgres }) => {
      const shop = await openShop(postgres, true);
      const { transaction, tx } = await shop.begin();
      const prototype: PostgresQuerier = pg.Client.prototype;

      await prototype.query.call(tx, shop.insertSql('prototype'));
      await shop.insert(tx, 'view');
      expect(await shop.lines()).toEqual([]);
      await (end === 'commit' ? transaction.commit(DONE) : transaction.rollback());

      expect(await shop.lines()).toEqual(expected);
    },
  );

  test('is a pg client whose release does nothing, and whose fields end with it', async ({ postgres }) => {
    const shop = await openShop(postgres, true, { max: 1 });
    const first = await shop.begin('A');
    const listener = (): void => undefined;
    Object.assign(first.tx, { db: drizzle(first.tx) });
    first.tx.release();

    expect(first.tx).toBeInstanceOf(pg.Client);
    expect(first.tx.on('notice', listener).off('notice', listener) === first.tx).toBe(true);
    expect(shop.pool.idleCount).toBe(0);
    await first.transaction.rollback();
    const second = await shop.begin('B');
    expect('db' in second.tx).toBe(false);
    await second.transaction.rollback();
  });

  test('commits a statement that was sent but not awaited together with the outcome', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    const runtime = await shop.handle(['A'], async (tx) => {
      void shop.insert(tx, 'order');
      return success();
    });
    await runtime.drain();

    expect(await shop.lines()).toEqual(['order']);
    expect(shop.countWarnings(LATE_WARNING)).toBe(0);
  });
});

test.for([undefined, false])("with guardTransactions: %s, tx is the pool's own client", async (guard, { postgres }) => {
  const shop = await openShop(postgres, guard, { max: 1 });
  const client = await shop.pool.connect();
  client.release();
  const { transaction, tx } = await shop.begin();
  await transaction.rollback();

  expect(tx === client).toBe(true);
});

test('guardTransactions must be a boolean, and belongs to postgresEffects only', ({ postgres: { pool } }) => {
  // @ts-expect-error A string, as from an environment variable.
  expect(() => postgresEffects({ pool, guardTransactions: 'false' })).toThrow('"guardTransactions"');
  // @ts-expect-error The workflow store has no `tx`.
  expect(() => postgresWorkflowStore({ pool, guardTransactions: true })).toThrow('guardTransactions');
});

describe('the worker', () => {
  test.for([
    { guard: undefined, count: 1 },
    { guard: false, count: 0 },
    { guard: true, count: 0 },
  ])('warns $count times of guardTransactions: $guard', async ({ guard, count }, { postgres }) => {
    const shop = await openShop(postgres, guard);
    const runtime = await shop.handle(['A', 'B'], async () => success());
    const pay = define('pay', (flow) => flow.step('debit', () => 1, { effects: shop.store }));
    const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [pay] });
    await (await workflows.start('pay', { id: 'a', input: null })).result();

    expect(shop.countWarnings(NO_GUARD_WARNING)).toBe(count);
  });

  test('warns of late statements once for each handler and step', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    const views: PostgresQuerier[] = [];
    const keep = (tx: PostgresQuerier): void => void views.push(tx);
    const runtime = await shop.handle(['A', 'B'], async (tx) => {
      keep(tx);
      return success();
    });
    const pay = define('pay', async (flow) => {
      await flow.step('debit', ({ tx }) => keep(tx), { effects: shop.store });
      await flow.map('credit', [1, 2], (_, { tx }) => keep(tx), { effects: shop.store });
    });
    const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [pay] });
    for (const id of ['a', 'b']) await (await workflows.start('pay', { id, input: null })).result();

    for (const tx of views) await tx.query('SELECT');

    expect(shop.countWarnings(LATE_WARNING)).toBe(3);
    expect(shop.countWarnings("handler: 'save'")).toBe(1);
    expect(shop.countWarnings(`step: 'step "debit"'`)).toBe(1);
  });

  /** The handler leaves two statements behind, and the first waits for a lock. */
  async function blockLateStatements(postgres: PostgresPlace) {
    const shop = await openShop(postgres, true);
    const blocker = await postgres.pool.connect();
    await blocker.query(`BEGIN; LOCK ${postgres.schema}.lines`);
    const view = deferred<PostgresQuerier>();
    const runtime = await shop.handle(['A'], async (tx) => {
      view.resolve(tx);
      return success();
    });
    const tx = await view.promise;
    const writing = shop.insert(tx, 'first').then(() => shop.insert(tx, 'second'));
    await postgres.waiting(1);
    const unblock = () => blocker.query('COMMIT').then(() => blocker.release());
    return { shop, runtime, writing, unblock };
  }

  test('drains a chain of late statements, so that the pool can end next', async ({ postgres }) => {
    const { shop, runtime, writing, unblock } = await blockLateStatements(postgres);

    const stopping = runtime.drain().then(() => shop.pool.end());
    await unblock();
    await Promise.all([stopping, writing]);

    expect(await shop.lines()).toEqual(['first', 'second']);
  });

  test('reports a late statement that outlasts the deadline of a drain', async ({ postgres }) => {
    const { shop, runtime, writing, unblock } = await blockLateStatements(postgres);

    expect(await runtime.drain({ deadlineMs: 10 })).toMatchObject({ complete: false });
    expect(shop.countWarnings('late statements were still running')).toBe(1);
    await unblock();
    await writing;
  });

  test.for([
    { guard: true, end: success() },
    { guard: true, end: poison('no such customer') },
    { guard: false, end: success() },
    { guard: false, end: poison('no such customer') },
  ])(
    'tells a handler of its own COMMIT at its first message (guard $guard, $end.kind)',
    async ({ guard, end }, { postgres }) => {
      const shop = await openShop(postgres, guard);
      await shop.handle(['A'], async (tx) => {
        await drizzle(tx).transaction((db) => db.execute(shop.insertSql('debit')));
        return end;
      });

      await expect.poll(() => shop.countWarnings(COMMIT_WARNING)).toBe(1);
    },
  );

  test('needs no second connection to see that a failed handler has not committed', async ({ postgres }) => {
    const shop = await openShop(postgres, false);
    const onAcquire = vi.fn();
    const runtime = await shop.handle(['A'], async (tx) => {
      await tx.query('SAVEPOINT one; ROLLBACK TO one; RELEASE one');
      shop.pool.on('acquire', onAcquire);
      return poison('no such customer');
    });
    await runtime.drain();
    await shop.pool.end();

    expect(onAcquire).not.toHaveBeenCalled();
    expect(shop.countWarnings(COMMIT_WARNING)).toBe(0);
  });

  test('sees a COMMIT that begins the next transaction at once', async ({ postgres }) => {
    const shop = await openShop(postgres, true);
    await shop.handle(['A'], (tx) => tx.query('COMMIT AND CHAIN').then(() => poison('no such customer')));

    await expect.poll(() => shop.countWarnings(COMMIT_WARNING)).toBe(1);
  });
});
