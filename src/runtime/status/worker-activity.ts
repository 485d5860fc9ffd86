// Records the activity of all handlers of a runtime, for its status reports and its dashboard.
import type { Clock, Timer } from '../../ports/clock.js';
import { HandlerActivity, SAMPLE_INTERVAL_MS } from './handler-activity.js';
import type { ObservedRunner } from './observed-runner.js';

export class WorkerActivity {
  /** Called after each sample. */
  onSample: (() => void) | undefined;
  readonly #runners: () => readonly ObservedRunner[];
  readonly #clock: Clock;
  readonly #fullName: (name: string) => string;
  readonly #activities: Map<string, HandlerActivity> = new Map();
  #sampledMs: number;
  #timer: Timer;

  /** Create it before the first delivery. */
  constructor(runners: () => readonly ObservedRunner[], clock: Clock, fullName: (name: string) => string) {
    this.#runners = runners;
    this.#clock = clock;
    this.#fullName = fullName;
    this.#sampledMs = clock.elapsedMs();
    this.#timer = clock.setTimer(SAMPLE_INTERVAL_MS, () => this.#sample());
    this.watchNewRunners();
  }

  /** By handler name. */
  get handlers(): ReadonlyMap<string, HandlerActivity> {
    return this.#activities;
  }

  /** Workflows add handlers to a running worker. */
  watchNewRunners(): void {
    for (const runner of this.#runners()) {
      if (this.#activities.has(runner.plan.name)) continue;
      const activity = new HandlerActivity(runner, this.#clock, this.#sampledMs, this.#fullName);
      this.#activities.set(runner.plan.name, activity);
      runner.meter.listener = activity;
    }
  }

  close(): void {
    this.#timer.cancel();
  }

  #sample(): void {
    for (const activity of this.#activities.values()) activity.sample();
    this.#sampledMs = this.#clock.elapsedMs();
    this.#timer = this.#clock.setTimer(SAMPLE_INTERVAL_MS, () => this.#sample());
    this.onSample?.();
  }
}
