// The third stage of the pipeline. Decodes a message and runs the plugins and the handler. Errors, timeouts, undecodable
// payloads and invalid return values all become an Outcome. Optional features are composed once, in the constructor.
import { isPromise } from '../../core/base/async/is-promise.js';
import { toError } from '../../core/base/errors.js';
import type { BatchHandlerFunction } from '../../core/handler/batch-handler.js';
import type { Delivery } from '../../core/handler/delivery.js';
import type { HandlerFunction } from '../../core/handler/handler-definition.js';
import type { UndecodableFallback } from '../../core/handler/trigger-traits.js';
import { deliverAtMsOf } from '../../core/message/deliver-at.js';
import { firstPublishTimeOf, isOriginalMessage } from '../../core/message/origin.js';
import { defer, retry, skip, undecodableOutcome, type Outcome } from '../../core/outcome/outcome.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import { withCurrentDelivery } from '../../system/current-delivery.js';
import { DecodeFailure, isPromiseLike } from '../base/payload.js';
import type { Effects } from '../effects/effects.js';
import type { Idempotency, IdempotencyContext } from '../effects/idempotent.js';
import type { PluginHost } from '../hooks/plugin-host.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { scopePeersOf } from '../plan/scope-use.js';
import type { Publishers } from '../publish/publishers.js';
import type { CompactedCursor } from '../state/compacted-cursor.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { RunResult } from '../state/disposition.js';
import type { AckTimeouts } from './ack-timeouts.js';
import type { StuckSlotDetector } from './stuck-slot-detector.js';
import { HandlerRun, HandlerDelivery, type RequestCall } from './handler-run.js';
import type { OutcomeRules } from './outcome-rules.js';
import { SkippedMessage } from './router.js';
import { isOutageAfterTimeout, type RunTimeouts } from './run-timeouts.js';
import { PayloadDecoder } from './payload-decoder.js';
import { resultAfterStop } from '../../core/outcome/stop-reason.js';
import { withStepRequestChecks } from './step-request-checks.js';

/** Returns a promise only if the schema, a plugin or the handler does. */
export type InvokeHandler = (record: DeliveryRecord, requestCall?: RequestCall) => RunResult | Promise<RunResult>;

/** Calls user code, which may return or throw anything. */
type HandleDelivery = (delivery: Delivery) => unknown;
type HandlerCall = (record: DeliveryRecord, run: HandlerRun) => unknown;
type InvocationStage = (record: DeliveryRecord, run: HandlerRun) => RunResult | Promise<RunResult>;

export interface HandlerInvokerOptions {
  readonly plan: HandlerPlan;
  readonly outcomeRules: OutcomeRules;
  readonly plugins: PluginHost;
  readonly telemetry: TelemetryHost;
  readonly publishers: Publishers;
  /** Undefined without `timeoutMs`. */
  readonly timeouts: RunTimeouts | undefined;
  /** Undefined without `ackTimeoutMs`. */
  readonly ackTimeouts: AckTimeouts | undefined;
  /** Undefined if a timeout limits the runs, or for an internal handler. */
  readonly stuckSlotDetector: StuckSlotDetector | undefined;
  /** Undefined without `readCompacted`. */
  readonly compactedCursor: CompactedCursor | undefined;
  /** Whether `currentDelivery()` works inside handlers. */
  readonly isCurrentDeliveryEnabled: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Whether a delivery that has waited for a rate limit may still start. */
  readonly mayStart: (record: DeliveryRecord) => boolean;
  /** Returns the services that `idempotent` or `effects` needs for one delivery. */
  readonly idempotencyContextOf: (record: DeliveryRecord) => IdempotencyContext;
}

export class HandlerInvoker {
  readonly invoke: InvokeHandler;
  readonly #options: HandlerInvokerOptions;
  readonly outcomeRules: OutcomeRules;
  /** Undefined for a batch handler, whose slots are occupied by whole batches. */
  readonly #stuckSlotDetector: StuckSlotDetector | undefined;
  /** Asynchronous runs in progress. Reusing array positions is much cheaper than adding to and deleting from a Set. */
  readonly #activeRuns: (HandlerRun | undefined)[] = [];
  readonly #freeRunIndexes: number[] = [];
  #lastRunStartedMs: number | undefined;

