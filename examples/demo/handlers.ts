// The topics and handlers of the shop.
import { defineHandler, fixedBackoff, seconds, success, topic } from 'pulsework';
import { z } from 'zod';
import { call } from './services.js';

export const Order = z.object({
  orderId: z.string(),
  customer: z.string(),
  region: z.string(),
  items: z.array(z.object({ sku: z.string(), quantity: z.int() })),
  totalCents: z.int(),
});
export type Order = z.infer<typeof Order>;

export const orders = topic('orders', { payload: Order });
export const invoices = topic('invoices', { payload: Order.pick({ orderId: true, customer: true, totalCents: true }) });
export const stockChanges = topic('stock-changes', { payload: z.object({ sku: z.string(), change: z.int() }) });

export const MAX_ATTEMPTS = 3;

const createInvoice = defineHandler({
  name: 'create-invoice',
  source: orders,
  subscription: 'billing',
  publishes: [invoices],
  retryTopic: true,
  redelivery: { maxDeliveries: MAX_ATTEMPTS, backoff: fixedBackoff(seconds(2)) },
  async handle({ payload: { orderId, customer, totalCents } }) {
    await call('tax', orderId, 40);
    return success(invoices.message({ orderId, customer, totalCents }, { key: orderId }));
  },
});

const emailInvoice = defineHandler({
  name: 'email-invoice',
  source: invoices,
  subscription: 'mailer',
  redelivery: { maxDeliveries: MAX_ATTEMPTS },
  async handle({ payload }) {
    await call('mail', payload.orderId, 120);
    return success();
  },
});

const indexOrder = defineHandler({
  name: 'index-order',
  source: orders,
  subscription: 'search',
  redelivery: { backoff: fixedBackoff(seconds(20)) },
  async handle({ payload }) {
    await call('search', payload.orderId, 8);
    return success();
  },
});

const updateStock = defineHandler({
  name: 'update-stock',
  source: stockChanges,
  subscription: 'inventory',
  type: 'key-shared',
  ordering: 'key',
  onDeadLetter: 'block-key',
  redelivery: { maxDeliveries: MAX_ATTEMPTS, backoff: fixedBackoff(300) },
  async handle({ payload }) {
    await call('inventory', payload.sku, 15);
    return success();
  },
});

export const handlers = [createInvoice, emailInvoice, indexOrder, updateStock];
