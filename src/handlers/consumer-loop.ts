// The delivery pipeline of one subscription: receive, schedule, invoke, settle. The stages return values to this
// coordinator. When a timer or a broker event gives them new work, they call `wake`.
import { isPromise } from '../core/base/async/is-promise.js';
import { MESSAGE_ID_PROPERTY } from '../core/message/id-properties.js';
import type { PrefetchLimiter } from './prefetch-limiter.js';
import type { MessageKey } from '../core/message/message.js';
import { captureAsyncContext, captureContextForCopies, type RunInContext } from '../system/async-context.js';
import type { ProducerBatchDrain } from './producer-batch-drain.js';
import { handledMessageIds } from './base/forwarded-ids.js';
import type { OutcomeCounter } from './hooks/outcome-counter.js';
import type { AttemptStartDecision, AttemptRecorder } from './invoke/attempt-recorder.js';
import type { InvokeHandler } from './invoke/handler-invoker.js';
import type { Receiver } from './receive/receiver.js';
import type { Scheduler } from './schedule/scheduler.js';
import type { AckReceipt } from './settle/ack-groups.js';
import { SentAcknowledgement } from './settle/sent-acknowledgement.js';
import type { Settler } from './settle/settler.js';
import { DeliveryRecord } from './state/delivery-record.js';
import { POSTPONED_DISPOSITION, type Disposition, type RunResult } from './state/disposition.js';
import { BatchRunner } from './batch/batch-runner.js';
import type { BatchServices } from './batch/batch-member.js';

export interface ConsumerLoopOptions {
  readonly receiver: Receiver;
  readonly scheduler: Scheduler;
  readonly invoke: InvokeHandler;
  /** Undefined unless this is a batch handler. */
  readonly batchServices: Omit<BatchServices, 'loop'> | undefined;
  readonly settler: Settler;
  readonly outcomeCounter: OutcomeCounter;
  /** Undefined without an AttemptStore. */
  readonly attemptRecorder: AttemptRecorder | undefined;
  /** Undefined if the transport cannot return prefetched messages. */
  readonly limiter: PrefetchLimiter | undefined;
  readonly startProducerBatchDrain: (deadlineMs: number) => ProducerBatchDrain;
  /** Called when a handler returns `fatal`. */
  readonly onFatal: (error: Error) => void;
}

/** A class for the same reason as `PendingSettlement`. */
class DeliveryAwaitingAckReceipt {
  readonly sentAck: SentAcknowledgement;
  readonly attempt: AttemptStartDecision | undefined;

  constructor(sentAck: SentAcknowledgement, attempt: AttemptStartDecision | undefined) {
    this.sentAck = sentAck;
    this.attempt = attempt;
  }
}

export class ConsumerLoop {
  readonly batches: BatchRunner | undefined;
  readonly #options: ConsumerLoopOptions;
  #runInOwnContext: RunInContext = (run) => run();
  #runInFreshContext: RunInContext = (run) => run();
  #isStarted = false;
  #isProcessing = false;
  #isWakeRequested = false;
  /** Settlements in progress that no handler run started, such as retries. They hold no slot. */
  #backgroundSettlementCount = 0;
  /** The latest deliveries that wait for the same acknowledgement receipt. */
  #deliveriesSharingReceipt: DeliveryAwaitingAckReceipt[] = [];
  /** Set during the first phase of a shutdown. */
  #batchDrain: ProducerBatchDrain | undefined;
  #onDrained: (() => void) | undefined;

  constructor(options: ConsumerLoopOptions) {
    this.#options = options;
    this.batches = options.batchServices && new BatchRunner({ ...options.batchServices, loop: this });
  }

  /** Begins to receive. Timers can call `wake` earlier, while the rest of the worker is still starting. */
  start(): void {
    this.#runInOwnContext = captureAsyncContext();
    this.#runInFreshContext = captureContextForCopies();
    this.#isStarted = true;
    this.wake();
  }

  /**
   * Calls `run` in the async context of `start`. Use it for every call from outside that continues the loop, whose
   * timers and promises would otherwise keep the caller's user, tenant or transaction.
   */
  inOwnContext<T>(run: () => T): T {
    return this.#runInOwnContext(run);
  }

  /**
   * Calls `run` in a copy of the async context of `start`. Use it to begin the work of one message. Each delivery starts
   * the next, which would otherwise inherit every value that was set with `enterWith`.
   */
  inFreshContext<T>(run: () => T): T {
    return this.#runInFreshContext(run);
  }

