// The application of the drill, with the names that docs/guides/incidents/database-incidents.md uses, and the courier's separate service.
import pg from 'pg';
import { days, defineHandler, effects, minutes, retryAfter, seconds, success, topic } from 'pulsework';
import { defineConfig, type PulseworkConfig } from 'pulsework/operations';
import { postgresEffects, postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, remoteStep, signalOn, startOn, stepResult, workflowEvents } from 'pulsework/workflow';
import { z } from 'zod';
import { callBank } from '../drills/bank.js';
import { tickSchedule } from '../drills/ticks.js';
import { connectToProvider } from './provider.js';

export interface ShopSettings {
  readonly namespace: string;
  readonly databaseUrl: string;
  readonly bankUrl: string;
  readonly providerUrl: string;
}

export const PRICE_CENTS = 100;

/** Its customer pays only after a reminder. A restored run skips the reminder, which moves the keys of its steps. */
export const isReminded = (orderId: string): boolean => orderId.startsWith('reminded');
/** It is charged, and then waits for stock until its customer cancels it during the restore. */
export const isBackOrder = (orderId: string): boolean => orderId.startsWith('back-order');

/** Long enough to wait on the retry topic. */
const RETRY_MS = seconds(11);

const Order = z.object({ orderId: z.string() });
export const orders = topic('orders', { payload: Order });
const payments = topic('payments', { payload: Order });
const receipts = topic('receipts', { payload: Order });
const shipments = topic('shipments', { payload: Order });

/** Only a reminded order needs a business id. The others show that a restore keeps the keys of an unchanged path. */
const callForOrder = (bankUrl: string, effect: string, orderId: string, idempotencyKey: string): Promise<void> => {
  const subject = `${effect} ${orderId}`;
  return callBank(bankUrl, { subject, key: isReminded(orderId) ? subject : idempotencyKey, idempotencyKey });
};

export function openShop({ namespace, databaseUrl, bankUrl, providerUrl }: ShopSettings) {
  const provider = connectToProvider(providerUrl);
  const pool = new pg.Pool({ connectionString: databaseUrl, max: 20 }).on('error', () => undefined);
  const outbox = postgresOutbox({ pool });
  const store = postgresEffects({ pool });
  const inbox = effects(orders, { key: ({ payload }) => payload.orderId, scope: 'orders', store, ttlMs: days(30) });

  const billing = defineHandler({
    name: 'billing',
    source: orders,
    subscription: 'billing',
    concurrency: 8,
    effects: inbox,
    retryTopic: true,
    publishes: [receipts],
    async handle(delivery) {
      const { orderId } = delivery.payload;
      if (orderId.startsWith('locked') && delivery.attempt === 1) return retryAfter(RETRY_MS);
      const tx = inbox.transaction(delivery);
      await tx.query('INSERT INTO orders VALUES ($1)', [orderId]);
      await outbox.add(tx, receipts.message({ orderId }, { key: orderId }));
      return success();
    },
  });

  const pack = defineWorkflow({
    name: 'pack',
    version: 1,
    input: z.string(),
    run: (flow, orderId) =>
      flow.step('pack', ({ idempotencyKey }) => callForOrder(bankUrl, 'parcel', orderId, idempotencyKey)),
  });

  const checkout = defineWorkflow({
    name: 'checkout',
    version: 1,
    input: Order,
    publishes: [shipments],
    triggers: [
      startOn(orders, { id: ({ payload }) => payload.orderId }),
      signalOn(payments, { signal: 'paid', id: ({ payload }) => payload.orderId }),
    ],
    async run(flow, { orderId }) {
      const paid = flow.signal('paid', { timeoutMs: minutes(30) });
      if (isReminded(orderId)) {
        const { winner } = await flow.race({ paid, late: flow.sleep('remind', seconds(5)) });
        if (winner === 'late') {
          await flow.step('remind', ({ idempotencyKey }) => callForOrder(bankUrl, 'reminder', orderId, idempotencyKey));
        }
      }
      if ((await paid) === undefined) throw flow.failure('unpaid');
      if (isBackOrder(orderId)) await flow.sleep('ask the supplier', seconds(5));
      await flow.step(
        'charge',
        async ({ idempotencyKey }) => {
          // The lookup would hide a changed key from the audit.
          await callForOrder(bankUrl, 'charge', orderId, idempotencyKey);
          return provider.charge(orderId, PRICE_CENTS, idempotencyKey);
        },
        { compensate: (paymentId) => provider.refund(paymentId), onExhausted: 'hold', onCancel: 'rerun' },
      );
      if (isBackOrder(orderId)) await flow.signal('in stock');
      await flow.step(
        'book',
        async ({ tx }) => {
          await tx.query('INSERT INTO counted VALUES ($1)', [orderId]);
        },
        {
          effects: store,
        },
      );
      await flow.sleep('cooling off', seconds(1));
      await flow.child(pack, orderId);
      // Without a timeout, a reply that is suppressed leaves the workflow unfinished.
      await flow.step('ship', { topic: shipments, input: { orderId } }, { compensate: 'impossible' });
    },
  });

  const ticks = tickSchedule(bankUrl);
  const config = defineConfig({
    namespace,
    handlers: [billing],
    outbox,
    workflows: {
      store: postgresWorkflowStore({ pool }),
      definitions: [checkout, pack, ticks.workflow],
      schedules: [ticks],
    },
  });
  return { config, pool, outbox };
}

export function courierService({ namespace, bankUrl }: ShopSettings): PulseworkConfig {
  const courier = defineHandler({
    name: 'courier',
    source: shipments,
    subscription: 'courier',
    publishes: [workflowEvents('checkout')],
    async handle(delivery) {
      await callForOrder(bankUrl, 'shipment', delivery.payload.orderId, remoteStep(delivery)!.idempotencyKey);
      return stepResult(delivery);
    },
  });
  return { namespace, handlers: [courier] };
}
