// A shop whose billing has a bug until IS_FIXED is set, and whose shipping always fails.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { consoleLogger, defineHandler, fatal, fixedBackoff, success, topic } from 'pulsework';
import { openTelemetry } from 'pulsework/otel';
import { postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { z } from 'zod';
import * as sdk from './sdk.mjs';

const { IS_FIXED, NAMESPACE, POSTGRES_URL, SENTRY_DSN } = process.env;
const sentry = SENTRY_DSN && (await import('@sentry/node'));
const logger = consoleLogger({ level: 'debug' });
// An idle worker's pool sometimes looks up its host and opens a connection. Here it does so in every run.
const pool = new pg.Pool({ connectionString: POSTGRES_URL.replace('127.0.0.1', 'localhost'), maxLifetimeSeconds: 5 });
const outbox = postgresOutbox({ pool });
const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(200) };
const customer = z.string();

export const orders = topic('orders', { payload: customer });
const paid = topic('paid', { payload: customer });

/** The wait lets other customers' work overlap. */
async function workFor(id) {
  sentry?.setUser({ id });
  await sleep(100);
}

let onDrain;
const draining = new Promise((resolve) => (onDrain = resolve));

const bill = defineHandler({
  name: 'bill',
  source: orders,
  subscription: 'billing',
  concurrency: 20,
  redelivery,
  async handle({ payload }) {
    await workFor(payload);
    if (payload === 'last') {
      console.log('waiting for the drain');
      return draining.then(() => sleep(500)).then(() => fatal('the ledger is corrupt'));
    }
    if (!IS_FIXED) throw new Error('card declined');
    const client = await pool.connect();
    await client.query('BEGIN');
    await outbox.add(client, paid.message(payload));
    await client.query('COMMIT');
    client.release();
    return success();
  },
});

const ship = defineWorkflow({
  name: 'ship',
  version: 1,
  input: customer,
  triggers: [startOn(paid, { id: ({ payload }) => payload, attributes: ({ payload }) => ({ customer: payload }) })],
  async run(flow, id) {
    flow.log.info('shipping');
    await flow.step('pack', () => workFor(id).then(() => Promise.reject(new Error('out of stock'))), { redelivery });
  },
});

const progress = {
  name: 'progress',
  onDrain: () => onDrain(),
  onDeadLettered: () => console.log('dead letter'),
  onWorkflowStatus: ({ status }) => console.log(`workflow ${status}`),
};

export default {
  namespace: NAMESPACE,
  handlers: [bill],
  workflows: { store: postgresWorkflowStore({ pool }), definitions: [ship] },
  outbox,
  logger,
  telemetry: openTelemetry(),
  plugins: [sdk.plugin ?? [], progress].flat(),
  onStop: sdk.onStop,
};
