// Two failing handlers: one maps its errors to different outcomes, and the other never succeeds.
import { exponentialBackoff, on, poison, retryAfter, success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { z } from 'zod';

const Payment = z.object({ card: z.string(), amountCents: z.int() });
const Mail = z.object({ to: z.email(), subject: z.string() });

export const payments = topic('payments', { payload: Payment });
export const mails = topic('mails', { payload: Mail });

class CardDeclined extends Error {
  override readonly name = 'CardDeclined';
}

class CardLocked extends Error {
  override readonly name = 'CardLocked';
  constructor(readonly retryAfterMs: number) {
    super(`the card is locked for ${retryAfterMs} ms`);
  }
}

class MailServerDown extends Error {
  override readonly name = 'MailServerDown';
}

@Handler({ subscription: 'billing' })
export class Billing {
  /** The first matching rule sets the outcome. Unmatched errors are retried. */
  @Subscribe(payments, {
    onError: [on(CardDeclined, poison), on(CardLocked, (error) => retryAfter(error.retryAfterMs, error))],
    // Keep card numbers out of the dead letter's error properties.
    redact: [/\b\d{16}\b/],
  })
  charge({ payload, attempt }: Delivery<z.infer<typeof Payment>>): Outcome {
    if (payload.card === '4000000000000002') throw new CardDeclined(`card ${payload.card} was declined`);
    if (payload.amountCents > 100_000 && attempt === 1) throw new CardLocked(150);
    return success();
  }
}

@Handler({ subscription: 'mailing' })
export class Mailing {
  /** Delays are 100, 200, 400 and 400 ms. The fifth delivery is the last. */
  @Subscribe(mails, { redelivery: { maxDeliveries: 5, backoff: exponentialBackoff({ minMs: 100, maxMs: 400 }) } })
  send({ payload }: Delivery<z.infer<typeof Mail>>): Outcome {
    const refused = new Error('connect ECONNREFUSED 127.0.0.1:25');
    throw new MailServerDown(`mail to ${payload.to} was not sent`, { cause: refused });
  }
}
