import assert from 'node:assert/strict';
import { after, beforeEach, test } from 'node:test';
import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
import postgres from '@prisma/orm-postgres/runtime';
import postgresServerless from '@prisma/orm-postgres/serverless';
import pg from 'pg';
import { ServiceOutage, topic } from 'pulsework';
import { fromPrisma, postgresOutbox } from 'pulsework/postgres';
import { z } from 'zod';

const url = process.env.DATABASE_URL!;
const contract = defineContract(
  { requiredCapabilities: [...postgres15, ...postgresDriver] },
  ({ field, model, type }) => ({
    models: { Order: model('Order', { fields: { id: field.column(type.Int()).id() } }) },
  }),
);
const db = postgres({ contract, url });
const pool = new pg.Pool({ connectionString: url });
// The name and the message contain text that looks like a parameter.
const schema = 'shop $1?';
const TEXT = `é'"\\?$1`;
const outbox = postgresOutbox({ pool, schema });
await outbox.open();

beforeEach(() => pool.query(`DELETE FROM "${schema}".outbox`));
after(() => Promise.all([db.close(), pool.end()]));

async function storedPayloads(): Promise<unknown[]> {
  const { rows } = await pool.query<{ payload: Buffer }>(`SELECT payload FROM "${schema}".outbox ORDER BY id`);
  return rows.map(({ payload }) => JSON.parse(String(payload)));
}

// With an asynchronous schema, `add` runs two statements and reads the result of each.
const SCHEMAS = { synchronous: z.string(), asynchronous: z.string().refine(async () => true) };

for (const [kind, payload] of Object.entries(SCHEMAS))
  test(`a message whose schema is ${kind} is stored on commit and discarded on rollback`, async () => {
    const orders = topic('orders', { payload });

    await db.transaction((tx) => outbox.add(fromPrisma(tx), orders.message(TEXT), orders.message('second')));
    await db.transaction((tx) => tx.transaction((nested) => outbox.add(fromPrisma(nested), orders.message('nested'))));
    const failing = db.transaction(async (tx) => {
      await outbox.add(fromPrisma(tx), orders.message('rolled back'));
      throw new Error('declined');
    });

    await assert.rejects(failing, /declined/);
    assert.deepEqual(await storedPayloads(), [TEXT, 'second', 'nested']);
  });

test('the client and a serverless connection are rejected, because they are no transactions', async (t) => {
  const connection = await postgresServerless({ contract }).connect({ url });
  t.after(() => connection.close());

  assert.throws(() => fromPrisma(db), /needs a transaction.*db\.transaction/);
  assert.throws(() => fromPrisma(connection), /needs a transaction/);
});

test('ServiceOutage matches a connection that is lost between two statements', async () => {
  const losing = db.transaction(async (tx) => {
    const query = () =>
      tx.query(tx.raw.sql`SELECT pg_backend_pid()::text AS pid`.returnsRow({ pid: 'pg/text@1' }).build());
    const [row] = await query();
    await pool.query('SELECT pg_terminate_backend($1, 10000)', [row!.pid]);
    // Only a later statement is certain to find the connection closed.
    await Promise.allSettled([query()]);
    await query();
  });

  await assert.rejects(losing, ServiceOutage);
});
