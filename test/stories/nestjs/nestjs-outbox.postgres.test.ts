// "Publish with an outbox" in docs/guides/integrations/nestjs.md, with the real Nest and PostgreSQL.
import 'reflect-metadata';
import * as common from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import pg from 'pg';
import { Runtime, consoleLogger, systemClock, topic } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import * as nestjs from 'pulsework/nestjs';
import { postgresOutbox } from 'pulsework/postgres';
import { expect, onTestFinished } from 'vitest';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { reader } from '../support/shop.js';

interface Sample {
  readonly AppModule: common.Type;
  readonly Orders: common.Type<{ place(id: string): Promise<void> }>;
}

async function startShop(postgres: PostgresPlace) {
  const { schema } = postgres;
  const broker = new EmbeddedBroker({ clock: systemClock });
  const received: unknown[] = [];
  const listener = await Runtime.start({
    ...reader(topic('orders-placed'), received),
    transport: embedded({ broker }),
    logger: consoleLogger({ level: 'silent' }),
  });
  onTestFinished(() => listener.close().then(() => broker.close()));
  // The fixture's pools have error listeners of their own, which would hide a missing one in the sample.
  function Pool() {
    return new pg.Pool({
      connectionString: postgres.url,
      application_name: schema,
      options: `-c search_path=${schema}`,
    });
  }
  const modules = {
    '@nestjs/common': common,
    pg: { Pool },
    'pulsework/nestjs': nestjs,
    'pulsework/postgres': { postgresOutbox: ({ pool }: { pool: pg.Pool }) => postgresOutbox({ pool, schema }) },
    'pulsework/wire': { wireFromEnv: () => embedded({ broker }) },
  };
  const { AppModule, Orders } = loadRecipe('nestjs', 'orders-module.ts', {}, modules) as Sample;
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
  await postgres.pool.query(`CREATE TABLE ${schema}.orders (id text UNIQUE DEFERRABLE INITIALLY DEFERRED)`);
  return { orders: app.get(Orders), received, [Symbol.asyncDispose]: () => app.close() };
}

test('a provider publishes the orders that it has committed, and no other', async ({ postgres }) => {
  await using shop = await startShop(postgres);

  await shop.orders.place('A-1');
  await expect(shop.orders.place('A-1')).rejects.toThrow('duplicate key');
  await shop.orders.place('A-2');

  await expect.poll(() => shop.received, { timeout: 10_000 }).toEqual([{ id: 'A-1' }, { id: 'A-2' }]);
});

test('the process survives a connection that the server closes during a transaction', async ({ postgres }) => {
  await using shop = await startShop(postgres);
  const blocker = await postgres.pool.connect();
  await blocker.query(`BEGIN; LOCK TABLE ${postgres.schema}.orders`);
  const failure = shop.orders.place('A-1').catch((error: unknown) => error);
  await postgres.waiting(1);

  await blocker.query(
    `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = $1 AND wait_event_type = 'Lock'`,
    [postgres.schema],
  );
  expect(await failure).toBeInstanceOf(Error);
  await blocker.query('ROLLBACK');
  blocker.release();
  await shop.orders.place('A-2');

  await expect.poll(() => shop.received, { timeout: 10_000 }).toEqual([{ id: 'A-2' }]);
});
