// A clock that advances only when a test tells it to. Timers run in due order, and promises settle between timers.
import { bisectFirstIndex } from '../../pulsar/broker/base/bisect.js';
import { checkOptionsArgument, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker, minutes } from '../../core/base/options.js';
import { toDelayMs, type Delay } from '../../core/base/temporal.js';
import type { Clock, Timer } from '../../ports/clock.js';
import { sleepOneRealMs, waitForRealEventLoopTurn } from '../../system/real-event-loop.js';

/** Longer than the pauses of a test that advances the clock between real I/O. */
const STOPPED_AFTER_REAL_MS = 200;

interface FakeTimer {
  readonly dueMs: number;
  readonly callback: () => void;
}

export interface AdvanceUntilOptions {
  /** Virtual milliseconds to advance per real millisecond. @default 100 */
  readonly stepMs?: number | undefined;
  /** Timeout in virtual milliseconds. @default 60 minutes */
  readonly maxMs?: number | undefined;
}

const ADVANCE_UNTIL_OPTIONS = {
  stepMs: option.durationMs({ minMs: 1 }),
  maxMs: option.durationMs(),
} satisfies OptionTable<AdvanceUntilOptions>;

/**
 * A virtual clock for tests. `advanceBy` does not wait for real I/O (files, sockets, databases, Node timers), so such
 * calls fail with CALL_TIMED_OUT. Use `advanceUntil` for real I/O, or use in-memory stores: `memoryAttemptStore` from
 * `pulsework/testing` and `memoryIdempotencyStore` from `pulsework`.
 * @example
 * const clock = new FakeClock();
 * const transport = embedded({ clock });
 * await clock.advanceBy(60_000);
 */
export class FakeClock implements Clock {
  /** Grows while a test advances the clock. @internal */
  activityCount: number = 0;
  /** The value of `activityCount` when the clock was last found stopped. Further waits then end at once. */
  #stoppedAtCount: number | undefined;
  #nowMs: number;
  /** Sorted by due time; equal times in the order they were set. */
  readonly #timers: FakeTimer[] = [];

  /** @param startMs epoch milliseconds. @default 2026-01-01T00:00:00Z */
  constructor(startMs: number = Date.UTC(2026, 0, 1)) {
    this.#nowMs = startMs;
  }

  now(): number {
    return this.#nowMs;
  }

  elapsedMs(): number {
    return this.#nowMs;
  }

  setTimer(delayMs: number, run: () => void): Timer {
    const timer: FakeTimer = { dueMs: this.#nowMs + Math.max(0, delayMs), callback: run };
    const index = bisectFirstIndex(this.#timers.length, (i) => (this.#timers[i]?.dueMs ?? Infinity) > timer.dueMs);
    this.#timers.splice(index, 0, timer);
    return {
      cancel: () => {
        const at = this.#timers.indexOf(timer);
        if (at >= 0) this.#timers.splice(at, 1);
      },
    };
  }

  /** Schedules `run` for the next call to `advanceBy`, including `advanceBy(0)`. */
  nextTurn(run: () => void): void {
    this.setTimer(0, run);
  }

  /** @internal */
  async waitUnlessStopped(work: Promise<void>): Promise<void> {
    const ended = work.then(() => true);
    let idleMs = 0;
    do {
      const before = this.activityCount;
      if (await Promise.race([ended, sleepOneRealMs().then(() => false)])) return;
      idleMs = this.activityCount === before ? idleMs + 1 : 0;
      if (idleMs >= STOPPED_AFTER_REAL_MS) this.#stoppedAtCount = before;
    } while (this.#stoppedAtCount !== this.activityCount);
  }

  /** Due times of the timers that are set, in milliseconds from now. */
  get pendingTimers(): readonly number[] {
    return this.#timers.map((timer) => timer.dueMs - this.#nowMs);
  }

  /**
   * Advances time and runs the timers that become due. Does not wait for real I/O.
   * @param ms Non-negative milliseconds. 0 runs only work that is already due.
   * @throws ConfigurationError if `ms` is not a valid duration.
   */
  async advanceBy(delay: Delay): Promise<void> {
    const ms = toDelayMs(delay);
    const check = new OptionChecker('advanceBy');
    check.required({ ms }, { ms: 'a duration in milliseconds' });
    check.durationMs('ms', ms);
    check.throwIfAny();
    this.activityCount++;
    const targetMs = this.#nowMs + ms;
    await settlePromises();
    for (let timer = this.#timers[0]; timer !== undefined && timer.dueMs <= targetMs; timer = this.#timers[0]) {
      this.#timers.shift();
      this.#nowMs = Math.max(this.#nowMs, timer.dueMs);
      this.activityCount++;
      timer.callback();
      await settlePromises();
    }
    // An overlapping call may have advanced further.
    this.#nowMs = Math.max(this.#nowMs, targetMs);
  }

  /** Advances to the next due time and runs its timers. Returns false if no timer is set. */
  async advanceToNextTimer(): Promise<boolean> {
    await settlePromises();
    const next = this.#timers[0];
    if (next === undefined) return false;
    await this.advanceBy(next.dueMs - this.#nowMs);
    return true;
  }

  /**
   * Advances time until `condition` is true, for tests with real I/O. The real event loop runs for 1 ms before each
   * step, so by default I/O that takes under 300 ms meets a 30 s timeout. Raise `stepMs` for waits of hours.
   * @throws Error after `maxMs` of virtual time; any error from `condition`; ConfigurationError.
   */
  async advanceUntil(condition: () => boolean | Promise<boolean>, options: AdvanceUntilOptions = {}): Promise<void> {
    const check = new OptionChecker('advanceUntil');
    check.required({ condition }, { condition: 'a function' });
    check.function('condition', condition);
    checkOptionsArgument(ADVANCE_UNTIL_OPTIONS, options, check);
    check.throwIfAny();
    const { stepMs = 100, maxMs = minutes(60) } = options;
    const endMs = this.#nowMs + maxMs;
    await this.advanceBy(0);
    while (!(await condition())) {
      if (this.#nowMs >= endMs) throw new Error(`the condition did not hold within ${maxMs} ms of virtual time`);
      await sleepOneRealMs();
      await this.advanceBy(Math.min(stepMs, endMs - this.#nowMs));
    }
  }
}

/** Waits for all promises that can settle without timers or I/O. */
export function settlePromises(): Promise<void> {
  return waitForRealEventLoopTurn();
}