  constructor(options: HandlerInvokerOptions) {
    const { plan, plugins, telemetry, timeouts, ackTimeouts, compactedCursor, mayStart } = options;
    const guard = plan.idempotent ?? plan.effects;
    this.#options = options;
    this.outcomeRules = options.outcomeRules;
    this.#stuckSlotDetector = plan.batch === undefined ? options.stuckSlotDetector : undefined;

    const decoder = new PayloadDecoder(plan, plugins.payloadRestorerFor(plan.name, plan.plugins));

    // From the innermost layer to the outermost.
    const innermost = plan.routing === undefined ? handlerOrBatchJoiner(plan, decoder) : routeCaller(telemetry);
    let handle: HandleDelivery = plugins.wrapHandler(withRoundedReads(innermost), plan.plugins);
    if (options.isCurrentDeliveryEnabled) handle = withDeliveryContext(handle);
    if (guard !== undefined) handle = this.#withIdempotency(handle, guard, decoder);
    if (plan.effects !== undefined) {
      handle = plugins.wrapHandler(handle as HandlerFunction<unknown>, plan.plugins, 'aroundEffects');
    }
    handle = withStepRequestChecks(handle, options);
    let call: HandlerCall = withDecoding(handle, decoder, plan.definition.triggerTraits?.onUndecodable);
    if (telemetry.observesRuns && plan.batch === undefined) call = withTracing(call, options);
    let step: InvocationStage = this.#withOutcomeRules(call);
    if (timeouts !== undefined) step = withTimeout(step, timeouts);
    if (ackTimeouts !== undefined) step = withTimeout(step, ackTimeouts);
    if (compactedCursor !== undefined && plan.ordering === 'none') step = withoutOvertakenValues(step, compactedCursor);
    if (plan.batch !== undefined) step = withBatchTiming(withBatchSplitOnTimeout(step), options);

    this.invoke = (record, requestCall) => {
      this.#lastRunStartedMs = record.startedMs;
      return step(record, new HandlerRun(requestCall, mayStart, options.clock));
    };
  }

  /** When the last run started, in epoch milliseconds. Undefined before the first. */
  get lastRunStartedMs(): number | undefined {
    return this.#lastRunStartedMs;
  }

  /** The handler may reorder `deliveries`. */
  async callBatchHandler(deliveries: Delivery[]): Promise<unknown> {
    const { plan, telemetry, stuckSlotDetector, isCurrentDeliveryEnabled } = this.#options;
    const handle = plan.handle as BatchHandlerFunction<unknown>;
    const records = deliveries.map((delivery) => HandlerDelivery.recordAndRunOf(delivery).record);
    const call = (): Promise<unknown> => telemetry.aroundBatch(plan, records, async () => handle(deliveries));
    stuckSlotDetector?.onRunStarted();
    try {
      // A batch must not inherit the context of the delivery that triggered it.
      return await (isCurrentDeliveryEnabled ? withCurrentDelivery(undefined, call) : call());
    } finally {
      stuckSlotDetector?.onRunEnded();
    }
  }

