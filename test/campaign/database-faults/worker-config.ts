// The config of a `pulsework run` worker. It sets no timeout or lease. Each line on standard input sets the clock's skew.
import { writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import pg from 'pg';
import { Runtime, brokerMessageKey, days, defineHandler, effects, minutes, success } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { defineConfig } from 'pulsework/operations';
import { postgresAttemptStore, postgresEffects, postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { WorkflowClient, defineWorkflow, scheduledTime, signalOn, startOn } from 'pulsework/workflow';
import { z } from 'zod';
import {
  MAX_CONCURRENT_ORDERS,
  Order,
  PACKING_MS,
  TICK_MS,
  orders,
  payments,
  receipts,
  shipments,
  ticks,
  trueTime,
  type WorkReport,
} from './workload.js';

const { DATABASE_URL: connectionString, SCHEMA: schema = '', SETS_SCHEDULE: setsSchedule } = process.env;

createInterface({ input: process.stdin })
  .on('line', (skewMs) => (process.env['SKEW_MS'] = skewMs))
  .on('close', () => process.exit(1));

function newPool(options: pg.PoolConfig = {}): pg.Pool {
  return new pg.Pool({ connectionString, ...options }).on('error', () => undefined);
}

function report(kind: WorkReport['kind'], n: number): void {
  writeSync(3, `${JSON.stringify({ kind, n })}\n`);
}

const stores = { pool: newPool(), schema };
const outbox = postgresOutbox(stores);
// With the default idle timeout, a read-only connection would expire between two retries.
const effectStore = postgresEffects({ pool: newPool({ idleTimeoutMillis: minutes(5) }), schema });
const inbox = effects(orders, { key: brokerMessageKey, scope: 'orders', store: effectStore, ttlMs: days(1) });

const charge = defineHandler({
  name: 'charge',
  source: orders,
  subscription: 'billing',
  concurrency: 4,
  effects: inbox,
  async handle(delivery) {
    const transaction = inbox.transaction(delivery);
    await transaction.query(`INSERT INTO ${schema}_app.charge VALUES ($1)`, [delivery.payload.n]);
    await outbox.add(transaction, receipts.message(delivery.payload));
    report('handler', delivery.payload.n);
    return success();
  },
});

const fulfil = defineWorkflow({
  name: 'fulfil',
  version: 1,
  input: Order,
  limits: { concurrency: MAX_CONCURRENT_ORDERS },
  triggers: [
    startOn(orders, { id: ({ payload }) => `order-${payload.n}` }),
    signalOn(payments, { signal: 'paid', id: ({ payload }) => `order-${payload.n}` }),
  ],
  async run(flow, { n }) {
    const reservedMs = await flow.step('reserve', trueTime);
    await flow.sleep('pack', PACKING_MS);
    const shippedMs = await flow.step('ship', trueTime);
    const isPaid = (await flow.signal('paid', { payload: Order, timeoutMs: minutes(4) })) !== undefined;
    await flow.publish(shipments, { n, isPaid, reservedMs, shippedMs });
  },
});

/** Runs on the worker that receives the order. The steps of `fulfil` gather on the worker that runs its limiter. */
const confirm = defineWorkflow({
  name: 'confirm',
  version: 1,
  input: Order,
  triggers: [startOn(orders, { id: ({ payload }) => `order-${payload.n}` })],
  run: (flow, { n }) => flow.step('confirm', () => report('step', n)),
});

const tick = defineWorkflow({
  name: 'tick',
  version: 1,
  input: z.null(),
  async run(flow) {
    const ranMs = await flow.step('read the time', trueTime);
    await flow.publish(ticks, { scheduledMs: Number(scheduledTime(flow)), ranMs });
  },
});

if (setsSchedule === 'true') {
  const runtime = await Runtime.start({ transport: embedded(), handlers: [] });
  const client = await WorkflowClient.connect({ runtime, store: postgresWorkflowStore(stores), contracts: [tick] });
  await client.schedules.set(tick, 'regular', { everyMs: TICK_MS, input: null, catchUp: 'all' });
  await runtime.drain();
}

export default defineConfig({
  handlers: [charge],
  outbox,
  attemptStore: postgresAttemptStore(stores),
  workflows: { store: postgresWorkflowStore(stores), definitions: [fulfil, confirm, tick] },
  health: false,
});
