// What an operator sees of PostgreSQL: the outbox in `pulsework status`, and an outage in the log.
import pg from 'pg';
import { Runtime, consoleLogger, defineHandler, idempotent, minutes, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import {
  postgresAttemptStore,
  postgresIdempotencyStore,
  postgresOutbox,
  postgresWorkflowStore,
} from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { Workflows, defineWorkflow } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { switchableBroker } from '../../dashboard/switchable-broker.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { SilentProxy } from '../../support/servers/postgres/silent-proxy.js';
import { inTransaction } from '../../support/servers/postgres/in-transaction.js';

const WAIT = { timeout: 100_000, interval: 200 };
const orders = topic<number>('orders');
const base = { source: orders, handle: () => success() };

async function poolBehindProxy(url: string) {
  const proxy = await SilentProxy.start(url);
  const pool = new pg.Pool({ connectionString: proxy.url }).on('error', () => undefined);
  onTestFinished(() => void pool.end());
  return { proxy, pool };
}

test('`status` reads the outbox from the database, and fails if it is behind or cannot be read', async ({
  postgres,
}) => {
  const { schema } = postgres;
  const { proxy, pool } = await poolBehindProxy(postgres.url);
  const broker = await switchableBroker();
  await broker.start();
  const { serviceUrl } = broker;
  const handlers = [defineHandler({ ...base, name: 'charge', subscription: 'billing' })];
  const config = { handlers, status: true, logger: consoleLogger({ level: 'silent' }) };
  // This worker is healthy, but runs no relay.
  closedAfterTest(await Runtime.start({ ...config, transport: wire({ serviceUrl }) }));
  const outbox = postgresOutbox({ pool, schema });
  await outbox.open();
  const status = async (...flags: string[]): Promise<string> => {
    const { code, stdout } = await runCli(['status', ...flags], {
      config: { ...config, outbox: postgresOutbox({ pool, schema }) },
      env: { PULSAR_URL: serviceUrl },
    });
    return `${code} ${stdout}`;
  };
  await expect.poll(() => status('--strict'), WAIT).toMatch(/^0 [^]*Outbox: 0 waiting; 0 rejected/);

  for (const n of [1, 2, 3]) await inTransaction(pool, (client) => outbox.add(client, orders.message(n)));
  await pool.query(`UPDATE ${schema}.outbox SET added = now() - interval '10 minutes'`);
  expect(await status('--strict')).toMatch(
    /^1 [^]*The outbox is behind: 3 messages are waiting, the oldest for 10 min/,
  );
  expect(await status()).toMatch(/^0 [^]*Outbox: 3 waiting/);

  await proxy.close();
  expect(await status()).toMatch(/^1 [^]*Cannot read the outbox: /);
});

test('a database outage logs a few warnings and errors, however many calls it fails', async ({ postgres }) => {
  const { proxy, pool } = await poolBehindProxy(postgres.url);
  const database = { pool, schema: postgres.schema };
  const lines: string[] = [];
  let failures = 0;
  const logger = consoleLogger({
    level: 'debug',
    write(line, level) {
      if (line.includes('STORE_UNREACHABLE')) failures += 1;
      if (level === 'warn' || level === 'error') lines.push(line.slice(0, 300));
    },
  });
  const store = postgresIdempotencyStore(database);
  const handlers = ['charge', 'audit', 'ship'].map((name) =>
    defineHandler({
      ...base,
      name,
      subscription: name,
      idempotent: idempotent(orders, { key: ({ payload }) => `${payload}`, scope: 'orders', store, ttlMs: minutes(1) }),
    }),
  );
  const stores = { attemptStore: postgresAttemptStore(database), outbox: postgresOutbox(database) };
  const runtime = closedAfterTest(await Runtime.start({ transport: embedded(), handlers, logger, ...stores }));
  const nap = defineWorkflow({
    name: 'nap',
    version: 1,
    input: z.null(),
    async run(flow) {
      for (let n = 0; n < 100; n++) await flow.sleep(`nap ${n}`, 500);
    },
  });
  const workflows = await Workflows.start({ runtime, store: postgresWorkflowStore(database), definitions: [nap] });
  for (let n = 0; n < 10; n++) await workflows.start(nap, { id: `${n}`, input: null });
  lines.length = 0;

  await proxy.close();
  for (let n = 0; n < 20; n++) await runtime.publisher(orders).publish(n);
  await expect.poll(() => failures > 100 && runtime.stalls().length >= 3, WAIT).toBe(true);

  expect(lines.join('\n')).toContain('progress stalled');
  expect(lines.length, lines.join('\n')).toBeLessThanOrEqual(10);
});
