// Calls telemetry hooks and logs their errors. Without telemetry, every hook is a no-op.
import { warnIfObservable } from '../../core/handler/discarded-observable.js';
import { redactedError } from '../../core/outcome/redacted-error.js';
import { describeValue, isPromiseSafely, toError } from '../../core/base/errors.js';
import type { EventType } from '../../core/handler/routing.js';
import type { MessageId } from '../../core/message/message-id.js';
import { copyKey } from '../../core/message/copy-bytes.js';
import {
  isValidProperties,
  copyProperties,
  copyUnlessFrozen,
  type MessageProperties,
} from '../../core/message/properties.js';
import type { LogFields, LogLineLevel, Logger } from '../../ports/logger.js';
import type { RuntimeView } from '../../ports/runtime-view.js';
import type {
  BatchObserver,
  CallObserver,
  PublishObserver,
  PublishStart,
  RunObserver,
  RunStart,
  SettlementReport,
  Telemetry,
  TransactionCall,
} from '../../ports/telemetry.js';
import type { TraceScope } from '../../ports/trace-scope.js';
import type { WorkflowHooks } from '../../ports/workflow/workflow-telemetry.js';
import { traceLookupOf, traceScopeOfObserver, type TraceLookup } from '../base/trace-scopes.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryRecord } from '../state/delivery-record.js';

const TELEMETRY_HOOK = 'a hook of the telemetry';

/** A publish observer and a snapshot of the properties to send. */
export interface ObservedPublish {
  readonly observer: PublishObserver;
  readonly properties: MessageProperties;
}

export class TelemetryHost {
  readonly #hooks: Telemetry;
  readonly #findTrace: TraceLookup | undefined;
  readonly #logger: Logger;
  #started = false;

  /** Reads the hooks once, because getters can run user code. */
  constructor(telemetry: Telemetry | undefined, logger: Logger) {
    this.#logger = logger;
    this.#hooks = telemetry === undefined ? {} : this.#bindHooks(telemetry);
    this.#findTrace = traceLookupOf(telemetry);
  }

  /** The workflow engine must call these hooks through `contain`. */
  get workflowHooks(): WorkflowHooks {
    return this.#hooks;
  }

  get observesRuns(): boolean {
    return this.#hooks.startRun !== undefined;
  }

  get observesSettlements(): boolean {
    return this.#hooks.onSettled !== undefined;
  }

