// Reports each settlement to the log, telemetry and plugins. Observer errors do not affect the message.
import { redactedError, redactedFailure } from '../../core/outcome/redacted-error.js';
import { PulseworkError } from '../../core/base/errors.js';
import { copyKey } from '../../core/message/copy-bytes.js';
import { copyUnlessFrozen } from '../../core/message/properties.js';
import { formatMessageId, type MessageId } from '../../core/message/message-id.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import type { Failure } from '../../core/outcome/failure-report.js';
import type { Settlement } from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';
import type { LogFields, Logger } from '../../ports/logger.js';
import type { RunObserver, SettlementReport } from '../../ports/telemetry.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { PendingSettlement } from '../state/pending-settlement.js';
import type { PluginHost } from '../hooks/plugin-host.js';
import type { OutcomeCounter } from '../hooks/outcome-counter.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import { hasErrorClass } from '../../core/base/error-class.js';
import { SETTLEMENT_CALL_DESCRIPTIONS, type SettlementCall } from './settlement-call.js';

export interface SettlementReporterOptions {
  readonly plan: HandlerPlan;
  readonly plugins: PluginHost;
  readonly telemetry: TelemetryHost;
  readonly outcomeCounter: OutcomeCounter;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly deliveryPause: { settled(settlement: Settlement): void } | undefined;
}

export class SettlementReporter {
  readonly #options: SettlementReporterOptions;

  constructor(options: SettlementReporterOptions) {
    this.#options = options;
  }

  /**
   * Tells the circuit breaker and the outcome counter, once. A success must count before its acknowledgement is confirmed.
   * Otherwise failures, which need no receipt, would appear to be consecutive.
   */
  recordInBreakerAndMeter(record: DeliveryRecord, pending: PendingSettlement): void {
    if (pending.isCounted) return;
    this.#options.deliveryPause?.settled(pending.settlement);
    this.#options.outcomeCounter.recordSettlement(record, pending);
    pending.isCounted = true;
  }

  reportSettled(record: DeliveryRecord, pending: PendingSettlement): void {
    const { plugins, telemetry, logger } = this.#options;
    this.recordInBreakerAndMeter(record, pending);
    const level = logLevelOf(pending);
    const logged = logger.isEnabled?.(level) ?? true;
    const { observer } = pending;
    const observed = observer !== undefined || telemetry.observesSettlements || plugins.observesSettlements;
    if (!logged && !observed) return;
    const report = this.#buildReport(record, pending);
    // Entering the trace for a debug line would slow every successful message.
    if (logged && level === 'debug') this.#log(level, report, record.originId, pending);
    else if (logged) this.#logInTrace(level, report, record.originId, pending);
    if (!observed) return;
    const redacted = this.#redactReport(report);
    if (plugins.observesSettlements) this.#reportToPlugins(record, observer, redacted);
    telemetry.settled(observer, redacted);
  }

  /** Logs a failed broker call. @param delayMs the retry delay, or undefined if there is no retry. */
  logBrokerCallFailure(call: string, id: MessageId, error: Error, delayMs: number | undefined): void {
    const { logger, plan } = this.#options;
    const fields = { handler: plan.name, messageId: formatMessageId(id), againInMs: delayMs, error };
    logger.warn(`${call} failed`, fields);
  }

  /** Reports a failed settlement call. @param delayMs the retry delay, or undefined if the message is redelivered. */
  reportSettlementFailure(
    record: DeliveryRecord,
    pending: PendingSettlement,
    call: SettlementCall,
    error: Error,
    delayMs: number | undefined,
  ): void {
    this.logSettlementFailure(record, pending, call, error, delayMs);
    this.reportFailureToTelemetry(record, pending, call, error);
  }

