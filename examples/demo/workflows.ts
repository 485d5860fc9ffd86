// The workflows of the shop.
import { fixedBackoff, minutes, seconds } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';
import { MAX_ATTEMPTS, Order } from './handlers.js';
import { call } from './services.js';

export const REGIONS = ['eu', 'us', 'apac'];
export const REVIEW_FROM_CENTS = 100_000;

const redelivery = { maxDeliveries: MAX_ATTEMPTS, backoff: fixedBackoff(600) };

export const shipment = defineWorkflow({
  name: 'shipment',
  version: 1,
  input: z.object({ orderId: z.string(), sku: z.string() }),
  async run(flow, { orderId }) {
    await flow.step('pack', () => call('warehouse', orderId, 500));
    await flow.step('print-label', () => call('printer', orderId, 200));
    return { trackingNumber: flow.uuid().slice(0, 8).toUpperCase() };
  },
});

export const fulfilment = defineWorkflow({
  name: 'fulfilment',
  version: 1,
  input: Order,
  signals: { approved: z.object({ by: z.string() }).optional() },
  async run(flow, { orderId, items, totalCents }) {
    await flow.step('reserve-stock', () => call('warehouse', orderId, 250), {
      compensate: () => call('warehouse', orderId, 250),
    });
    if (totalCents >= REVIEW_FROM_CENTS) {
      const review = await flow.race({ approved: flow.signal('approved'), late: flow.sleep('deadline', minutes(20)) });
      if (review.winner === 'late') throw flow.failure('the order was not approved in time');
    }
    const payment = await flow.step(
      'charge-card',
      async ({ idempotencyKey }) => {
        await call('charge', orderId, 400, idempotencyKey);
        return { chargeId: `ch-${orderId}`, totalCents };
      },
      {
        redelivery,
        compensate: { run: (_, { idempotencyKey }) => call('refund', orderId, 400, idempotencyKey), redelivery },
      },
    );
    await flow.sleep('cancellation-window', seconds(1));
    await flow.step('book-courier', () => call('courier', orderId, 300), { redelivery });
    const parcels = await flow.all(items.map(({ sku }) => flow.child(shipment, { orderId, sku })));
    return { payment, parcels };
  },
});

export const salesReport = defineWorkflow({
  name: 'sales-report',
  version: 1,
  input: z.object({ regions: z.array(z.string()) }),
  async run(flow, { regions }) {
    await flow.all(regions.map((region) => flow.step(`sum-${region}`, () => call('analytics', region, 700))));
    await flow.step('upload', () => call('storage', flow.id, 300));
    return { file: `${flow.id}.csv` };
  },
});

export const catalogImport = defineWorkflow({
  name: 'catalog-import',
  version: 1,
  input: z.object({ pages: z.int() }),
  async run(flow, { pages }) {
    for (let page = 1; page <= pages; page++) {
      await flow.step(`import-page-${page}`, () => call('supplier', `${page}`, 5), { redelivery });
    }
    return { pages };
  },
});

export const definitions = [fulfilment, shipment, salesReport, catalogImport];
