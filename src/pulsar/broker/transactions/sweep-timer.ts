// Schedules sweeps while a transaction is open or an outcome is not fully applied. An idle timer would keep the process
// alive, so remaining cleanup waits for the next transaction.
import { toError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { Clock } from '../../../ports/clock.js';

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
  readonly #alarm: Alarm;
  #alarmDueMs = 0;
  #isSweepRequested = false;
  #isClosed = false;
  #runningSweep: Promise<void> | undefined;

  constructor(deps: SweepTimerDependencies) {
    this.#deps = deps;
    this.#alarm = new Alarm(deps.clock, () => void (this.#runningSweep = this.#runDue()));
    this.#sweeps = deps.sweeps.map((sweep) => ({ ...sweep, dueMs: deps.clock.now() + sweep.intervalMs }));
  }

  /** Schedules sweeps because a transaction may be open. */
  scheduleSweeps(): void {
    this.#isSweepRequested = true;
    if (this.#alarm.isSet || this.#runningSweep !== undefined) return;
    this.#setAlarm(this.#nextDueMs());
  }

  /** Brings the next check forward when the caller believes that no transaction is open. */
  scheduleIdleCheck(): void {
    const soonMs = this.#deps.clock.now() + IDLE_CHECK_DELAY_MS;
    if (!this.#alarm.isSet || this.#alarmDueMs <= soonMs) return;
    this.#setAlarm(soonMs);
  }

  /** Runs all sweeps now, whether due or not. */
  async runAll(): Promise<void> {
    if (await this.#runSweeps(() => true)) this.scheduleSweeps();
  }

  /** Stops scheduling and waits for the running sweep. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#alarm.close();
    await this.#runningSweep;
  }

  #setAlarm(dueMs: number): void {
    this.#alarmDueMs = dueMs;
    this.#alarm.set(dueMs - this.#deps.clock.now());
  }

  async #runDue(): Promise<void> {
    this.#isSweepRequested = false;
    // Do not assign the result directly, because `scheduleSweeps` may be called during the await.
    if (await this.#runSweeps(({ dueMs }) => dueMs <= this.#deps.clock.now())) this.#isSweepRequested = true;
    this.#runningSweep = undefined;
    if (this.#isSweepRequested) this.#setAlarm(this.#nextDueMs());
  }

  /** Reports a failure instead of throwing it. @returns Whether a later sweep may have work to do. */
  async #runSweeps(isDue: (sweep: ScheduledSweep) => boolean): Promise<boolean> {
    try {
      for (const sweep of this.#sweeps) if (isDue(sweep)) await this.#run(sweep);
      return await this.#deps.isSweepNeeded();
    } catch (error) {
      if (!this.#isClosed) this.#deps.onFailed(toError(error));
      return true;
    }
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
