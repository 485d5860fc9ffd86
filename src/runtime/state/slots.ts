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
  readonly #maxPublishing: number;
  #inProgress = 0;
  #acknowledging = 0;
  #publishing = 0;
  #outgoingMessages = 0;
  /** Retry letters and dead letters need no allowance, because healthy messages do not depend on their topics. */
  #letters = 0;
  #bytes = 0;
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
    this.#maxPublishing = plan.concurrency === 1 || plan.deliveryPause !== undefined ? 0 : MAX_OUTGOING_MESSAGES;
    this.#commits = new CommitWindow(this.#maxPublishing === 0 ? 0 : plan.maxPendingSettlements);
  }

  /** Deliveries in a slot or in the window. */
  get inProgress(): number {
    return this.#inProgress;
  }

  /** Deliveries in progress whose acknowledgement has not been sent. */
  get unfinished(): number {
    return this.#inProgress - this.#acknowledging;
  }

  get inSettlementWindow(): number {
    if (this.#bytes > this.#plan.maxPendingSettlementBytes) return 0;
    const allowance = this.#outgoingMessages > MAX_OUTGOING_MESSAGES ? 0 : this.#publishAllowance;
    const publishing = Math.min(this.#publishing, allowance) + Math.min(this.#letters, this.#maxPublishing);
    return Math.min(this.#acknowledging + publishing + this.#commits.size, this.#plan.maxPendingSettlements);
  }

  /** Can exceed the concurrency, because the window may shrink. */
  get occupied(): number {
    return this.#inProgress - this.inSettlementWindow;
  }

  take(): void {
    this.#inProgress++;
  }

  release(): void {
    this.#inProgress--;
  }

  acknowledgementSent(bytes: number): void {
    this.#acknowledging++;
    this.#bytes += bytes;
    this.#wake();
  }

  acknowledgementEnded(bytes: number): void {
    this.#acknowledging--;
    this.#bytes -= bytes;
  }

  letterSent(bytes: number): void {
    this.#letters++;
    this.#bytes += bytes;
    this.#wake();
  }

  letterEnded(bytes: number): void {
    this.#letters--;
    this.#bytes -= bytes;
  }

  transactionJoined(bytes: number): void {
    this.#commits.enter();
    this.#bytes += bytes;
    this.#wake();
  }

  transactionEnded(bytes: number, pace: CommitPace): void {
    this.#commits.leave(pace);
    this.#bytes -= bytes;
  }

  publishSent(messages: number, bytes: number): void {
    this.#publishing++;
    this.#outgoingMessages += messages;
    this.#bytes += bytes;
    this.#wake();
  }

  publishEnded(messages: number, bytes: number, isStored: boolean): void {
    this.#publishing--;
    this.#outgoingMessages -= messages;
    this.#bytes -= bytes;
    this.#publishAllowance = isStored ? Math.min(this.#publishAllowance + 1, this.#maxPublishing) : 0;
  }
}
