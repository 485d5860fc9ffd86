// `pulsework migrate` prepares the tables and grants, so that workers need no DDL rights.
import { brokerMessageKey, defineHandler, effects, idempotent, success } from 'pulsework';
import {
  postgresAttemptStore,
  postgresEffects,
  postgresIdempotencyStore,
  postgresOutbox,
  postgresWorkflowStore,
  type PostgresStoreOptions,
} from 'pulsework/postgres';
import { expect } from 'vitest';
import type { PulseworkConfig } from '../../../src/tools/operations/config.js';
import { ADDITIVE_MIGRATIONS, MIGRATIONS, migrate } from '../../../src/stores/postgres/database/postgres-migrations.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';

const HANDLER = { name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() };
const CONFIGS: Readonly<Record<string, (options: PostgresStoreOptions) => PulseworkConfig>> = {
  attemptStore: (options) => ({ attemptStore: postgresAttemptStore(options) }),
  outbox: (options) => ({ outbox: postgresOutbox(options) }),
  effects: (options) => ({
    handlers: [
      defineHandler({
        ...HANDLER,
        effects: effects({ key: brokerMessageKey, scope: 'inbox', store: postgresEffects(options), ttlMs: 1 }),
      }),
    ],
  }),
  idempotent: (options) => {
    const once = idempotent({ scope: 'once', store: postgresIdempotencyStore(options), key: () => 'key', ttlMs: 1 });
    return { handlers: [defineHandler({ ...HANDLER, idempotent: once })] };
  },
};

function twoStores({ pool, schema }: PostgresStoreOptions): PulseworkConfig {
  return { attemptStore: postgresAttemptStore({ pool, schema }), outbox: postgresOutbox({ pool, schema }) };
}

/** The columns, indexes and format version of the schema. */
async function structureOf({ pool, schema }: PostgresPlace): Promise<unknown[]> {
  const { rows } = await pool.query<object>(
    `SELECT concat_ws(' ', table_name, column_name, data_type, is_nullable, column_default)
     FROM information_schema.columns WHERE table_schema = $1
     UNION ALL SELECT indexdef FROM pg_indexes WHERE schemaname = $1
     UNION ALL SELECT to_json(format)::text FROM ${schema}.format ORDER BY 1`,
    [schema],
  );
  return rows;
}

test.for(Object.keys(CONFIGS))(
  'migrate creates the tables of the store used by %s, and a second run changes nothing',
  async (feature, { postgres }) => {
    const { pool, schema } = postgres;
    const run = () => runCli(['migrate', '--json'], { config: CONFIGS[feature]!({ pool, schema }) });

    expect((await run()).json()).toEqual([{ store: `postgres ${schema}`, migrated: true }]);
    expect((await run()).json()).toEqual([{ store: `postgres ${schema}`, migrated: false }]);
  },
);

test.for(['in a row', 'at once'])('migrate twice %s creates the structure of one run', async (timing, { postgres }) => {
  const run = () => runCli(['migrate'], { config: twoStores(postgres) });
  await run();
  const structure = await structureOf(postgres);
  await postgres.pool.query(`DROP SCHEMA ${postgres.schema} CASCADE`);

  const results = timing === 'at once' ? await Promise.all([run(), run()]) : [await run(), await run()];

  expect(results.map(({ code }) => code)).toEqual([0, 0]);
  expect(await structureOf(postgres)).toEqual(structure);
});

test.for(['applied', 'printed'])(
  'the role named in `migrate --grant` can use the stores, with the migration SQL %s by the command',
  async (how, { postgres }) => {
    const { role, url } = await postgres.newRole();
    const args = ['migrate', '--grant', role, ...(how === 'printed' ? ['--print'] : [])];
    const { code, stdout } = await runCli(args, { config: twoStores(postgres) });
    expect(code).toBe(0);
    if (how === 'printed') await postgres.pool.query(stdout);
    else expect(stdout).toBe(`postgres ${postgres.schema}: migrated; granted access to ${role}\n`);

    const options = { pool: postgres.newPool({ connectionString: url }), schema: postgres.schema };
    const attempts = postgresAttemptStore(options);
    const workflows = postgresWorkflowStore(options);
    await Promise.all([attempts.open(), workflows.open()]);
    await attempts.begin('key', { attempt: 1, alone: false });
    const workflow = { version: 1, input: null, seed: 's', attributes: {} };
    expect(await workflows.start({ name: 'job', id: '1' }, workflow, 0)).toBe(true);
    await Promise.all([attempts.close(), workflows.close()]);
  },
);

test('the SQL from `migrate --print` upgrades every older schema to the current structure, and can be run again', async ({
  postgres,
}) => {
  const { pool, schema } = postgres;
  const unreachable = postgres.newPool();
  await unreachable.end();
  const { stdout } = await runCli(['migrate', '--print'], { config: twoStores({ pool: unreachable, schema }) });
  await runCli(['migrate'], { config: twoStores(postgres) });
  const current = await structureOf(postgres);
  const client = await pool.connect();

  for (let steps = 0; steps <= MIGRATIONS.length + ADDITIVE_MIGRATIONS.length; steps++) {
    await pool.query(`DROP SCHEMA ${schema} CASCADE`);
    const additions = ADDITIVE_MIGRATIONS.slice(0, Math.max(0, steps - MIGRATIONS.length));
    await migrate(client, schema, 'test', MIGRATIONS.slice(0, steps), additions);
    await client.query(stdout);
    expect(await structureOf(postgres)).toEqual(current);
  }
  client.release();
});

test("the SQL from `migrate --print` fails on another application's schema", async ({ postgres }) => {
  await postgres.pool.query(`CREATE SCHEMA ${postgres.schema}; CREATE TABLE ${postgres.schema}.theirs (x integer)`);
  const { stdout } = await runCli(['migrate', '--print'], { config: twoStores(postgres) });

  await expect(postgres.pool.query(stdout)).rejects.toThrow('tables that Pulsework did not create');
});

test('migrate fails if its role may not add the missing indexes', async ({ postgres }) => {
  const { schema } = postgres;
  const { role, url } = await postgres.newRole();
  await runCli(['migrate', '--grant', role], { config: twoStores(postgres) });
  await postgres.pool.query(`UPDATE ${schema}.format SET additions = 0`);
  const pool = postgres.newPool({ connectionString: url });

  const { code, stderr } = await runCli(['migrate'], { config: twoStores({ pool, schema }) });
  expect([code, stderr]).toEqual([1, expect.stringContaining('as an administrator')]);
});

test('migrate succeeds with a note if the application has no PostgreSQL store', async () => {
  const { code, stderr } = await runCli(['migrate'], { config: { handlers: [defineHandler(HANDLER)] } });

  expect([code, stderr]).toEqual([0, expect.stringContaining('nothing to migrate')]);
});

test('`migrate --grant` fails if its role may use the tables but not grant them', async ({ postgres }) => {
  const deploy = await postgres.newRole();
  const worker = await postgres.newRole();
  await runCli(['migrate', '--grant', deploy.role], { config: twoStores(postgres) });
  const config = twoStores({ pool: postgres.newPool({ connectionString: deploy.url }), schema: postgres.schema });

  const { code, stderr } = await runCli(['migrate', '--grant', worker.role], { config });

  expect(code).toBe(1);
  expect(stderr).toContain(`did not grant "${worker.role}"`);
});
