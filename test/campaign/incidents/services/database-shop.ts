// The shop that docs/guides/incidents/database-incidents.md names. An id begins with the kind of its order.
import pg from 'pg';
import { days, defineHandler, effects, fixedBackoff, seconds, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresEffects, postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { z } from 'zod';
import { call, effectsOf, pool, RELEASE, SITE_CONFIG } from './outside.js';

const SOON = { maxDeliveries: 2, backoff: fixedBackoff(100) };
const PATIENT = { maxDeliveries: 1_000, backoff: fixedBackoff(seconds(2)) };

const orders = topic<string>('orders');
const store = postgresEffects({ pool });
const inbox = effects(orders, { key: ({ payload }) => payload, scope: 'orders', store, ttlMs: days(1) });

/** The database of the shop's own queries, which can fail while the stores are up. */
const stock = new pg.Pool({
  connectionString: process.env['STOCK_URL'] ?? process.env['DATABASE_URL'],
  allowExitOnIdle: true,
}).on('error', () => undefined);

/** Asks the provider first. An `old` order does not, so that the ledger shows any repeat of its steps. */
async function callOnce(action: 'charge' | 'refund' | 'ship', id: string, signal?: AbortSignal): Promise<void> {
  const earlier = await effectsOf(id);
  const isCharged = earlier.lastIndexOf('charge') > earlier.lastIndexOf('refund');
  const isDone = { charge: isCharged, refund: !isCharged, ship: earlier.includes('ship') }[action];
  if (id.startsWith('old') || !isDone) await call(action, id, '', signal);
}

const billing = defineHandler({
  name: 'billing',
  source: orders,
  subscription: 'billing',
  concurrency: 4,
  effects: inbox,
  async handle(delivery) {
    await call('price', `invoice of ${delivery.payload}`);
    await inbox.transaction(delivery).query('INSERT INTO invoices VALUES ($1)', [delivery.payload]);
    return success();
  },
});

const bills = defineHandler({
  name: 'Billing.charge',
  source: topic<string>('bills'),
  subscription: 'billing',
  redelivery: SOON,
  async handle({ payload }) {
    await stock.query('SELECT 1');
    await call('charge', payload);
    return success();
  },
});

/** It reads the outbox's messages, and keeps their ids outside the database, as another service does. */
const mailer = defineHandler({
  name: 'mailer',
  source: topic<string>('mails'),
  subscription: 'mailer',
  async handle({ payload, properties }) {
    const message = `message ${properties['pulsework-message-id']}`;
    if ((await effectsOf(message)).length === 0) await call('mail', payload);
    await call('receive', message, payload);
    return success();
  },
});

const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: z.string(),
  triggers: [
    startOn(orders, { id: ({ payload }) => payload }),
    signalOn(topic<string>('payments'), { signal: 'paid', id: ({ payload }) => payload }),
  ],
  async run(flow, id) {
    if (id.startsWith('stock')) {
      await flow.step(
        'reserve',
        async () => {
          await stock.query('SELECT 1');
        },
        { redelivery: SOON },
      );
    }
    const payment = await flow.signal('paid', { timeoutMs: id.startsWith('hasty') ? seconds(45) : days(1) });
    if (payment === undefined) return flow.step('expire', () => call('expire', id));
    await flow.step('charge', () => callOnce('charge', id), { compensate: () => callOnce('refund', id) });
    // The ledger books nothing for a call that fails, so a cancellation need not ask about it.
    return flow.step('ship', ({ signal }) => callOnce('ship', id, signal), {
      redelivery: PATIENT,
      onExhausted: 'fail',
    });
  },
});

const report = defineWorkflow({
  name: 'report',
  version: 1,
  input: z.string(),
  run: (flow) =>
    flow.step('send', async () => {
      if ((await effectsOf(flow.id)).length === 0) await call('report', flow.id);
    }),
});

export default defineConfig({
  ...SITE_CONFIG,
  handlers: [billing, bills, mailer],
  outbox: postgresOutbox({ pool }),
  workflows: {
    store: postgresWorkflowStore({ pool }),
    definitions: [checkout, report],
    schedules: RELEASE === 'ticks' ? [{ workflow: report, id: 'nightly', everyMs: seconds(10), input: 'eu' }] : [],
    scanIntervalMs: 500,
  },
});
