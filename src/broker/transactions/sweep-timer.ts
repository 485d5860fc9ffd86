// Schedules sweeps while a transaction is open or an outcome is not fully applied. An idle timer would keep the process
// alive, so remaining cleanup waits for the next transaction.
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Clock, Timer } from '../../ports/clock.js';

export interface Sweep {
  readonly intervalMs: number;
  readonly run: () => Promise<void>;
}

export interface SweepTimerDependencies {
  readonly clock: Clock;
  readonly sweeps: readonly Sweep[];
  /** Whether a later sweep may have work to do. */
  readonly isSweepNeeded: () => Promise<boolean>;
  /** Called when a sweep fails. The sweep is retried at its next interval. */
  readonly onFailed: (error: Error) => void;
}

/** The delay before the final check after the last transaction ends. Participants need time to apply the outcome. */
const IDLE_CHECK_DELAY_MS = seconds(1);

interface ScheduledSweep extends Sweep {
  dueMs: number;
}

export class SweepTimer {
  readonly #deps: SweepTimerDependencies;
  readonly #sweeps: readonly ScheduledSweep[];
  #timer: Timer | undefined;
  #timerDueMs = 0;
  #isSweepRequested = false;
  #isClosed = false;
  #runningSweep: Promise<void> | undefined;

  constructor(deps: SweepTimerDependencies) {
    this.#deps = deps;
    this.#sweeps = deps.sweeps.map((sweep) => ({ ...sweep, dueMs: deps.clock.now() + sweep.intervalMs }));
  }

  /** Schedules sweeps because a transaction may be open. */
  scheduleSweeps(): void {
    this.#isSweepRequested = true;
    if (this.#timer !== undefined || this.#runningSweep !== undefined) return;
    this.#setTimer(this.#nextDueMs());
  }

  /** Brings the next check forward when the caller believes that no transaction is open. */
  scheduleIdleCheck(): void {
    const soonMs = this.#deps.clock.now() + IDLE_CHECK_DELAY_MS;
    if (this.#timer === undefined || this.#timerDueMs <= soonMs) return;
    this.#timer.cancel();
    this.#setTimer(soonMs);
  }

  /** Runs all sweeps now, whether due or not. @throws Any error from a sweep. */
  async runAll(): Promise<void> {
    for (const sweep of this.#sweeps) await this.#run(sweep);
    if (await this.#deps.isSweepNeeded()) this.scheduleSweeps();
  }

  /** Stops scheduling and waits for the running sweep. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#runningSweep;
  }

  #setTimer(dueMs: number): void {
    if (this.#isClosed) return;
    const { clock } = this.#deps;
    this.#timerDueMs = dueMs;
    this.#timer = clock.setTimer(Math.max(0, dueMs - clock.now()), () => {
      this.#timer = undefined;
      this.#runningSweep = this.#runDue();
    });
  }

  async #runDue(): Promise<void> {
    this.#isSweepRequested = false;
    try {
      for (const sweep of this.#sweeps) if (sweep.dueMs <= this.#deps.clock.now()) await this.#run(sweep);
      // Do not assign the result directly, because `scheduleSweeps` may be called during the await.
      if (await this.#deps.isSweepNeeded()) this.#isSweepRequested = true;
    } catch (error) {
      this.#isSweepRequested = true;
      if (!this.#isClosed) this.#deps.onFailed(toError(error));
    }
    this.#runningSweep = undefined;
    if (this.#isSweepRequested) this.#setTimer(this.#nextDueMs());
  }

  /** A failed sweep is retried at its next interval. */
  async #run(sweep: ScheduledSweep): Promise<void> {
    sweep.dueMs = this.#deps.clock.now() + sweep.intervalMs;
    if (!this.#isClosed) await sweep.run();
  }

  /** A sweep that became due while no timer was set does not make the timer fire immediately. */
  #nextDueMs(): number {
    const nowMs = this.#deps.clock.now();
    return Math.min(...this.#sweeps.map(({ dueMs, intervalMs }) => (dueMs > nowMs ? dueMs : nowMs + intervalMs)));
  }
}
