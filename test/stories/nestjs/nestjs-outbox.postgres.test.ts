// "Publish with an outbox" in docs/guides/nestjs.md, with the real Nest and PostgreSQL.
import 'reflect-metadata';
import * as common from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type pg from 'pg';
import { Runtime, consoleLogger, systemClock, topic } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import * as nestjs from 'pulsework/nestjs';
import { postgresOutbox } from 'pulsework/postgres';
import { expect } from 'vitest';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { reader } from '../support/shop.js';

interface Sample {
  readonly AppModule: common.Type;
  readonly Orders: common.Type<{ place(id: string): Promise<void> }>;
}

test('a provider publishes the orders that it has committed, and no other', async ({ postgres, onTestFinished }) => {
  const { schema } = postgres;
  const broker = new EmbeddedBroker({ clock: systemClock });
  const received: unknown[] = [];
  const listener = await Runtime.start({
    ...reader(topic('orders-placed'), received),
    transport: embedded({ broker }),
    logger: consoleLogger({ level: 'silent' }),
  });
  onTestFinished(() => listener.close().then(() => broker.close()));
  function Pool() {
    return postgres.newPool({ options: `-c search_path=${schema}` });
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

  try {
    await postgres.pool.query(`CREATE TABLE ${schema}.orders (id text UNIQUE DEFERRABLE INITIALLY DEFERRED)`);
    await app.get(Orders).place('A-1');
    await expect(app.get(Orders).place('A-1')).rejects.toThrow('duplicate key');
    await app.get(Orders).place('A-2');

    await expect.poll(() => received, { timeout: 10_000 }).toEqual([{ id: 'A-1' }, { id: 'A-2' }]);
  } finally {
    await app.close();
  }
});
