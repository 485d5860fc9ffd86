// Lets a memory store run on the clock of the test kit that uses it. A test creates its stores before that clock exists.
import type { Clock, Timer } from '../../ports/clock.js';

/** A memory store that keeps its own time has a method under this key. */
export const BORROW_CLOCK_KEY: unique symbol = Symbol.for('pulsework.borrow-clock');

/** Ends the loan of a clock. */
export type ReturnClock = () => void;

interface ClockBorrower {
  readonly [BORROW_CLOCK_KEY]?: (clock: Clock) => ReturnClock | undefined;
}

/** @returns undefined if `borrower` does not use the clock, like a real store or one that was given a clock. */
export function lendClock(borrower: object, clock: Clock): ReturnClock | undefined {
  return (borrower as ClockBorrower)[BORROW_CLOCK_KEY]?.(clock);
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

  [BORROW_CLOCK_KEY](clock: Clock): ReturnClock {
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
