// The state of a message from its arrival until it is settled or handed to the NegativeAckTracker.
import { originIdOf } from '../../core/message/origin.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { DeadLetterCause, Failure } from '../../core/outcome/failure-report.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import type { RedeliverSettlement } from '../../core/outcome/settlement.js';
import type { LogFields } from '../../ports/logger.js';
import type { RunObserver } from '../../ports/telemetry.js';
import { deliverAtMsOf } from '../../core/message/deliver-at.js';
import type { ArrivedMessage } from './arrived-message.js';
import { NO_FAILURES, withFailedAttempt, withUncountedRedelivery, type FailureHistory } from './failure-histories.js';
import type { PendingSettlement } from './pending-settlement.js';

/**
 * - `queued`: received but not started.
 * - `running`: the handler or the settlement is in progress.
 * - `delayed`: waiting for an in-memory retry.
 * - `retrying-settlement`: waiting to retry a failed settlement.
 * - `awaiting-redelivery`: acknowledged in a transaction that may not have committed; waiting for redelivery.
 * - `ended`: settled or left for redelivery.
 */
export type DeliveryState = 'queued' | 'running' | 'delayed' | 'retrying-settlement' | 'awaiting-redelivery' | 'ended';

/** The final failure of a message that needs manual intervention. */
export interface FinalFailure {
  readonly cause: DeadLetterCause;
  readonly failure: Failure;
  readonly outcome: Outcome;
  /** The history before the final failure, so that a later dead letter reports that attempt. */
  readonly history: FailureHistory;
}

/** The states in which a record waits in memory without a slot. */
export type WaitState = Extract<DeliveryState, 'delayed' | 'retrying-settlement' | 'awaiting-redelivery'>;

type ScheduledRetry = Pick<RedeliverSettlement, 'delayMs' | 'spendsAttempt' | 'outage'> &
  Partial<Pick<RedeliverSettlement, 'failure' | 'keepsLastAttempt'>>;

/** The state that an in-memory retry keeps across a disconnect. */
export type RetryState = Pick<DeliveryRecord, 'history' | 'failedOutageProbeCount' | 'pending' | 'blockedBy'>;

export class DeliveryRecord {
  /** Set while the current run has not called the handler: the only dependencies that its success shows to be up. */
  reachedWithoutHandler: readonly string[] | undefined;
  /** Whether the current run has exceeded `timeoutMs`. */
  hasTimedOut = false;
  readonly #trustsBrokerRedeliveryCount: boolean;
  #message: ArrivedMessage;
  #state: DeliveryState = 'queued';
  #history: FailureHistory;
  #failedOutageProbeCount = 0;
  #awaitedOutage: Failure | undefined;
  #pending: PendingSettlement | undefined;
  #blockedBy: FinalFailure | undefined;
  #mayRepublish = true;
  #startedMs = 0;
  #observer: RunObserver | undefined;
  #dueMs = 0;
  #needsRedeliveryRequest = false;
  #hasBeenRedelivered = false;
  #hasSlot = false;
  #maxBatchSize: number | undefined;
  #timedOutRunPromise: Promise<unknown> | undefined;

  /** @param usesBrokerCount whether the broker's redelivery count includes only failures. */
  constructor(message: ArrivedMessage, history: FailureHistory, usesBrokerCount = true) {
    this.#trustsBrokerRedeliveryCount = usesBrokerCount;
    this.#message = message;
    this.#history = history;
    const { letter } = message;
    if (letter === undefined) return;
    const { attempts: failures, firstFailureMs } = letter;
    if (history === NO_FAILURES) this.#history = { failures, firstFailureMs, uncountedRedeliveries: 0 };
    this.#dueMs = letter.dueMs;
  }

  /** The latest copy of the message. */
  get message(): ArrivedMessage {
    return this.#message;
  }

  get state(): DeliveryState {
    return this.#state;
  }

  /** The failed runs that this process knows of. */
  get history(): FailureHistory {
    return this.#history;
  }

  /** Number of consecutive probes that found the dependency down. */
  get failedOutageProbeCount(): number {
    return this.#failedOutageProbeCount;
  }

  /** Set while an ordered message waits for the end of this outage, instead of using its last attempt. */
  get awaitedOutage(): Failure | undefined {
    return this.#awaitedOutage;
  }

  /** The progress of a failed settlement. Undefined if the next step is to run the handler. */
  get pending(): PendingSettlement | undefined {
    return this.#pending;
  }

  /** Set while the message needs manual intervention. */
  get blockedBy(): FinalFailure | undefined {
    return this.#blockedBy;
  }

  /** False once the broker has rejected a retry letter. Further retries then wait in this worker. */
  get mayRepublish(): boolean {
    return this.#mayRepublish;
  }

  /** Start of the current or latest run or settlement, in epoch milliseconds. */
  get startedMs(): number {
    return this.#startedMs;
  }

