// The delivery pipeline of one subscription: receive, schedule, invoke, settle. The stages return values to this
// coordinator. When a timer or a broker event gives them new work, they call `wake`.
import type { PrefetchLimiter } from './prefetch-limiter.js';
import type { MessageKey } from '../core/message/message.js';
import type { BatchDrain } from './batch-drain.js';
import type { RunMeter } from './hooks/run-meter.js';
import type { AttemptDecision, AttemptRecorder } from './invoke/attempt-recorder.js';
import type { InvokeHandler } from './invoke/handler-invoker.js';
import type { Receiver } from './receive/receiver.js';
import type { Scheduler } from './schedule/scheduler.js';
import type { AckReceipt } from './settle/ack-groups.js';
import { SentAcknowledgement } from './settle/sent-acknowledgement.js';
import type { Settler } from './settle/settler.js';
import { DeliveryRecord } from './state/delivery-record.js';
import { POSTPONED, type Disposition, type RunResult } from './state/disposition.js';

export interface ConsumerLoopOptions {
  readonly receiver: Receiver;
  readonly scheduler: Scheduler;
  readonly invoke: InvokeHandler;
  readonly settler: Settler;
  readonly meter: RunMeter;
  /** Undefined without an AttemptStore. */
  readonly attempts: AttemptRecorder | undefined;
  /** Undefined if the transport cannot return prefetched messages. */
  readonly limiter: PrefetchLimiter | undefined;
  readonly drainBatches: (deadlineMs: number) => BatchDrain;
  /** Called when a handler returns `fatal`. */
  readonly onFatal: (error: Error) => void;
}

interface AcknowledgingDelivery {
  readonly sent: SentAcknowledgement;
  readonly attempt: AttemptDecision | undefined;
}

export class ConsumerLoop {
  readonly #options: ConsumerLoopOptions;
  #isStarted = false;
  #isProcessing = false;
  #hasWork = false;
  /** Settlements in progress that no handler run started, such as retries. They hold no slot. */
  #backgroundSettlements = 0;
  /** The latest deliveries that wait for the same acknowledgement receipt. */
  #ackGroup: AcknowledgingDelivery[] = [];
  /** Set during the first phase of a shutdown. */
  #batchDrain: BatchDrain | undefined;
  #onDrained: (() => void) | undefined;

  constructor(options: ConsumerLoopOptions) {
    this.#options = options;
  }

  /** Begins to receive. Timers can call `wake` earlier, while the rest of the worker is still starting. */
  start(): void {
    this.#isStarted = true;
    this.wake();
  }

  /** Does all work that is possible now. A nested call is handled by the outer one. */
  wake(): void {
    this.#hasWork = true;
    if (this.#isProcessing) return;
    this.#isProcessing = true;
    try {
      while (this.#hasWork) {
        this.#hasWork = false;
        this.#receiveAndSchedule();
      }
    } finally {
      this.#isProcessing = false;
    }
    if (this.#onDrained === undefined) return;
    if (this.#batchDrain?.shouldContinue() === false) this.stopReceiving();
    else if (this.#batchDrain === undefined && this.#backgroundSettlements === 0 && this.#options.scheduler.isIdle)
      this.#onDrained();
  }

  #receiveAndSchedule(): void {
    const { receiver, scheduler, settler } = this.#options;
    if (receiver.arrivedId !== undefined) this.#batchDrain?.onReceived(receiver.arrivedId);
    const arrival = receiver.take();
    if (arrival instanceof DeliveryRecord) scheduler.add(arrival);
    else if (arrival !== undefined) settler.acknowledgeDuplicate(arrival.duplicateId);

    for (let due = scheduler.nextSettlement(); due !== undefined; due = scheduler.nextSettlement())
      void this.#settleInBackground(due, settler.resume(due));
    for (let record = scheduler.next(); record !== undefined; record = scheduler.next()) {
      if (this.#batchDrain?.includes(record.message.id) === false) this.#leaveUnstarted(record);
      else void this.#deliver(record);
    }

    if (this.#isStarted) this.#requestMessage();
  }

  #requestMessage(): void {
    const { receiver, scheduler, limiter } = this.#options;
    const wantsMessage = receiver.isReady && scheduler.wantsMessage() && this.#batchDrain?.wantsMessage() !== false;
    if (wantsMessage && limiter?.mayReceive !== false) receiver.requestMessage();
    else limiter?.onActivity();
  }

  /** Invokes the handler and settles its outcome. A step is awaited only if it is asynchronous. Never rejects. */
  async #deliver(record: DeliveryRecord): Promise<void> {
    const { invoke, settler, attempts, meter } = this.#options;
    let attempt: AttemptDecision | undefined;
    let disposition: Disposition | undefined;
    try {
      if (attempts !== undefined) attempt = await attempts.begin(record);
      disposition = attempt?.postponed;
      if (disposition === undefined) {
        const { listener } = meter;
        const startedMs = listener === undefined ? 0 : listener.started();
        const invoked = attempt?.outcome ?? invoke(record);
        const result = this.#onHandlerFinished(record, invoked instanceof Promise ? await invoked : invoked);
        listener?.ended(startedMs);

        const settled = settler.settle(record, result);
        if (settled instanceof SentAcknowledgement) {
          this.#finishWithGroup({ sent: settled, attempt });
          return;
        }
        disposition = settled instanceof Promise ? await settled : settled;
      }
    } catch (error) {
      disposition = settler.retryAfterInternalError(record, error);
    }
    this.#finish(record, attempt, disposition);
  }

  /** One promise callback finishes all consecutive deliveries that share a receipt. */
  #finishWithGroup(delivery: AcknowledgingDelivery): void {
    const { receipt } = delivery.sent;
    if (this.#ackGroup[0]?.sent.receipt === receipt) {
      this.#ackGroup.push(delivery);
      return;
    }
    const group = (this.#ackGroup = [delivery]);
    void receipt.then((answer) => {
      for (const member of group.splice(0)) this.#acknowledged(member, answer);
    });
  }

  #acknowledged({ sent, attempt }: AcknowledgingDelivery, receipt: AckReceipt): void {
    const { settler } = this.#options;
    let disposition: Disposition;
    try {
      disposition = settler.onAckReceipt(sent, receipt);
    } catch (error) {
      disposition = settler.retryAfterInternalError(sent.record, error);
    }
    this.#finish(sent.record, attempt, disposition);
  }

  /** Frees the delivery's slot once the attempt store, if there is one, has recorded the end of the attempt. */
  #finish(record: DeliveryRecord, attempt: AttemptDecision | undefined, disposition: Disposition): void {
    const recorded = attempt?.end?.(disposition);
    if (recorded === undefined) this.#release(record, disposition);
    else void recorded.then(() => this.#release(record, disposition));
  }

  #release(record: DeliveryRecord, disposition: Disposition): void {
    this.#options.scheduler.releaseSlot(record);
    this.#complete(record, disposition);
  }

  #onHandlerFinished(record: DeliveryRecord, result: RunResult): RunResult {
    const { scheduler, limiter } = this.#options;
    if (result !== 'postponed') limiter?.onRunFinished(record);
    return scheduler.onHandlerFinished(record, result);
  }

