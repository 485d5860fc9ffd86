// `outbox.add` refuses whatever a rollback would not undo.
import { topic } from 'pulsework';
import { postgresOutbox, type PostgresQuerier } from 'pulsework/postgres';
import { describe, expect } from 'vitest';
import { z } from 'zod';
import { QUERY_LIBRARIES } from '../../support/fixtures/query-libraries.js';
import { inTransaction } from '../../support/servers/postgres/in-transaction.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';

const SCHEMAS = { synchronous: z.string(), asynchronous: z.string().refine(async () => true) };
const REFUSAL = { code: 'ILLEGAL_STATE', message: expect.stringContaining('needs an open transaction') as string };

async function openOutbox({ pool, schema }: PostgresPlace) {
  const outbox = postgresOutbox({ pool, schema });
  await outbox.open();
  return { outbox, countRows: async () => (await pool.query(`SELECT FROM ${schema}.outbox`)).rowCount };
}

describe.each(Object.entries(SCHEMAS))('with a %s schema', (_, payload) => {
  const debit = topic('debits', { payload }).message('debit');

  test('add refuses a pool, also behind a wrapper', async ({ postgres }) => {
    const { outbox, countRows } = await openOutbox(postgres);
    const wrapper: PostgresQuerier = { query: (text, values) => postgres.pool.query(text, values) };

    await expect(outbox.add(postgres.pool, debit)).rejects.toThrow('outbox.add received a pool');
    await expect(outbox.add(wrapper, debit)).rejects.toMatchObject(REFUSAL);

    expect(await countRows()).toBe(0);
  });

  test('add refuses a client whose ROLLBACK is under way or has finished', async ({ postgres }) => {
    const { outbox, countRows } = await openOutbox(postgres);
    const client = await postgres.pool.connect();
    await client.query('BEGIN');

    const rollingBack = client.query('ROLLBACK');
    await expect(outbox.add(client, debit)).rejects.toMatchObject(REFUSAL);
    await rollingBack;
    await expect(outbox.add(client, debit)).rejects.toMatchObject(REFUSAL);

    client.release();
    expect(await countRows()).toBe(0);
  });

  test('add accepts a client whose BEGIN is under way, and a wrapper of a client', async ({ postgres }) => {
    const { outbox, countRows } = await openOutbox(postgres);
    const client = await postgres.pool.connect();

    await Promise.all([client.query('BEGIN'), outbox.add(client, debit)]);
    await outbox.add({ query: (text, values) => client.query(text, values) }, debit);

    await client.query('COMMIT');
    client.release();
    expect(await countRows()).toBe(2);
  });

  test("add accepts a query method that returns bare rows, as TypeORM's does", async ({ postgres }) => {
    const { outbox, countRows } = await openOutbox(postgres);
    const withBareRows = (querier: PostgresQuerier): PostgresQuerier => ({
      query: async (text, values) => (await querier.query(text, values)).rows as never,
    });

    await inTransaction(postgres.pool, (client) => outbox.add(withBareRows(client), debit));
    await expect(outbox.add(withBareRows(postgres.pool), debit)).rejects.toMatchObject(REFUSAL);

    expect(await countRows()).toBe(1);
  });

  test('add never drops a message silently if it cannot read the result', async ({ postgres }) => {
    const { outbox, countRows } = await openOutbox(postgres);
    // Sequelize's `query` resolves with such a pair.
    const withPairs = (querier: PostgresQuerier): PostgresQuerier => ({
      query: (text, values) => querier.query(text, values).then((result) => [result.rows, result] as never),
    });

    await expect(outbox.add(withPairs(postgres.pool), debit)).rejects.toThrow('transaction');
    const adding = inTransaction(postgres.pool, (client) => outbox.add(withPairs(client), debit));

    // With an asynchronous schema, `add` must read the id of the transaction.
    const isStored = payload === SCHEMAS.synchronous;
    await (isStored ? adding : expect(adding).rejects.toMatchObject({ code: 'ILLEGAL_STATE' }));
    expect(await countRows()).toBe(isStored ? 1 : 0);
  });

  test.for(Object.entries(QUERY_LIBRARIES))(
    'add works in a %s transaction, and stores nothing after its rollback',
    async ([, open], { postgres }) => {
      const { outbox, countRows } = await openOutbox(postgres);
      const library = await open(postgres);
      try {
        await library.transaction(async (tx) => {
          await Promise.all([outbox.add(tx, debit), outbox.add(tx, debit)]);
        });
        const leftOver: PostgresQuerier[] = [];
        const failing = library.transaction(async (tx) => {
          leftOver.push(tx);
          throw new Error('declined');
        });
        await expect(failing).rejects.toThrow('declined');

        // Some libraries refuse the statement themselves.
        await expect(outbox.add(leftOver[0]!, debit)).rejects.toThrow(/transaction/i);

        expect(await countRows()).toBe(2);
      } finally {
        await library.close?.();
      }
    },
  );
});

test('add costs an idle client of pg one statement', async ({ postgres }) => {
  const { outbox } = await openOutbox(postgres);
  const statements: string[] = [];

  await inTransaction(postgres.pool, (client) => {
    const query: PostgresQuerier['query'] = (text, values) => {
      statements.push(text);
      return client.query(text, values);
    };
    const counted = Object.assign(Object.create(client) as PostgresQuerier, { query });
    return outbox.add(counted, topic('debits').message('debit'));
  });

  expect(statements).toHaveLength(1);
});