  get observer(): RunObserver | undefined {
    return this.#observer;
  }

  /** When the retry is due, in epoch milliseconds. */
  get dueMs(): number {
    return this.#dueMs;
  }

  /** False for a settlement that no run started, such as a retry. */
  get hasSlot(): boolean {
    return this.#hasSlot;
  }

  /** The largest batch in which the handler may get this message. Undefined unless it timed out or crashed. */
  get maxBatchSize(): number | undefined {
    return this.#maxBatchSize;
  }

  /** The id of the original message. Stable across attempts, retry topics and redrives. */
  get originId(): string {
    return originIdOf(this.message);
  }

  /** Full name of the original topic, without the partition suffix. */
  get originTopic(): string {
    return this.message.letter?.originTopic ?? withoutPartitionCached(this.message.id.topic);
  }

  /**
   * Starts at 1 and counts only failures, including all that this process has seen. The broker counts per entry, so its
   * count is ignored for a producer batch, where it may reflect other messages.
   */
  get attempt(): number {
    const { id, redeliveryCount, letter } = this.message;
    const { failures, uncountedRedeliveries } = this.history;
    const counted =
      !this.#trustsBrokerRedeliveryCount || id.batchSize > 1
        ? 0
        : (letter?.attempts ?? 0) + redeliveryCount - uncountedRedeliveries;
    return Math.max(counted, failures) + 1;
  }

  /** Whether it has neither run nor waited for a retry in this worker. */
  get isUnstarted(): boolean {
    return this.#state === 'queued' && !this.#hasSlot && this.#dueMs === 0 && this.#pending === undefined;
  }

