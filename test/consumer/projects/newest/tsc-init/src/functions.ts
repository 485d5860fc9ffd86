// The application of orders.ts without decorators.
import { defineHandler, poison, seconds, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { z } from 'zod';

const Receipt = z.object({ orderId: z.string() });
export const orders = topic('orders', { payload: z.object({ id: z.string(), cents: z.int() }) });
export const receipts = topic('receipts', { payload: Receipt });

export const charge = defineHandler({
  name: 'charge',
  source: orders,
  subscription: 'billing',
  publishes: [receipts],
  handle: ({ payload }) =>
    payload.cents <= 0 ? poison('nothing to charge') : success(receipts.message({ orderId: payload.id })),
});

export const shipping = defineWorkflow({
  name: 'shipping',
  version: 1,
  input: Receipt,
  triggers: [startOn(receipts, { id: ({ payload }) => payload.orderId })],
  async run(flow, { orderId }) {
    await flow.sleep('pack', seconds(1));
    return flow.step('ship', () => `parcel-${orderId}`);
  },
});

export default defineConfig({
  handlers: [charge],
  workflows: { store: memoryWorkflowStore(), definitions: [shipping] },
});
