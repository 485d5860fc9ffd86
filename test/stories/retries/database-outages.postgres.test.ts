// "Pause while the database is down" in docs/guides/handlers/outages.md, with the real `pg`, Drizzle, Prisma and
// PostgreSQL. The `newest` campaign has the same story for Prisma 7 and ioredis.
import { drizzle } from 'drizzle-orm/node-postgres';
import { integer, pgTable, text } from 'drizzle-orm/pg-core';
import type pg from 'pg';
import { ConnectionFailure, ServiceOutage, success, topic, type Delivery, type ErrorRule } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { describe, expect, onTestFinished } from 'vitest';
import { newPrismaClient } from '../../support/fixtures/prisma-client.js';
import { errorOf } from '../../support/servers/http-service.js';
import type { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test } from '../../support/servers/postgres/private-postgres.js';
import { THREE_ORDERS, startOrderWorker } from '../support/real-outages.js';
import { loadRecipe } from '../support/runbook-commands.js';

interface Order {
  readonly id: string;
  readonly cents: number;
}

const orders = pgTable('orders', { id: text(), cents: integer() });

const poolIn = (postgres: PostgresPlace, options?: pg.PoolConfig) =>
  postgres.newPool({ ...options, options: `-c search_path=${postgres.schema}` });

async function createTable({ pool, schema }: PostgresPlace) {
  await pool.query(`CREATE SCHEMA ${schema}`);
  await pool.query(`CREATE TABLE ${schema}.orders (id text PRIMARY KEY, cents int CHECK (cents > 0))`);
}

function withPg(postgres: PostgresPlace): new () => object {
  function Pool(options: pg.PoolConfig) {
    return poolIn(postgres, options);
  }
  const globals = { console: { error: () => undefined }, process: { env: { DATABASE_URL: postgres.url } } };
  const sample = loadRecipe('outages', 'order-records.ts', globals, { pg: { Pool } });
  return (sample as { OrderRecords: new () => object }).OrderRecords;
}

function withDrizzle(postgres: PostgresPlace): new () => object {
  const database = drizzle(poolIn(postgres));
  @Handler({ subscription: 'records', outage: [{ dependency: 'database', errors: [ServiceOutage] }] })
  class OrderRecords {
    @Subscribe(topic<Order>('orders'))
    async save({ payload }: Delivery<Order>) {
      await database.insert(orders).values(payload).onConflictDoNothing();
      return success();
    }
  }
  return OrderRecords;
}

describe.each([
  { client: 'pg', handlerFor: withPg },
  { client: 'Drizzle', handlerFor: withDrizzle },
])('a handler that uses $client', ({ handlerFor }) => {
  test.for(['a crash', 'terminated sessions'])(
    'dead-letters only the invalid order through %s during its statements',
    async (fault, { postgres, server }) => {
      await createTable(postgres);
      const worker = await startOrderWorker(handlerFor(postgres));
      const locker = await postgres.pool.connect();
      await locker.query(`BEGIN; LOCK TABLE ${postgres.schema}.orders`);
      for (const id of THREE_ORDERS) await worker.place({ id, cents: 100 });
      await postgres.waiting(3);

      if (fault === 'a crash') {
        await server!.crash();
        // The fourth failure is a refused connection.
        await worker.failures(4);
        await server!.recover();
      } else {
        // A fast shutdown ends each session with the same error.
        await postgres.pool.query(
          "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event_type = 'Lock'",
        );
        await worker.failures(3);
      }
      locker.release(true);
      await worker.place({ id: 'invalid', cents: -1 });

      await expect.poll(() => worker.deadLetters).toEqual(['invalid']);
      await worker.successes(3);
      const { rows } = await poolIn(postgres).query<Order>('SELECT id FROM orders ORDER BY id');
      expect(rows.map(({ id }) => id)).toEqual(THREE_ORDERS);
    },
  );
});