  /** Does all work that is possible now. A nested call is handled by the outer one. */
  wake(): void {
    this.#isWakeRequested = true;
    if (this.#isProcessing) return;
    this.#isProcessing = true;
    try {
      while (this.#isWakeRequested) {
        this.#isWakeRequested = false;
        this.#receiveAndSchedule();
      }
    } finally {
      this.#isProcessing = false;
    }
    if (this.#onDrained === undefined) return;
    if (this.#batchDrain?.shouldContinue() === false) this.stopReceiving();
    else if (this.#batchDrain === undefined && this.#isIdle) this.#onDrained();
  }

  /** Makes several changes before any delivery starts. */
  inOneStep(change: () => void): void {
    const wasProcessing = this.#isProcessing;
    this.#isProcessing = true;
    try {
      change();
    } finally {
      this.#isProcessing = wasProcessing;
    }
    this.wake();
  }

  get #isIdle(): boolean {
    return this.#backgroundSettlementCount === 0 && this.#options.scheduler.isIdle && this.batches?.isIdle !== false;
  }

  #receiveAndSchedule(): void {
    const { receiver, scheduler, settler } = this.#options;
    if (receiver.bufferedMessageId !== undefined) this.#batchDrain?.onReceived(receiver.bufferedMessageId);
    const arrival = receiver.admitBufferedMessage();
    if (arrival instanceof DeliveryRecord) scheduler.add(arrival);
    else if (arrival !== undefined) settler.acknowledgeDuplicate(arrival.duplicateId);

    for (let due = scheduler.takeDueSettlementRetry(); due !== undefined; due = scheduler.takeDueSettlementRetry()) {
      this.#resumeSettlement(due);
    }
    for (let record = scheduler.startNextDelivery(); record !== undefined; record = scheduler.startNextDelivery()) {
      if (this.#batchDrain?.mayRunMessage(record.message.id) === false) this.#leaveUnackedWithoutRunning(record);
      else if (this.batches === undefined) this.#startDelivery(record);
      else this.batches.add(record);
    }
    this.batches?.startDueBatches(this.#options.limiter);

    if (this.#isStarted) this.#requestMessage();
  }

  #resumeSettlement(record: DeliveryRecord): void {
    const { settler } = this.#options;
    void this.inFreshContext(() => this.#settleInBackground(record, settler.resumeFailedSettlement(record)));
  }

  /** A closure inside the caller's loop would allocate at every wake. */
  #startDelivery(record: DeliveryRecord): void {
    void this.inFreshContext(() => this.#deliver(record));
  }

  #requestMessage(): void {
    const { receiver, scheduler, limiter } = this.#options;
    const wantsMessage =
      receiver.canRequestMessage &&
      scheduler.shouldReceiveMessage() &&
      this.#batchDrain?.expectsMoreMessages() !== false;
    if (wantsMessage && limiter?.mayReceive !== false) receiver.requestMessage();
    else limiter?.ensureCheckScheduled();
  }

  /** Invokes the handler and settles its outcome. A step is awaited only if it is asynchronous. Never rejects. */
  async #deliver(record: DeliveryRecord): Promise<void> {
    const { invoke, settler, attemptRecorder, outcomeCounter } = this.#options;
    let attempt: AttemptStartDecision | undefined;
    let disposition: Disposition | undefined;
    const messageId = record.message.properties[MESSAGE_ID_PROPERTY];
    if (messageId !== undefined) handledMessageIds.add(messageId);
    try {
      if (attemptRecorder !== undefined) attempt = await attemptRecorder.begin(record);
      disposition = attempt?.postponement;
      if (disposition === undefined) {
        const { listener } = outcomeCounter;
        const startedMs = listener === undefined ? 0 : listener.onRunStarted();
        const invoked = attempt?.outcomeInsteadOfRun ?? invoke(record);
        const result = this.onHandlerFinished(record, isPromise(invoked) ? await invoked : invoked);
        listener?.onRunEnded(startedMs);

        const settling = settler.settle(record, result);
        const settled = isPromise(settling) ? await settling : settling;
        if (settled instanceof SentAcknowledgement) {
          this.#finishAfterAckReceipt(new DeliveryAwaitingAckReceipt(settled, attempt));
          return;
        }
        disposition = settled;
      }
    } catch (error) {
      disposition = settler.retryAfterInternalError(record, error);
    } finally {
      if (messageId !== undefined) handledMessageIds.delete(messageId);
    }
    this.#recordAttemptEndAndRelease(record, attempt, disposition);
  }

  /** One promise callback finishes all consecutive deliveries that share a receipt. */
  #finishAfterAckReceipt(delivery: DeliveryAwaitingAckReceipt): void {
    const { receipt } = delivery.sentAck;
    if (this.#deliveriesSharingReceipt[0]?.sentAck.receipt === receipt) {
      this.#deliveriesSharingReceipt.push(delivery);
      return;
    }
    const group = (this.#deliveriesSharingReceipt = [delivery]);
    void receipt.then((answer) => {
      // This callback has the context of the group's first delivery.
      this.inFreshContext(() => {
        for (const member of group.splice(0)) this.#onAckReceipt(member, answer);
      });
    });
  }

  #onAckReceipt({ sentAck, attempt }: DeliveryAwaitingAckReceipt, receipt: AckReceipt): void {
    const { settler } = this.#options;
    let disposition: Disposition;
    try {
      disposition = settler.onAckReceipt(sentAck, receipt);
    } catch (error) {
      disposition = settler.retryAfterInternalError(sentAck.record, error);
    }
    this.#recordAttemptEndAndRelease(sentAck.record, attempt, disposition);
  }

  /** Frees the delivery's slot once the attempt store, if there is one, has recorded the end of the attempt. */
  #recordAttemptEndAndRelease(
    record: DeliveryRecord,
    attempt: AttemptStartDecision | undefined,
    disposition: Disposition,
  ): void {
    const recorded = attempt?.recordAttemptEnd?.(disposition);
    if (recorded === undefined) this.complete(record, disposition);
    else void recorded.then(() => this.complete(record, disposition));
  }

  complete(record: DeliveryRecord, disposition: Disposition): void {
    if (record.hasSlot) this.#options.scheduler.releaseSlot(record);
    this.#applyDisposition(record, disposition);
  }

  onHandlerFinished(record: DeliveryRecord, result: RunResult): RunResult {
    const { scheduler, limiter } = this.#options;
    if (result !== 'postponed') limiter?.onRunFinished(record);
    return scheduler.onHandlerFinished(record, result);
  }

  /** Finishes started producer batches, then calls `stopReceiving`. Resolves when all started deliveries are settled. */
  drain(deadlineMs: number = Infinity): Promise<void> {
    const drained = new Promise<void>((resolve) => (this.#onDrained = resolve));
    this.#options.settler.drain();
    this.#options.limiter?.drain(deadlineMs);
    this.#batchDrain = this.#options.startProducerBatchDrain(deadlineMs);
    if (!this.#batchDrain.shouldContinue()) this.stopReceiving();
    return drained;
  }

  /** Ends the first phase of `drain`: stops receiving and releases the deliveries that have not started. */
  stopReceiving(): void {
    const { receiver, scheduler, limiter } = this.#options;
    if (this.#batchDrain === undefined) return;
    this.#batchDrain.end();
    this.#batchDrain = undefined;
    receiver.stop();
    if (!scheduler.isIdle) limiter?.returnQueuedToBroker();
    for (const record of scheduler.drain()) void this.inFreshContext(() => this.#moveToRetryTopic(record));
    this.batches?.reviewHeldBatches();
    this.wake();
  }

  /** Retries the message that blocks `key` with a reset attempt count. @returns false if the key is not blocked. */
  releaseBlockedKey(key: MessageKey): boolean {
    const { blockedKeys } = this.#options.scheduler;
    const wasRunning = blockedKeys.stopWaitingForAbandonedRun(key);
    const record = blockedKeys.takeBlockingRecord(key);
    if (record !== undefined) void this.#resetAttempts(record);
    return wasRunning || record !== undefined;
  }

  /** Applies `deadLetter` to the message that blocks `key`. @returns false if the key is not blocked. */
  skipBlockedMessage(key: MessageKey): boolean {
    const { scheduler, settler } = this.#options;
    const record = scheduler.blockedKeys.takeBlockingRecord(key);
    if (record?.blockedBy === undefined) return false;
    void this.#settleInBackground(record, settler.skipBlockedMessage(record, record.blockedBy));
    return true;
  }

  async #settleInBackground(record: DeliveryRecord, settling: Promise<Disposition>): Promise<void> {
    const { settler, attemptRecorder } = this.#options;
    this.#backgroundSettlementCount++;
    const disposition = await settling.catch((error: unknown) => settler.retryAfterInternalError(record, error));
    this.#backgroundSettlementCount--;
    void attemptRecorder?.recordEnd(record, disposition);
    this.#applyDisposition(record, disposition);
  }

  async #resetAttempts(record: DeliveryRecord): Promise<void> {
    this.#backgroundSettlementCount++;
    record.resetAttempts();
    await this.#options.attemptRecorder?.resetAttempts(record);
    this.#backgroundSettlementCount--;
    this.#applyDisposition(record, POSTPONED_DISPOSITION);
  }

  async #moveToRetryTopic(record: DeliveryRecord): Promise<void> {
    this.#backgroundSettlementCount++;
    await this.#options.settler.moveToRetryTopic(record);
    this.#backgroundSettlementCount--;
    this.wake();
  }

  /** Leaves a scheduled delivery for the next worker. Its key stays blocked. */
  #leaveUnackedWithoutRunning(record: DeliveryRecord): void {
    this.#options.scheduler.releaseSlot(record);
    this.#applyDisposition(record, this.#options.settler.leaveUnacked(record));
  }

  #applyDisposition(record: DeliveryRecord, disposition: Disposition): void {
    const { scheduler, settler, onFatal } = this.#options;
    try {
      scheduler.completeDelivery(record, disposition);
    } catch (error) {
      // A transport threw from an ordered nack.
      scheduler.completeDelivery(record, settler.retryAfterInternalError(record, error));
    }
    this.#batchDrain?.onCompleted(record, disposition);
    if (disposition.kind === 'left-unacked' && disposition.fatal !== undefined) {
      onFatal(disposition.fatal);
      this.stopReceiving();
      this.#options.limiter?.close();
    }
    this.wake();
  }
}
