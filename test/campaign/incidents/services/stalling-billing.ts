// The handlers and the outbox that docs/guides/incidents/troubleshooting.md gets moving again.
import { days, defer, defineHandler, idempotent, poison, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresIdempotencyStore, postgresOutbox } from 'pulsework/postgres';
import { call, pool, RELEASE, SITE_CONFIG } from './outside.js';

const orders = topic<string>('orders');
const store = postgresIdempotencyStore({ pool });

const billing = defineHandler({
  name: 'Billing.charge',
  source: orders,
  subscription: 'billing',
  redelivery: { maxDeliveries: 2 },
  idempotent: idempotent(orders, { key: ({ payload }) => payload, scope: 'charges', store, ttlMs: days(1) }),
  async handle({ payload }) {
    if (payload.startsWith('unknown') && RELEASE === 'poison') return poison('the customer does not exist');
    if (payload.startsWith('unknown') && RELEASE !== 'fixed') {
      await call('look-up', `customer-${payload}`);
      return defer(500);
    }
    await call('charge', payload);
    return success();
  },
});

/** A second subscription of the same topic, without `idempotent`. */
const receipts = defineHandler({
  name: 'receipts',
  source: orders,
  subscription: 'receipts',
  handle: ({ payload }) => call('mail', `receipt-${payload}`).then(() => success()),
});

const bookings = defineHandler({
  name: 'Ledger.book',
  source: topic<{ booking: string }>('bookings'),
  subscription: 'ledger',
  type: 'key-shared',
  ordering: 'key',
  // The account's effects are its bookings, in order.
  handle: ({ payload, key }) => call(payload.booking, key!).then(() => success()),
});

export default defineConfig({
  ...SITE_CONFIG,
  handlers: [billing, receipts, bookings],
  outbox: postgresOutbox({ pool }),
});