test('the sample keeps every valid order while a failover leaves the server read-only', async ({ postgres }) => {
  await createTable(postgres);
  const admin = await postgres.pool.connect();
  const setReadOnly = async (value: 'on' | 'off') => {
    await admin.query(`ALTER SYSTEM SET default_transaction_read_only = ${value}`);
    await admin.query('SELECT pg_reload_conf()');
    const setting = async () => (await admin.query<object>('SHOW default_transaction_read_only')).rows;
    await expect.poll(setting).toEqual([{ default_transaction_read_only: value }]);
  };
  const worker = await startOrderWorker(withPg(postgres));

  await setReadOnly('on');
  try {
    for (const id of THREE_ORDERS) await worker.place({ id, cents: 100 });
    await worker.failures(1);
  } finally {
    await setReadOnly('off');
    admin.release();
  }
  await worker.place({ id: 'invalid', cents: -1 });

  await expect.poll(() => worker.deadLetters).toEqual(['invalid']);
  await worker.successes(3);
});

test('a handler that uses Prisma dead-letters only the invalid order through a stopped server', async ({
  postgres,
  server,
}) => {
  await createTable(postgres);
  const prisma = await newPrismaClient(postgres.url);
  onTestFinished(() => prisma.$disconnect());
  const insert = `INSERT INTO ${postgres.schema}.orders VALUES ($1, $2) ON CONFLICT DO NOTHING`;
  @Handler({ subscription: 'records', outage: [{ dependency: 'database', errors: [ServiceOutage] }] })
  class OrderRecords {
    @Subscribe(topic<Order>('orders'))
    async save({ payload: { id, cents } }: Delivery<Order>) {
      await prisma.$queryRawUnsafe(insert, id, cents);
      return success();
    }
  }
  const worker = await startOrderWorker(OrderRecords);

  await server!.crash();
  for (const id of THREE_ORDERS) await worker.place({ id, cents: 100 });
  await worker.failures(1);
  await server!.recover();
  await worker.place({ id: 'invalid', cents: -1 });

  await expect.poll(() => worker.deadLetters).toEqual(['invalid']);
  await worker.successes(3);
  const { rows } = await poolIn(postgres).query<Order>('SELECT id FROM orders ORDER BY id');
  expect(rows.map(({ id }) => id)).toEqual(THREE_ORDERS);
});

test('a mistake in a statement is no ConnectionFailure, even in the class of connection errors', async ({
  postgres,
}) => {
  const missingParameter = await errorOf(postgres.pool.query('SELECT $1::int, $2::int', [1]));

  expect(missingParameter).toHaveProperty('code', '08P01');
  expect(missingParameter).not.toBeInstanceOf(ConnectionFailure);
  expect(await errorOf(postgres.pool.query('SELEKT'))).not.toBeInstanceOf(ConnectionFailure);
});

test('a client that has lost its connection fails its next statement with a ConnectionFailure', async ({
  postgres,
}) => {
  const client = await postgres.pool.connect();
  const ended = new Promise((resolve) => client.once('end', resolve));
  await errorOf(client.query('SELECT pg_terminate_backend(pg_backend_pid())'));
  await ended;

  expect(await errorOf(client.query('SELECT 1'))).toBeInstanceOf(ConnectionFailure);
  client.release(true);
});

test('the rules of the causedBy sample match the errors of pg and of Drizzle', async ({ postgres }) => {
  const { onError } = loadRecipe('error-rules', 'order-rules.ts') as { onError: ErrorRule[] };
  await createTable(postgres);
  const pool = poolIn(postgres);
  await pool.query("INSERT INTO orders VALUES ('A', 1)");
  const ruleOf = async (call: PromiseLike<unknown>) => {
    const error = await errorOf(call);
    return onError.findIndex(({ errorClass }) => error instanceof errorClass);
  };

  for (const run of [(sql: string) => pool.query(sql), (sql: string) => drizzle(pool).execute(sql)]) {
    expect(await ruleOf(run("INSERT INTO orders VALUES ('A', 1)"))).toBe(0);
    expect(await ruleOf(run("INSERT INTO orders VALUES ('B', -1)"))).toBe(1);
    expect(await ruleOf(run('SELEKT'))).toBe(-1);
  }
});
