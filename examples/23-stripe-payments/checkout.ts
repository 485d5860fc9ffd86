// Charges an order and ships it. An order that cannot ship is refunded.
import { fixedBackoff, type PoisonOutcome } from 'pulsework';
import { Workflow, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import type { Payments } from './payments.js';

const Order = z.object({ id: z.string(), cents: z.number() });

export interface Warehouse {
  ship(orderId: string): Promise<PoisonOutcome | undefined>;
}

@Workflow('checkout', { version: 1, input: Order })
export class Checkout {
  readonly #payments: Payments;
  readonly #warehouse: Warehouse;

  constructor(payments: Payments, warehouse: Warehouse) {
    this.#payments = payments;
    this.#warehouse = warehouse;
  }

  async run(flow: ExtendedFlow<Checkout>, { id, cents }: z.infer<typeof Order>): Promise<void> {
    await flow.step('charge', (step) => this.#payments.charge(id, cents, step.idempotencyKey), {
      compensate: (paymentId) => this.#payments.refund(paymentId),
      // Short, so that the example ends quickly. Leave it out in a real service.
      redelivery: { maxDeliveries: 2, backoff: fixedBackoff(50) },
    });
    await flow.step('ship', () => this.#warehouse.ship(id), { compensate: 'impossible' });
  }
}
