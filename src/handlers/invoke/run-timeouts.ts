// Applies `timeoutMs` to handler runs, and abandons a run that ignores its signal for `abandonAfterMs`.
import { PulseworkError } from '../../core/base/errors.js';
import { setRunTimeout } from '../../core/handler/untimed-wait.js';
import { retry, type Outcome, dependencyDown } from '../../core/outcome/outcome.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import { FixedDurationTimeouts, type Deadline } from '../base/fixed-duration-timeouts.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { RunResult } from '../state/disposition.js';
import type { HandlerRun } from './handler-run.js';
import type { PendingCall, Publishers } from '../publish/publishers.js';
import { dependencyOf, findOutageCause, tagErrorAsOutage, type StallTarget } from '../base/publish-failure.js';

/** A handler warns when its timeouts outnumber its other runs by this many for each slot. */
const TIMEOUTS_PER_SLOT_TO_WARN = 3;

export interface RunTimeoutsOptions {
  readonly plan: Pick<HandlerPlan, 'name' | 'abandonAfterMs' | 'ordering' | 'concurrency' | 'maxInFlight'>;
  readonly timeoutMs: number;
  readonly publishers: Pick<Publishers, 'trackPendingCalls'>;
  readonly telemetry: TelemetryHost;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Counts an abandoned run until `ended` resolves. @returns how many are still executing. */
  readonly trackAbandonedRun: (ended: Promise<unknown>) => number;
}

export class RunTimeouts {
  readonly #options: RunTimeoutsOptions;
  readonly #timeouts: FixedDurationTimeouts;
  readonly #abandonDeadlines: FixedDurationTimeouts;
  readonly #pendingCalls: ReadonlySet<PendingCall>;
  /** Consecutive timeouts would miss a handler that reports outages, because some runs succeed after each pause. */
  #excessTimeouts = 0;
  #hasWarned = false;

  constructor(options: RunTimeoutsOptions) {
    this.#options = options;
    this.#pendingCalls = options.publishers.trackPendingCalls();
    this.#timeouts = new FixedDurationTimeouts(options.clock, options.timeoutMs);
    this.#abandonDeadlines = new FixedDurationTimeouts(options.clock, options.plan.abandonAfterMs);
  }

