// The stores on a database with a publication for all tables and `serializable` as its default.
import { Runtime, brokerMessageKey, consoleLogger, defineHandler, effects, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresEffects, postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { expect, onTestFinished } from 'vitest';
import {
  ADDITIVE_MIGRATIONS,
  MIGRATIONS,
  migrate,
  migrationScript,
} from '../../src/stores/postgres/database/postgres-migrations.js';
import { hostedTest as test } from '../support/servers/postgres/hosted-postgres.js';
import type { PostgresPlace } from '../support/servers/postgres/postgres-test.js';
import { eventually } from '../support/workflow/every-store.js';

/** The tables of 1.0.0, from before the publication. */
async function createOldSchema({ pool, schema }: PostgresPlace): Promise<void> {
  const client = await pool.connect();
  await migrate(client, schema, 'old', MIGRATIONS, ADDITIVE_MIGRATIONS.slice(0, 3)).finally(() => client.release());
  await pool.query(`ALTER TABLE ${schema}.format REPLICA IDENTITY DEFAULT`);
}

const upgrades = {
  'a worker': ({ pool, schema }: PostgresPlace) => postgresOutbox({ pool, schema }).open(),
  'the printed script': ({ pool, schema }: PostgresPlace) => pool.query(migrationScript(schema, undefined)),
};

for (const [by, upgrade] of Object.entries(upgrades)) {
  test.for(['new', 'old'])(`${by} gives every table of a schema a replica identity (%s)`, async (age, { postgres }) => {
    if (age === 'old') await createOldSchema(postgres);
    await upgrade(postgres);

    const { rows } = await postgres.pool.query(
      `SELECT relname FROM pg_class c WHERE relnamespace = $1::regnamespace AND relkind = 'r' AND relreplident <> 'f'
       AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary)`,
      [postgres.schema],
    );
    expect(rows).toEqual([]);
  });
}

test('a role without DDL rights can still use the tables of 1.0.0', async ({ postgres }) => {
  const { pool, schema } = postgres;
  await createOldSchema(postgres);
  const { role, url } = await postgres.newRole();
  await pool.query(
    `GRANT USAGE ON SCHEMA ${schema} TO ${role}; GRANT ALL ON ALL TABLES IN SCHEMA ${schema} TO ${role}`,
  );
  const store = postgresWorkflowStore({ pool: postgres.newPool({ connectionString: url }), schema });
  await store.open();

  expect(await store.purge({ names: ['order'], nowMs: 1, endedBeforeMs: 1, limit: 1 })).toBe(0);
  await store.close();
});

test("serializable effects handlers do not conflict over Pulsework's rows", async ({ postgres }) => {
  const options = { pool: postgres.newPool({ max: 20 }), schema: postgres.schema };
  const orders = topic('orders');
  const receipts = topic('receipts');
  const outbox = postgresOutbox(options);
  const inbox = effects(orders, {
    key: brokerMessageKey,
    scope: 'orders',
    store: postgresEffects(options),
    ttlMs: 60_000,
  });
  const levels: unknown[] = [];
  const handler = defineHandler({
    name: 'charge',
    source: orders,
    subscription: 'billing',
    effects: inbox,
    async handle(delivery) {
      const tx = inbox.transaction(delivery);
      const { rows } = await tx.query<{ transaction_isolation: string }>('SHOW transaction_isolation');
      levels.push(rows[0]?.transaction_isolation);
      await outbox.add(tx, receipts.message(delivery.payload));
      return success();
    },
  });
  const logger = consoleLogger({ level: 'silent' });
  const runtime = await Runtime.start({ transport: embedded(), handlers: [handler], outbox, logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  await Promise.all(Array.from({ length: 150 }, (_, n) => runtime.publisher(orders).publish(n)));

  await eventually(() => runtime.outboxHealth()?.relayed).toBe(150);
  await runtime.drain();
  expect(levels).toEqual(Array.from({ length: 150 }, () => 'serializable'));
});
