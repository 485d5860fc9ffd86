// The provider's books: each charge, refund and parcel, by idempotency key.

interface Effect {
  readonly key: string;
  readonly orderId: string;
  readonly step: string;
}

export interface Payment extends Effect {
  /** The key of each compensation that refunded it, or `BY_HAND`. */
  readonly refunds: Set<string>;
}

export interface Parcel extends Effect {
  /** The payments that no rollback may refund while nobody knows whether this parcel is on its way. */
  readonly paidBy: readonly string[];
  /** `'unknown'` once its step has used up its attempts, until an answer arrives or the operator recalls it. */
  state: 'requested' | 'unknown' | 'confirmed' | 'recalled';
}

export interface Violation {
  readonly orderId: string;
  /** A `'leak'` is an effect that the saga has lost track of. A story shrinks only to a violation of the same kind. */
  readonly kind: 'leak' | 'fault';
  readonly text: string;
}

export const BY_HAND = 'by hand';

export class Ledger {
  readonly payments = new Map<string, Payment>();
  readonly parcels = new Map<string, Parcel>();
  /** The violations that show at the moment of a request. */
  readonly violations: Violation[] = [];

  charge(effect: Effect): void {
    if (!this.payments.has(effect.key)) this.payments.set(effect.key, { ...effect, refunds: new Set() });
  }

  /**
   * An id that names no effect undoes nothing, so the audit finds the real payment unrefunded.
   * @param effectIds the keys of payments. To undo a child, also the names of its ship steps, whose parcels come back.
   */
  refund(effectIds: readonly string[], refundKey: string): void {
    for (const id of effectIds) {
      this.payments.get(id)?.refunds.add(refundKey);
      const parcel = this.#parcelOf(id);
      if (parcel !== undefined) parcel.state = 'recalled';
    }
  }

  hasRefund(refundKey: string): boolean {
    return [...this.payments.values()].some(({ refunds }) => refunds.has(refundKey));
  }

  /** Call it when the compensation of the payment's own step arrives. */
  checkNothingShippedFor(paymentId: string): void {
    for (const { orderId, step, state, paidBy } of this.parcels.values()) {
      if (state !== 'unknown' || !paidBy.includes(paymentId)) continue;
      const text = `${this.payments.get(paymentId)?.step} is refunded, although the parcel of ${step} has shipped`;
      this.violations.push({ orderId, kind: 'leak', text });
    }
  }

  ship(parcel: Omit<Parcel, 'state'>): void {
    if (this.parcels.has(parcel.key)) return;
    const earlier = this.#parcelOf(parcel.step);
    if (earlier !== undefined) {
      this.violations.push({ orderId: parcel.orderId, kind: 'fault', text: `${parcel.step} ships a second parcel` });
    }
    this.parcels.set(parcel.key, { ...parcel, state: 'requested' });
  }

  confirmParcel(key: string): void {
    this.parcels.get(key)!.state = 'confirmed';
  }

  /** Workflow code calls this, so a replay can repeat it. */
  noteFailedShipStep(step: string): void {
    const parcel = this.#parcelOf(step);
    if (parcel?.state === 'requested') parcel.state = 'unknown';
  }

  #parcelOf(step: string): Parcel | undefined {
    return [...this.parcels.values()].find((parcel) => parcel.step === step && parcel.state !== 'recalled');
  }
}
