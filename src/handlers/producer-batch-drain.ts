// The first phase of a graceful shutdown: finishes the producer batches that have started. By default, a broker forgets
// the acknowledgements of an unfinished batch, so the next worker would repeat its messages.
import { EntryMap } from '../core/client/entry-map.js';
import type { MessageId } from '../core/message/message-id.js';
import type { Clock, Timer } from '../ports/clock.js';
import type { Logger } from '../ports/logger.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import type { Receiver } from './receive/receiver.js';
import type { SubscriptionPauses } from './schedule/subscription-pauses.js';
import type { Scheduler } from './schedule/scheduler.js';
import type { BatchEntry } from './state/batch-entry.js';
import type { DeliveryRecord } from './state/delivery-record.js';
import type { DeliveryRegistry } from './state/delivery-registry.js';
import type { Disposition } from './state/disposition.js';
import type { ConcurrencySlots } from './state/concurrency-slots.js';

/** No run starts after this share of the deadline, so that the last runs can be settled. */
const DEADLINE_FRACTION_FOR_NEW_RUNS = 0.9;
/** Short, because other workers cannot receive this worker's prefetched messages and keys in the meantime. */
const MAX_RETRY_WAIT_MS = 5_000;
/** After this many retries in a row have failed, the others are expected to fail too. */
const MAX_CONSECUTIVE_FAILED_RETRIES = 8;
/** The rest of a batch is already in the client. If nothing arrives for this long, the batch has no more messages. */
const REST_OF_BATCH_TIMEOUT_MS = 500;

export interface ProducerBatchDrainOptions {
  readonly plan: HandlerPlan;
  readonly registry: DeliveryRegistry;
  readonly receiver: Receiver;
  readonly scheduler: Scheduler;
  readonly slots: ConcurrencySlots;
  readonly pauses: SubscriptionPauses;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly wake: () => void;
}

export class ProducerBatchDrain {
  readonly #options: ProducerBatchDrainOptions;
  readonly #startedBatches: readonly BatchEntry[];
  /** The started batches that can still be finished. */
  readonly #finishableBatches: Set<BatchEntry>;
  readonly #abandonedBatches: Set<BatchEntry> = new Set();
  readonly #batchByEntryPosition: EntryMap<BatchEntry> = new EntryMap();
  /** The open batches whose last message has not been received, by topic. */
  readonly #partlyReceivedBatchByTopic: Map<string, BatchEntry> = new Map();
  readonly #noNewRunsAfterMs: number;
  readonly #noRetriesAfterMs: number;
  readonly #deadlineTimer: Timer | undefined;
  #receiveTimeout: Timer | undefined;
  #longestRunMs = 0;
  #consecutiveFailedRetries = 0;

  /** @param deadlineMs the time left for the whole shutdown. */
  constructor(options: ProducerBatchDrainOptions, deadlineMs: number) {
    const { registry, receiver, clock, wake } = options;
    const budgetMs = Math.floor(deadlineMs * DEADLINE_FRACTION_FOR_NEW_RUNS);
    this.#options = options;
    this.#noNewRunsAfterMs = clock.now() + budgetMs;
    this.#noRetriesAfterMs = clock.now() + Math.min(budgetMs, MAX_RETRY_WAIT_MS);
    this.#startedBatches = registry.unsettledBatches().filter((batch) => batch.hasStartedAnyMessage);
    this.#finishableBatches = new Set(this.#startedBatches);
    for (const batch of this.#startedBatches) {
      this.#batchByEntryPosition.set(batch.id, batch);
      if (receiver.isReceivingBatch(batch.id)) this.#partlyReceivedBatchByTopic.set(batch.id.topic, batch);
    }
    this.#abandonSlowBatches();
    this.#deadlineTimer =
      budgetMs === Infinity || this.#finishableBatches.size === 0 ? undefined : clock.setTimer(budgetMs, wake);
  }

