// Timeouts of equal length expire in insertion order, so one timer serves any number of them.
import { Alarm } from '../../core/base/async/timers.js';
import type { Clock } from '../../ports/clock.js';

export interface Deadline {
  /** Cancels the timeout. Safe to call at any time and more than once. */
  remove(): void;
}

export class FixedDurationTimeouts {
  readonly #clock: Clock;
  readonly #durationMs: number;
  /** The head of a circular list in expiry order. A list is cheaper than a Set, and every publish adds a deadline. */
  readonly #listSentinel = new PendingDeadline(Infinity, () => undefined);
  readonly #alarm: Alarm;

  constructor(clock: Clock, durationMs: number) {
    this.#clock = clock;
    this.#durationMs = durationMs;
    this.#alarm = new Alarm(clock, () => this.#expireDue());
  }

  /** Calls `onExpired` once, `durationMs` from now, unless it is removed before. */
  add(onExpired: () => void): Deadline {
    const deadline = new PendingDeadline(this.#clock.elapsedMs() + this.#durationMs, onExpired);
    deadline.insertBefore(this.#listSentinel);
    this.#alarm.ensureSet(this.#durationMs);
    return deadline;
  }

  expireAll(): void {
    const pending = this.#takeDue(Infinity);
    this.clear();
    for (const deadline of pending) deadline.onExpired();
  }

  /** Cancels all timeouts. */
  clear(): void {
    this.#takeDue(Infinity);
    this.#alarm.cancel();
  }

  #expireDue(): void {
    const nowMs = this.#clock.elapsedMs();
    const expired = this.#takeDue(nowMs);
    const { next } = this.#listSentinel;
    if (next !== this.#listSentinel) this.#alarm.set(next.dueMs - nowMs);
    for (const deadline of expired) deadline.onExpired();
  }

  #takeDue(nowMs: number): PendingDeadline[] {
    const due: PendingDeadline[] = [];
    for (
      let first = this.#listSentinel.next;
      first !== this.#listSentinel && first.dueMs <= nowMs;
      first = this.#listSentinel.next
    ) {
      first.remove();
      due.push(first);
    }
    return due;
  }
}

/** A list node. Outside a list it links to itself, so removing it again has no effect. */
class PendingDeadline implements Deadline {
  readonly dueMs: number;
  readonly onExpired: () => void;
  next: PendingDeadline = this;
  #previous: PendingDeadline = this;

  constructor(dueMs: number, onExpired: () => void) {
    this.dueMs = dueMs;
    this.onExpired = onExpired;
  }

  insertBefore(next: PendingDeadline): void {
    this.next = next;
    this.#previous = next.#previous;
    this.#previous.next = this;
    next.#previous = this;
  }

  remove(): void {
    this.#previous.next = this.next;
    this.next.#previous = this.#previous;
    this.next = this;
    this.#previous = this;
  }
}
