// Workers whose clocks differ from the database's agree on leases, timers, ticks and retry delays.
import type pg from 'pg';
import { Runtime, consoleLogger, minutes, systemClock, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresAttemptStore, postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { WorkflowClient, Workflows, defineWorkflow } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { poolWithServerClock } from '../../support/servers/postgres/server-clock.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { inTransaction } from '../../support/servers/postgres/in-transaction.js';

const HOUR = minutes(60);

const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: z.null(),
  run: async (flow) => (await flow.signal('paid', { payload: z.boolean(), timeoutMs: minutes(30) })) ?? 'timed out',
});

async function start(pool: pg.Pool, { schema }: PostgresPlace) {
  const lines: string[] = [];
  const logger = consoleLogger({ level: 'warn', write: (line) => void lines.push(line) });
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  return { runtime, lines, store: postgresWorkflowStore({ pool, schema }) };
}

test('a worker whose clock is an hour ahead does not expire leases, end waits or fire schedules early', async ({
  postgres,
}) => {
  const { runtime, lines, store } = await start(await poolWithServerClock(postgres, -HOUR), postgres);
  await store.open();
  const nowMs = await store.now!();
  const leased = { name: 'checkout', id: 'leased' };
  await store.start(leased, { version: 1, input: null, seed: 's', attributes: {} }, nowMs);
  const lease = await store.acquire(leased, { owner: 'other', nowMs, leaseMs: minutes(30) });

  const workflows = await Workflows.start({ runtime, store, definitions: [checkout], scanIntervalMs: 50 });
  const handle = await workflows.start(checkout, { id: 'order', input: null });
  await workflows.schedules.set(checkout, 'often', { everyMs: 1_000, input: null });
  await expect.poll(async () => (await workflows.list()).length).toBeGreaterThan(3);
  const { rows } = await postgres.pool.query(`SELECT max(wake_ms) AS wake_ms FROM ${postgres.schema}.workflow`);
  const afterMs = await store.now!();

  const ticks = (await workflows.list()).filter(({ id }) => id.startsWith('often@'));
  expect(Math.max(...ticks.map(({ id }) => Date.parse(id.slice('often@'.length))))).toBeLessThan(afterMs + minutes(5));
  expect((rows[0] as { wake_ms: number }).wake_ms).toBeLessThan(afterMs + minutes(35));
  expect(await store.renew(leased, lease!.epoch, { nowMs, leaseMs: 1 })).toBeDefined();
  await handle.signal('paid', true);
  expect(await handle.result()).toBe(true);
  expect(lines.filter((line) => line.includes('clock skew'))).toHaveLength(1);
  await runtime.drain();
  await store.close();
});

test('a workflow started by a client whose clock is an hour ahead gets its creation time from the database', async ({
  postgres,
}) => {
  const { runtime, store } = await start(await poolWithServerClock(postgres, -HOUR), postgres);
  const client = await WorkflowClient.connect({ runtime, store, contracts: [checkout] });
  const handle = await client.start(checkout, { id: 'order', input: null });

  expect((await handle.describe())?.createdMs).toBeLessThan(systemClock.now() - minutes(55));
});

test('a retry delay in the attempt store is the same for workers whose clocks differ', async ({ postgres }) => {
  const { schema } = postgres;
  const ahead = postgresAttemptStore({ pool: await poolWithServerClock(postgres, -HOUR), schema });
  const exact = postgresAttemptStore({ pool: postgres.pool, schema });
  for (const store of [ahead, exact]) await store.open();
  await ahead.end('key', { attempts: 1, notBeforeMs: 10 * HOUR });

  const hours = await Promise.all(
    [ahead, exact].map(async (store) => Math.round((await store.find('key'))!.notBeforeMs! / HOUR)),
  );
  expect(hours).toEqual([10, 9]);
  for (const store of [ahead, exact]) await store.close();
});

test("the age of the oldest outbox message does not depend on the worker's clock", async ({
  postgres: { pool, schema },
}) => {
  const clock = { ...systemClock, now: () => systemClock.now() + HOUR };
  const outbox = postgresOutbox({ pool, schema, clock });
  const lead = await outbox.store.lead();
  await inTransaction(pool, (client) => outbox.add(client, topic('mails').message(1)));

  expect(clock.now() - (await lead!.summary()).oldestMs!).toBeLessThan(minutes(5));
  await lead?.end();
});