  /**
   * The time from when the message could have run until its start, or until now. Undefined while it is delayed, and for
   * a redelivery without a due time, which may follow a backoff of any length.
   */
  waitedMs(nowMs: number): number | undefined {
    const { state, message, dueMs } = this;
    if ((state !== 'queued' && state !== 'running') || (message.redeliveryCount > 0 && dueMs === 0)) return undefined;
    const readyMs = Math.max(message.publishTimeMs, deliverAtMsOf(message), dueMs);
    return Math.max(0, (state === 'running' ? this.#startedMs : nowMs) - readyMs);
  }

  get payloadBytes(): number {
    return this.message.payload?.length ?? 0;
  }

  /** A message acknowledged in an open transaction is not redelivered after a reconnect. */
  get survivesReconnect(): boolean {
    return this.state === 'awaiting-redelivery' || this.pending?.transaction !== undefined;
  }

  /** Whether the next copy may run. A copy that arrives before the request may belong to an acknowledged message. */
  get awaitsRedelivery(): boolean {
    return this.#state === 'awaiting-redelivery' && !this.#needsRedeliveryRequest;
  }

  /**
   * Whether returning the waiting message to the broker would repeat its producer batch, or lose a delay that only this
   * worker knows. The delay of an outage probe may be lost.
   */
  needsRetryLetter(nowMs: number): boolean {
    if (this.#state !== 'delayed' || this.#pending !== undefined || this.#dueMs === Infinity) {
      return false;
    }
    const { id, letter, deliverAtMs = 0 } = this.#message;
    return (
      id.batchSize > 1 ||
      (this.#failedOutageProbeCount === 0 && this.#dueMs > Math.max(nowMs, letter?.dueMs ?? 0, deliverAtMs))
    );
  }

  /** Fields for every log line about the message. */
  lineFields(handler: string): LogFields {
    const { originId: messageId, originTopic: topic, attempt } = this;
    return { handler, topic, messageId, attempt };
  }

  beginRun(nowMs: number): void {
    this.#markRunning(nowMs, true);
  }

  /** Starts a settlement without a handler run. */
  beginSettlement(nowMs: number): void {
    this.#markRunning(nowMs, false);
  }

  #markRunning(nowMs: number, hasSlot: boolean): void {
    this.#hasSlot = hasSlot;
    this.#state = 'running';
    this.#startedMs = nowMs;
    this.#observer = undefined;
    this.reachedWithoutHandler = undefined;
    this.hasTimedOut = false;
  }

  /** Excludes the wait for a batch or for the attempt store from the run's duration. */
  resetStartTime(nowMs: number): void {
    this.#startedMs = nowMs;
  }

  /** The run timed out, but its code is still executing until `ended` resolves. */
  abandonRun(ended: Promise<unknown>): void {
    this.#timedOutRunPromise = ended;
  }

  takeAbandonedRun(): Promise<unknown> | undefined {
    const ended = this.#timedOutRunPromise;
    this.#timedOutRunPromise = undefined;
    return ended;
  }

  observe(observer: RunObserver | undefined): void {
    this.#observer = observer;
  }

  enterWait(state: WaitState): void {
    this.#state = state;
    // An open transaction keeps the message anyway, and would take a copy for a redelivery.
    if (this.#pending?.transaction !== undefined) return;
    // A payload may be a view of a socket buffer or a producer batch, which `maxHeldBytes` does not count.
    const { payload } = this.#message;
    if (payload && payload.buffer.byteLength > 2 * payload.length) {
      this.#message = { ...this.#message, payload: Buffer.from(new Uint8Array(payload).buffer) };
    }
  }

  requeue(): void {
    this.#state = 'queued';
  }

  /** Lets a postponed message go back to the broker like a new one, unless only this worker knows of its failures. */
  forgetStart(): void {
    if (this.#history.failures > 0 || this.#failedOutageProbeCount > 0) return;
    this.#hasSlot = false;
    this.#dueMs = 0;
  }

  /** The message is settled or left for redelivery. */
  end(): void {
    this.#state = 'ended';
  }

  delayUntil(dueMs: number): void {
    this.#dueMs = dueMs;
  }

  /** Replaces the message with a later copy, because the acknowledgement must use the current connection. */
  replaceMessage(copy: ArrivedMessage): void {
    this.#message = copy;
    if (!this.#needsRedeliveryRequest) this.#hasBeenRedelivered = true;
  }

  /** Continues a retry that a disconnect suspended. */
  restore(dueMs: number, retry: RetryState | undefined): void {
    this.#dueMs = dueMs;
    if (retry === undefined) return;
    this.#history = retry.history;
    this.#failedOutageProbeCount = retry.failedOutageProbeCount;
    this.#pending = retry.pending;
    this.#blockedBy = retry.blockedBy;
  }

  /** Raises the number of failures to a count from the attempt store or from ack timeouts. */
  restoreAttempts(failures: number): void {
    if (failures > this.#history.failures) this.#history = { ...this.#history, failures };
  }

  /** Records a redelivery that no failure caused. */
  discountRedelivery(): void {
    this.#history = withUncountedRedelivery(this.#history);
  }

  /** The handler runs again after the delay. */
  scheduleRetry(retry: ScheduledRetry, nowMs: number): void {
    if (retry.spendsAttempt) this.#history = withFailedAttempt(this.#history, this.attempt, nowMs);
    this.#failedOutageProbeCount = retry.outage === undefined ? 0 : this.#failedOutageProbeCount + 1;
    this.#awaitedOutage = retry.keepsLastAttempt === true ? retry.failure : undefined;
    this.#pending = undefined;
    this.#dueMs = nowMs + retry.delayMs;
  }

  /** The message failed permanently and needs manual intervention. */
  block(reason: Omit<FinalFailure, 'history'>, nowMs: number): void {
    this.#blockedBy = { ...reason, history: this.#history };
    this.#history = withFailedAttempt(this.#history, this.attempt, nowMs);
    this.#pending = undefined;
    this.#dueMs = Infinity;
  }

  /** An operator skipped the blocked message. It is settled as of its final attempt. */
  unblock(): void {
    this.#history = this.#blockedBy?.history ?? this.#history;
    this.#blockedBy = undefined;
  }

  /** An operator released the blocked message. */
  resetAttempts(): void {
    this.#blockedBy = undefined;
    this.#dueMs = 0;
    this.#history = { ...NO_FAILURES, uncountedRedeliveries: this.#message.redeliveryCount };
  }

  /** The next step is to resume `pending` instead of running the handler. */
  settlementFailed(pending: PendingSettlement): void {
    this.#pending = pending;
  }

  discardSettlement(): void {
    this.#pending = undefined;
  }

  /** Removes and returns the observer of an unfinished settlement, which continues after a redelivery. */
  detachSettlementObserver(): RunObserver | undefined {
    const pending = this.#pending;
    if (pending !== undefined) this.#pending = pending.with({ observer: undefined });
    return pending?.observer;
  }

  limitBatchSize(size: number): void {
    this.#maxBatchSize = size;
  }

  retryLetterRejected(): void {
    this.#mayRepublish = false;
  }

  /** Whether a copy that may run has arrived since `expectRedelivery`. */
  get hasBeenRedelivered(): boolean {
    return this.#hasBeenRedelivered;
  }

  /** @param hasArrived whether the current copy is already the redelivered one. */
  expectRedelivery(hasArrived: boolean): void {
    this.#hasBeenRedelivered = hasArrived;
  }

  redeliveryScheduled(): void {
    this.#needsRedeliveryRequest = true;
  }

  redeliveryRequested(): void {
    this.#needsRedeliveryRequest = false;
  }
}

let lastPartitionToTopic = { partition: '', topic: '' };

/** Consecutive messages usually come from the same partition, so the last result is cached. */
function withoutPartitionCached(partition: string): string {
  if (partition !== lastPartitionToTopic.partition) {
    lastPartitionToTopic = { partition, topic: withoutPartition(partition) };
  }
  return lastPartitionToTopic.topic;
}
