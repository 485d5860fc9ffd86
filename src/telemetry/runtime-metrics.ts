// The metrics of one runtime. Each message costs a few increments and one histogram record.
import type { Attributes, Histogram } from '@opentelemetry/api';
import type { RuntimeView } from '../ports/runtime-view.js';
import type { RunStart, SettlementReport, TransactionCall } from '../ports/telemetry.js';
import { errorCodeOrName } from './error-attributes.js';
import type { HealthSource } from './health-gauges.js';
import type { MetricRegistry } from './metric-registry.js';
import { CardinalityLimiter, PublishMetricSeries, HandlerMetricSeries } from './metric-series.js';
import type { ResolvedOptions } from './open-telemetry-options.js';
import * as names from './semconv.js';
import { commonAttributes } from './span-attributes.js';

/** Limits the cardinality of `error.type`. */
const MAX_ERROR_TYPE_CARDINALITY = 50;

export class RuntimeMetrics {
  readonly #metrics: MetricRegistry;
  readonly #commonAttributes: Attributes;
  readonly #maxSeriesCount: number;
  readonly #healthSource: HealthSource;
  readonly #runSeriesByHandlerAndTopic = new Map<string, Map<string, HandlerMetricSeries>>();
  #runSeriesCount = 0;
  readonly #publishSeriesByTopic = new Map<string, PublishMetricSeries>();
  readonly #handlerLabelLimiter: CardinalityLimiter;
  readonly #errorTypeLimiter = new CardinalityLimiter(MAX_ERROR_TYPE_CARDINALITY, names.OVERFLOW_ERROR_TYPE);
  readonly #runtime: RuntimeView;

