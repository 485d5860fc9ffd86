// The order workflow. Another service charges the card, packs the parcel and may cancel the order.
import { minutes, topic } from 'pulsework';
import { cancelOn, defineWorkflow, workflowContract } from 'pulsework/workflow';
import { z } from 'zod';

const Order = z.object({ card: z.string(), cents: z.int().positive() });
const Parcel = z.object({ parcel: z.string() });
export const Payment = z.union([z.object({ charge: Order }), z.object({ refund: z.string() })]);

export const payments = topic('payments', { payload: Payment });
export const shipments = topic('shipments', { payload: Parcel });
export const cancellations = topic('order-cancelled', { payload: z.object({ orderId: z.string() }) });

export const order = workflowContract({
  name: 'order',
  version: 1,
  input: Order,
  signals: { packed: Parcel },
});

export function orderWorkflow({ chargeTimeoutMs = minutes(1), coolingOffMs = minutes(10) } = {}) {
  return defineWorkflow({
    ...order,
    publishes: [payments, shipments],
    triggers: [cancelOn(cancellations, { id: ({ payload }) => payload.orderId })],
    async run(flow, input) {
      const paymentId = await flow.step(
        'charge',
        { topic: payments, input: { charge: input }, result: z.string() },
        {
          timeoutMs: chargeTimeoutMs,
          compensate: { topic: payments, input: (id) => ({ refund: id }) },
        },
      );
      const { parcel } = await flow.signal('packed');
      await flow.sleep('cooling off', coolingOffMs);
      await flow.publish(shipments, { parcel });
      return { paymentId, parcel };
    },
  });
}
