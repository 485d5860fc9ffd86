// Order fulfilment as one method. It can run for two weeks across deploys, and compensates its steps on failure.
import { days, hours, topic } from 'pulsework';
import { Workflow, type ExtendedFlow } from 'pulsework/workflow';
import { inject, injectable } from 'inversify';
import { z } from 'zod';

export const Order = z.object({ id: z.string(), item: z.string(), amount: z.number().positive() });
export type Order = z.infer<typeof Order>;
export const Receipt = z.object({ orderId: z.string(), chargeId: z.string() });
export type Receipt = z.infer<typeof Receipt>;
const Packed = z.object({ by: z.string() });

export const receipts = topic('receipts', { payload: Receipt });

/** A real service looks for an earlier charge or refund first. See docs/guides/workflows/payments.md. */
export abstract class Payments {
  abstract charge(order: Order, idempotencyKey: string): Promise<{ readonly id: string }>;
  abstract refund(chargeId: string, idempotencyKey: string): Promise<void>;
}

export abstract class Stock {
  abstract reserve(order: Order): Promise<void>;
  abstract release(orderId: string): Promise<void>;
}

const signals = { packed: Packed };

@injectable()
@Workflow('fulfil-order', { version: 1, input: Order, result: Receipt, signals })
export class FulfilOrder {
  readonly #payments: Payments;
  readonly #stock: Stock;

  constructor(@inject(Payments) payments: Payments, @inject(Stock) stock: Stock) {
    this.#payments = payments;
    this.#stock = stock;
  }

  async run(flow: ExtendedFlow<{ signals: typeof signals }>, order: Order): Promise<Receipt> {
    let stage = 'paying';
    flow.query('stage', () => stage);

    const charge = await flow.step('charge', ({ idempotencyKey }) => this.#payments.charge(order, idempotencyKey), {
      compensate: (done, { idempotencyKey }) => this.#payments.refund(done.id, idempotencyKey),
    });
    await flow.step('reserve', () => this.#stock.reserve(order), { compensate: () => this.#stock.release(order.id) });

    stage = 'waiting for the warehouse';
    const packed = await flow.signal('packed', { timeoutMs: hours(48) });
    if (packed === undefined) throw flow.failure('never packed'); // compensates completed steps in reverse order

    stage = `packed by ${packed.by}`;
    await flow.sleep('cool-off', days(14));
    await flow.publish(receipts, { orderId: order.id, chargeId: charge.id });
    return { orderId: order.id, chargeId: charge.id };
  }
}
