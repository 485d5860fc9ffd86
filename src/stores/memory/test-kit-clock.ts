// Lets a memory store run on the clock of the test kit that uses it. A test creates its stores before that clock exists.
import type { Clock, Timer } from '../../ports/clock.js';

/**
 * A memory store that keeps its own time has its clock under this key. It is no method, because a test may wrap the
 * store in a proxy that delays, counts or fails every call.
 */
export const STORE_CLOCK_KEY: unique symbol = Symbol('pulsework.store-clock');

/** Ends the loan of a clock. */
export type ReturnClock = () => void;

/** @returns undefined for a store that does not take the clock, like a real store or one that was given a clock. */
export function lendClock(store: object, clock: Clock): ReturnClock | undefined {
  const own: unknown = Reflect.get(store, STORE_CLOCK_KEY);
  return own instanceof TestKitClock ? own.borrow(clock) : undefined;
}

/** Shows the time of the newest open test kit that has lent its clock, and otherwise that of the default clock. */
export class TestKitClock implements Clock {
  readonly #defaultClock: Clock;
  /** Oldest first. */
  readonly #borrowed: Set<Clock> = new Set();
  #current: Clock;
  /** Keeps `elapsedMs` continuous, so that a change of clock neither expires nor renews a record. */
  #elapsedOffsetMs: number = 0;

  constructor(defaultClock: Clock) {
    this.#defaultClock = defaultClock;
    this.#current = defaultClock;
  }

  now(): number {
    return this.#current.now();
  }

  elapsedMs(): number {
    return this.#current.elapsedMs() + this.#elapsedOffsetMs;
  }

  setTimer(delayMs: number, run: () => void): Timer {
    return this.#current.setTimer(delayMs, run);
  }

  nextTurn(run: () => void): void {
    this.#current.nextTurn(run);
  }

  borrow(clock: Clock): ReturnClock {
    this.#borrowed.add(clock);
    this.#switchToNewest();
    return () => {
      this.#borrowed.delete(clock);
      this.#switchToNewest();
    };
  }

  #switchToNewest(): void {
    // Fractions would make a record expire a rounding error early or late.
    const elapsedMs = Math.ceil(this.elapsedMs());
    this.#current = [...this.#borrowed].at(-1) ?? this.#defaultClock;
    this.#elapsedOffsetMs = elapsedMs - this.#current.elapsedMs();
  }
}