  /**
   * On timeout the signal aborts and the run fails, unless it then reports an outage. The outcome is withheld until the
   * run ends or `abandonAfterMs` passes, so that a retry does not overlap it.
   */
  applyTimeout(record: DeliveryRecord, run: HandlerRun, running: Promise<RunResult>): Promise<RunResult> {
    return new Promise((resolve) => {
      let deadline: Deadline | undefined;
      let stalledTarget: StallTarget | undefined;
      const abandon = (): void => {
        record.abandonRun(running);
        if (run.abandon()) this.#reportAbandoned(record, this.#options.trackAbandonedRun(running));
        resolve(this.#timeoutOutcome(stalledTarget ?? this.#targetStalledDuring(record)));
      };
      const expired = (): void => {
        // A run interrupted by shutdown does not time out.
        if (run.interruption !== undefined) return;
        stalledTarget = this.#targetStalledDuring(record);
        record.hasTimedOut = true;
        if (stalledTarget === undefined) this.#countTimeout();
        run.interrupt(this.#timeoutError());
        deadline = this.#abandonDeadlines.add(abandon);
      };
      let untimedBeforeMs = 0;
      // Only a run with untimed waits needs a timer of its own.
      const onDue = (): void => {
        if (run.untimedWaits === undefined) return expired();
        const timer = setRunTimeout(this.#options.clock, run, 0, expired, untimedBeforeMs);
        deadline = { remove: () => timer.cancel() };
      };
      run.onTimeoutChange((isActive) => {
        deadline?.remove();
        untimedBeforeMs = run.untimedWaits?.totalMs ?? 0;
        if (isActive) deadline = this.#timeouts.add(onDue);
      });
      if (run.isTimeoutActive) deadline = this.#timeouts.add(onDue);
      void running.then((result) => {
        deadline?.remove();
        if (run.interruption === undefined && this.#excessTimeouts > 0) this.#excessTimeouts--;
        if (!run.isInterruptedBy('HANDLER_TIMED_OUT') || isOutageAfterTimeout(run, result, this.#options.plan)) {
          return resolve(result);
        }
        const error = typeof result === 'object' && result.kind === 'retry' ? result.failure.error : undefined;
        // A run that ends without an error got its receipt, so the topic was only slow. A store was down.
        const stalledStore = stalledTarget?.store === undefined ? undefined : stalledTarget;
        const target = error === undefined ? stalledStore : (stalledTarget ?? outageTargetOf(error));
        resolve(target === undefined && isRetryWithTimeoutError(result) ? result : this.#timeoutOutcome(target));
      });
    });
  }

  close(): void {
    this.#timeouts.clear();
    this.#abandonDeadlines.clear();
  }

  /** Only warns, because a lower concurrency would delay the healthy messages behind those that hang. */
  #countTimeout(): void {
    const { plan, timeoutMs, logger } = this.#options;
    const limit = TIMEOUTS_PER_SLOT_TO_WARN * plan.maxInFlight;
    if (this.#excessTimeouts === 0) this.#hasWarned = false;
    this.#excessTimeouts = Math.min(limit, this.#excessTimeouts + 1);
    if (this.#excessTimeouts < limit || this.#hasWarned || plan.concurrency === 1) return;
    this.#hasWarned = true;
    logger.warn(
      'most handler runs time out; if the dependency is up, the workers may be overloading it, so lower concurrency or raise timeoutMs, and do not add workers',
      { handler: plan.name, concurrency: plan.concurrency, timeoutMs },
    );
  }

  #reportAbandoned(record: DeliveryRecord, abandoned: number): void {
    const { plan, timeoutMs, telemetry, logger } = this.#options;
    const log = telemetry.messageLogger(logger, plan.name, record);
    log.error('abandoned a handler that kept running after its timeout; make it stop when delivery.signal aborts', {
      timeoutMs,
      abandoned,
    });
  }

  /** A call does not name its caller, so this finds one that began during the run and has used half of its timeout. */
  #targetStalledDuring(record: DeliveryRecord): StallTarget | undefined {
    const { timeoutMs, clock } = this.#options;
    for (const { target, startedMs } of this.#pendingCalls) {
      if (startedMs >= record.startedMs && clock.now() - startedMs >= timeoutMs / 2) return target;
    }
    return undefined;
  }

  /** A timeout that an unavailable topic or workflow store caused uses no attempt. */
  #timeoutOutcome(stalledTarget: StallTarget | undefined): Outcome {
    const error = this.#timeoutError();
    if (stalledTarget === undefined) return retry(error);
    tagErrorAsOutage({ kind: 'transient', error, ...stalledTarget });
    return dependencyDown(dependencyOf(stalledTarget), { scope: 'key', reason: error });
  }

  #timeoutError(): PulseworkError {
    const { plan, timeoutMs } = this.#options;
    return new PulseworkError(
      'HANDLER_TIMED_OUT',
      `handler ${JSON.stringify(plan.name)} timed out after ${timeoutMs} ms`,
    );
  }
}

/**
 * A dependency that hangs shows itself only after the timeout, so that report counts like an earlier one. The message may
 * be the cause, which only a trial with another message can show. A paused key or an ordered partition has no such trial.
 */
export function isOutageAfterTimeout(run: HandlerRun, result: RunResult, plan: Pick<HandlerPlan, 'ordering'>): boolean {
  if (!run.hasTimedOutAlone || plan.ordering === 'partition') return false;
  return typeof result === 'object' && result.kind === 'dependency-down' && result.scope !== 'key';
}

function outageTargetOf(error: Error): StallTarget | undefined {
  const { topic, store } = findOutageCause(error) ?? {};
  return topic === undefined && store === undefined ? undefined : { topic, store };
}

/** A plugin's timeout error is more specific. It may name a wait that preceded the handler. */
function isRetryWithTimeoutError(result: RunResult): boolean {
  const error = typeof result === 'object' && result.kind === 'retry' ? result.failure.error : undefined;
  return error instanceof PulseworkError && error.code === 'HANDLER_TIMED_OUT';
}