  /** Whether the transport may still hold messages of an open batch. */
  expectsMoreMessages(): boolean {
    for (const [topic, { id }] of this.#partlyReceivedBatchByTopic) {
      if (!this.#options.receiver.isReceivingBatch(id)) this.#partlyReceivedBatchByTopic.delete(topic);
    }
    return this.#partlyReceivedBatchByTopic.size > 0;
  }

  /** Whether the delivery may run. All others are left for the next worker. */
  mayRunMessage(id: MessageId): boolean {
    const batch = this.#batchByEntryPosition.get(id);
    return batch !== undefined && this.#finishableBatches.has(batch) && this.#hasTimeLeft;
  }

  /** Call when a message arrives from the transport. */
  onReceived(id: MessageId): void {
    if (!this.#partlyReceivedBatchByTopic.has(id.topic)) return;
    this.#receiveTimeout?.cancel();
    this.#receiveTimeout = undefined;
  }

  /** Call after the scheduler has acted on the result of a run or settlement. */
  onCompleted(record: DeliveryRecord, { kind }: Disposition): void {
    const batch = this.#batchByEntryPosition.get(record.message.id);
    if (batch === undefined) return;
    this.#longestRunMs = Math.max(this.#longestRunMs, this.#options.clock.now() - record.startedMs);
    if (kind === 'left-unacked' || this.#isRetryPastCutoff(record)) this.#abandon(batch);
    const { failures } = record.history;
    if (kind === 'settled' && failures > 0) this.#consecutiveFailedRetries = 0;
    if (kind === 'delayed' && failures > 1) {
      this.#consecutiveFailedRetries += 1;
      if (this.#consecutiveFailedRetries === MAX_CONSECUTIVE_FAILED_RETRIES) this.#abandonSlowBatches();
    }
  }

  /** Whether waiting can still finish a batch. Call after starting all work that is possible now. */
  shouldContinue(): boolean {
    const { pauses, receiver } = this.#options;
    if (!this.#hasTimeLeft || pauses.stopsHandlerRuns) return false;
    if (this.expectsMoreMessages() && !pauses.isPaused && !receiver.hasSubscriptionEnded) {
      if (!receiver.canRequestMessage) this.#startReceiveTimeout();
      return true;
    }
    return this.#hasBatchMessageInProgress();
  }

  #hasBatchMessageInProgress(): boolean {
    const { pauses, slots, scheduler, plan } = this.#options;
    const isWorking = slots.inProgressCount > 0 || (scheduler.hasReadyDeliveries && !pauses.has('outage'));
    for (const batch of this.#finishableBatches) {
      if (batch.recordByBatchIndex.size === 0 && this.#partlyReceivedBatchByTopic.get(batch.id.topic) !== batch) {
        this.#finishableBatches.delete(batch);
      }
      // With a retry topic, the second phase moves the waiting retries there.
      for (const { state } of batch.recordByBatchIndex.values()) {
        if (state === 'queued' ? isWorking : state !== 'delayed' || plan.retry === undefined) return true;
      }
    }
    return false;
  }

  /** Warns about the finished messages that the next worker may repeat. */
  end(): void {
    const { plan, logger, receiver } = this.#options;
    this.#deadlineTimer?.cancel();
    this.#receiveTimeout?.cancel();
    const isUnfinished = ({ state, dueMs }: DeliveryRecord): boolean =>
      state === 'queued' || (state === 'delayed' && (plan.retry === undefined || dueMs === Infinity));
    const unfinished = this.#startedBatches.filter(
      (batch) =>
        (this.#partlyReceivedBatchByTopic.has(batch.id.topic) && receiver.isReceivingBatch(batch.id)) ||
        this.#abandonedBatches.has(batch) ||
        [...batch.recordByBatchIndex.values()].some(isUnfinished),
    );
    const messages = unfinished.reduce((sum, { acknowledgedIndexes }) => sum + acknowledgedIndexes.size, 0);
    if (messages === 0) return;
    logger.warn(
      'shutting down with unfinished producer batches, whose finished messages may run again; set "retryTopic", raise "drainDeadlineMs" or enable batch index acknowledgement on the brokers',
      { handler: plan.name, batches: unfinished.length, messages },
    );
  }

  get #hasTimeLeft(): boolean {
    return this.#options.clock.now() + this.#longestRunMs < this.#noNewRunsAfterMs;
  }

  #abandonSlowBatches(): void {
    for (const batch of this.#finishableBatches) {
      if ([...batch.recordByBatchIndex.values()].some((record) => this.#isRetryPastCutoff(record))) {
        this.#abandon(batch);
      }
    }
  }

  #isRetryPastCutoff({ state, dueMs, startedMs, attempt }: DeliveryRecord): boolean {
    const { retry, policy } = this.#options.plan;
    if (state === 'delayed' && retry !== undefined) return dueMs === Infinity;
    if (state === 'delayed' && attempt > 1 && this.#consecutiveFailedRetries >= MAX_CONSECUTIVE_FAILED_RETRIES) {
      // Only a dead letter would finish the batch. Assume that the delay does not shrink.
      const lastAttemptMs = dueMs + (policy.maxDeliveries - attempt) * (dueMs - startedMs);
      if (lastAttemptMs > this.#noRetriesAfterMs) return true;
    }
    return (
      (state === 'delayed' || state === 'retrying-settlement' || state === 'awaiting-redelivery') &&
      dueMs > this.#noRetriesAfterMs
    );
  }

  /** The batch is redelivered anyway, so running more of it would only add repeats. */
  #abandon(batch: BatchEntry): void {
    this.#finishableBatches.delete(batch);
    this.#abandonedBatches.add(batch);
    if (this.#partlyReceivedBatchByTopic.get(batch.id.topic) === batch) {
      this.#partlyReceivedBatchByTopic.delete(batch.id.topic);
    }
  }

  /** The official client does not report batch sizes, and a redelivered batch can lack its last message. */
  #startReceiveTimeout(): void {
    const { clock, wake } = this.#options;
    if (this.#receiveTimeout !== undefined) return;
    // After a blocked event loop, timers fire before a message that is already waiting.
    const timeout: Timer = clock.setTimer(REST_OF_BATCH_TIMEOUT_MS, () =>
      clock.nextTurn(() => {
        if (this.#receiveTimeout !== timeout) return;
        this.#partlyReceivedBatchByTopic.clear();
        wake();
      }),
    );
    this.#receiveTimeout = timeout;
  }
}
