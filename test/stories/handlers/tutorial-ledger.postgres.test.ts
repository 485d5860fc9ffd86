// The ledger and the batch handler of the tutorial's last step, on PostgreSQL and a virtual clock.
import { Socket } from 'node:net';
import type pg from 'pg';
import { minutes, seconds, textCodec, topic } from 'pulsework';
import { postgresEffects } from 'pulsework/postgres';
import { losslessJsonCodec } from 'pulsework/schemas';
import { testRuntime } from 'pulsework/testing';
import { expect, onTestFinished } from 'vitest';
import type { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test } from '../../support/servers/postgres/private-postgres.js';
import { SilentProxy } from '../../support/servers/postgres/silent-proxy.js';
import { loadRecipe, sqlOf } from '../support/runbook-commands.js';

const TUTORIAL = '../getting-started';
/** Plain JSON parsing gives both the same number. */
const IDS = ['9007199254740992', '9007199254740993'];
const EACH_ONCE = { balance: ['200'], archived: IDS };
const rawEntries = topic('entries', { codec: textCodec });

async function startAccounts(postgres: PostgresPlace, poolOptions: pg.PoolConfig = {}) {
  const { schema } = postgres;
  await postgres.pool.query(`DROP TABLE IF EXISTS balances, archive; ${sqlOf(TUTORIAL)}`);
  function Pool() {
    return postgres.newPool({ ...poolOptions, application_name: `${schema}-worker` });
  }
  const modules = {
    pg: { Pool },
    'pulsework/postgres': { postgresEffects: ({ pool }: { pool: pg.Pool }) => postgresEffects({ pool, schema }) },
    'pulsework/schemas': { losslessJsonCodec },
  };
  const quiet = { console: { error: () => undefined } };
  const { Accounts } = loadRecipe(TUTORIAL, 'accounts.ts', quiet, modules) as { Accounts: new () => object };
  const kit = await testRuntime({ handlers: [Accounts], realStores: true });
  onTestFinished(() => kit.close());
  const column = async (sql: string) =>
    (await postgres.pool.query<{ value: string }>(sql)).rows.map(({ value }) => value);
  const successCount = () => kit.outcomes().filter(({ outcome }) => outcome === 'success').length;

  return {
    kit,
    publish: (id: string) => kit.publish(rawEntries, `{"id":${id},"account":"ann","cents":100}`),
    /** Each entry succeeds once in each of the two handlers. */
    finish: (entryCount: number) => kit.clock.advanceUntil(() => successCount() === 2 * entryCount),
    rows: async () => ({
      balance: await column('SELECT cents AS value FROM balances'),
      archived: await column('SELECT id AS value FROM archive ORDER BY id'),
    }),
  };
}

test("the tutorial's handlers write each 64-bit id once after an outage of ten minutes", async ({
  postgres,
  server,
}) => {
  const { kit, publish, finish, rows } = await startAccounts(postgres);

  await server!.crash();
  for (const id of IDS) await publish(id);
  const endMs = kit.clock.now() + minutes(10);
  await kit.clock.advanceUntil(() => kit.clock.now() >= endMs, { stepMs: seconds(1) });
  await server!.recover();

  await finish(IDS.length);
  expect(await rows()).toEqual(EACH_ONCE);
});

test.for([
  { write: 'a commit', request: /COMMIT/, written: { balance: ['200'] } },
  { write: 'a batch', request: /INSERT INTO archive/, written: { archived: IDS } },
])("the tutorial's handlers write each entry once if the answer to $write is lost", async (lost, { postgres }) => {
  const proxy = await SilentProxy.start(postgres.url);
  onTestFinished(() => proxy.close());
  const sockets: Socket[] = [];
  function stream(): Socket {
    const socket = new Socket();
    sockets.push(socket);
    return socket;
  }
  const { kit, publish, finish, rows } = await startAccounts(postgres, { connectionString: proxy.url, stream });
  await publish(IDS[0]!);
  await finish(1);

  proxy.onRequest = (text) => {
    if (!lost.request.test(text)) return undefined;
    proxy.silence();
    proxy.onRequest = undefined;
    return undefined;
  };
  await publish(IDS[1]!);
  await kit.clock.advanceUntil(() => proxy.onRequest === undefined);
  await expect.poll(rows).toMatchObject(lost.written);
  // The proxy no longer forwards a close, and the other handler may have been silenced inside a transaction.
  await postgres.pool.query(
    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE '%-worker'",
  );
  for (const socket of sockets) socket.destroy();

  await finish(IDS.length);
  expect(await rows()).toEqual(EACH_ONCE);
});
