// Records the attempt, tracks the ack timeout, runs the handler and settles its outcome. Never rejects.
import { toError } from '../core/base/errors.js';
import type { Outcome } from '../core/outcome/outcome.js';
import type { Clock } from '../ports/clock.js';
import type { Logger } from '../ports/logger.js';
import type { AckTimeoutTracker } from '../redelivery/ack-timeout-tracker.js';
import type { DeliveryRecord, GivenUp } from './state/delivery-record.js';
import type { DeliveryRegistry } from './state/delivery-registry.js';
import type { Dispatcher, RunResult } from './invoke/handler-invoker.js';
import { NO_FAILURES } from './state/failure-histories.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import type { RecordedRuns } from './invoke/recorded-runs.js';
import type { Disposition, Settler } from './settle/settler.js';
import { NOT_NOW } from './settle/settler.js';
import type { TelemetryHost } from './hooks/telemetry-host.js';

/** Retry delay after an internal error. Long enough to avoid flooding the log. */
const AFTER_FAULT_MS = 60_000;

export interface DeliveryRunnerOptions {
  readonly plan: HandlerPlan;
  readonly registry: DeliveryRegistry;
  readonly dispatcher: Dispatcher;
  readonly settler: Settler;
  /** Undefined without `ackTimeoutMs`. */
  readonly ackTimeouts: AckTimeoutTracker | undefined;
  /** Undefined without an AttemptStore. */
  readonly recordedRuns: RecordedRuns | undefined;
  readonly telemetry: TelemetryHost;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called with the handler's outcome before it is settled. */
  readonly onOutcome: (record: DeliveryRecord, outcome: Outcome) => void;
}

export class DeliveryRunner {
  readonly #options: DeliveryRunnerOptions;
  #lastRunMs: number | undefined;

  constructor(options: DeliveryRunnerOptions) {
    this.#options = options;
  }

  /** When the last run started, epoch milliseconds; undefined before the first. */
  get lastRunMs(): number | undefined {
    return this.#lastRunMs;
  }

  run(record: DeliveryRecord): Promise<Disposition> {
    const { recordedRuns, clock } = this.#options;
    record.begin(clock.now());
    const ending =
      recordedRuns === undefined
        ? this.#run(record)
        : recordedRuns.run(
            record,
            () => this.#run(record),
            (outcome) => this.#settleWithoutRun(record, outcome),
          );
    return ending.catch((error: unknown) => this.#fault(record, error));
  }

  /** Resumes a failed settlement. */
  resume(record: DeliveryRecord): Promise<Disposition> {
    return this.#settleNow(record, (settler) => settler.resume(record));
  }

  /** Settles a blocked message that an operator skipped. */
  giveUp(record: DeliveryRecord, givenUp: GivenUp): Promise<Disposition> {
    return this.#settleNow(record, (settler) => settler.giveUp(record, givenUp));
  }

  /** Resets the attempt count of a message that an operator released. */
  async forgetAttempts(record: DeliveryRecord): Promise<void> {
    record.givenUp = undefined;
    record.dueMs = 0;
    record.history = { ...NO_FAILURES, uncounted: record.message.redeliveryCount };
    await this.#options.recordedRuns?.forgetAttempts(record);
  }

  /** Detaches the observer from an unfinished settlement, which continues after a redelivery. */
  letGo(record: DeliveryRecord): void {
    const { pending } = record;
    if (pending === undefined) return;
    this.#options.telemetry.dropped(pending.observer);
    record.pending = { ...pending, observer: undefined };
  }

  /** Settles outside a run and records the result in the attempt store. */
  #settleNow(record: DeliveryRecord, settle: (settler: Settler) => Promise<Disposition>): Promise<Disposition> {
    const { settler, recordedRuns, clock } = this.#options;
    record.begin(clock.now());
    const ending = settle(settler);
    const recorded = recordedRuns === undefined ? ending : recordedRuns.ending(record, ending);
    return recorded.catch((error: unknown) => this.#fault(record, error));
  }

  #run(record: DeliveryRecord): Promise<Disposition> {
    const { dispatcher, ackTimeouts, clock, plan } = this.#options;
    this.#lastRunMs = record.startedMs = clock.now();
    const watched = record.message;
    ackTimeouts?.add(watched);
    let observed = plan.batch === undefined;
    // Time spent waiting for a batch does not count as running.
    const onCollecting = (collecting: boolean): void => {
      record.startedMs = clock.now();
      observed = !collecting;
      if (collecting) ackTimeouts?.remove(watched.id);
      else ackTimeouts?.add(watched);
    };
    try {
      const outcome = dispatcher.run(record, plan.batch && onCollecting);
      if (outcome instanceof Promise) {
        return outcome
          .finally(() => ackTimeouts?.remove(watched.id))
          .then((ended) => this.#settle(record, ended, observed));
      }
      ackTimeouts?.remove(watched.id);
      return this.#settle(record, outcome, observed);
    } catch (error) {
      return Promise.reject(toError(error));
    }
  }

  /** @param observed false for a delivery that has its outcome before its batch has started. */
  #settle(record: DeliveryRecord, result: RunResult, observed: boolean): Promise<Disposition> {
    const { settler, onOutcome, telemetry, plan } = this.#options;
    if (result === 'put-off' || result === 'cut-short') {
      telemetry.dropped(record.observer);
      return Promise.resolve(result === 'put-off' ? NOT_NOW : this.#cutShort(record));
    }
    if (!observed) record.observer = telemetry.startRun(plan, record);
    onOutcome(record, result);
    return settler.settle(record, result);
  }

  /** Without a run there is no observer. */
  #settleWithoutRun(record: DeliveryRecord, outcome: Outcome): Promise<Disposition> {
    const { settler, onOutcome, clock } = this.#options;
    record.startedMs = clock.now();
    record.observer = undefined;
    onOutcome(record, outcome);
    return settler.settle(record, outcome);
  }

  /** Leaves the message for another worker without using an attempt. */
  #cutShort(record: DeliveryRecord): Disposition {
    const { registry, logger, plan, telemetry } = this.#options;
    logger.info('shutdown interrupted the handler; the message will be redelivered', {
      ...record.lineFields(plan.name),
      ...telemetry.logFields(record.observer),
    });
    registry.giveBack(record);
    return { kind: 'left', fatal: undefined };
  }

  /** An internal error must not lose the message, so it is retried. */
  #fault(record: DeliveryRecord, error: unknown): Disposition {
    const { logger, plan, telemetry } = this.#options;
    telemetry.dropped(record.pending?.observer ?? record.observer);
    logger.error('internal error while settling; the message will be retried', {
      ...record.lineFields(plan.name),
      error: toError(error),
    });
    return { kind: 'keep', delayMs: AFTER_FAULT_MS, outage: undefined };
  }
}
