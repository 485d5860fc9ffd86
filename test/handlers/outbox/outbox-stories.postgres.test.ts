// The outbox recipes of docs/guides/handlers/outbox.md that need PostgreSQL, on three workers and a deduplicating broker.
import { consoleLogger, systemClock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { postgresOutbox } from 'pulsework/postgres';
import { expect } from 'vitest';
import { ORDERS, reader, receipts } from '../../stories/support/shop.js';
import { QUERY_LIBRARIES } from '../../support/fixtures/query-libraries.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';

async function startShop(postgres: PostgresPlace) {
  const read: string[] = [];
  const { schema } = postgres;
  const broker = new EmbeddedBroker({ clock: systemClock, deduplication: true });
  const logger = consoleLogger({ level: 'silent' });
  const start = async (config: object) => (await startApplication({ ...config, logger }, embedded({ broker }))).runtime;
  const accounting = await start(reader(receipts, read, { type: 'exclusive' }));
  const workers: (typeof accounting)[] = [];
  async function scale(count: number) {
    while (workers.length > count) await workers.shift()!.drain();
    while (workers.length < count) {
      const pool = postgres.newPool({ application_name: `${schema}-worker` });
      workers.push(await start({ outbox: postgresOutbox({ pool, schema }) }));
    }
  }
  await scale(3);
  const outbox = postgresOutbox({ pool: postgres.pool, schema });
  await outbox.open();
  const close = () => scale(0).then(() => accounting.close());
  return { read, outbox, scale, [Symbol.asyncDispose]: () => close().then(() => broker.close()) };
}

const receipt = (id: string) => receipts.message(id, { key: 'account-1' });

test.for(Object.entries(QUERY_LIBRARIES))(
  'only the commits of %s are published, in order, through a rolling restart and lost connections',
  async ([, open], { postgres }) => {
    await using shop = await startShop(postgres);
    const library = await open(postgres);
    async function debit(placed: string[]) {
      for (const id of placed) {
        await library.transaction((tx) => shop.outbox.add(tx, receipt(id)));
        const declined = library.transaction(async (tx) => {
          await shop.outbox.add(tx, receipt('declined'));
          throw new Error('declined');
        });
        await expect(declined).rejects.toThrow('declined');
      }
    }
    try {
      await Promise.all([debit(ORDERS.slice(0, 5)), shop.scale(1).then(() => shop.scale(3))]);
      await postgres.pool.query('SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = $1', [
        `${postgres.schema}-worker`,
      ]);
      await debit(ORDERS.slice(5));
      await expect.poll(() => [...new Set(shop.read)]).toEqual(ORDERS);
    } finally {
      await library.close?.();
    }
  },
);