  start(runtime: RuntimeView): void {
    this.#started = true;
    this.contain('onStart', () => this.#hooks.onStart?.(runtime));
  }

  drain(): void {
    this.contain('onDrain', () => this.#hooks.onDrain?.());
  }

  close(): void {
    if (this.#started) this.contain('onClose', () => this.#hooks.onClose?.());
  }

  startRun(plan: HandlerPlan, record: DeliveryRecord): RunObserver | undefined {
    if (this.#hooks.startRun === undefined) return undefined;
    return this.contain('startRun', () => this.#hooks.startRun?.(toRunStartEvent(plan, record)));
  }

  activeTraceScope(): TraceScope | undefined {
    return this.#findTrace?.();
  }

  /** The fields that name the trace of a run, or that of its message if the handler has not run. */
  traceFields(observer: RunObserver | undefined, properties: MessageProperties): LogFields | undefined {
    if (observer === undefined) return this.#findTrace?.(properties)?.logFields;
    return this.contain('logFields', () => observer.logFields);
  }

  /**
   * Returns a logger whose lines name a message and are written in its trace.
   * @param observer pass it during a settlement, which outlives the run.
   */
  messageLogger(logger: Logger, handler: string, record: DeliveryRecord, observer = record.observer): Logger {
    const { properties } = record.message;
    const about = { ...record.lineFields(handler), ...this.traceFields(observer, properties) };
    const at = (level: LogLineLevel) => (message: string, fields?: LogFields) =>
      this.logInTrace(observer, properties, () => logger[level](message, { ...about, ...fields }));
    return { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') };
  }

  /** Writes a line in the trace that `traceFields` names, because a log bridge reads only the active span. */
  logInTrace(observer: RunObserver | undefined, properties: MessageProperties, write: () => void): void {
    this.inTrace(observer, observer === undefined ? properties : undefined, write);
  }

  /** Calls user code that reports on a run, in the trace of the run or else in that of `properties`. */
  inTrace<T>(observer: RunObserver | undefined, properties: MessageProperties | undefined, report: () => T): T {
    const scope = (observer && traceScopeOfObserver(observer)) ?? (properties && this.#findTrace?.(properties));
    return scope === undefined ? report() : scope.runInSpan(report);
  }

  /** Calls `run` exactly once in the observer's context. The observer cannot change its result or error. */
  within<T>(observer: Pick<RunObserver, 'within'> | undefined, run: () => T): T {
    if (observer === undefined) return run();
    const once = new MemoizedCall(run);
    try {
      observer.within(() => once.result());
      if (!once.hasRun) this.#logHookError('within', new Error('within() did not call its callback'));
    } catch (error) {
      if (!once.hasThrown(error)) this.#logHookError('within', error);
    }
    return once.result();
  }

  /** Runs a batch handler; each record gets the observer of its own run. */
  aroundBatch(plan: HandlerPlan, records: readonly DeliveryRecord[], run: () => Promise<unknown>): Promise<unknown> {
    if (this.#hooks.startBatch === undefined) return run();
    const { name: handler, spec } = plan;
    const deliveries = records.map((record) => toRunStartEvent(plan, record));
    const start = { handler, subscription: spec.subscription, deliveries };
    const batch = this.contain('startBatch', () => this.#hooks.startBatch?.(start));
    if (batch === undefined) return run();
    for (const [i, record] of records.entries()) record.observe(this.contain('startBatch', () => batch.runs[i]));
    return this.#runBatchWithObserver(batch, run, plan);
  }

  routed(observer: RunObserver, type: EventType, method: string | undefined): void {
    this.contain('routed', () => observer.routed?.(type, method));
  }

  settled(observer: RunObserver | undefined, report: SettlementReport): void {
    if (observer !== undefined) this.contain('settled', () => observer.settled(report));
    if (this.observesSettlements) this.contain('onSettled', () => this.#hooks.onSettled?.(report));
  }

  settlementFailed(observer: RunObserver, call: string, error: Error, report: SettlementReport): void {
    this.contain('settlementFailed', () => observer.settlementFailed(call, error, report));
  }

  dropped(observer: RunObserver | undefined): void {
    if (observer !== undefined) this.contain('dropped', () => observer.dropped());
  }

  startAcknowledge(observer: RunObserver | undefined): CallObserver | undefined {
    if (observer === undefined) return undefined;
    return this.contain('startAcknowledge', () => observer.startAcknowledge?.());
  }

  startTransaction([observer, ...others]: readonly RunObserver[], call: TransactionCall): CallObserver | undefined {
    if (observer === undefined) return undefined;
    return this.contain('startTransaction', () => observer.startTransaction?.(call, others));
  }

  startPublish(start: PublishStart): ObservedPublish | undefined {
    if (this.#hooks.startPublish === undefined) return undefined;
    const observer = this.contain('startPublish', () => this.#hooks.startPublish?.(start));
    if (observer === undefined) return undefined;
    const properties = this.contain('properties', () => copyValidatedProperties(observer));
    return { observer, properties: properties ?? start.message.properties };
  }

  done(observer: CallObserver | undefined): void {
    if (observer !== undefined) this.contain('done', () => observer.done());
  }

  published(publish: ObservedPublish | undefined, id: MessageId): void {
    if (publish !== undefined) this.contain('done', () => publish.observer.done(id));
  }

  failed(observer: Pick<CallObserver, 'failed'> | undefined, error: Error): void {
    if (observer !== undefined) this.contain('failed', () => observer.failed(error));
  }

  #bindHooks(telemetry: Telemetry): Telemetry {
    const hook = <K extends keyof Telemetry>(name: K): { readonly [name in K]?: NonNullable<Telemetry[K]> } => {
      const found = this.contain(name, () => boundHook(telemetry, name));
      return found === undefined ? {} : ({ [name]: found } as { readonly [name in K]: NonNullable<Telemetry[K]> });
    };
    return {
      ...hook('onStart'),
      ...hook('startRun'),
      ...hook('startBatch'),
      ...hook('startPublish'),
      ...hook('onSettled'),
      ...hook('contextOf'),
      ...hook('startActivation'),
      ...hook('onWorkflow'),
      ...hook('onWorkflowCounts'),
      ...hook('onTicksSkipped'),
      ...hook('onDrain'),
      ...hook('onClose'),
    };
  }

  async #runBatchWithObserver(
    batch: BatchObserver,
    run: () => Promise<unknown>,
    { redact }: HandlerPlan,
  ): Promise<unknown> {
    let error: Error | undefined;
    try {
      return await this.within(batch, run);
    } catch (thrown) {
      error = redactedError(toError(thrown), redact);
      throw thrown;
    } finally {
      this.contain('ended', () => batch.ended(error));
    }
  }

  /** Returns the result of `call`. If it throws, logs the error and returns undefined. */
  contain<T>(hook: string, call: () => T): T | undefined {
    try {
      const result = call();
      if (isPromiseSafely(result)) this.#watchPromise(hook, result);
      else warnIfObservable(result, this.#logger, TELEMETRY_HOOK);
      return result;
    } catch (error) {
      this.#logHookError(hook, error);
      return undefined;
    }
  }

  /** A closure inside `contain` would be allocated for every hook of every message. */
  #watchPromise(hook: string, result: Promise<unknown>): void {
    result.then(
      (value) => warnIfObservable(value, this.#logger, TELEMETRY_HOOK),
      (error: unknown) => this.#logHookError(hook, error),
    );
  }

  #logHookError(hook: string, error: unknown): void {
    this.#logger.error('telemetry failed', { hook, error: toError(error) });
  }
}

function boundHook<K extends keyof Telemetry>(telemetry: Telemetry, name: K): NonNullable<Telemetry[K]> | undefined {
  const found: unknown = telemetry[name];
  if (found === undefined) return undefined;
  if (typeof found === 'function') return found.bind(telemetry) as NonNullable<Telemetry[K]>;
  throw new TypeError(`a telemetry hook must be a function, got ${describeValue(found)}`);
}

/** Copies before validating, so that the properties cannot change afterwards. */
function copyValidatedProperties(observer: PublishObserver): MessageProperties {
  const { properties } = observer;
  if (typeof properties === 'object' && (properties as unknown) !== null) {
    const copy = copyProperties(properties);
    if (isValidProperties(copy)) return copy;
  }
  throw new TypeError('the properties from startPublish() must be an object with string values');
}

function toRunStartEvent(plan: HandlerPlan, record: DeliveryRecord): RunStart {
  const { id, key, properties, redeliveryCount } = record.message;
  return {
    handler: plan.name,
    subscription: plan.spec.subscription,
    topic: record.originTopic,
    topicTemplate: plan.topicTemplate,
    id: { ...id },
    key: copyKey(key),
    properties: copyUnlessFrozen(properties),
    attempt: record.attempt,
    redeliveryCount,
    payloadBytes: record.payloadBytes,
    isBroadcast: plan.isBroadcast || undefined,
    tables: plan.tables.length === 0 ? undefined : plan.tables.map(({ topic }) => topic),
  };
}

/** Calls a function at most once and caches its result or error. */
class MemoizedCall<T> {
  readonly #call: () => T;
  #result: { readonly value: T } | { readonly error: unknown } | undefined;

  constructor(call: () => T) {
    this.#call = call;
  }

  get hasRun(): boolean {
    return this.#result !== undefined;
  }

  hasThrown(error: unknown): boolean {
    return this.#result !== undefined && 'error' in this.#result && this.#result.error === error;
  }

  /** @throws what the call threw. */
  result(): T {
    this.#result ??= this.#invoke();
    if ('error' in this.#result) throw this.#result.error;
    return this.#result.value;
  }

  #invoke(): { readonly value: T } | { readonly error: unknown } {
    try {
      return { value: this.#call() };
    } catch (error) {
      return { error };
    }
  }
}