  /** Aborts the signal of every running handler with `reason`. */
  interruptAll(reason: Error): void {
    for (const run of this.#activeRuns) run?.interrupt(reason);
  }

  close(): void {
    this.#options.timeouts?.close();
    this.#options.ackTimeouts?.close();
    this.#options.stuckSlotDetector?.close();
  }

  /** Outcomes from error rules are recorded too. A run that is interrupted before completing its work is not. */
  #withIdempotency(handle: HandleDelivery, guard: Idempotency | Effects, decoder: PayloadDecoder): HandleDelivery {
    const ruled = (error: Error): Outcome | undefined => this.outcomeRules.fromStoreError(error);
    const scopePeers = scopePeersOf(this.#options.plan);
    const onlyStore = [guard.store.name];
    return (delivery) => {
      const { record, run } = HandlerDelivery.recordAndRunOf(delivery);
      record.reachedWithoutHandler = onlyStore;
      const work = async (): Promise<Outcome> => {
        record.reachedWithoutHandler = undefined;
        let outcome: Outcome;
        try {
          outcome = this.outcomeRules.fromResult(await handle(delivery));
        } catch (error) {
          outcome = this.#outcomeOfError(record, run, error);
        }
        outcome = run.roundedReads?.correct(outcome) ?? outcome;
        if (run.interruption === undefined || ranToSuccessOrSkip(run, outcome)) return outcome;
        if (isOutageAfterTimeout(run, outcome, this.#options.plan)) return outcome;
        throw run.interruption;
      };
      return guard.around(delivery, work, {
        ...this.#options.idempotencyContextOf(record),
        run,
        ruled,
        scopePeers,
        payloadBytes: decoder.decodedBytesOf(record, run),
        firstPublishTimeMs: firstPublishTimeOf(record.message),
        isOriginal: isOriginalMessage(record.message),
      });
    };
  }

  #withOutcomeRules(call: HandlerCall): InvocationStage {
    return (record, run) => {
      try {
        const result = call(record, run);
        return isPromiseLike(result) ? this.#awaitOutcome(record, run, result) : this.outcomeRules.fromResult(result);
      } catch (error) {
        return this.#inTrace(record, () => this.outcomeRules.fromError(error));
      }
    };
  }

  /** Not `async`, which would create a second promise. Each one is costly once a tracing SDK tracks async context. */
  #awaitOutcome(record: DeliveryRecord, run: HandlerRun, result: PromiseLike<unknown>): Promise<RunResult> {
    const position = this.#freeRunIndexes.pop() ?? this.#activeRuns.length;
    this.#activeRuns[position] = run;
    this.#stuckSlotDetector?.onRunStarted();
    return Promise.resolve(result).then(
      (value) => this.#onRunEnded(run, position, this.#outcomeOfResult(record, run, value)),
      (error: unknown) => this.#onRunEnded(run, position, this.#outcomeOfError(record, run, error)),
    );
  }

  #onRunEnded(run: HandlerRun, position: number, given: Outcome): RunResult {
    const outcome = run.roundedReads?.correct(given) ?? given;
    this.#activeRuns[position] = undefined;
    this.#freeRunIndexes.push(position);
    this.#stuckSlotDetector?.onRunEnded();
    const done = ranToSuccessOrSkip(run, outcome);
    run.end();
    if (run.isInterruptedBy('DELIVERY_PUT_OFF')) return 'postponed';
    return run.isInterruptedBy('DRAIN_DEADLINE_PASSED') && !done ? 'interrupted' : outcome;
  }

  /** Reading a result can run user code, such as a getter. */
  #outcomeOfResult(record: DeliveryRecord, run: HandlerRun, result: unknown): Outcome {
    try {
      return this.outcomeRules.fromResult(result);
    } catch (error) {
      return this.#outcomeOfError(record, run, error);
    }
  }

  /** Error rules do not apply to an interrupted run, except that a run can report an outage after its timeout. */
  #outcomeOfError(record: DeliveryRecord, run: HandlerRun, thrown: unknown): Outcome {
    if (run.interruption === undefined) return this.#inTrace(record, () => this.outcomeRules.fromError(thrown));
    const error = toError(thrown);
    const ruled = run.hasTimedOutAlone ? this.outcomeRules.fromErrorAfterTimeout(error) : undefined;
    return ruled !== undefined && isOutageAfterTimeout(run, ruled, this.#options.plan) ? ruled : retry(error);
  }

  #inTrace<T>({ observer, message }: DeliveryRecord, applyRules: () => T): T {
    return this.#options.telemetry.inTrace(observer, message.properties, applyRules);
  }
}

/** The call is asynchronous if the payload has a rounded integer, so that its outcome always passes `#onRunEnded`. */
function withRoundedReads(handle: HandlerFunction<unknown>): HandlerFunction<unknown> {
  return (delivery) => {
    const reads = HandlerDelivery.roundedReadsOf(delivery);
    return reads === undefined ? handle(delivery) : reads.callHandler(handle, delivery);
  };
}

function withDeliveryContext(handle: HandleDelivery): HandleDelivery {
  return (delivery) => withCurrentDelivery(delivery, () => handle(delivery));
}

function withDecoding(
  handle: HandleDelivery,
  decoder: PayloadDecoder,
  fallback: UndecodableFallback | undefined,
): HandlerCall {
  const decoded = (record: DeliveryRecord, run: HandlerRun, payload: unknown): unknown => {
    if (payload instanceof DecodeFailure) {
      const rejection = undecodableOutcome(payload.error);
      // The client could not read such a message, so no other schema can.
      if (fallback === undefined || record.message.unreadable !== undefined) return rejection;
      return fallback(decoder.createDelivery(record, undefined, run), rejection);
    }
    if (payload instanceof SkippedMessage) return payload.outcome;
    // The run was interrupted during decoding, so the handler must not start.
    if (run.interruption !== undefined) throw run.interruption;
    run.begin();
    return handle(decoder.createDelivery(record, payload, run));
  };
  return (record, run) => {
    const payload = decoder.decode(record, run);
    if (!isPromiseLike(payload)) return decoded(record, run, payload);
    return Promise.resolve(payload).then((value) => decoded(record, run, value));
  };
}

