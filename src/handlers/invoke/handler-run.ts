// The state of one handler run and the Delivery passed to user code. The AbortController is created lazily, because few
// handlers read `signal` and it costs more than the rest of a run.
import { PulseworkError, type ErrorCode } from '../../core/base/errors.js';
import { DECLARED_BY } from '../../core/handler/declared-by.js';
import type { Delivery } from '../../core/handler/delivery.js';
import type { HandlerDefinition, HandlerFunction } from '../../core/handler/handler-definition.js';
import { EVENT_TYPE, type EventType } from '../../core/handler/routing.js';
import { POSTPONE_IF_STOPPED, RESTART_TIMEOUTS_AFTER } from '../../core/handler/start-wait.js';
import { UntimedWaits, linkUntimedWaits } from '../../core/handler/untimed-wait.js';
import { copyToOwnBuffer } from '../../core/message/copy-bytes.js';
import { CORRELATION_ID_PROPERTY } from '../../core/message/id-properties.js';
import { formatSortablePosition, type MessageId } from '../../core/message/message-id.js';
import { keyAsString } from '../../core/message/message-key.js';
import { copyUnlessFrozen, type MessageProperties } from '../../core/message/properties.js';
import { originSegmentOf, originalIdOf } from '../../core/message/origin.js';
import type { Clock } from '../../ports/clock.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import { RoundedReads } from './rounded-reads.js';

/** The call that several runs share. */
export interface BatchRun {
  readonly size: number;
  /** A batch handler may use the signal of any one delivery for the whole call. */
  hasReadSignal?: boolean;
  /** An untimed wait with any one delivery stops the timeouts of the whole call. */
  untimedWaits?: UntimedWaits;
  /** Whether only some of the handled deliveries have an output, which may then stand for the others. */
  mayHaveSummary?: boolean;
  /** Abandons the run and frees its slot. Returns false if its batch was already abandoned. */
  abandon(): boolean;
}

/** A delivery that has passed the plugins and waits for a call of its batch handler. */
export interface CallRequest {
  readonly delivery: Delivery;
  readonly run: HandlerRun;
  readonly payloadBytes: number;
  readonly resolve: (outcome: Outcome) => void;
  readonly reject: (error: unknown) => void;
}

/** Records the outcome of an idempotent run, or releases its key. Never rejects. */
export type EndClaim = (isRecorded: boolean) => Promise<void>;

export type RequestCall = (request: CallRequest) => void;

export interface ChosenRoute {
  readonly type: EventType;
  readonly method: string | undefined;
  readonly declaredBy: HandlerDefinition['declaredBy'];
  readonly handle: HandlerFunction<unknown>;
}

export class HandlerRun {
  /** Set while the message is decoded, if the handler has routes. */
  route: ChosenRoute | undefined;
  /** Set while the message is decoded, if it has a rounded integer. */
  roundedReads: RoundedReads | undefined;
  /** Undefined unless the run belongs to a batch. */
  readonly requestCall: RequestCall | undefined;
  /** Whether a run that has waited may still start its handler. A batch asks for its members itself. */
  readonly mayStart: ((record: DeliveryRecord) => boolean) | undefined;
  readonly #clock: Clock | undefined;
  #untimedWaits: UntimedWaits | undefined;
  #abortController: AbortController | undefined;
  #interruption: Error | undefined;
  #phase: 'reading' | 'collecting' | 'running' | 'ended' = 'reading';
  #batch: BatchRun | undefined;
  #deferredRecord: EndClaim | undefined;
  #isTimeoutActive = true;
  #hasReadSignal = false;
  #onTimeoutChange: ((isTimeoutActive: boolean) => void) | undefined;
  #onBatchWaitChange: ((collecting: boolean) => void) | undefined;

  constructor(requestCall?: RequestCall, mayStart?: (record: DeliveryRecord) => boolean, clock?: Clock) {
    this.#clock = clock;
    this.requestCall = requestCall;
    this.mayStart = mayStart;
  }

