// An `effects` transaction wakes the relay after its end, so that a burst does not queue for the lock of NOTIFY.
import type pg from 'pg';
import { topic } from 'pulsework';
import { postgresEffects, postgresOutbox } from 'pulsework/postgres';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { OutboxStatements } from '../../src/stores/postgres/outbox/outbox-statements.js';
import { pgbouncerMissing, startPgBouncer } from '../support/servers/postgres/pgbouncer.js';
import { test, type PostgresPlace } from '../support/servers/postgres/postgres-test.js';
import { inTransaction } from '../support/servers/postgres/in-transaction.js';

const SUCCESS = { version: 1, kind: 'success', messages: [] } as const;
const MAIL = topic('mails').message('a');
const ASYNC_MAIL = topic('mails', { payload: z.string().refine(async () => true) }).message('a');

/** Begins an `effects` transaction on the only connection of a pool. */
async function begin(postgres: PostgresPlace, { notify = true, url = postgres.url, failsToNotify = false } = {}) {
  const { schema } = postgres;
  const pool = postgres.newPool({ connectionString: url, max: 1 });
  const sent: string[] = [];
  pool.on('connect', (client) => {
    const original = client.query.bind(client);
    const query = (text: string, values: unknown[]): Promise<pg.QueryResult> => {
      sent.push(...(/pg_notify|^COMMIT$/.exec(text) ?? []));
      return original(failsToNotify ? text.replace('pg_notify', 'missing') : text, values);
    };
    Object.assign(client, { query });
  });
  const outbox = postgresOutbox({ pool, schema, notify });
  await outbox.open();
  const listener = await postgres.pool.connect();
  onTestFinished(() => listener.release(true));
  let notifications = 0;
  listener.on('notification', () => (notifications += 1));
  await listener.query(`LISTEN ${new OutboxStatements(schema, true).notifyChannel}`);
  const answer = await postgresEffects({ pool, schema }).begin('key', { ttlMs: 60_000, waitMs: 5_000 });
  if (answer.kind !== 'begun') expect.unreachable();
  sent.length = 0;
  const observe = async () => {
    // A session sends its pending notifications before it answers.
    const { rowCount: rows } = await listener.query(`SELECT FROM ${schema}.outbox`);
    return { sent, rows, notifications };
  };
  return { pool, outbox, transaction: answer.transaction, observe };
}

test.for([
  { schema: 'a synchronous', message: MAIL },
  { schema: 'an asynchronous', message: ASYNC_MAIL },
])('messages with $schema schema cause one notification, after the commit', async ({ message }, { postgres }) => {
  const { outbox, transaction, observe } = await begin(postgres);
  await outbox.add(transaction.tx, message);
  await outbox.add(transaction.tx, message);
  await transaction.commit(SUCCESS);

  expect(await observe()).toEqual({ sent: ['COMMIT', 'pg_notify'], rows: 2, notifications: 1 });
});

test('a handler that does not await outbox.add still notifies', async ({ postgres }) => {
  const { outbox, transaction, observe } = await begin(postgres);
  await Promise.all([outbox.add(transaction.tx, MAIL), transaction.commit(SUCCESS)]);

  expect(await observe()).toMatchObject({ rows: 1, notifications: 1 });
});

test('a handler that fails after its own COMMIT stores no message, and does not notify', async ({ postgres }) => {
  const { outbox, transaction, observe } = await begin(postgres);
  await outbox.add(transaction.tx, MAIL);
  await transaction.tx.query('COMMIT');
  await transaction.rollback();

  expect(await observe()).toMatchObject({ rows: 0, notifications: 0 });
});

test.for([
  { name: 'an outbox without notify sends nothing after the commit', options: { notify: false }, sent: ['COMMIT'] },
  {
    name: 'a failed notification does not fail the commit',
    options: { failsToNotify: true },
    sent: ['COMMIT', 'pg_notify'],
  },
])('$name', async ({ options, sent }, { postgres }) => {
  const { outbox, transaction, observe } = await begin(postgres, options);
  await outbox.add(transaction.tx, MAIL);
  await transaction.commit(SUCCESS);

  expect(await observe()).toEqual({ sent, rows: 1, notifications: 0 });
});

test.for(['commit', 'rollback'] as const)(
  'after a %s, the next user of the connection notifies',
  async (end, { postgres }) => {
    const { pool, outbox, transaction, observe } = await begin(postgres);
    await transaction[end](SUCCESS);
    await inTransaction(pool, (client) => outbox.add(client, MAIL));

    expect(await observe()).toMatchObject({ rows: 1, notifications: 1 });
  },
);

test('behind a pooler, the transaction itself notifies', async ({ postgres, skip }) => {
  const missing = pgbouncerMissing();
  skip(missing !== undefined, missing);
  const url = await startPgBouncer(postgres.url, 'pool_mode = transaction');
  const { outbox, transaction, observe } = await begin(postgres, { url });
  await outbox.add(transaction.tx, MAIL);
  await transaction.commit(SUCCESS);

  expect(await observe()).toEqual({ sent: ['pg_notify', 'COMMIT'], rows: 1, notifications: 1 });
});
