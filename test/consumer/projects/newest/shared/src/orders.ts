// Everything is exported without a type annotation, so the compiler must name Pulsework's types in its declarations.
import { poison, seconds, success, topic, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { Workflow, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

export const Order = z.object({ id: z.string(), cents: z.int() });
export const Receipt = z.object({ orderId: z.string() });
export const orders = topic('orders', { payload: Order });
export const receipts = topic('receipts', { payload: Receipt });

@Handler({ subscription: 'billing' })
export class Billing {
  @Subscribe(orders, { publishes: [receipts] })
  async charge({ payload }: Delivery<z.infer<typeof Order>>) {
    if (payload.cents <= 0) return poison('nothing to charge');
    return success(receipts.message({ orderId: payload.id }));
  }
}

@Workflow('shipping', {
  version: 1,
  input: Receipt,
  triggers: [startOn(receipts, { id: ({ payload }) => payload.orderId })],
})
export class Shipping {
  async run(flow: ExtendedFlow<Shipping>, { orderId }: z.infer<typeof Receipt>): Promise<string> {
    await flow.sleep('pack', seconds(1));
    return flow.step('ship', () => `parcel-${orderId}`);
  }
}
