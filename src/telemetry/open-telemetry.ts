// Implements Telemetry with OpenTelemetry. Creates spans and metrics only if it finds an SDK at startup.
import { context, metrics, propagation, trace, type Attributes } from '@opentelemetry/api';
import { toError } from '../core/base/errors.js';
import { formatMessageId, type MessageId } from '../core/message/message-id.js';
import type { MessageProperties } from '../core/message/properties.js';
import { VERSION } from '../core/base/version.js';
import type { RuntimeView } from '../ports/runtime-view.js';
import type {
  BatchObserver,
  BatchStart,
  CallObserver,
  PublishObserver,
  PublishStart,
  RunObserver,
  RunStart,
  SettlementReport,
  Telemetry,
  TransactionCall,
} from '../ports/telemetry.js';
import type { WorkflowCount, WorkflowProgress } from '../ports/workflow-progress.js';
import type { ActivationObserver, ActivationStart, DirectEvent } from '../ports/workflow-telemetry.js';
import type { CallSpan } from './call-span.js';
import { MessageCarrier } from './message-carrier.js';
import { Metering } from './metering.js';
import { MetricRegistry } from './metric-registry.js';
import { ObservedBatch, ObservedRun, type SettlementObserverFactory } from './observed-run.js';
import {
  resolveOpenTelemetryOptions,
  type OpenTelemetryOptions,
  type ResolvedOptions,
} from './open-telemetry-options.js';
import { hasContextManager, recordsMetrics, recordsSpans } from './recording.js';
import { DESTINATION_PARTITION_ID, MESSAGE_ID } from './semconv.js';
import { Tracing } from './tracing.js';
import { WorkflowMetering } from './workflow-metering.js';

/**
 * Creates tracing and metrics for one runtime. Register an OpenTelemetry SDK before starting the runtime. Without one,
 * it logs a warning and records nothing.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const runtime = await Runtime.start({ transport, handlers, telemetry: openTelemetry() });
 */
export function openTelemetry(options: OpenTelemetryOptions = {}): Telemetry {
  return new OpenTelemetry(resolveOpenTelemetryOptions(options));
}

class OpenTelemetry implements Telemetry {
  readonly #options: ResolvedOptions;
  readonly #settlementObservers: SettlementObserverFactory;
  #openRuntimeCount = 0;
  #tracing: Tracing | undefined;
  #metering: Metering | undefined;
  #workflows: WorkflowMetering | undefined;
  #now: () => number = () => 0;
  #drainStartedMs: number | undefined;
  #onError: (hook: string, error: unknown) => void = () => undefined;

