// Limits how many tasks run at once. The others wait in order of arrival, and may give up.
import type { Timers } from './timers.js';
import { endsWithin } from './waits.js';

export class Semaphore {
  /** Tickets count up, because finding the first entry of a Map gets slower with each entry that was deleted before it. */
  readonly #wakeByTicket: Map<number, () => void> = new Map();
  #nextTicketToIssue = 0;
  #nextTicketToServe = 0;
  #freeCount: number;

  constructor(slotCount: number) {
    this.#freeCount = slotCount;
  }

  /** Holds a slot until `work` ends. Calls `work` synchronously if a slot is free. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    if (!this.tryAcquire()) await new Promise<void>((resolve) => this.#enqueue(resolve));
    try {
      return await work();
    } finally {
      this.release();
    }
  }

  tryAcquire(): boolean {
    if (this.#freeCount === 0) return false;
    this.#freeCount -= 1;
    return true;
  }

  /** Call when `tryAcquire` has failed. @returns false if no slot came within `limitMs` and before `cancelled` */
  async wait(clock: Timers, limitMs: number, cancelled?: Promise<void>): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const ticket = this.#enqueue(resolve);
    await endsWithin(clock, promise, limitMs, cancelled);
    const wasStillWaiting = this.#wakeByTicket.delete(ticket);
    return !wasStillWaiting;
  }

  /** Call when `tryAcquire` has failed, with a signal that has not aborted yet. @returns false if it aborted first */
  waitUnlessAborted(signal: AbortSignal): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (): void => {
        this.#wakeByTicket.delete(ticket);
        signal.removeEventListener('abort', end);
        resolve(!signal.aborted);
      };
      const ticket = this.#enqueue(end);
      signal.addEventListener('abort', end);
    });
  }

  /** Hands the slot directly to the first waiter, so that a newcomer cannot overtake it. */
  release(): void {
    while (this.#nextTicketToServe < this.#nextTicketToIssue) {
      const ticket = this.#nextTicketToServe;
      this.#nextTicketToServe += 1;
      const wake = this.#wakeByTicket.get(ticket);
      // This waiter has given up.
      if (wake === undefined) continue;
      this.#wakeByTicket.delete(ticket);
      wake();
      return;
    }
    this.#freeCount += 1;
  }

  #enqueue(wake: () => void): number {
    const ticket = this.#nextTicketToIssue;
    this.#nextTicketToIssue += 1;
    this.#wakeByTicket.set(ticket, wake);
    return ticket;
  }
}
