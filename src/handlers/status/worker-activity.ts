// Records the activity of all handlers of a runtime, for its status reports and its dashboard.
import { PollingLoop } from '../../core/base/async/timers.js';
import type { Clock } from '../../ports/clock.js';
import { sampleTimersOf } from '../../ports/sample-timers.js';
import { HandlerActivity, SAMPLE_INTERVAL_MS } from './handler-activity.js';
import type { ObservedRunner } from './observed-runner.js';

export class WorkerActivity {
  /** Called after each sample. */
  onSample: (() => void) | undefined;
  readonly #runners: () => readonly ObservedRunner[];
  readonly #clock: Clock;
  readonly #toFullTopicName: (name: string) => string;
  readonly #activityByHandler: Map<string, HandlerActivity> = new Map();
  #lastSampleMs: number;
  readonly #sampling: PollingLoop;

  /** Create it before the first delivery. */
  constructor(runners: () => readonly ObservedRunner[], clock: Clock, toFullTopicName: (name: string) => string) {
    this.#runners = runners;
    this.#clock = clock;
    this.#toFullTopicName = toFullTopicName;
    this.#lastSampleMs = clock.elapsedMs();
    this.#sampling = new PollingLoop(sampleTimersOf(clock), SAMPLE_INTERVAL_MS, () => this.#sampleAllHandlers());
    this.#sampling.start();
    this.watchNewRunners();
  }

  /** By handler name. */
  get activityByHandler(): ReadonlyMap<string, HandlerActivity> {
    return this.#activityByHandler;
  }

  /** Workflows add handlers to a running worker. */
  watchNewRunners(): void {
    for (const runner of this.#runners()) {
      if (this.#activityByHandler.has(runner.plan.name)) continue;
      const activity = new HandlerActivity(runner, this.#clock, this.#lastSampleMs, this.#toFullTopicName);
      this.#activityByHandler.set(runner.plan.name, activity);
      runner.outcomeCounter.listener = activity;
    }
  }

  close(): void {
    this.#sampling.close();
  }

  #sampleAllHandlers(): void {
    for (const activity of this.#activityByHandler.values()) activity.recordSample();
    this.#lastSampleMs = this.#clock.elapsedMs();
    this.onSample?.();
  }
}
