// The role and the `search_path` of a statement that outlives its transaction.
import { describe, expect } from 'vitest';
import { DONE, openShop } from '../../support/fixtures/effects-shop.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

const REFUSAL = 'had changed its role or search_path';

describe.each(['commit', 'rollback'] as const)('after a %s, a late statement', (end) => {
  test('has the role and the search_path of its transaction, even if a block has set them', async ({ postgres }) => {
    const { schema } = postgres;
    const shop = await openShop(postgres, { max: 1 });
    const { role } = await postgres.newRole();
    await postgres.pool.query(
      `GRANT USAGE ON SCHEMA ${schema} TO ${role}; GRANT ALL ON ${schema}.idempotency TO ${role}`,
    );
    const { transaction, tx } = await shop.begin();
    await tx.query(`DO $$ BEGIN SET LOCAL search_path = acme, "a b"; END $$; SET LOCAL ROLE ${role}`);
    await transaction[end](DONE);

    const sql = `SELECT current_user::text AS role, current_setting('search_path') AS path`;
    expect((await tx.query(sql)).rows).toEqual([{ role, path: 'acme, "a b"' }]);
    expect((await shop.pool.query(sql)).rows).not.toMatchObject([{ role }]);
  });

  test.for([
    'SET LOCAL ROLE pg_monitor; RESET ROLE',
    'SET LOCAL ROLE pg_monitor; SET LOCAL ROLE NONE',
    "SELECT set_config('role', 'pg_monitor', true), set_config('role', 'none', true)",
    "SET LOCAL search_path = acme; SET LOCAL SCHEMA 'globex'",
  ])('is refused, because either setting could be meant: %s', async (sql, { postgres }) => {
    const shop = await openShop(postgres);
    const { transaction, tx } = await shop.begin();
    await tx.query(sql);
    await transaction[end](DONE);

    await expect(shop.insert(tx, 'late')).rejects.toThrow(REFUSAL);
    expect(await shop.lines()).toEqual([]);
  });

  test('is refused if it follows a late change, which has ended with its own transaction', async ({ postgres }) => {
    const shop = await openShop(postgres);
    const { transaction, tx } = await shop.begin();
    await transaction[end](DONE);
    await tx.query('SELECT set_config($1, $2, true)', ['search_path', 'acme']);

    await expect(shop.insert(tx, 'late')).rejects.toThrow(REFUSAL);
  });
});

test.for(['SELECT 1 / 0', 'ROLLBACK'])(
  'a late statement is refused if %s has undone a change',
  async (sql, { postgres }) => {
    const shop = await openShop(postgres);
    const { transaction, tx } = await shop.begin();
    await tx.query('SET LOCAL search_path = acme');
    await Promise.allSettled([tx.query(sql)]);
    await transaction.rollback();

    await expect(tx.query('SELECT')).rejects.toThrow(REFUSAL);
  },
);

test('a late read works after an aborted transaction that has changed neither setting', async ({ postgres }) => {
  const shop = await openShop(postgres);
  const { transaction, tx } = await shop.begin();
  await tx.query(`SET LOCAL statement_timeout = '1min'; CREATE TEMP TABLE users (role text)`);
  await tx.query(`UPDATE users SET role = 'admin'`);
  await expect(tx.query('SELECT 1 / 0')).rejects.toThrow('division by zero');
  await transaction.rollback();

  expect((await tx.query('SELECT 1 AS one')).rows).toEqual([{ one: 1 }]);
});
