// The send timeout of a producer. One timer is enough, because the oldest entry always expires first.
import type { Clock, Timer } from '../../../ports/clock.js';
import type { PendingEntries, PendingEntry } from './pending-entries.js';

export class SendTimeout {
  readonly #pending: PendingEntries;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #onSendTimeout: () => void;
  #timer: Timer | undefined;

  /** @param overdue called when the oldest entry has waited for `limitMs`; it is expected to empty `pending`. */
  constructor(pending: PendingEntries, clock: Clock, limitMs: number, overdue: () => void) {
    this.#pending = pending;
    this.#clock = clock;
    this.#timeoutMs = limitMs;
    this.#onSendTimeout = overdue;
  }

  /** Starts the timer if necessary. Call after adding an entry. */
  ensureTimer(): void {
    const oldest = this.#pending.oldest();
    if (this.#timer !== undefined || oldest === undefined || this.#timeoutMs === Infinity) return;
    const delayMs = Math.max(0, this.#deadlineMs(oldest) - this.#clock.elapsedMs());
    this.#timer = this.#clock.setTimer(delayMs, () => this.#checkOldestEntry());
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** The entry that started the timer has usually been confirmed, so check the current oldest one. */
  #checkOldestEntry(): void {
    this.#timer = undefined;
    const oldest = this.#pending.oldest();
    if (oldest === undefined) return;
    if (this.#deadlineMs(oldest) > this.#clock.elapsedMs()) this.ensureTimer();
    else this.#onSendTimeout();
  }

  #deadlineMs({ receipts }: PendingEntry): number {
    return receipts.oldestPublishedAtMs + this.#timeoutMs;
  }
}