function withTracing(call: HandlerCall, { plan, telemetry }: HandlerInvokerOptions): HandlerCall {
  return (record, run) => {
    record.observe(telemetry.startRun(plan, record));
    return telemetry.within(record.observer, () => call(record, run));
  };
}

function withTimeout(step: InvocationStage, timeouts: RunTimeouts | AckTimeouts): InvocationStage {
  return (record, run) => {
    const result = step(record, run);
    return isPromise(result) ? timeouts.applyTimeout(record, run, result) : result;
  };
}

/** A retry must not undo a newer value. Compaction may remove the older one at any time, so it is skipped here too. */
function withoutOvertakenValues(step: InvocationStage, cursor: CompactedCursor): InvocationStage {
  return (record, run) => {
    const { message } = record;
    // A delayed message is meant to run after later ones.
    if (cursor.isOvertaken(message) && deliverAtMsOf(message) <= 0) return skip('a newer value of its key was applied');
    const ended = (result: RunResult): RunResult => {
      if (typeof result !== 'string' && result.kind === 'success') cursor.onHandled(message);
      return result;
    };
    const result = step(record, run);
    return isPromise(result) ? result.then(ended) : ended(result);
  };
}

/** As after an error, only a message that ran alone uses an attempt. `Batch` splits the others. */
function withBatchSplitOnTimeout(step: InvocationStage): InvocationStage {
  return (record, run) => {
    const split = (result: RunResult): RunResult => {
      if (run.batchSize === 1 || !run.isInterruptedBy('HANDLER_TIMED_OUT') || typeof result === 'string') return result;
      // An unavailable topic caused the timeout, so a smaller batch would not help.
      if (result.kind === 'dependency-down') return result;
      return defer(0, run.interruption);
    };
    const result = step(record, run);
    return isPromise(result) ? result.then(split) : result;
  };
}

/** A batched delivery is timed and traced from the start of its batch, or alone if it has an outcome before that. */
function withBatchTiming(step: InvocationStage, { plan, telemetry, clock }: HandlerInvokerOptions): InvocationStage {
  return (record, run) => {
    let hasBatchStarted = false;
    run.onBatchWaitChange((collecting) => {
      record.resetStartTime(clock.now());
      hasBatchStarted = !collecting;
    });
    const ended = (result: RunResult): RunResult => {
      if (!hasBatchStarted && typeof result !== 'string') record.observe(telemetry.startRun(plan, record));
      return result;
    };
    const result = step(record, run);
    return isPromise(result) ? result.then(ended) : ended(result);
  };
}

/** Calls the route that the decoder chose. */
function routeCaller(telemetry: TelemetryHost): HandlerFunction<unknown> {
  return (delivery) => {
    const { record, run } = HandlerDelivery.recordAndRunOf(delivery);
    if (run.route === undefined) throw new Error('the run has no route');
    const { type, method, handle } = run.route;
    if (record.observer !== undefined) telemetry.routed(record.observer, type, method);
    return handle(delivery);
  };
}

/** Calls the handler, or waits for the call of the run's batch. */
function handlerOrBatchJoiner(plan: HandlerPlan, decoder: PayloadDecoder): HandlerFunction<unknown> {
  if (plan.batch === undefined) return plan.handle as HandlerFunction<unknown>;
  return (delivery) =>
    new Promise<Outcome>((resolve, reject) => {
      const { record, run } = HandlerDelivery.recordAndRunOf(delivery);
      if (run.interruption !== undefined) throw run.interruption;
      run.markAwaitingBatch();
      run.requestCall?.({ delivery, run, payloadBytes: decoder.payloadBytesOf(record, run), resolve, reject });
    });
}

/** Completed work counts even if the run was interrupted, unless a shutdown may have cut it short. */
function ranToSuccessOrSkip(run: HandlerRun, { kind }: Outcome): boolean {
  if (run.isInterruptedBy('DRAIN_DEADLINE_PASSED') && resultAfterStop('shutdown', run.hasReadSignal) !== 'counts') {
    return false;
  }
  return run.hasStarted && (kind === 'success' || kind === 'skip');
}
