// A ledger that must apply each account's bookings in order, even when one fails.
import { poison, retryAfter, success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { z } from 'zod';

export const Booking = z.object({ account: z.string(), number: z.int(), toAccount: z.string() });
export type Booking = z.infer<typeof Booking>;
export const bookings = topic('bookings', { payload: Booking });

/** Retry delay for a locked account. */
const RETRY_DELAY_MS = 200;

@Handler({ subscription: 'ledger', redelivery: { maxDeliveries: 1_000 } })
export class Ledger {
  /** Accounts locked by another transaction. */
  readonly locked = new Set(['bob']);
  /** Completed bookings in order, for example `alice 1`. */
  readonly booked: string[] = [];

  /** With `ordering: 'key'`, a booking waits for the account's previous booking. Other accounts are not delayed. */
  @Subscribe(bookings, { type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' })
  book({ payload }: Delivery<Booking>): Outcome {
    const { account, number, toAccount } = payload;
    if (this.locked.has(account)) return retryAfter(RETRY_DELAY_MS, 'the account is locked');
    if (toAccount === 'nowhere') return poison('there is no account "nowhere"');
    this.booked.push(`${account} ${number}`);
    return success();
  }
}
