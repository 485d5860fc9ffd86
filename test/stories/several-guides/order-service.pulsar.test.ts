// A sample of test/stories on Pulsar and PostgreSQL: an inbox, an outbox, a retry topic, a trigger and a workflow together.
import pg from 'pg';
import { brokerMessageKey, days, defineHandler, effects, poison, retryAfter, seconds, success, topic } from 'pulsework';
import { DeadLetters, startApplication, type RunningApplication } from 'pulsework/operations';
import { postgresEffects, postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { ids } from '../support/story.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { requirePostgres } from '../../support/servers/postgres/required-postgres.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

const orders = topic<string>('orders');
const receipts = topic<string>('receipts');
const ORDERS = ids('order', 24);

const shipping = defineWorkflow({
  name: 'shipping',
  version: 1,
  input: z.string(),
  triggers: [startOn(receipts, { id: ({ payload }) => payload })],
  run: (flow, id) => flow.sleep('wait for the courier', seconds(1)).then(() => flow.step('ship', () => id)),
});

function release(pool: pg.Pool, prefix: string, hasBug: boolean) {
  const outbox = postgresOutbox({ pool });
  const inbox = effects(orders, {
    key: brokerMessageKey,
    store: postgresEffects({ pool }),
    scope: 'charges',
    ttlMs: days(30),
  });
  const charge = defineHandler({
    name: 'charge',
    subscription: 'billing',
    source: orders,
    effects: inbox,
    retryTopic: true,
    concurrency: 4,
    async handle(delivery) {
      const tx = inbox.transaction(delivery);
      await tx.query('INSERT INTO charges VALUES ($1)', [delivery.payload]);
      await outbox.add(tx, receipts.message(delivery.payload));
      if (hasBug) return poison('bug');
      return delivery.attempt === 1 ? retryAfter(300) : success();
    },
  });
  const workflows = {
    store: postgresWorkflowStore({ pool }),
    definitions: [shipping],
    leaseMs: seconds(3),
    scanIntervalMs: 500,
  };
  return { handlers: [charge], outbox, workflows, topics: (name: string) => `${prefix}-${name}` };
}

test('three workers charge and ship each order once through a bad release, lost connections and a restore', async ({
  pulsar,
  skip,
}) => {
  const missing = postgresMissing();
  requirePostgres(missing);
  skip(missing !== undefined, missing);
  const server = await PostgresServer.start();
  onTestFinished(() => server.stop());
  const admin = new pg.Client({ connectionString: server.url });
  await admin.connect();
  onTestFinished(() => admin.end());
  const transport = wire({ serviceUrl: pulsar.serviceUrl });
  onTestFinished(() => transport.close());
  const prefix = pulsar.newTopic('stories');
  const workers: (RunningApplication & { pool: pg.Pool })[] = [];

  async function start(count: number, database: string, hasBug = false) {
    for (let started = 0; started < count; started++) {
      const pool = new pg.Pool({ connectionString: new URL(database, server.url).href }).on('error', () => undefined);
      await pool.query('CREATE TABLE IF NOT EXISTS charges (id text)');
      const config = { ...release(pool, prefix, hasBug), onStop: () => pool.end() };
      workers.push({ ...(await startApplication(config, wire({ serviceUrl: pulsar.serviceUrl }))), pool });
    }
  }
  const stop = async (count: number) => {
    await Promise.all(workers.splice(-count).map(({ runtime }) => runtime.drain()));
  };
  const place = (placed: string[]) =>
    Promise.all(placed.map((id) => workers[0]!.runtime.publisher(orders).publish(id)));
  const subscribe = (subscription: string) =>
    transport.subscribe({
      topics: [`${prefix}-orders`],
      subscription,
      type: 'shared',
      initialPosition: 'earliest',
      prefetch: 1,
      consumerName: 'operator',
    });
  async function expectChargedAndShipped(expected: string[]) {
    const { pool, workflows } = workers[0]!;
    const shipped = async () =>
      (await workflows!.list({ name: 'shipping', status: 'completed' })).map(({ id }) => id).sort();
    await expect.poll(shipped).toEqual(expected);
    expect((await pool.query('SELECT id FROM charges ORDER BY id')).rows).toEqual(expected.map((id) => ({ id })));
  }
  onTestFinished(() => stop(3));
  // This subscription retains the orders for the cursor reset.
  await (await subscribe('archive')).close();
  await admin.query('CREATE DATABASE shop');

  // A bad release is rolled back, and its dead letters are redriven.
  await start(1, 'shop', true);
  await place(ORDERS.slice(0, 4));
  const lettersOf = (pool: pg.Pool) => new DeadLetters({ ...release(pool, prefix, false), transport });
  await expect.poll(() => lettersOf(workers[0]!.pool).redrive({ dryRun: true })).toMatchObject({ selected: 4 });
  await start(2, 'shop');
  await place(ORDERS.slice(4, 12));
  await workers.shift()!.runtime.drain();
  await start(1, 'shop');
  await lettersOf(workers[0]!.pool).redrive();
  await expectChargedAndShipped(ORDERS.slice(0, 12));
  await stop(3);
  await admin.query('CREATE DATABASE backup TEMPLATE shop');

  // The database drops its connections and the topics move while orders are in flight.
  await start(3, 'shop');
  await place(ORDERS.slice(12));
  await admin.query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'shop'`);
  await Promise.all(['orders', 'receipts'].map((name) => pulsar.admin.unload(`${prefix}-${name}`)));
  await expectChargedAndShipped(ORDERS);
  await stop(3);

  // The backup is restored as the idempotency and outbox guides describe.
  const cursor = await subscribe('billing');
  await cursor.seek('earliest');
  await cursor.close();
  await start(3, 'backup');
  await expectChargedAndShipped(ORDERS);
});
