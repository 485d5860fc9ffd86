// Schedules sweeps while a transaction is open or an outcome is not fully applied. An idle timer would keep the process
// alive, so remaining cleanup waits for the next transaction.
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Clock, Timer } from '../../ports/clock.js';

export interface Sweep {
  readonly intervalMs: number;
  readonly run: () => Promise<void>;
}

export interface SweepTimerParts {
  readonly clock: Clock;
  readonly sweeps: readonly Sweep[];
  /** Whether a later sweep may have work to do. */
  readonly isNeeded: () => Promise<boolean>;
  /** Called when a sweep fails. The sweep is retried at its next interval. */
  readonly onFailed: (error: Error) => void;
}

/** The delay before the final check after the last transaction ends. Participants need time to apply the outcome. */
const FINAL_CHECK_DELAY_MS = seconds(1);

interface DueSweep extends Sweep {
  dueMs: number;
}

export class SweepTimer {
  readonly #parts: SweepTimerParts;
  readonly #sweeps: readonly DueSweep[];
  #timer: Timer | undefined;
  #timerDueMs = 0;
  #isSweepRequested = false;
  #isClosed = false;
  #running: Promise<void> | undefined;

  constructor(parts: SweepTimerParts) {
    this.#parts = parts;
    this.#sweeps = parts.sweeps.map((sweep) => ({ ...sweep, dueMs: parts.clock.now() + sweep.intervalMs }));
  }

  /** Schedules sweeps because a transaction may be open. */
  arm(): void {
    this.#isSweepRequested = true;
    if (this.#timer !== undefined || this.#running !== undefined) return;
    this.#set(this.#nextDueMs());
  }

  /** Brings the next check forward when the caller believes that no transaction is open. */
  checkSoon(): void {
    const soonMs = this.#parts.clock.now() + FINAL_CHECK_DELAY_MS;
    if (this.#timer === undefined || this.#timerDueMs <= soonMs) return;
    this.#timer.cancel();
    this.#set(soonMs);
  }

  /** Runs all sweeps now, whether due or not. @throws Any error from a sweep. */
  async runAll(): Promise<void> {
    for (const sweep of this.#sweeps) await this.#run(sweep);
    if (await this.#parts.isNeeded()) this.arm();
  }

  /** Stops scheduling and waits for the running sweep. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#running;
  }

  #set(dueMs: number): void {
    if (this.#isClosed) return;
    const { clock } = this.#parts;
    this.#timerDueMs = dueMs;
    this.#timer = clock.setTimer(Math.max(0, dueMs - clock.now()), () => {
      this.#timer = undefined;
      this.#running = this.#runDue();
    });
  }

  async #runDue(): Promise<void> {
    this.#isSweepRequested = false;
    try {
      for (const sweep of this.#sweeps) if (sweep.dueMs <= this.#parts.clock.now()) await this.#run(sweep);
      // Do not assign the result directly, because `arm` may be called during the await.
      if (await this.#parts.isNeeded()) this.#isSweepRequested = true;
    } catch (error) {
      this.#isSweepRequested = true;
      if (!this.#isClosed) this.#parts.onFailed(toError(error));
    }
    this.#running = undefined;
    if (this.#isSweepRequested) this.#set(this.#nextDueMs());
  }

  /** A failed sweep is retried at its next interval. */
  async #run(sweep: DueSweep): Promise<void> {
    sweep.dueMs = this.#parts.clock.now() + sweep.intervalMs;
    if (!this.#isClosed) await sweep.run();
  }

  /** A sweep that became due while no timer was set does not make the timer fire immediately. */
  #nextDueMs(): number {
    const nowMs = this.#parts.clock.now();
    return Math.min(...this.#sweeps.map(({ dueMs, intervalMs }) => (dueMs > nowMs ? dueMs : nowMs + intervalMs)));
  }
}