  /** Finishes started producer batches, then calls `stopReceiving`. Resolves when all started deliveries are settled. */
  drain(deadlineMs: number = Infinity): Promise<void> {
    const drained = new Promise<void>((resolve) => (this.#onDrained = resolve));
    this.#options.settler.drain();
    this.#options.limiter?.drain(deadlineMs);
    this.#batchDrain = this.#options.drainBatches(deadlineMs);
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
    for (const record of scheduler.drain()) void this.#moveToRetryTopic(record);
    this.wake();
  }

  /** Retries the message that blocks `key` with a reset attempt count. @returns false if the key is not blocked. */
  releaseBlockedKey(key: MessageKey): boolean {
    const { blockedKeys } = this.#options.scheduler;
    const wasRunning = blockedKeys.ignoreAbandonedRun(key);
    const record = blockedKeys.takeBlockingRecord(key);
    if (record !== undefined) void this.#resetAttempts(record);
    return wasRunning || record !== undefined;
  }

  /** Applies `deadLetter` to the message that blocks `key`. @returns false if the key is not blocked. */
  skipBlockedMessage(key: MessageKey): boolean {
    const { scheduler, settler } = this.#options;
    const record = scheduler.blockedKeys.takeBlockingRecord(key);
    if (record?.blockedBy === undefined) return false;
    void this.#settleInBackground(record, settler.skipBlocked(record, record.blockedBy));
    return true;
  }

  async #settleInBackground(record: DeliveryRecord, settling: Promise<Disposition>): Promise<void> {
    const { settler, attempts } = this.#options;
    this.#backgroundSettlements++;
    const disposition = await settling.catch((error: unknown) => settler.retryAfterInternalError(record, error));
    this.#backgroundSettlements--;
    void attempts?.recordEnd(record, disposition);
    this.#complete(record, disposition);
  }

  async #resetAttempts(record: DeliveryRecord): Promise<void> {
    this.#backgroundSettlements++;
    record.resetAttempts();
    await this.#options.attempts?.resetAttempts(record);
    this.#backgroundSettlements--;
    this.#complete(record, POSTPONED);
  }

  async #moveToRetryTopic(record: DeliveryRecord): Promise<void> {
    this.#backgroundSettlements++;
    await this.#options.settler.moveToRetryTopic(record);
    this.#backgroundSettlements--;
    this.wake();
  }

  /** Leaves a scheduled delivery for the next worker. Its key stays blocked. */
  #leaveUnstarted(record: DeliveryRecord): void {
    this.#options.scheduler.releaseSlot(record);
    this.#complete(record, this.#options.settler.leaveUnacked(record));
  }

  #complete(record: DeliveryRecord, disposition: Disposition): void {
    const { scheduler, settler, onFatal } = this.#options;
    try {
      scheduler.complete(record, disposition);
    } catch (error) {
      // A transport threw from an ordered nack.
      scheduler.complete(record, settler.retryAfterInternalError(record, error));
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
