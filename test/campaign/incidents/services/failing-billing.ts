// The billing service whose dead letters docs/guides/handlers/dead-letters.md repairs. A release is a list of its changes.
import { defineHandler, poison, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { z } from 'zod';
import { call, effectsOf, importSample, RELEASE, SITE_CONFIG } from './outside.js';

const Order = z.object({ id: z.string(), cents: z.int() });
const firstOrders = topic('orders', { payload: Order.loose() });
const changes = RELEASE.split(' ');

const { orders } = changes.includes('both-forms')
  ? await importSample<{ orders: typeof firstOrders }>('orders')
  : { orders: firstOrders };

function failUntilFixed(message: string): void {
  if (!changes.includes('fixed')) throw new TypeError(message);
}

const billing = defineHandler({
  name: 'Billing.charge',
  source: orders,
  subscription: 'billing',
  redelivery: { maxDeliveries: 1 },
  retryTopic: changes.includes('retry-topic'),
  redact: changes.includes('redact') ? [/Bearer \S+/g] : [],
  async handle({ payload: { id, cents } }) {
    if (cents < 0) return poison('the amount is negative');
    if (id.startsWith('leaking')) failUntilFixed('the bank rejected Bearer secret');
    const isPaid = changes.includes('lookup') && (await effectsOf(id)).includes('charge');
    const hitsBug = id.startsWith('valid');
    const failsAfterCharge = id === 'valid-and-paid';
    if (!isPaid && (!hitsBug || failsAfterCharge || changes.includes('fixed'))) await call('charge', id, String(cents));
    if (hitsBug) failUntilFixed('no tax rate (reduced)');
    return success();
  },
});

/** A second subscription of the same topic. */
const receipts = defineHandler({
  name: 'receipts',
  source: topic<{ id?: string; orderId?: string }>('orders'),
  subscription: 'receipts',
  handle: ({ payload }) => call('mail', `receipt-${payload.id ?? payload.orderId}`).then(() => success()),
});

export default defineConfig({ ...SITE_CONFIG, handlers: [billing, receipts] });
