// A ledger with `effects` books the debits of a worker that is killed between a publish and its record of that publish.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Runtime, consoleLogger, days, defineHandler, effects, success, topic } from 'pulsework';
import { postgresEffects } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { scattered } from '../../support/seeded.js';
import { postgresUrlForTest } from '../../support/servers/postgres/postgres-for-test.js';
import { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { ids } from '../support/story.js';
import type { UpstreamSettings } from './upstream-worker.js';

const SEED = 7;
const ORDERS = ids('order', 30);
const WAYS: readonly UpstreamSettings['way'][] = [
  'a returned message',
  'a publisher',
  'the outbox',
  'flow.publish',
  'a step',
];
const orders = topic<string>('orders');
const debits = topic<{ readonly order: string }>('debits');

async function startUpstream(settings: UpstreamSettings) {
  const program = await bundledProgram('test/stories/idempotency/upstream-worker.ts');
  const child = spawn(process.execPath, [...program, JSON.stringify(settings)], { stdio: 'ignore' });
  const exited = once(child, 'exit');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
  });
  return { exited };
}

test.for(WAYS)('the ledger is exact after a worker that publishes by %s is killed', async (way, { pulsar, skip }) => {
  const databaseUrl = await postgresUrlForTest(skip);
  const postgres = new PostgresPlace(databaseUrl);
  onTestFinished(() => postgres.end());
  const { schema } = postgres;
  const pool = postgres.newPool();
  const store = postgresEffects({ pool, schema });
  await store.open();
  await pool.query(`CREATE TABLE ${schema}.ledger (id text)`);
  const inbox = effects(debits, { key: ({ payload }) => payload.order, scope: 'ledger', store, ttlMs: days(1) });
  const book = defineHandler({
    name: 'book',
    source: debits,
    subscription: 'ledger',
    effects: inbox,
    async handle(delivery) {
      await inbox.transaction(delivery).query(`INSERT INTO ${schema}.ledger VALUES ($1)`, [delivery.payload.order]);
      return success();
    },
  });
  const { serviceUrl } = pulsar;
  const prefix = pulsar.newTopic('upstream');
  let settledCount = 0;
  const ledger = await Runtime.start({
    transport: wire({ serviceUrl }),
    handlers: [book],
    topics: (name) => `${prefix}-${name}`,
    plugins: [
      { name: 'count', onSettled: ({ settlement }) => void (settledCount += Number(settlement === 'acknowledge')) },
    ],
    logger: consoleLogger({ level: 'silent' }),
  });
  onTestFinished(async () => {
    await ledger.close();
  });
  await Promise.all(ORDERS.map((order) => ledger.publisher(orders).publish(order)));

  const settings = { way, serviceUrl, databaseUrl, schema, prefix };
  const diesAfter = 1 + Math.floor(scattered(SEED + WAYS.indexOf(way))() * ORDERS.length);
  const { exited } = await startUpstream({ ...settings, diesAfter });
  expect(await exited).toEqual([null, 'SIGKILL']);
  await startUpstream({ ...settings, diesAfter: undefined });

  const booked = async () => (await pool.query<{ id: string }>(`SELECT id FROM ${schema}.ledger ORDER BY id`)).rows;
  // More debits than orders arrive, because the new worker publishes some again.
  await expect.poll(() => settledCount).toBeGreaterThan(ORDERS.length);
  await expect.poll(booked).toEqual(ORDERS.map((id) => ({ id })));
});
