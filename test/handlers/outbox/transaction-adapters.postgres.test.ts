// `outbox.add` in the transactions of real query libraries.
import { bytesCodec, topic } from 'pulsework';
import { postgresOutbox } from 'pulsework/postgres';
import { expect } from 'vitest';
import { decodeOutboxRow } from '../../../src/core/formats/outbox-record.js';
import { QUERY_LIBRARIES } from '../../support/fixtures/query-libraries.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

const files = topic('files', { codec: bytesCodec });
const COMMITTED = [
  { payload: Buffer.from([0, 255, 92, 39]), key: `é'"\\?$1` },
  { payload: Buffer.alloc(0), key: undefined },
];

test.for(Object.entries(QUERY_LIBRARIES))(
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