  /** Reports a failed settlement call to the log only. */
  logSettlementFailure(
    record: DeliveryRecord,
    { observer }: PendingSettlement,
    call: SettlementCall,
    error: Error,
    delayMs: number | undefined,
  ): void {
    this.#loggerFor(record, observer).warn(`${SETTLEMENT_CALL_DESCRIPTIONS[call]} failed`, {
      againInMs: delayMs,
      error,
    });
  }

  /** Reports a failed settlement call to telemetry only. */
  reportFailureToTelemetry(
    record: DeliveryRecord,
    pending: PendingSettlement,
    call: SettlementCall,
    error: Error,
  ): void {
    const { observer } = pending;
    if (observer === undefined) return;
    const { telemetry, plan } = this.#options;
    telemetry.settlementFailed(
      observer,
      SETTLEMENT_CALL_DESCRIPTIONS[call],
      redactedError(error, plan.redact),
      this.#redactReport(this.#buildReport(record, pending)),
    );
  }

  logInterruptedRun(record: DeliveryRecord): void {
    this.#loggerFor(record).info('shutdown interrupted the handler; the message will be redelivered');
  }

  reportInternalError(record: DeliveryRecord, error: Error): void {
    this.#loggerFor(record).error('internal error while settling; the message will be retried', { error });
  }

  logRedeliveryPolicyFailure(record: DeliveryRecord, error: Error): void {
    this.#loggerFor(record).error('the redelivery policy failed; the default backoff is used', { error });
  }

  /** A closure inside `reportSettled` would allocate its variables for every message, even without plugins. */
  #reportToPlugins(record: DeliveryRecord, observer: RunObserver | undefined, report: SettlementReport): void {
    const { plugins, telemetry } = this.#options;
    telemetry.inTrace(observer, record.message.properties, () => plugins.settled(report));
  }

  #loggerFor(record: DeliveryRecord, observer?: RunObserver): Logger {
    const { logger, plan, telemetry } = this.#options;
    return telemetry.messageLogger(logger, plan.name, record, observer);
  }

  #buildReport(record: DeliveryRecord, { outcome, settlement, startedMs }: PendingSettlement): SettlementReport {
    const { plan, clock } = this.#options;
    const isPermanentFailure =
      settlement.kind === 'dead-letter' || settlement.kind === 'skip' || settlement.kind === 'block';
    const redeliver = settlement.kind === 'redeliver' ? settlement : undefined;
    return {
      handler: plan.name,
      subscription: plan.spec.subscription,
      topic: record.originTopic,
      topicTemplate: plan.topicTemplate,
      id: { ...record.message.id },
      originId: record.message.letter?.originId ?? record.message.redrivenFromId,
      key: copyKey(record.message.key),
      properties: copyUnlessFrozen(record.message.properties),
      attempt: record.attempt,
      outcome: outcome.kind,
      settlement: settlement.kind,
      strategy: redeliver?.strategy,
      delayMs: redeliver?.delayMs,
      cause: isPermanentFailure ? settlement.cause : undefined,
      failure: failureOf(outcome),
      durationMs: clock.now() - startedMs,
    };
  }

  /** Plugins and telemetry do not know the handler's `redact`. The logger applies it itself. */
  #redactReport(report: SettlementReport): SettlementReport {
    const { redact } = this.#options.plan;
    if (redact === undefined || report.failure === undefined) return report;
    return { ...report, failure: redactedFailure(report.failure, redact) };
  }

  #logInTrace(
    level: SettlementLogLevel,
    report: SettlementReport,
    messageId: string,
    pending: PendingSettlement,
  ): void {
    const write = (): void => this.#log(level, report, messageId, pending);
    this.#options.telemetry.logInTrace(pending.observer, report.properties, write);
  }

  #log(level: SettlementLogLevel, report: SettlementReport, messageId: string, { observer }: PendingSettlement): void {
    // Keys and properties are the users' data: they go to observers, not into every log line.
    // A logger without `isEnabled` gets a line per message, and copying with a rest pattern is slow.
    const { failure } = report;
    const fields: LogFields = {
      handler: report.handler,
      subscription: report.subscription,
      topic: report.topic,
      topicTemplate: report.topicTemplate,
      attempt: report.attempt,
      outcome: report.outcome,
      settlement: report.settlement,
      strategy: report.strategy,
      delayMs: report.delayMs,
      cause: report.cause,
      durationMs: report.durationMs,
      messageId,
      reason: failure?.reason,
      error: failure?.error,
      ...this.#options.telemetry.traceFields(observer, report.properties),
    };
    this.#options.logger[level](LOG_MESSAGE_BY_SETTLEMENT[report.settlement], fields);
  }
}

type SettlementLogLevel = 'debug' | 'info' | 'error';

const LOG_MESSAGE_BY_SETTLEMENT: Readonly<Record<SettlementReport['settlement'], string>> = {
  acknowledge: 'delivery acknowledged',
  redeliver: 'delivery will run again',
  'dead-letter': 'delivery dead-lettered',
  skip: 'delivery failed permanently; acknowledged without a dead letter',
  block: 'delivery failed permanently; blocked until manual intervention',
  leave: 'delivery left unacknowledged',
};

/** Program bugs are always logged as errors. Other failures are errors only when they are final. */
function logLevelOf({ settlement: { kind }, outcome }: PendingSettlement): SettlementLogLevel {
  if (outcome.kind === 'success') return 'debug';
  if (isProgrammingError(failureOf(outcome)?.error)) return 'error';
  if (kind === 'redeliver') return 'info';
  return kind === 'acknowledge' ? 'debug' : 'error';
}

const PROGRAMMING_ERROR_CODES: readonly unknown[] = [
  'HANDLER_RETURNED_NO_OUTCOME',
  'POLICY_FAILED',
  'HANDLER_TIMED_OUT',
  // An outgoing message rejected by its schema, the broker or `publishes` will be rejected again.
  'PUBLISH_REFUSED',
];

function isProgrammingError(error: Error | undefined): boolean {
  if (error instanceof PulseworkError) return PROGRAMMING_ERROR_CODES.includes(error.code);
  return (
    hasErrorClass(error, TypeError) ||
    hasErrorClass(error, ReferenceError) ||
    hasErrorClass(error, RangeError) ||
    hasErrorClass(error, SyntaxError)
  );
}

function failureOf(outcome: Outcome): Failure | undefined {
  return outcome.kind === 'success' ? undefined : outcome.failure;
}
