// Counts the deliveries in progress. A delivery occupies a concurrency slot until it only waits for broker receipts. It
// then moves to the settlement window, or keeps its slot while the window is full.
import type { DeliveryPausePolicy } from '../../core/handler/delivery-pause.js';
import { CommitWindow, type CommitPace } from './commit-window.js';

/** Half of a producer's usual queue limit of 1,000 messages, because handlers share producers. */
const MAX_OUTGOING_MESSAGES = 500;

export interface SlotsPlan {
  readonly concurrency: number;
  readonly deliveryPause: DeliveryPausePolicy | undefined;
  readonly maxPendingSettlements: number;
  readonly maxPendingSettlementBytes: number;
}

export class Slots {
  readonly #plan: SlotsPlan;
  readonly #wake: () => void;
  readonly #maxPublishingCount: number;
  #inProgressCount = 0;
  #pendingAckCount = 0;
  #publishingCount = 0;
  #outgoingMessages = 0;
  /** Retry letters and dead letters need no allowance, because healthy messages do not depend on their topics. */
  #pendingLetterCount = 0;
  #retainedBytes = 0;
  /**
   * How many publishing deliveries may use the window. Grows with each success and restarts at 0 after a failure, so
   * that handlers do not run far ahead of a destination that is down.
   */
  #publishAllowance = 0;
  readonly #commits: CommitWindow;

  constructor(plan: SlotsPlan, wake: () => void) {
    this.#plan = plan;
    this.#wake = wake;
    // With one slot, outgoing messages must be stored in input order. A circuit breaker must see results in run order.
    this.#maxPublishingCount = plan.concurrency === 1 || plan.deliveryPause !== undefined ? 0 : MAX_OUTGOING_MESSAGES;
    this.#commits = new CommitWindow(this.#maxPublishingCount === 0 ? 0 : plan.maxPendingSettlements);
  }

  /** Deliveries in a slot or in the window. */
  get inProgress(): number {
    return this.#inProgressCount;
  }

  /** Deliveries in progress whose acknowledgement has not been sent. */
  get unacknowledgedCount(): number {
    return this.#inProgressCount - this.#pendingAckCount;
  }

  get settlingCount(): number {
    if (this.#retainedBytes > this.#plan.maxPendingSettlementBytes) return 0;
    const allowance = this.#outgoingMessages > MAX_OUTGOING_MESSAGES ? 0 : this.#publishAllowance;
    const publishing =
      Math.min(this.#publishingCount, allowance) + Math.min(this.#pendingLetterCount, this.#maxPublishingCount);
    return Math.min(this.#pendingAckCount + publishing + this.#commits.size, this.#plan.maxPendingSettlements);
  }

  /** Can exceed the concurrency, because the window may shrink. */
  get occupiedCount(): number {
    return this.#inProgressCount - this.settlingCount;
  }

  take(): void {
    this.#inProgressCount++;
  }

  release(): void {
    this.#inProgressCount--;
  }

  onAckSent(bytes: number): void {
    this.#pendingAckCount++;
    this.#retainedBytes += bytes;
    this.#wake();
  }

  onAckFinished(bytes: number): void {
    this.#pendingAckCount--;
    this.#retainedBytes -= bytes;
  }

  onLetterSent(bytes: number): void {
    this.#pendingLetterCount++;
    this.#retainedBytes += bytes;
    this.#wake();
  }

  onLetterFinished(bytes: number): void {
    this.#pendingLetterCount--;
    this.#retainedBytes -= bytes;
  }

  transactionJoined(bytes: number): void {
    this.#commits.enter();
    this.#retainedBytes += bytes;
    this.#wake();
  }

  transactionEnded(bytes: number, pace: CommitPace): void {
    this.#commits.leave(pace);
    this.#retainedBytes -= bytes;
  }

  onPublishSent(messages: number, bytes: number): void {
    this.#publishingCount++;
    this.#outgoingMessages += messages;
    this.#retainedBytes += bytes;
    this.#wake();
  }

  onPublishFinished(messages: number, bytes: number, isStored: boolean): void {
    this.#publishingCount--;
    this.#outgoingMessages -= messages;
    this.#retainedBytes -= bytes;
    this.#publishAllowance = isStored ? Math.min(this.#publishAllowance + 1, this.#maxPublishingCount) : 0;
  }
}
