// Warns about slow runs while they are in progress, so that hanging handlers are visible. All runs share one timer,
// because a timer per run would dominate the cost.
import { AsyncResource } from 'node:async_hooks';
import { assertValidOptions, option, type OptionTable } from '../core/base/option-table.js';
import type { Delivery } from '../core/handler/delivery.js';
import type { Outcome } from '../core/outcome/outcome.js';
import type { Timer } from '../ports/clock.js';
import type { LogFields } from '../ports/logger.js';
import type { Plugin } from '../ports/plugin.js';
import type { RuntimeControl } from '../ports/runtime-view.js';

export interface SlowHandlerWarningOptions {
  /** Milliseconds after which a run is slow, 1 or more. */
  readonly afterMs: number;
  /** Whether to repeat the warning every `afterMs`. @default false: one warning per run */
  readonly repeat?: boolean | undefined;
}

/** Maximum simultaneous warnings, since a whole batch becomes slow at once. One more line counts the rest. */
const MAX_WARNINGS_AT_ONCE = 20;

const SLOW_HANDLER_WARNING_OPTIONS = {
  afterMs: option.durationMs({ minMs: 1, required: 'a duration in milliseconds' }),
  repeat: option.boolean(),
} satisfies OptionTable<SlowHandlerWarningOptions>;

/**
 * Creates a plugin that warns when a run exceeds `afterMs`, logging the handler, message, attempt and elapsed time. For
 * batch handlers, this includes the wait for the batch.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const plugins = [slowHandlerWarning({ afterMs: seconds(10) })];
 */
export function slowHandlerWarning(options: SlowHandlerWarningOptions): Plugin {
  assertValidOptions('slowHandlerWarning', SLOW_HANDLER_WARNING_OPTIONS, options, '{ afterMs: seconds(10) }');
  return new SlowHandlerWarning(options.afterMs, options.repeat ?? false);
}

/** A linked list node. A Set would be rehashed constantly, and cost more than a timer per run. */
interface WatchedRun {
  /** The run's async context. Without it, warnings would carry the trace of the run that set the timer. */
  readonly context: AsyncResource;
  readonly delivery: Delivery;
  readonly startedMs: number;
  warnAtMs: number;
  previous: WatchedRun | undefined;
  next: WatchedRun | undefined;
}

class SlowHandlerWarning implements Plugin {
  readonly name = 'slow-handler-warning';
  readonly #warnAfterMs: number;
  readonly #repeatsWarning: boolean;
  /** Sorted by due time, because all runs have the same delay and are appended at the end. */
  #oldestRun: WatchedRun | undefined;
  #newestRun: WatchedRun | undefined;
  #runtime: RuntimeControl | undefined;
  #timer: Timer | undefined;

  constructor(warnAfterMs: number, repeatsWarning: boolean) {
    this.#warnAfterMs = warnAfterMs;
    this.#repeatsWarning = repeatsWarning;
  }

  onStart(runtime: RuntimeControl): void {
    this.#runtime = runtime;
  }

  async aroundHandler(delivery: Delivery, next: () => Outcome | Promise<Outcome>): Promise<Outcome> {
    const runtime = this.#runtime;
    if (runtime === undefined) return next();
    const startedMs = runtime.clock.now();
    const dueMs = startedMs + this.#warnAfterMs;
    const context = new AsyncResource('PulseworkSlowHandlerWarning');
    const run: WatchedRun = { context, delivery, startedMs, warnAtMs: dueMs, previous: undefined, next: undefined };
    this.#append(run);
    if (this.#timer === undefined) this.#setTimer(runtime, this.#warnAfterMs);
    try {
      return await next();
    } finally {
      this.#remove(run);
    }
  }

  onClose(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#runtime = undefined;
    this.#oldestRun = this.#newestRun = undefined;
  }

  /** If its run has finished by then, the timer is rescheduled for the oldest remaining run. */
  #setTimer(runtime: RuntimeControl, delayMs: number): void {
    this.#timer = runtime.clock.setTimer(delayMs, () => {
      this.#timer = undefined;
      const now = runtime.clock.now();
      this.#warnOverdue(runtime, now);
      if (this.#oldestRun !== undefined) this.#setTimer(runtime, Math.max(1, this.#oldestRun.warnAtMs - now));
    });
  }

  #warnOverdue({ logger }: RuntimeControl, now: number): void {
    let warned = 0;
    for (let run = this.#oldestRun; run !== undefined && run.warnAtMs <= now; run = this.#oldestRun) {
      this.#remove(run);
      if (this.#repeatsWarning) {
        run.warnAtMs = now + this.#warnAfterMs;
        this.#append(run);
      }
      warned += 1;
      const warn = (): void => logger.warn('handler is slow and still running', logFieldsOf(run, now));
      if (warned <= MAX_WARNINGS_AT_ONCE) run.context.runInAsyncScope(warn);
    }
    if (warned > MAX_WARNINGS_AT_ONCE) logger.warn('more handlers are slow', { runs: warned - MAX_WARNINGS_AT_ONCE });
  }

  #append(run: WatchedRun): void {
    run.previous = this.#newestRun;
    if (this.#newestRun === undefined) this.#oldestRun = run;
    else this.#newestRun.next = run;
    this.#newestRun = run;
  }

  /** Does nothing if the run was already removed by a warning or by closing. */
  #remove(run: WatchedRun): void {
    const { previous, next } = run;
    if (previous !== undefined) previous.next = next;
    else if (this.#oldestRun === run) this.#oldestRun = next;
    if (next !== undefined) next.previous = previous;
    else if (this.#newestRun === run) this.#newestRun = previous;
    run.previous = run.next = undefined;
  }
}

function logFieldsOf({ delivery, startedMs }: WatchedRun, now: number): LogFields {
  return {
    handler: delivery.handler,
    topic: delivery.topic,
    messageId: delivery.originId,
    attempt: delivery.attempt,
    elapsedMs: now - startedMs,
  };
}
