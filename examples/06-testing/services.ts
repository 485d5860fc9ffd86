// A small service that books parcels with a carrier and notifies customers. It contains no test-specific code.
import {
  idempotent,
  memoryIdempotencyStore,
  days,
  on,
  poison,
  retryAfter,
  success,
  topic,
  type Delivery,
  type Outcome,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { z } from 'zod';

const Order = z.object({ id: z.string(), address: z.string() });
const Parcel = z.object({ orderId: z.string(), trackingNumber: z.string() });
export type Order = z.infer<typeof Order>;
type Parcel = z.infer<typeof Parcel>;

export const orders = topic('orders', { payload: Order });
export const parcels = topic('parcels', { payload: Parcel });

export class AddressUnknown extends Error {}

export class RouteClosed extends Error {
  constructor(readonly opensAfterMs: number) {
    super('the route to this address is closed');
  }
}

export interface Carrier {
  /** The tracking number. @throws AddressUnknown, RouteClosed */
  book(order: Order): Promise<string>;
}

export interface Mailbox {
  tell(text: string): Promise<void>;
}

@Handler({ subscription: 'shipping', redelivery: { maxDeliveries: 4 } })
export class Shipping {
  constructor(private readonly carrier: Carrier) {}

  @Subscribe(orders, {
    publishes: [parcels],
    onError: [on(AddressUnknown, poison), on(RouteClosed, (error) => retryAfter(error.opensAfterMs, error))],
  })
  async ship({ payload: order }: Delivery<Order>): Promise<Outcome> {
    const trackingNumber = await this.carrier.book(order);
    return success(parcels.message({ orderId: order.id, trackingNumber }));
  }
}

/** Notifies each customer once, even if the message is redelivered. */
const once = idempotent(parcels, {
  key: ({ payload }) => payload.orderId,
  scope: 'parcels',
  store: memoryIdempotencyStore(),
  ttlMs: days(1),
});

@Handler({ subscription: 'notices' })
export class Notices {
  constructor(private readonly mailbox: Mailbox) {}

  @Subscribe(parcels, { idempotent: once })
  async tell({ payload: { orderId, trackingNumber } }: Delivery<Parcel>): Promise<Outcome> {
    await this.mailbox.tell(`order ${orderId} is on its way: ${trackingNumber}`);
    return success();
  }
}
