// The payment service of docs/guides/workflows/payments.md. It asks the provider before it moves money.
import type { PoisonOutcome } from 'pulsework';

export interface Bank {
  /** Returns the id of a payment that has succeeded and is not fully refunded. Throws if a payment is pending. */
  findUnrefunded(reference: string): Promise<string | undefined>;
  /** Returns the id of a payment that has succeeded, or `poison()` if no money has moved. Otherwise it throws. */
  charge(reference: string, cents: number, idempotencyKey: string): Promise<string | PoisonOutcome>;
  isRefunded(paymentId: string): Promise<boolean>;
  /** Pays back whatever is left of the payment. */
  refund(paymentId: string, idempotencyKey: string): Promise<void>;
}

export class Payments {
  readonly #bank: Bank;

  constructor(bank: Bank) {
    this.#bank = bank;
  }

  async charge(reference: string, cents: number, idempotencyKey: string): Promise<string | PoisonOutcome> {
    const paymentId = await this.#bank.findUnrefunded(reference);
    return paymentId ?? this.#bank.charge(reference, cents, `${idempotencyKey}/charge`);
  }

  async refund(paymentId: string): Promise<void> {
    if (await this.#bank.isRefunded(paymentId)) return;
    await this.#bank.refund(paymentId, `${paymentId}/refund`);
  }
}
