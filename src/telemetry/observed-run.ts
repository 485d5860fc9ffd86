// Forwards run events to optional metrics and spans. Metrics come first, because a span processor may throw.
import type { LogFields } from '../ports/logger.js';
import type {
  BatchObserver,
  CallObserver,
  RunObserver,
  RunStart,
  SettlementReport,
  TransactionCall,
} from '../ports/telemetry.js';
import type { CallSpan } from './call-span.js';
import { errorTypeOf } from './failure-facts.js';
import type { RunMeter } from './metering.js';
import type { ProcessSpan } from './process-span.js';

/** Creates observers for the calls that settle a run. */
export interface SettlementObserverFactory {
  /** Undefined if acknowledgements are not observed. */
  readonly acknowledge: ((run: ObservedRun) => CallObserver | undefined) | undefined;
  readonly transaction: (run: ObservedRun, call: TransactionCall, others: readonly ObservedRun[]) => CallObserver;
}

export class ObservedRun implements RunObserver {
  readonly start: RunStart;
  readonly span: ProcessSpan | undefined;
  readonly meter: RunMeter | undefined;
  readonly #observerFactory: SettlementObserverFactory;

  constructor(
    start: RunStart,
    span: ProcessSpan | undefined,
    meter: RunMeter | undefined,
    observerFactory: SettlementObserverFactory,
  ) {
    this.start = start;
    this.span = span;
    this.meter = meter;
    this.#observerFactory = observerFactory;
  }

  get logFields(): LogFields | undefined {
    return this.span?.logFields;
  }

  within<T>(run: () => T): T {
    return this.span === undefined ? run() : this.span.within(run);
  }

  startAcknowledge(): CallObserver | undefined {
    return this.#observerFactory.acknowledge?.(this);
  }

  startTransaction(call: TransactionCall, others: readonly RunObserver[] = []): CallObserver {
    return this.#observerFactory.transaction(
      this,
      call,
      others.filter((other) => other instanceof ObservedRun),
    );
  }

  settled(report: SettlementReport): void {
    const errorType = errorTypeOf(report);
    this.meter?.ended(errorType);
    this.span?.settled(report, errorType);
  }

  settlementFailed(call: string, error: Error, report: SettlementReport): void {
    const errorType = errorTypeOf(report);
    this.meter?.settlementFailed(call, errorType);
    this.span?.settlementFailed(call, error, report, errorType);
  }

  dropped(): void {
    this.meter?.dropped();
    this.span?.dropped();
  }
}

export class ObservedBatch implements BatchObserver {
  readonly runs: readonly ObservedRun[];
  readonly #span: CallSpan | undefined;

  constructor(span: CallSpan | undefined, runs: readonly ObservedRun[]) {
    this.runs = runs;
    this.#span = span;
  }

  within<T>(run: () => T): T {
    return this.#span === undefined ? run() : this.#span.runInContext(run);
  }

  ended(error: Error | undefined): void {
    if (error === undefined) this.#span?.end();
    else this.#span?.endWithError(error);
  }
}
