// Applies `ackTimeoutMs`. Each timeout counts as an attempt and offers the message to other workers. The run continues
// and may still settle the message, until the attempts are nearly used up.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { setRunTimeout } from '../../core/handler/untimed-wait.js';
import { retryAfter } from '../../core/outcome/outcome.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import { dueTimeAfter } from '../../pulsar/shared/redelivery/negative-ack-tracker.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { ArrivedMessage } from '../state/arrived-message.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import type { RunResult } from '../state/disposition.js';
import { canBeNackedIndividually } from '../state/individual-nack.js';
import type { HandlerRun } from './handler-run.js';

export interface AckTimeoutsOptions {
  readonly plan: Pick<HandlerPlan, 'name' | 'policy' | 'ackTimeoutBackoff'>;
  readonly timeoutMs: number;
  readonly registry: DeliveryRegistry;
  readonly clock: Clock;
  readonly random: () => number;
  readonly logger: Logger;
  readonly telemetry: Pick<TelemetryHost, 'messageLogger'>;
  /** Counts an abandoned run until `ended` resolves. */
  readonly trackAbandonedRun: (ended: Promise<unknown>) => void;
}

interface WatchedRun {
  readonly record: DeliveryRecord;
  readonly run: HandlerRun;
  readonly running: Promise<RunResult>;
  readonly resolve: (result: RunResult) => void;
  /** The attempt that the next timeout ends. */
  attempt: number;
  /** The copy that was last offered to other workers. The message is back once the record has a newer copy. */
  lastNackedCopy: ArrivedMessage | undefined;
}

export class AckTimeouts {
  readonly #options: AckTimeoutsOptions;
  readonly #timerByRun: Map<WatchedRun, Timer> = new Map();

  constructor(options: AckTimeoutsOptions) {
    this.#options = options;
  }

  /** Time spent waiting for a batch, a rate limit or a store does not count. */
  applyTimeout(record: DeliveryRecord, run: HandlerRun, running: Promise<RunResult>): Promise<RunResult> {
    return new Promise((resolve, reject) => {
      const watch: WatchedRun = { record, run, running, resolve, attempt: record.attempt, lastNackedCopy: undefined };
      run.onTimeoutChange((isActive) => {
        if (run.interruption !== undefined) return;
        if (isActive) this.#startTimer(watch);
        else this.#stopTimer(watch);
      });
      if (run.isTimeoutActive) this.#startTimer(watch);
      running.finally(() => this.#stopTimer(watch)).then(resolve, reject);
    });
  }

  close(): void {
    for (const watch of this.#timerByRun.keys()) this.#stopTimer(watch);
  }

  #startTimer(watch: WatchedRun): void {
    this.#stopTimer(watch);
    const timeoutMs = this.#timeoutMsForAttempt(watch.attempt);
    const timer = setRunTimeout(this.#options.clock, watch.run, timeoutMs, () => this.#onTimeout(watch));
    this.#timerByRun.set(watch, timer);
  }

  #stopTimer(watch: WatchedRun): void {
    this.#timerByRun.get(watch)?.cancel();
    this.#timerByRun.delete(watch);
  }

  #onTimeout(watch: WatchedRun): void {
    const { plan, timeoutMs: ackTimeoutMs, registry, telemetry, logger } = this.#options;
    const { record, run } = watch;
    this.#timerByRun.delete(watch);
    if (run.isInterruptedBy('DRAIN_DEADLINE_PASSED')) return;
    const ownsMessage = record.message !== watch.lastNackedCopy;
    if (ownsMessage) {
      record.restoreAttempts(watch.attempt - 1);
      watch.attempt = record.attempt;
    }
    // The last attempt gets a new run, because this one may never end.
    if (watch.attempt >= plan.policy.maxDeliveries - 1) return this.#abandonRun(watch, ownsMessage);
    watch.attempt++;
    this.#startTimer(watch);
    if (!ownsMessage) return;
    const log = telemetry.messageLogger(logger, plan.name, record);
    log.warn('ack timeout exceeded; the handler is still running', { ackTimeoutMs });
    if (!canBeNackedIndividually(record.message.id)) return;
    watch.lastNackedCopy = record.message;
    registry.recordAckTimeout(record.message.id);
    registry.requestRedelivery(record);
  }

  /** Frees the slot. Only the worker that has the message may fail it, because another may have completed it. */
  #abandonRun({ record, run, running, resolve, attempt }: WatchedRun, ownsMessage: boolean): void {
    const { plan, timeoutMs: ackTimeoutMs, registry, telemetry, logger } = this.#options;
    const text = `handler ${JSON.stringify(plan.name)} exceeded its ack timeout of ${ackTimeoutMs} ms`;
    const error = new PulseworkError('HANDLER_TIMED_OUT', text);
    const log = telemetry.messageLogger(logger, plan.name, record);
    log.error('abandoned a handler after its ack timeout; make it finish sooner or raise "ackTimeoutMs"', {
      ackTimeoutMs,
    });
    run.interrupt(error);
    if (run.abandon()) this.#options.trackAbandonedRun(running);
    if (ownsMessage) return resolve(retryAfter(0, error));
    record.restoreAttempts(Math.max(record.attempt, attempt));
    // Drop the record now, so that a copy that arrives before the settlement starts a new delivery.
    registry.leaveUnacked(record);
    resolve('reassigned');
  }

  #timeoutMsForAttempt(attempt: number): number {
    const { plan, timeoutMs, random, logger } = this.#options;
    try {
      return plan.ackTimeoutBackoff === undefined
        ? timeoutMs
        : dueTimeAfter(timeoutMs, plan.ackTimeoutBackoff(attempt - 1, random));
    } catch (error) {
      const fields = { handler: plan.name, error: toError(error) };
      logger.error('"ackTimeoutBackoff" failed; using "ackTimeoutMs" without backoff', fields);
      return timeoutMs;
    }
  }
}