  constructor(metrics: MetricRegistry, runtime: RuntimeView, options: ResolvedOptions) {
    this.#metrics = metrics;
    this.#runtime = runtime;
    this.#commonAttributes = commonAttributes(options);
    this.#maxSeriesCount = options.maxHandlers;
    this.#handlerLabelLimiter = new CardinalityLimiter(options.maxHandlers, names.CARDINALITY_OVERFLOW_VALUE);
    const attributesOf = (handler: string, subscription: string): Attributes =>
      this.#gaugeAttributes(handler, subscription);
    const outboxAttributesOf = (store: string): Attributes =>
      metrics.internAttributes({ ...this.#commonAttributes, [names.OUTBOX_STORE]: store });
    this.#healthSource = {
      runtime,
      attributes: metrics.internAttributes(this.#commonAttributes),
      subscriptionAttributesOf: attributesOf,
      outboxAttributesOf,
      tableAttributesOf: (topic) =>
        metrics.internAttributes({ ...this.#commonAttributes, [names.DESTINATION_NAME]: topic }),
    };
    metrics.healthGauges.addSource(this.#healthSource);
  }

  /** Epoch milliseconds. */
  now(): number {
    return this.#runtime.clock.now();
  }

  recordRunStart(start: RunStart): HandlerRunMetrics {
    const series = this.#runSeriesOf(start);
    series.countRunStart(start.attempt);
    return new HandlerRunMetrics(this, series, this.now());
  }

  recordSettlement(report: SettlementReport): void {
    this.#runSeriesOf(report).countSettlement(report);
  }

  recordPublish(topic: string, startedMs: number, error: Error | undefined): void {
    const series = this.#publishSeriesOf(topic);
    const errorType = this.limitErrorTypeCardinality(error && errorCodeOrName(error));
    series.countSentMessage(errorType);
    this.recordDuration('operation', this.now() - startedMs, series.publishDurationAttributes.forErrorType(errorType));
  }

  recordDuration(histogram: 'process' | 'operation', durationMs: number, attributes: Attributes): void {
    recordMsAsSeconds(this.#metrics.instruments[histogram], durationMs, attributes);
  }

  limitErrorTypeCardinality(type: string | undefined): string | undefined {
    return type === undefined ? undefined : this.#errorTypeLimiter.valueOrOverflow(type);
  }

  /** @param drainedMs how long the drain took; undefined where there was none */
  close(drainedMs: number | undefined): void {
    if (drainedMs !== undefined) {
      recordMsAsSeconds(this.#metrics.instruments.drainDuration, drainedMs, this.#commonAttributes);
    }
    this.#metrics.healthGauges.removeSource(this.#healthSource);
  }

  #runSeriesOf(facts: Pick<RunStart, 'handler' | 'topic' | 'topicTemplate' | 'subscription'>): HandlerMetricSeries {
    const { handler, subscription, topicTemplate } = facts;
    const topic = topicTemplate ?? facts.topic;
    const known = this.#runSeriesByHandlerAndTopic.get(handler)?.get(topic);
    if (known !== undefined) return known;
    const bounded = this.#runSeriesCount >= this.#maxSeriesCount && handler !== names.CARDINALITY_OVERFLOW_VALUE;
    if (bounded) {
      return this.#runSeriesOf({
        handler: names.CARDINALITY_OVERFLOW_VALUE,
        topic: names.CARDINALITY_OVERFLOW_VALUE,
        subscription: names.CARDINALITY_OVERFLOW_VALUE,
      });
    }
    this.#runSeriesCount += 1;
    const destination = topicTemplate === undefined ? names.DESTINATION_NAME : names.DESTINATION_TEMPLATE;
    const own = { [destination]: topic, [names.SUBSCRIPTION_NAME]: subscription, [names.HANDLER]: handler };
    const series = new HandlerMetricSeries(this.#metrics, { ...this.#commonAttributes, ...own });
    let topics = this.#runSeriesByHandlerAndTopic.get(handler);
    if (topics === undefined) {
      this.#runSeriesByHandlerAndTopic.set(handler, (topics = new Map<string, HandlerMetricSeries>()));
    }
    topics.set(topic, series);
    return series;
  }

  #publishSeriesOf(topic: string): PublishMetricSeries {
    const known = this.#publishSeriesByTopic.get(topic);
    if (known !== undefined) return known;
    if (this.#publishSeriesByTopic.size >= this.#maxSeriesCount && topic !== names.CARDINALITY_OVERFLOW_VALUE) {
      return this.#publishSeriesOf(names.CARDINALITY_OVERFLOW_VALUE);
    }
    const series = new PublishMetricSeries(this.#metrics, this.#commonAttributes, topic);
    this.#publishSeriesByTopic.set(topic, series);
    return series;
  }

  #gaugeAttributes(handler: string, subscription: string): Attributes {
    const bounded = this.#handlerLabelLimiter.valueOrOverflow(handler);
    const own = {
      [names.HANDLER]: bounded,
      [names.SUBSCRIPTION_NAME]: bounded === handler ? subscription : names.CARDINALITY_OVERFLOW_VALUE,
    };
    return this.#metrics.internAttributes({ ...this.#commonAttributes, ...own });
  }
}

/** Measures one run. */
export class HandlerRunMetrics {
  readonly #runtimeMetrics: RuntimeMetrics;
  readonly #series: HandlerMetricSeries;
  readonly #startedMs: number;
  #isDurationRecorded = false;

  constructor(runtimeMetrics: RuntimeMetrics, series: HandlerMetricSeries, startedMs: number) {
    this.#runtimeMetrics = runtimeMetrics;
    this.#series = series;
    this.#startedMs = startedMs;
  }

  /** Records the duration once, when settlement finishes or first fails. This matches the span. */
  recordEnd(errorType: string | undefined): void {
    if (this.#isDurationRecorded) return;
    this.#isDurationRecorded = true;
    const attributes = this.#series.processDurationAttributes.forErrorType(
      this.#runtimeMetrics.limitErrorTypeCardinality(errorType),
    );
    this.#runtimeMetrics.recordDuration('process', this.#runtimeMetrics.now() - this.#startedMs, attributes);
  }

  recordSettlementFailure(call: string, errorType: string | undefined): void {
    this.#series.countSettlementFailure(call);
    this.recordEnd(errorType);
  }

  /** Counts a run without an outcome. A run whose settlement failed did have one. */
  recordDroppedRun(): void {
    if (!this.#isDurationRecorded) this.#series.countDroppedRun();
  }

  recordTransactionCall(call: TransactionCall, error: Error | undefined): void {
    this.#series.countTransactionCall(
      call,
      this.#runtimeMetrics.limitErrorTypeCardinality(error && errorCodeOrName(error)),
    );
  }

  recordAckDuration(startedMs: number, error: Error | undefined): void {
    const errorType = this.#runtimeMetrics.limitErrorTypeCardinality(error && errorCodeOrName(error));
    this.#runtimeMetrics.recordDuration(
      'operation',
      this.#runtimeMetrics.now() - startedMs,
      this.#series.ackDurationAttributes.forErrorType(errorType),
    );
  }
}

function recordMsAsSeconds(histogram: Histogram, durationMs: number, attributes: Attributes): void {
  histogram.record(durationMs / 1_000, attributes);
}
