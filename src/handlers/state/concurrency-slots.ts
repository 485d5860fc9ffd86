// Counts the deliveries in progress. A delivery occupies a concurrency slot until it only waits for broker receipts. It
// then moves to the settlement window, or keeps its slot while the window is full.
import type { DeliveryPausePolicy } from '../../core/handler/delivery-pause.js';
import { PendingCommitWindow, type CommitPace } from './pending-commit-window.js';

/** A producer's usual queue limit. With half as many, a fast handler spends half of its time waiting for receipts. */
const MAX_UNCONFIRMED_PUBLISHES = 1_000;

export interface ConcurrencySlotLimits {
  readonly concurrency: number;
  readonly deliveryPause: DeliveryPausePolicy | undefined;
  readonly maxPendingSettlements: number;
  readonly maxPendingSettlementBytes: number;
}

export class ConcurrencySlots {
  readonly #limits: ConcurrencySlotLimits;
  readonly #wakeConsumerLoop: () => void;
  readonly #maxPublishingDeliveries: number;
  #inProgressCount = 0;
  #pendingAckCount = 0;
  #publishingDeliveryCount = 0;
  #unconfirmedPublishCount = 0;
  /** Retry letters and dead letters need no allowance, because healthy messages do not depend on their topics. */
  #pendingDeadOrRetryLetterCount = 0;
  #pendingSettlementBytes = 0;
  /**
   * How many publishing deliveries may use the window. Grows with each success and restarts at 0 after a failure, so
   * that handlers do not run far ahead of a destination that is down.
   */
  #publishingDeliveryLimit = 0;
  readonly #commitWindow: PendingCommitWindow;

  constructor(limits: ConcurrencySlotLimits, wakeConsumerLoop: () => void) {
    this.#limits = limits;
    this.#wakeConsumerLoop = wakeConsumerLoop;
    // With one slot, outgoing messages must be stored in input order. A circuit breaker must see results in run order.
    this.#maxPublishingDeliveries =
      limits.concurrency === 1 || limits.deliveryPause !== undefined ? 0 : MAX_UNCONFIRMED_PUBLISHES;
    this.#commitWindow = new PendingCommitWindow(
      this.#maxPublishingDeliveries === 0 ? 0 : limits.maxPendingSettlements,
    );
  }

  /** Deliveries in a slot or in the window. */
  get inProgressCount(): number {
    return this.#inProgressCount;
  }

  /** Deliveries in progress whose acknowledgement has not been sent. */
  get unacknowledgedCount(): number {
    return this.#inProgressCount - this.#pendingAckCount;
  }

  get settlingWithoutSlotCount(): number {
    if (this.#pendingSettlementBytes > this.#limits.maxPendingSettlementBytes) return 0;
    const allowance = this.#unconfirmedPublishCount > MAX_UNCONFIRMED_PUBLISHES ? 0 : this.#publishingDeliveryLimit;
    const publishing =
      Math.min(this.#publishingDeliveryCount, allowance) +
      Math.min(this.#pendingDeadOrRetryLetterCount, this.#maxPublishingDeliveries);
    return Math.min(
      this.#pendingAckCount + publishing + this.#commitWindow.slotExemptCount,
      this.#limits.maxPendingSettlements,
    );
  }

  /** Can exceed the concurrency, because the window may shrink. */
  get occupiedCount(): number {
    return this.#inProgressCount - this.settlingWithoutSlotCount;
  }

  take(): void {
    this.#inProgressCount++;
  }

  release(): void {
    this.#inProgressCount--;
  }

  onAckSent(bytes: number): void {
    this.#pendingAckCount++;
    this.#pendingSettlementBytes += bytes;
    this.#wakeConsumerLoop();
  }

  onAckFinished(bytes: number): void {
    this.#pendingAckCount--;
    this.#pendingSettlementBytes -= bytes;
  }

  onDeadOrRetryLetterSent(bytes: number): void {
    this.#pendingDeadOrRetryLetterCount++;
    this.#pendingSettlementBytes += bytes;
    this.#wakeConsumerLoop();
  }

  onDeadOrRetryLetterFinished(bytes: number): void {
    this.#pendingDeadOrRetryLetterCount--;
    this.#pendingSettlementBytes -= bytes;
  }

  onTransactionJoined(bytes: number): void {
    this.#commitWindow.addPendingCommit();
    this.#pendingSettlementBytes += bytes;
    this.#wakeConsumerLoop();
  }

  onTransactionEnded(bytes: number, pace: CommitPace): void {
    this.#commitWindow.finishPendingCommit(pace);
    this.#pendingSettlementBytes -= bytes;
  }

  onPublishSent(messages: number, bytes: number): void {
    this.#publishingDeliveryCount++;
    this.#unconfirmedPublishCount += messages;
    this.#pendingSettlementBytes += bytes;
    this.#wakeConsumerLoop();
  }

  onPublishFinished(messages: number, bytes: number, isStored: boolean): void {
    this.#publishingDeliveryCount--;
    this.#unconfirmedPublishCount -= messages;
    this.#pendingSettlementBytes -= bytes;
    this.#publishingDeliveryLimit = isStored
      ? Math.min(this.#publishingDeliveryLimit + 1, this.#maxPublishingDeliveries)
      : 0;
  }
}
