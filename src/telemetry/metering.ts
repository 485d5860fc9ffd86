// The metrics of one runtime. Each message costs a few increments and one histogram record.
import type { Attributes, Histogram } from '@opentelemetry/api';
import type { RuntimeView } from '../ports/runtime-view.js';
import type { RunStart, SettlementReport, TransactionCall } from '../ports/telemetry.js';
import { typeOfError } from './failure-facts.js';
import type { HealthSource } from './health-gauges.js';
import type { MetricRegistry } from './metric-registry.js';
import { BoundedValues, PublishSeries, RunSeries } from './metric-series.js';
import type { ResolvedOptions } from './open-telemetry-options.js';
import * as names from './semconv.js';
import { commonAttributes } from './span-attributes.js';

/** Limits the cardinality of `error.type`. */
const MAX_ERROR_TYPES = 50;

export class Metering {
  readonly #metrics: MetricRegistry;
  readonly #commonAttributes: Attributes;
  readonly #maxHandlers: number;
  readonly #healthSource: HealthSource;
  readonly #runSeries = new Map<string, Map<string, RunSeries>>();
  #runSeriesCount = 0;
  readonly #publishSeries = new Map<string, PublishSeries>();
  readonly #gaugeHandlers: BoundedValues;
  readonly #errorTypes = new BoundedValues(MAX_ERROR_TYPES, names.OVERFLOW_ERROR_TYPE);
  readonly #runtime: RuntimeView;

  constructor(metrics: MetricRegistry, runtime: RuntimeView, options: ResolvedOptions) {
    this.#metrics = metrics;
    this.#runtime = runtime;
    this.#commonAttributes = commonAttributes(options);
    this.#maxHandlers = options.maxHandlers;
    this.#gaugeHandlers = new BoundedValues(options.maxHandlers, names.OVERFLOW_VALUE);
    const attributesOf = (handler: string, subscription: string): Attributes =>
      this.#gaugeAttributes(handler, subscription);
    const outboxAttributesOf = (store: string): Attributes =>
      metrics.intern({ ...this.#commonAttributes, [names.OUTBOX_STORE]: store });
    this.#healthSource = {
      runtime,
      attributes: metrics.intern(this.#commonAttributes),
      attributesOf,
      outboxAttributesOf,
    };
    metrics.health.open(this.#healthSource);
  }

  /** Epoch milliseconds. */
  now(): number {
    return this.#runtime.clock.now();
  }

  runStarted(start: RunStart): RunMeter {
    const series = this.#seriesOf(start);
    series.started(start.attempt);
    return new RunMeter(this, series, this.now());
  }

  settled(report: SettlementReport): void {
    this.#seriesOf(report).settled(report);
  }

  published(topic: string, startedMs: number, error: Error | undefined): void {
    const series = this.#publishSeriesOf(topic);
    const errorType = this.errorType(error && typeOfError(error));
    series.sent(errorType);
    this.record('operation', this.now() - startedMs, series.operationAttributes.forErrorType(errorType));
  }

  record(histogram: 'process' | 'operation', durationMs: number, attributes: Attributes): void {
    recordMs(this.#metrics.instruments[histogram], durationMs, attributes);
  }

  errorType(type: string | undefined): string | undefined {
    return type === undefined ? undefined : this.#errorTypes.valueOrOverflow(type);
  }

  /** @param drainedMs how long the drain took; undefined where there was none */
  close(drainedMs: number | undefined): void {
    if (drainedMs !== undefined) recordMs(this.#metrics.instruments.drainDuration, drainedMs, this.#commonAttributes);
    this.#metrics.health.close(this.#healthSource);
  }

  #seriesOf(facts: Pick<RunStart, 'handler' | 'topic' | 'topicTemplate' | 'subscription'>): RunSeries {
    const { handler, subscription, topicTemplate } = facts;
    const topic = topicTemplate ?? facts.topic;
    const known = this.#runSeries.get(handler)?.get(topic);
    if (known !== undefined) return known;
    const bounded = this.#runSeriesCount >= this.#maxHandlers && handler !== names.OVERFLOW_VALUE;
    if (bounded)
      return this.#seriesOf({
        handler: names.OVERFLOW_VALUE,
        topic: names.OVERFLOW_VALUE,
        subscription: names.OVERFLOW_VALUE,
      });
    this.#runSeriesCount += 1;
    const destination = topicTemplate === undefined ? names.DESTINATION_NAME : names.DESTINATION_TEMPLATE;
    const own = { [destination]: topic, [names.SUBSCRIPTION_NAME]: subscription, [names.HANDLER]: handler };
    const series = new RunSeries(this.#metrics, { ...this.#commonAttributes, ...own });
    let topics = this.#runSeries.get(handler);
    if (topics === undefined) this.#runSeries.set(handler, (topics = new Map<string, RunSeries>()));
    topics.set(topic, series);
    return series;
  }

  #publishSeriesOf(topic: string): PublishSeries {
    const known = this.#publishSeries.get(topic);
    if (known !== undefined) return known;
    if (this.#publishSeries.size >= this.#maxHandlers && topic !== names.OVERFLOW_VALUE)
      return this.#publishSeriesOf(names.OVERFLOW_VALUE);
    const series = new PublishSeries(this.#metrics, this.#commonAttributes, topic);
    this.#publishSeries.set(topic, series);
    return series;
  }

  #gaugeAttributes(handler: string, subscription: string): Attributes {
    const bounded = this.#gaugeHandlers.valueOrOverflow(handler);
    const own = {
      [names.HANDLER]: bounded,
      [names.SUBSCRIPTION_NAME]: bounded === handler ? subscription : names.OVERFLOW_VALUE,
    };
    return this.#metrics.intern({ ...this.#commonAttributes, ...own });
  }
}

/** Measures one run. */
export class RunMeter {
  readonly #metering: Metering;
  readonly #series: RunSeries;
  readonly #startedMs: number;
  #recorded = false;

  constructor(metering: Metering, series: RunSeries, startedMs: number) {
    this.#metering = metering;
    this.#series = series;
    this.#startedMs = startedMs;
  }

  /** Records the duration once, when settlement finishes or first fails. This matches the span. */
  ended(errorType: string | undefined): void {
    if (this.#recorded) return;
    this.#recorded = true;
    const attributes = this.#series.processAttributes.forErrorType(this.#metering.errorType(errorType));
    this.#metering.record('process', this.#metering.now() - this.#startedMs, attributes);
  }

  settlementFailed(call: string, errorType: string | undefined): void {
    this.#series.settlementFailed(call);
    this.ended(errorType);
  }

  /** Counts a run without an outcome. A run whose settlement failed did have one. */
  dropped(): void {
    if (!this.#recorded) this.#series.dropped();
  }

  transactionCall(call: TransactionCall, error: Error | undefined): void {
    this.#series.transactionCall(call, this.#metering.errorType(error && typeOfError(error)));
  }

  acknowledged(startedMs: number, error: Error | undefined): void {
    const errorType = this.#metering.errorType(error && typeOfError(error));
    this.#metering.record(
      'operation',
      this.#metering.now() - startedMs,
      this.#series.ackAttributes.forErrorType(errorType),
    );
  }
}

function recordMs(histogram: Histogram, durationMs: number, attributes: Attributes): void {
  histogram.record(durationMs / 1_000, attributes);
}
