// A handler whose subscription is named by the release. A name that ends in "-latest" skips the retained messages.
import { defineHandler, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { call, RELEASE, SITE_CONFIG } from './outside.js';

const orders = topic<string>('orders');

const billing = defineHandler({
  name: 'Billing.charge',
  source: orders,
  subscription: RELEASE,
  initialPosition: RELEASE.endsWith('-latest') ? 'latest' : 'earliest',
  concurrency: 1,
  handle: ({ payload }) => call('charge', payload).then(() => success()),
});

/** A second subscription of the same topic. */
const receipts = defineHandler({
  name: 'receipts',
  source: orders,
  subscription: 'receipts',
  handle: ({ payload }) => call('mail', `receipt-${payload}`).then(() => success()),
});

export default defineConfig({ ...SITE_CONFIG, handlers: [billing, receipts] });
