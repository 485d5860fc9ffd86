// Timeouts of equal length expire in insertion order, so one timer serves any number of them.
import type { Clock, Timer } from '../../ports/clock.js';

export interface Deadline {
  /** Cancels the timeout. Safe to call at any time and more than once. */
  remove(): void;
}

export class Deadlines {
  readonly #clock: Clock;
  readonly #durationMs: number;
  /** Insertion order is expiry order. */
  readonly #pending = new Set<PendingDeadline>();
  #timer: Timer | undefined;

  constructor(clock: Clock, durationMs: number) {
    this.#clock = clock;
    this.#durationMs = durationMs;
  }

  /** Calls `onExpired` once, `durationMs` from now, unless it is removed before. */
  add(onExpired: () => void): Deadline {
    const deadline = new PendingDeadline(this.#pending, this.#clock.elapsedMs() + this.#durationMs, onExpired);
    this.#pending.add(deadline);
    if (this.#timer === undefined) this.#wakeAfter(this.#durationMs);
    return deadline;
  }

  expireAll(): void {
    const pending = [...this.#pending];
    this.clear();
    for (const deadline of pending) deadline.onExpired();
  }

  /** Cancels all timeouts. */
  clear(): void {
    this.#pending.clear();
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #wakeAfter(delayMs: number): void {
    this.#timer = this.#clock.setTimer(delayMs, () => this.#wake());
  }

  #wake(): void {
    this.#timer = undefined;
    const now = this.#clock.elapsedMs();
    const expired: PendingDeadline[] = [];
    for (const deadline of this.#pending) {
      if (deadline.dueMs > now) {
        this.#wakeAfter(deadline.dueMs - now);
        break;
      }
      deadline.remove();
      expired.push(deadline);
    }
    for (const deadline of expired) deadline.onExpired();
  }
}

class PendingDeadline implements Deadline {
  readonly dueMs: number;
  readonly onExpired: () => void;
  readonly #pending: Set<PendingDeadline>;

  constructor(pending: Set<PendingDeadline>, dueMs: number, onExpired: () => void) {
    this.#pending = pending;
    this.dueMs = dueMs;
    this.onExpired = onExpired;
  }

  remove(): void {
    this.#pending.delete(this);
  }
}
