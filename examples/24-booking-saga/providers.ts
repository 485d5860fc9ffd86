// The providers of the booking service, and fakes of them. Like a real provider, a fake does the work again unless it
// knows the idempotency key.

/** A real bank forgets keys, so look for an earlier charge or refund first. See docs/guides/workflows/payments.md. */
export interface Bank {
  charge(cents: number, idempotencyKey: string): Promise<string>;
  refund(paymentId: string, idempotencyKey: string): Promise<string>;
}

export interface Airline {
  reserve(passenger: string, idempotencyKey: string): Promise<string>;
  release(seat: string, idempotencyKey: string): Promise<void>;
  checkIn(bookingId: string): Promise<void>;
  isCheckedIn(bookingId: string): Promise<boolean>;
  /** Waits as long as the client's timeout, because a crashed worker's request may still be on its way. */
  waitForOpenRequests(): Promise<void>;
}

export class FakeBank implements Bank {
  readonly #transfersByKey = new Map<string, { readonly id: string; readonly cents: number }>();

  get cents(): number {
    return [...this.#transfersByKey.values()].reduce((sum, { cents }) => sum + cents, 0);
  }

  async charge(cents: number, idempotencyKey: string): Promise<string> {
    return this.#transfer('payment', cents, idempotencyKey);
  }

  async refund(paymentId: string, idempotencyKey: string): Promise<string> {
    const payment = [...this.#transfersByKey.values()].find(({ id }) => id === paymentId);
    if (payment === undefined) throw new Error(`there is no payment ${paymentId}`);
    return this.#transfer('refund', -payment.cents, idempotencyKey);
  }

  #transfer(kind: string, cents: number, idempotencyKey: string): string {
    const transfer = this.#transfersByKey.get(idempotencyKey) ?? {
      id: `${kind}-${this.#transfersByKey.size + 1}`,
      cents,
    };
    this.#transfersByKey.set(idempotencyKey, transfer);
    return transfer.id;
  }
}

export class FakeAirline implements Airline {
  readonly #passengersBySeat = new Map<string, string>();
  readonly #seatsByKey = new Map<string, string>();
  readonly checkedIn = new Set<string>();

  get passengers(): readonly string[] {
    return [...this.#passengersBySeat.values()].sort();
  }

  async reserve(passenger: string, idempotencyKey: string): Promise<string> {
    const known = this.#seatsByKey.get(idempotencyKey);
    if (known !== undefined) return known;
    const seat = `${this.#seatsByKey.size + 1}A`;
    this.#seatsByKey.set(idempotencyKey, seat);
    this.#passengersBySeat.set(seat, passenger);
    return seat;
  }

  async release(seat: string): Promise<void> {
    this.#passengersBySeat.delete(seat);
  }

  async checkIn(bookingId: string): Promise<void> {
    this.checkedIn.add(bookingId);
  }

  async isCheckedIn(bookingId: string): Promise<boolean> {
    return this.checkedIn.has(bookingId);
  }

  /** The fake answers each request at once. */
  async waitForOpenRequests(): Promise<void> {}
}
