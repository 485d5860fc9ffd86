// A `Bank` that charges a customer's saved payment method with Stripe. It has run only against stripe-model.ts.
import { poison, type PoisonOutcome } from 'pulsework';
import { Stripe } from 'stripe';
import type { Bank } from './payments.js';

export interface Payer {
  /** Must never change for a reference, because the lookup reads only this customer's payments. */
  readonly customerId: string;
  readonly paymentMethodId: string;
}

type PaymentState = 'paid' | 'pending' | 'failed' | 'refunded';

export class StripeBank implements Bank {
  readonly #stripe: Stripe;
  readonly #payerOf: (reference: string) => Promise<Payer>;

  /** @param payerOf reads the payer of a reference from your database */
  constructor(stripe: Stripe, payerOf: (reference: string) => Promise<Payer>) {
    this.#stripe = stripe;
    this.#payerOf = payerOf;
  }

  async findUnrefunded(reference: string): Promise<string | undefined> {
    const { customerId } = await this.#payerOf(reference);
    // `search` lags behind new payments, so use `list`. Only `for await` reads all of its pages.
    const intents = this.#stripe.paymentIntents.list({
      customer: customerId,
      limit: 100,
      expand: ['data.latest_charge'],
    });
    for await (const intent of intents) {
      if (intent.metadata['reference'] !== reference) continue;
      const state = stateOf(intent);
      if (state === 'paid') return intent.id;
      if (state === 'pending') throw pendingError(intent);
    }
    return undefined;
  }

  async charge(reference: string, cents: number, idempotencyKey: string): Promise<string | PoisonOutcome> {
    const paymentId = await this.#createPayment(reference, cents, idempotencyKey);
    if (typeof paymentId !== 'string') return paymentId;
    // Stripe repeats its first answer to a key, although that payment may have failed or been refunded since.
    const intent = await this.#readPayment(paymentId);
    switch (stateOf(intent)) {
      case 'paid':
        return paymentId;
      case 'pending':
        throw pendingError(intent);
      case 'failed':
        return poison(`payment ${paymentId} has failed`);
      case 'refunded':
        return poison(`payment ${paymentId} was refunded; charge again with a new reference`);
    }
  }

  async isRefunded(paymentId: string): Promise<boolean> {
    return stateOf(await this.#readPayment(paymentId)) === 'refunded';
  }

  async refund(paymentId: string, idempotencyKey: string): Promise<void> {
    const { id } = await this.#stripe.refunds.create({ payment_intent: paymentId }, { idempotencyKey });
    // The answer may be a repeated one, from before the refund failed.
    const { status } = await this.#stripe.refunds.retrieve(id);
    if (status !== 'succeeded' && status !== 'pending') throw new Error(`refund ${id} has the status "${status}"`);
  }

  async #createPayment(reference: string, cents: number, idempotencyKey: string): Promise<string | PoisonOutcome> {
    const { customerId, paymentMethodId } = await this.#payerOf(reference);
    const request: Stripe.PaymentIntentCreateParams = {
      amount: cents,
      currency: 'eur',
      customer: customerId,
      payment_method: paymentMethodId,
      confirm: true,
      off_session: true,
      metadata: { reference },
    };
    try {
      const intent = await this.#stripe.paymentIntents.create(request, { idempotencyKey });
      return intent.id;
    } catch (error) {
      // Only a decline proves that no money has moved. A timeout or a 500 does not.
      if (error instanceof Stripe.errors.StripeCardError) return poison(`payment declined: ${error.code}`);
      throw error;
    }
  }

  #readPayment(paymentId: string): Promise<Stripe.PaymentIntent> {
    return this.#stripe.paymentIntents.retrieve(paymentId, { expand: ['latest_charge'] });
  }
}

/** An unknown status counts as pending, so it neither ships an order nor charges again. */
function stateOf({ id, status, latest_charge: charge }: Stripe.PaymentIntent): PaymentState {
  if (status === 'requires_payment_method' || status === 'canceled') return 'failed';
  if (status !== 'succeeded') return 'pending';
  // A PaymentIntent stays `succeeded` after a refund. Only its charge shows the refund.
  if (charge === null || typeof charge === 'string') throw new Error(`payment ${id} has no expanded charge`);
  return charge.refunded ? 'refunded' : 'paid';
}

function pendingError({ id, status }: Stripe.PaymentIntent): Error {
  return new Error(`payment ${id} is still pending, with the status "${status}"`);
}