  get signal(): AbortSignal {
    this.#abortController ??= new AbortController();
    if (this.#interruption !== undefined) this.#abortController.abort(this.#interruption);
    return this.#abortController.signal;
  }

  /** Whether user code can have seen an interruption. */
  get hasReadSignal(): boolean {
    return this.#hasReadSignal || this.#batch?.hasReadSignal === true;
  }

  /** Returns the signal for user code. */
  readSignal(): AbortSignal {
    this.#hasReadSignal = true;
    if (this.#batch !== undefined) this.#batch.hasReadSignal = true;
    const clock = this.#clock;
    if (clock === undefined) return this.signal;
    return linkUntimedWaits(this.signal, () =>
      this.#batch === undefined
        ? (this.#untimedWaits ??= new UntimedWaits(clock))
        : (this.#batch.untimedWaits ??= new UntimedWaits(clock)),
    );
  }

  get untimedWaits(): UntimedWaits | undefined {
    return this.#batch === undefined ? this.#untimedWaits : this.#batch.untimedWaits;
  }

  /** The reason, if the run was interrupted. */
  get interruption(): Error | undefined {
    return this.#interruption;
  }

  isInterruptedBy(code: ErrorCode): boolean {
    return this.#interruption instanceof PulseworkError && this.#interruption.code === code;
  }

  /** Number of deliveries in its latest handler call. */
  get batchSize(): number {
    return this.#batch?.size ?? 1;
  }

  /** Such a run can still report an outage. A larger batch is split first, because its size may be the cause. */
  get hasTimedOutAlone(): boolean {
    return this.batchSize === 1 && this.isInterruptedBy('HANDLER_TIMED_OUT');
  }

  /** See `BatchRun`. An interrupted run may already have left its batch. */
  get mayHaveSummary(): boolean {
    return this.#batch?.mayHaveSummary === true && this.#interruption === undefined;
  }

  /** See `RoundedReadWatcher`. */
  watchRoundedReads(): (error: Error) => void {
    const reads = (this.roundedReads ??= new RoundedReads());
    return (error) => reads.onRead(error);
  }

  /** Leaves the end of the run's idempotency claim to its batch. */
  deferRecord(endClaim: EndClaim): void {
    this.#deferredRecord = endClaim;
  }

  takeDeferredRecord(): EndClaim | undefined {
    const endClaim = this.#deferredRecord;
    this.#deferredRecord = undefined;
    return endClaim;
  }

  /** Whether the timeouts apply. They do not while the run waits for its batch, a rate limit or a store. */
  get isTimeoutActive(): boolean {
    return this.#isTimeoutActive;
  }

  /** Whether the handler has started. No work can have been done before that. */
  get hasStarted(): boolean {
    return this.#phase === 'running';
  }

  /** Calls `changed` when the wait for a batch begins and when it is over. */
  onBatchWaitChange(changed: (collecting: boolean) => void): void {
    const earlier = this.#onBatchWaitChange;
    this.#onBatchWaitChange = (collecting) => {
      earlier?.(collecting);
      changed(collecting);
    };
  }

  /** Calls `changed` with each change of `isTimeoutActive`. */
  onTimeoutChange(changed: (isTimeoutActive: boolean) => void): void {
    const earlier = this.#onTimeoutChange;
    this.#onTimeoutChange = (isTimeoutActive) => {
      earlier?.(isTimeoutActive);
      changed(isTimeoutActive);
    };
  }

  /** Restarts or suspends the timeout. */
  limit(isActive: boolean): void {
    this.#isTimeoutActive = isActive;
    this.#onTimeoutChange?.(isActive);
  }

  /** Marks the run as waiting for its batch. */
  markAwaitingBatch(): void {
    this.#phase = 'collecting';
    this.limit(false);
    this.#onBatchWaitChange?.(true);
  }

  /** Marks the start of the handler call. */
  begin(batch?: BatchRun): void {
    this.#phase = 'running';
    this.#batch = batch;
    if (batch === undefined) return;
    this.limit(true);
    this.#onBatchWaitChange?.(false);
  }

  /** Postpones the run. @returns the error that plugins receive. */
  postpone(cause = 'the subscription is paused or disconnected, or an earlier message must run first'): Error {
    const reason = new PulseworkError('DELIVERY_PUT_OFF', `the delivery was postponed because ${cause}`);
    this.interrupt(reason);
    return reason;
  }

  end(): void {
    this.#phase = 'ended';
  }

  /** Abandons the run and frees its slot. Returns false if its batch was already abandoned. */
  abandon(): boolean {
    return this.#batch?.abandon() ?? true;
  }

  /** Aborts the signal. Only the first reason is kept. */
  interrupt(reason: Error): void {
    if (this.#interruption !== undefined) return;
    this.#interruption = reason;
    this.#abortController?.abort(reason);
  }
}

/**
 * Plain fields, so that user code may spread and log it. A class and not a literal: a getter in a literal costs
 * microseconds per message. It shares nothing with the record that user code could change.
 */
export class HandlerDelivery implements Delivery {
  readonly payload: unknown;
  readonly id: MessageId;
  readonly topic: string;
  readonly subscription: string;
  readonly handler: string;
  readonly key: string | undefined;
  readonly orderingKey: Uint8Array | undefined;
  readonly properties: MessageProperties;
  readonly publishTimeMs: number;
  readonly eventTimeMs: number | undefined;
  readonly attempt: number;
  readonly maxDeliveries: number;
  readonly redeliveryCount: number;
  readonly correlationId: string | undefined;
  readonly #record: DeliveryRecord;
  readonly #run: HandlerRun;
  readonly #plan: HandlerPlan;

  constructor(record: DeliveryRecord, plan: HandlerPlan, payload: unknown, run: HandlerRun) {
    const { id, key, orderingKey, properties, publishTimeMs, eventTimeMs, redeliveryCount, letter } = record.message;
    this.payload = payload;
    this.id = { ...id };
    this.topic = record.originTopic;
    this.subscription = plan.spec.subscription;
    this.handler = plan.name;
    this.key = keyAsString(key);
    this.orderingKey = orderingKey && copyToOwnBuffer(orderingKey);
    this.properties = copyUnlessFrozen(properties);
    this.publishTimeMs = letter?.publishTimeMs ?? publishTimeMs;
    this.eventTimeMs = eventTimeMs;
    this.attempt = record.attempt;
    this.maxDeliveries = plan.policy.maxDeliveries;
    this.redeliveryCount = redeliveryCount;
    this.correlationId = properties[CORRELATION_ID_PROPERTY];
    this.#record = record;
    this.#run = run;
    this.#plan = plan;
  }

  /** The `redact` option of the handler, unless `delivery` is a copy. */
  static redactRuleOf(delivery: object): HandlerPlan['redact'] {
    return #plan in delivery ? delivery.#plan.redact : undefined;
  }

  /** Runs for every message, so it allocates nothing. */
  static roundedReadsOf(delivery: object): RoundedReads | undefined {
    return #run in delivery ? delivery.#run.roundedReads : undefined;
  }

  /** Returns the internal state behind a delivery. */
  static recordAndRunOf(delivery: Delivery): { readonly record: DeliveryRecord; readonly run: HandlerRun } {
    if (!(#record in delivery)) {
      throw new Error('this delivery was not created by the runtime; pass the original delivery object');
    }
    return { record: delivery.#record, run: delivery.#run };
  }

  get position(): string {
    const { id, letter } = this.#record.message;
    return formatSortablePosition((letter && originalIdOf(letter)) ?? id, originSegmentOf(id, letter));
  }

  get originId(): string {
    return this.#record.originId;
  }

  get signal(): AbortSignal {
    return this.#run.readSignal();
  }

  get [EVENT_TYPE](): EventType | undefined {
    return this.#run.route?.type;
  }

  get [DECLARED_BY](): HandlerDefinition['declaredBy'] {
    return (this.#run.route ?? this.#plan.definition).declaredBy;
  }

  [RESTART_TIMEOUTS_AFTER](wait: Promise<void>): Promise<void> {
    if (this.#run.interruption !== undefined) return wait;
    this.#run.limit(false);
    return wait.then(() => this.#run.limit(true));
  }

  [POSTPONE_IF_STOPPED](): void {
    const run = this.#run;
    if (run.requestCall === undefined && run.mayStart?.(this.#record) === false) {
      throw run.interruption ?? run.postpone('the subscription is paused or disconnected');
    }
  }
}
