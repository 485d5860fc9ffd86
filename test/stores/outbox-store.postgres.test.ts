// The PostgreSQL outbox store: the conformance cases, and behaviour specific to PostgreSQL.
import { systemClock } from 'pulsework';
import { describe, expect } from 'vitest';
import type { OutboxLead } from '../../src/ports/outbox-store.js';
import { encodeOutboxRecord } from '../../src/core/formats/outbox-record.js';
import { PostgresDatabase } from '../../src/stores/postgres/database/postgres-database.js';
import { PostgresOutboxStore } from '../../src/stores/postgres/outbox/postgres-outbox-store.js';
import { OUTBOX_STORE_CASES, type OutboxPlace } from '../conformance/outbox-store-cases.js';
import { POSTGRES_SETUPS } from '../support/servers/postgres/hosted-postgres.js';
import { test, type PostgresPlace } from '../support/servers/postgres/postgres-test.js';
import { inTransaction } from '../support/servers/postgres/in-transaction.js';

function storeIn({ pool, schema }: PostgresPlace, notifies = true): PostgresOutboxStore {
  return new PostgresOutboxStore({
    database: new PostgresDatabase({ pool, schema, clock: systemClock }),
    schema,
    notifies,
    realTimers: systemClock,
  });
}

/** Ends the session of whoever leads. */
async function endLeader({ pool, schema }: PostgresPlace): Promise<void> {
  const lock = `pg_locks WHERE locktype = 'advisory'
    AND (classid::bigint << 32 | objid::bigint) = hashtextextended($1, 0)`;
  const name = [`pulsework outbox of ${schema}`];
  expect((await pool.query(`SELECT pg_terminate_backend(pid) FROM ${lock}`, name)).rowCount).toBe(1);
  // In PostgreSQL 13, the function cannot wait for the session to end.
  await expect.poll(async () => (await pool.query(`SELECT FROM ${lock}`, name)).rowCount).toBe(0);
}

/** @param leads those to end with the test: each holds a connection of the pool. */
async function placeIn(postgres: PostgresPlace, leads: OutboxLead[]): Promise<OutboxPlace> {
  const store = storeIn(postgres);
  await store.open();
  const lead = store.lead.bind(store);
  store.lead = async () => {
    const given = await lead();
    if (given !== undefined) leads.push(given);
    return given;
  };
  return {
    store,
    begin: async () => {
      const tx = await postgres.pool.connect();
      await tx.query('BEGIN');
      const end = (how: string) => async (): Promise<void> => {
        await tx.query(how);
        tx.release();
      };
      return { tx, commit: end('COMMIT'), rollback: end('ROLLBACK') };
    },
    leaderDies: () => endLeader(postgres),
  };
}

describe.each(POSTGRES_SETUPS)('an outbox store ($setup)', ({ test: inSetup }) => {
  for (const { name, run } of OUTBOX_STORE_CASES) {
    inSetup(name, async ({ postgres }) => {
      const leads: OutboxLead[] = [];
      try {
        await run(await placeIn(postgres, leads));
      } finally {
        for (const lead of leads) await lead.end();
      }
    });
  }
});

const record = (key: string) => encodeOutboxRecord('t', { payload: null, key, properties: {} });

test("the outbox relay reads a key's messages in commit order when a row lock serializes their writers", async ({
  postgres,
}) => {
  const { pool, schema } = postgres;
  const store = storeIn(postgres);
  await store.open();
  await pool.query(
    `CREATE TABLE ${schema}.account (id int PRIMARY KEY, version int); INSERT INTO ${schema}.account VALUES (1, 0)`,
  );
  const write = async (): Promise<void> => {
    const client = await pool.connect();
    await client.query('BEGIN');
    const { rows } = await client.query(
      `UPDATE ${schema}.account SET version = version + 1 WHERE id = 1 RETURNING version`,
    );
    await store.append(client, [record(String((rows[0] as { version: number }).version))]);
    await client.query('COMMIT');
    client.release();
  };
  const lead = await store.lead();
  const seen: string[] = [];
  let isWritten = false;
  const writing = Promise.all(Array.from({ length: 60 }, write)).finally(() => (isWritten = true));
  const claimAll = async (): Promise<void> => {
    for (;;) {
      const rows = (await lead?.claim({ limit: 7, exceptTopics: [], nowMs: 0 })) ?? [];
      if (rows.length === 0) return;
      seen.push(...rows.map(({ orderedBy }) => JSON.parse(orderedBy ?? '') as string));
    }
  };
  const written = (): boolean => isWritten;
  while (!written()) await claimAll();
  await claimAll();
  await writing;
  await lead?.end();
  expect(seen).toEqual(Array.from({ length: 60 }, (_, i) => String(i + 1)));
});

test('the relay leader is not woken when notify is off', async ({ postgres }) => {
  const store = storeIn(postgres, false);
  await store.open();
  const lead = await store.lead();
  let told = 0;
  lead?.onNews(() => (told += 1));
  await inTransaction(postgres.pool, async (client) => store.append(client, [record('a')]));
  expect(await lead?.claim({ limit: 9, exceptTopics: [], nowMs: 0 })).toHaveLength(1);
  await lead?.summary();
  expect(told).toBe(0);
  await lead?.end();
});
