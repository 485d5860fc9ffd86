// `outbox.add` in the transactions of real query libraries.
import { sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/node-postgres';
import { drizzle as drizzleOnPostgresJs } from 'drizzle-orm/postgres-js';
import knex from 'knex';
import { CamelCasePlugin, Kysely, PostgresDialect } from 'kysely';
import postgresJs from 'postgres';
import { bytesCodec, topic } from 'pulsework';
import {
  fromDrizzle,
  fromKnex,
  fromKysely,
  fromPostgresJs,
  fromPrisma,
  postgresOutbox,
  type PostgresQuerier,
} from 'pulsework/postgres';
import { expect } from 'vitest';
import { decodeOutboxRow } from '../../src/core/records/outbox-record.js';
import { newPrismaClient } from '../support/fixtures/prisma-client.js';
import { test, type PostgresPlace } from '../support/servers/postgres/postgres-test.js';

interface Library {
  transaction(act: (tx: PostgresQuerier, unwrapped: unknown) => Promise<void>): Promise<unknown>;
  withoutTransaction(): PostgresQuerier;
  close?(): Promise<void>;
}

const LIBRARIES: Record<string, (place: PostgresPlace) => Library | Promise<Library>> = {
  Prisma: async ({ url }) => {
    const db = await newPrismaClient(url);
    return {
      transaction: (act) => db.$transaction((tx) => act(fromPrisma(tx), tx), { maxWait: 60_000, timeout: 60_000 }),
      withoutTransaction: () => fromPrisma(db),
      close: () => db.$disconnect(),
    };
  },
  'Drizzle on pg': ({ pool }) => {
    const db = drizzle(pool);
    return {
      transaction: (act) => db.transaction((tx) => act(fromDrizzle(tx, sql), tx)),
      withoutTransaction: () => fromDrizzle(db, sql),
    };
  },
  'Drizzle on postgres.js': ({ url }) => {
    const db = drizzleOnPostgresJs(url);
    return {
      transaction: (act) => db.transaction((tx) => act(fromDrizzle(tx, sql), tx)),
      withoutTransaction: () => fromDrizzle(db, sql),
      close: () => db.$client.end(),
    };
  },
  Kysely: ({ pool }) => {
    const db = new Kysely({ dialect: new PostgresDialect({ pool }), plugins: [new CamelCasePlugin()] });
    return {
      transaction: (act) => db.transaction().execute((tx) => act(fromKysely(tx), tx)),
      withoutTransaction: () => fromKysely(db),
    };
  },
  Knex: ({ url }) => {
    const db = knex({ client: 'pg', connection: url });
    return {
      transaction: (act) => db.transaction((tx) => act(fromKnex(tx), tx)),
      withoutTransaction: () => fromKnex(db),
      close: () => db.destroy(),
    };
  },
  'postgres.js': ({ url }) => {
    const db = postgresJs(url);
    return {
      transaction: (act) => db.begin((tx) => act(fromPostgresJs(tx), tx)),
      withoutTransaction: () => fromPostgresJs(db),
      close: () => db.end(),
    };
  },
};

const files = topic('files', { codec: bytesCodec });
const COMMITTED = [
  { payload: Buffer.from([0, 255, 92, 39]), key: `é'"\\?$1` },
  { payload: Buffer.alloc(0), key: undefined },
];

test.for(Object.entries(LIBRARIES))(
  'outbox messages added in a %s transaction are stored on commit and discarded on rollback',
  async ([, open], { postgres }) => {
    const schema = `${postgres.schema} $1?`;
    const outbox = postgresOutbox({ pool: postgres.pool, schema });
    await outbox.open();
    const library = await open(postgres);
    try {
      const message = files.message(Buffer.from('rolled back'));
      const failing = library.transaction(async (tx) => {
        await outbox.add(tx, message);
        throw new Error('declined');
      });
      await expect(failing).rejects.toThrow('declined');
      await library.transaction((tx) =>
        outbox.add(tx, ...COMMITTED.map(({ payload, key }) => files.message(payload, { key }))),
      );
      await expect(library.transaction((_, unwrapped) => outbox.add(unwrapped as never, message))).rejects.toThrow(
        'wrap other transactions',
      );
      expect(() => library.withoutTransaction()).toThrow('needs a transaction');

      const lead = await outbox.store.lead();
      const rows = (await lead?.claim({ limit: 9, exceptTopics: [], nowMs: 0 })) ?? [];
      await lead?.end();
      expect(rows.map((row) => ({ payload: row.payload, key: decodeOutboxRow(row).message.key }))).toEqual(COMMITTED);
    } finally {
      await library.close?.();
      await postgres.pool.query(`DROP SCHEMA "${schema}" CASCADE`);
    }
  },
);
