// A fake payment provider. The card token determines the result, so every run of the example is the same.
import { setTimeout as wait } from 'node:timers/promises';
import type { Order } from './orders.js';

/** A permanent failure. */
export class CardDeclined extends Error {
  override readonly name = 'CardDeclined';
}

/** A transient failure. */
export class BankUnavailable extends Error {
  override readonly name = 'BankUnavailable';
}

const ROUND_TRIP_MS = 2;

export class PaymentGateway {
  readonly #unanswered = new Map<string, number>();

  /** A redelivered order gets the same charge. A real gateway must look it up: see docs/guides/workflows/payments.md. */
  async charge(
    order: Order,
    amountCents: number,
  ): Promise<{ readonly chargeId: string; readonly amountCents: number }> {
    await wait(ROUND_TRIP_MS);
    if (order.card === 'tok_stolen') {
      throw new CardDeclined(`order ${order.id}: the card of ${order.customer.name} was reported stolen`);
    }
    const unanswered = this.#unanswered.get(order.id) ?? 0;
    if (unanswered < failuresOf(order.card)) {
      this.#unanswered.set(order.id, unanswered + 1);
      throw new BankUnavailable(`order ${order.id}: the bank did not answer`);
    }
    return { chargeId: `charge-${order.id}`, amountCents };
  }
}

/** `tok_bank_busy_2` fails twice and then succeeds. `tok_bank_down` always fails. */
function failuresOf(card: string): number {
  if (card === 'tok_bank_down') return Infinity;
  return Number(/^tok_bank_busy_(\d+)$/.exec(card)?.[1] ?? 0);
}
