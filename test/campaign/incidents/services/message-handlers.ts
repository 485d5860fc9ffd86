// The handlers that docs/guides/incidents/repair-messages.md names, apart from the one whose subscription changes.
import { days, defineHandler, fixedBackoff, idempotent, minutes, seconds, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresIdempotencyStore } from 'pulsework/postgres';
import { call, pool, RELEASE, SITE_CONFIG } from './outside.js';

const SOON = { maxDeliveries: 2, backoff: fixedBackoff(100) };
const LATE = { maxDeliveries: 2, backoff: fixedBackoff(days(1)) };
const EACH_SECOND = { maxDeliveries: 1_000, backoff: fixedBackoff(seconds(1)) };
const store = postgresIdempotencyStore({ pool });
const orders = topic<string>('orders');
const documents = topic<string>('documents');

const billing = defineHandler({
  name: 'Billing.charge',
  source: orders,
  subscription: 'billing',
  idempotent:
    RELEASE === 'fixed'
      ? idempotent(orders, { key: ({ payload }) => payload, scope: 'charges', store, ttlMs: days(1) })
      : undefined,
  handle: ({ payload }) => call('charge', payload).then(() => success()),
});

const routes = defineHandler({
  name: 'Routes.plan',
  source: topic<string>('tours'),
  subscription: 'routes',
  redelivery: SOON,
  timeoutMs: RELEASE === 'short-timeout' ? seconds(5) : minutes(10),
  handle: ({ payload, signal }) => call('plan', payload, '', signal).then(() => success()),
});

const bookings = defineHandler({
  name: 'Ledger.book',
  source: topic<string>('bookings'),
  subscription: 'ledger',
  type: 'key-shared',
  ordering: 'key',
  onDeadLetter: 'block-key',
  redelivery: SOON,
  // The account's effects are its bookings, in order.
  handle: ({ payload, key }) => call(payload, key!).then(() => success()),
});

const index = defineHandler({
  name: 'index',
  source: documents,
  subscription: 'index',
  retryTopic: true,
  redelivery: RELEASE === 'unprotected' ? EACH_SECOND : LATE,
  idempotent:
    RELEASE === 'unprotected'
      ? undefined
      : idempotent(documents, { key: ({ payload }) => payload, scope: 'documents', store, ttlMs: days(1) }),
  async handle({ payload }) {
    const isAffected = RELEASE === 'bad' && payload.startsWith('doc');
    await call(isAffected ? 'misindex' : 'index', payload);
    return success();
  },
});

export default defineConfig({ ...SITE_CONFIG, handlers: [billing, routes, bookings, index] });