  constructor(options: ResolvedOptions) {
    this.#options = options;
    const asks = options.settleSpans !== 'off' || options.acknowledgeDuration;
    this.#settlementObservers = {
      acknowledge: asks ? (run) => this.#startAcknowledge(run) : undefined,
      transaction: (run, call, others) => this.#startTransaction(run, call, others),
    };
  }

  onStart(runtime: RuntimeView): void {
    this.#openRuntimeCount += 1;
    if (this.#openRuntimeCount > 1) {
      runtime.logger.error(
        'one openTelemetry() instance is shared by two runtimes, so gauges show only the first; create one per runtime',
      );
      return;
    }
    this.#now = () => runtime.clock.now();
    this.#onError = (hook, error) => runtime.logger.error('telemetry failed', { hook, error: toError(error) });
    this.#drainStartedMs = undefined;
    // Set up metrics first, because a propagator may throw.
    this.#metering = this.#newMetering(runtime);
    this.#tracing = this.#newTracing(runtime);
    if (this.#tracing === undefined && this.#metering === undefined) {
      const rule = 'register an SDK before Runtime.start, and check that "npm ls @opentelemetry/api" shows one version';
      runtime.logger.warn(`no OpenTelemetry SDK is registered, so nothing is traced or measured; ${rule}`);
    }
  }

  startRun(start: RunStart): RunObserver | undefined {
    if (this.#tracing === undefined && this.#metering === undefined) return undefined;
    const span = this.#tryCreate('startRun', () => this.#tracing?.startRun(start));
    return new ObservedRun(start, span, this.#metering?.runStarted(start), this.#settlementObservers);
  }

  startBatch(start: BatchStart): BatchObserver | undefined {
    if (this.#tracing === undefined && this.#metering === undefined) return undefined;
    const spans = this.#tryCreate('startBatch', () => this.#tracing?.startBatch(start));
    const runs = start.deliveries.map(
      (delivery, i) =>
        new ObservedRun(delivery, spans?.runs[i], this.#metering?.runStarted(delivery), this.#settlementObservers),
    );
    return new ObservedBatch(spans?.batch, runs);
  }

  startPublish(start: PublishStart): PublishObserver | undefined {
    if (this.#tracing === undefined && this.#metering === undefined) return undefined;
    const { topic, message, run } = start;
    const follows = run instanceof ObservedRun ? run.span : undefined;
    const span = this.#tryCreate('startPublish', () => this.#tracing?.startPublish(start, follows));
    const metering = this.#metering;
    const startedMs = this.#now();
    return {
      properties: span?.properties ?? message.properties,
      done: (id) => {
        metering?.published(topic, startedMs, undefined);
        span?.call.end(() => storedAttributes(id));
      },
      failed: (error) => {
        metering?.published(topic, startedMs, error);
        span?.call.endWithError(error);
      },
    };
  }

  onSettled(report: SettlementReport): void {
    this.#metering?.settled(report);
  }

  contextOf(properties: MessageProperties, direct?: DirectEvent): MessageProperties {
    if (this.#openRuntimeCount > 0) return this.#tracing?.workflows.contextOf(properties, direct) ?? {};
    // An outbox can be used without a runtime.
    return new MessageCarrier(this.#options.propagator ?? propagation, this.#onError).inject(context.active(), {});
  }

  startActivation(start: ActivationStart): ActivationObserver | undefined {
    const ended = this.#workflows?.activationStarted(start.workflow);
    const span = this.#tryCreate('startActivation', () => this.#tracing?.workflows.startActivation(start));
    return ended === undefined ? span : withEndCallback(span, ended);
  }

  onWorkflow(progress: WorkflowProgress): void {
    this.#workflows?.recordProgress(progress);
  }

  onWorkflowCounts(counts: readonly WorkflowCount[]): void {
    this.#workflows?.recordCounts(counts);
  }

  onDrain(): void {
    this.#drainStartedMs ??= this.#now();
  }

  onClose(): void {
    this.#openRuntimeCount = Math.max(0, this.#openRuntimeCount - 1);
    if (this.#openRuntimeCount > 0) return;
    const [tracing, metering, started] = [this.#tracing, this.#metering, this.#drainStartedMs];
    this.#tracing = undefined;
    this.#metering = undefined;
    this.#workflows = undefined;
    metering?.close(started === undefined ? undefined : this.#now() - started);
    tracing?.close();
  }

  /** If a sampler or span processor throws, the span is skipped but metrics are still recorded. */
  #tryCreate<T>(hook: string, make: () => T | undefined): T | undefined {
    try {
      return make();
    } catch (error) {
      this.#onError(hook, error);
      return undefined;
    }
  }

  #newTracing({ logger }: RuntimeView): Tracing | undefined {
    const { tracerProvider, propagator } = this.#options;
    const tracer = (tracerProvider ?? trace.getTracerProvider()).getTracer('pulsework', VERSION);
    if (!recordsSpans(tracer)) return undefined;
    const used = propagator ?? {
      inject: propagation.inject.bind(propagation),
      extract: propagation.extract.bind(propagation),
      fields: () => propagation.fields(),
    };
    if (used.fields().length === 0) {
      const rule = 'call propagation.setGlobalPropagator(new W3CTraceContextPropagator()) or set "propagator"';
      logger.warn(
        `no OpenTelemetry propagator is registered, so each trace ends where a message is published; ${rule}`,
      );
    }
    if (!hasContextManager()) {
      const rule = 'context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())';
      logger.warn(
        `no OpenTelemetry context manager is registered, so spans created in handlers have no parent; call ${rule}`,
      );
    }
    return new Tracing(tracer, new MessageCarrier(used, this.#onError), this.#options);
  }

  #newMetering(runtime: RuntimeView): Metering | undefined {
    const provider = this.#options.meterProvider ?? metrics.getMeterProvider();
    if (!recordsMetrics(provider.getMeter('pulsework', VERSION))) return undefined;
    this.#workflows = new WorkflowMetering(provider.getMeter('pulsework', VERSION), this.#options);
    return new Metering(MetricRegistry.forProvider(provider), runtime, this.#options);
  }

  #startAcknowledge({ start, span, meter }: ObservedRun): CallObserver {
    const { settleSpans, acknowledgeDuration } = this.#options;
    const tracing = span === undefined || settleSpans === 'off' ? undefined : this.#tracing;
    const startedMs = this.#now();
    const open = (at?: number): CallSpan | undefined =>
      span && this.#tryCreate('startAcknowledge', () => tracing?.startAcknowledge(start, span, at));
    const created = settleSpans === 'all' ? open() : undefined;
    const measure = (error: Error | undefined): void => {
      if (acknowledgeDuration) meter?.acknowledged(startedMs, error);
    };
    return {
      done: () => {
        measure(undefined);
        created?.end();
      },
      failed: (error) => {
        measure(error);
        (created ?? open(startedMs))?.endWithError(error);
      },
    };
  }

  #startTransaction(
    { start, span, meter }: ObservedRun,
    call: TransactionCall,
    others: readonly ObservedRun[],
  ): CallObserver {
    const linked = others.flatMap((other) => other.span ?? []);
    const created =
      span && this.#tryCreate('startTransaction', () => this.#tracing?.startTransaction(call, start, span, linked));
    return {
      done: () => {
        meter?.transactionCall(call, undefined);
        created?.end();
      },
      failed: (error) => {
        meter?.transactionCall(call, error);
        created?.endWithError(error);
      },
    };
  }
}

/** Records the metric first, because a span processor may throw. */
function withEndCallback(span: ActivationObserver | undefined, ended: () => void): ActivationObserver {
  return {
    propertiesOf: (properties) => span?.propertiesOf(properties) ?? properties,
    event: (what, name) => span?.event?.(what, name),
    startStep: (start) => span?.startStep(start),
    ended: (end) => {
      ended();
      span?.ended(end);
    },
  };
}

function storedAttributes(id: MessageId): Attributes {
  const partition = id.partition >= 0 && { [DESTINATION_PARTITION_ID]: String(id.partition) };
  return { [MESSAGE_ID]: formatMessageId(id), ...partition };
}
