// The span of one run, from the start of the handler until settlement finishes or first fails.
import { SpanStatusCode, context as contextApi, type Context, type Span } from '@opentelemetry/api';
import type { EventType } from '../core/handler/routing.js';
import { errorMessage } from '../core/outcome/failure-report.js';
import type { Redact } from '../core/outcome/redaction.js';
import type { LogFields } from '../ports/logger.js';
import type { SettlementReport } from '../ports/telemetry.js';
import type { TraceScope } from '../ports/trace-scope.js';
import { toSpanException, redactAndTruncate, errorCodeOrName } from './error-attributes.js';
import type { FirstAttempts } from './first-attempts.js';
import type { OpenSpans, TrackedSpan } from './open-spans.js';
import * as names from './semconv.js';
import { logFieldsOf, withActiveSpan } from './span-scope.js';

export interface ProcessSpanDependencies {
  readonly span: Span;
  /** Contains the span and the message's baggage. */
  readonly context: Context;
  readonly openSpans: OpenSpans;
  readonly redact: Redact | undefined;
  /** Set if the message has no trace context. */
  readonly firstAttempts: FirstAttempts | undefined;
}

export class ProcessSpan implements TraceScope {
  readonly context: Context;
  readonly #span: Span;
  readonly #trackedSpan: TrackedSpan;
  readonly #redact: Redact | undefined;
  readonly #firstAttempts: FirstAttempts | undefined;
  #logFields: LogFields | undefined;

  constructor(deps: ProcessSpanDependencies) {
    this.#redact = deps.redact;
    this.#span = deps.span;
    this.#firstAttempts = deps.firstAttempts;
    this.context = deps.context;
    this.#trackedSpan = deps.openSpans.track(deps.span);
  }

  /** A getter, because a field would be set for every message. */
  get kind(): 'trace-scope' {
    return 'trace-scope';
  }

  get logFields(): LogFields | undefined {
    return (this.#logFields ??= logFieldsOf(this.context));
  }

  runInContext<T>(run: () => T): T {
    return contextApi.with(this.context, run);
  }

  runInSpan<T>(run: () => T): T {
    return withActiveSpan(this.#span, run);
  }

  setRoute(type: EventType, method: string | undefined): void {
    if (!this.#trackedSpan.isOpen) return;
    this.#span.setAttribute(names.EVENT_TYPE, String(type));
    if (method !== undefined) this.#span.setAttribute(names.METHOD, method);
  }

  /** @param errorType undefined where the run was no error. */
  endAsSettled(report: SettlementReport, errorType: string | undefined): void {
    this.#firstAttempts?.record(report, this.#span.spanContext());
    if (!this.#trackedSpan.isOpen) return;
    setOutcomeAttributes(this.#span, report);
    if (errorType !== undefined) this.#recordFailure(report, errorType);
    this.#trackedSpan.end();
  }

  /** Ends the span now, because settlement retries can continue for hours. */
  endAsSettlementFailed(call: string, error: Error, report: SettlementReport, errorType: string | undefined): void {
    if (!this.#trackedSpan.isOpen) return;
    this.#span.addEvent('pulsework.settlement_failed', {
      [names.SETTLEMENT_CALL]: call,
      [names.ERROR_TYPE]: errorCodeOrName(error),
      'exception.message': redactAndTruncate(errorMessage(error), this.#redact),
    });
    this.endAsSettled(report, errorType);
  }

  endAsDropped(): void {
    if (!this.#trackedSpan.isOpen) return;
    this.#span.setAttribute(names.RUN_DROPPED, true);
    this.#trackedSpan.end();
  }

  #recordFailure({ failure, cause }: SettlementReport, errorType: string): void {
    const redact = this.#redact;
    const reason = redactAndTruncate(failure?.reason ?? cause ?? errorType, redact, failure?.error);
    this.#span.setAttribute(names.ERROR_TYPE, errorType);
    this.#span.setStatus({ code: SpanStatusCode.ERROR, message: reason });
    if (failure?.error !== undefined) this.#span.recordException(toSpanException(failure.error, redact));
  }
}

function setOutcomeAttributes(span: Span, { outcome, settlement, strategy, delayMs, cause }: SettlementReport): void {
  const acknowledgment = acknowledgmentType(settlement, strategy);
  span.setAttribute(names.OUTCOME, outcome);
  span.setAttribute(names.SETTLEMENT, settlement);
  if (strategy !== undefined) span.setAttribute(names.STRATEGY, strategy);
  if (delayMs !== undefined) span.setAttribute(names.DELAY_MS, delayMs);
  if (cause !== undefined) span.setAttribute(names.DEAD_LETTER_CAUSE, cause);
  if (acknowledgment !== undefined) span.setAttribute(names.ACKNOWLEDGMENT_TYPE, acknowledgment);
}

/** The acknowledgement type as the Java client names it. Undefined if nothing is sent to the broker yet. */
function acknowledgmentType(
  settlement: SettlementReport['settlement'],
  strategy: SettlementReport['strategy'],
): string | undefined {
  switch (settlement) {
    case 'acknowledge':
    case 'dead-letter':
    case 'skip':
      return 'acknowledge';
    case 'redeliver':
      if (strategy === 'local') return undefined;
      return strategy === 'republish' ? 'acknowledge' : 'negative_acknowledge';
    case 'block':
    case 'leave':
      return undefined;
  }
}
