// The billing of docs/guides/incidents/pulsar-incidents.md, a second subscription of its topic, and an unrelated handler.
import { days, defineHandler, fixedBackoff, idempotent, poison, skip, success, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { defineConfig } from 'pulsework/operations';
import { postgresIdempotencyStore } from 'pulsework/postgres';
import { z } from 'zod';
import { call, pool, RELEASE, SITE_CONFIG } from './outside.js';

const orders = topic<string>('orders');
const store = postgresIdempotencyStore({ pool });

const billing = defineHandler({
  name: 'Billing.charge',
  source: orders,
  subscription: 'billing',
  idempotent:
    RELEASE === 'not-idempotent'
      ? undefined
      : idempotent(orders, { key: ({ payload }) => payload, scope: 'orders', store, ttlMs: days(1) }),
  async handle({ payload, properties }) {
    if (RELEASE === 'discard' && properties['import'] === 'wrong') return skip('wrong import');
    if (RELEASE === 'reject' && properties['import'] === 'wrong') return poison('wrong import');
    await call('charge', payload);
    return success();
  },
});

const audit = defineHandler({
  name: 'audit',
  source: orders,
  subscription: 'audit',
  handle: ({ payload }) => call('audit', `audit-${payload}`).then(() => success()),
});

const index = defineHandler({
  name: 'index',
  source: topic<string>('documents'),
  subscription: 'index',
  async handle({ payload }) {
    if (payload.startsWith('broken') || (payload.startsWith('valid') && RELEASE !== 'fixed')) return poison('a bug');
    await call('index', payload);
    return success();
  },
});

const Receipt = z.object({ id: z.string(), scan: z.string() });
// The broker accepts no new field without a default.
const receiptSchema = RELEASE === 'new-field' ? Receipt.extend({ total: z.number() }) : Receipt;
const receipts = topic('receipts', { codec: avroCodec(receiptSchema, { name: 'Receipt' }) });

const cashier = defineHandler({
  name: 'cashier',
  source: topic<string>('sales'),
  subscription: 'cashier',
  redelivery: { maxDeliveries: 2, backoff: fixedBackoff(100) },
  async handle({ payload: id }) {
    await call('charge', id);
    const receipt = { id, scan: id.startsWith('large') && RELEASE !== 'fixed' ? 'x'.repeat(6_000_000) : '', total: 1 };
    return success(receipts.message(receipt));
  },
});

export default defineConfig({ ...SITE_CONFIG, handlers: [billing, audit, index, cashier] });
