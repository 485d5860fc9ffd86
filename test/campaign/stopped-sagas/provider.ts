// A payment provider outside the product. It deduplicates by idempotency key, and can lose its answers.
import { z } from 'zod';

export const Payment = z.object({
  order: z.string(),
  /** Counts the starts of the order, because a replacement pays again. */
  start: z.number(),
  step: z.string(),
  /** How many answers to the charge are lost before one arrives. */
  lostAnswers: z.number(),
});
export type Payment = z.infer<typeof Payment>;

export interface Charge extends Payment {
  readonly key: string;
  isRefunded: boolean;
}

export class Provider {
  readonly charges = new Map<string, Charge>();
  readonly #requests = new Map<string, number>();

  /** @returns whether the answer arrives */
  charge(payment: Payment, key: string): boolean {
    if (!this.charges.has(key)) this.charges.set(key, { ...payment, key, isRefunded: false });
    return this.#count(`${payment.order}/${payment.start}/${payment.step}`) > payment.lostAnswers;
  }

  /** @returns whether the answer arrives */
  refund(key: string): boolean {
    const charge = this.charges.get(key);
    if (charge === undefined) throw new Error(`no charge has the key ${key}`);
    charge.isRefunded = true;
    return this.#count(key) > charge.lostAnswers % 2;
  }

  #count(request: string): number {
    const count = (this.#requests.get(request) ?? 0) + 1;
    this.#requests.set(request, count);
    return count;
  }
}
