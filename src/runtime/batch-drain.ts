// The first phase of a graceful shutdown: finishes the producer batches that have started. By default, a broker forgets
// the acknowledgements of an unfinished batch, so the next worker would repeat its messages.
import { EntryMap } from '../core/client/entry-map.js';
import type { MessageId } from '../core/message/message-id.js';
import type { Clock, Timer } from '../ports/clock.js';
import type { Logger } from '../ports/logger.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import type { Receiver } from './receive/receiver.js';
import type { Pauses } from './schedule/pauses.js';
import type { Scheduler } from './schedule/scheduler.js';
import type { BatchEntry } from './state/batch-entry.js';
import type { DeliveryRecord } from './state/delivery-record.js';
import type { DeliveryRegistry } from './state/delivery-registry.js';
import type { Disposition } from './state/disposition.js';
import type { Slots } from './state/slots.js';

/** No run starts after this share of the deadline, so that the last runs can be settled. */
const LAST_START_DEADLINE_FRACTION = 0.9;
/** Short, because other workers cannot receive this worker's prefetched messages and keys in the meantime. */
const MAX_RETRY_WAIT_MS = 5_000;
/** After this many retries in a row have failed, the others are expected to fail too. */
const MAX_FAILED_RETRIES = 8;
/** The rest of a batch is already in the client. If nothing arrives for this long, the batch has no more messages. */
const RECEIVE_WAIT_MS = 500;

export interface BatchDrainOptions {
  readonly plan: HandlerPlan;
  readonly registry: DeliveryRegistry;
  readonly receiver: Receiver;
  readonly scheduler: Scheduler;
  readonly slots: Slots;
  readonly pauses: Pauses;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly wake: () => void;
}

export class BatchDrain {
  readonly #options: BatchDrainOptions;
  readonly #startedBatches: readonly BatchEntry[];
  /** The started batches that can still be finished. */
  readonly #finishableBatches: Set<BatchEntry>;
  readonly #abandonedBatches: Set<BatchEntry> = new Set();
  readonly #byPosition: EntryMap<BatchEntry> = new EntryMap();
  /** The open batches whose last message has not been received, by topic. */
  readonly #partlyReceived: Map<string, BatchEntry> = new Map();
  readonly #startCutoffMs: number;
  readonly #retryCutoffMs: number;
  readonly #deadline: Timer | undefined;
  #receiveTimeout: Timer | undefined;
  #longestRunMs = 0;
  #failedRetries = 0;

  /** @param deadlineMs the time left for the whole shutdown. */
  constructor(options: BatchDrainOptions, deadlineMs: number) {
    const { registry, receiver, clock, wake } = options;
    const budgetMs = Math.floor(deadlineMs * LAST_START_DEADLINE_FRACTION);
    this.#options = options;
    this.#startCutoffMs = clock.now() + budgetMs;
    this.#retryCutoffMs = clock.now() + Math.min(budgetMs, MAX_RETRY_WAIT_MS);
    this.#startedBatches = registry.batches().filter((batch) => batch.hasStarted);
    this.#finishableBatches = new Set(this.#startedBatches);
    for (const batch of this.#startedBatches) {
      this.#byPosition.set(batch.id, batch);
      if (receiver.isReceivingBatch(batch.id)) this.#partlyReceived.set(batch.id.topic, batch);
    }
    this.#abandonSlowBatches();
    this.#deadline =
      budgetMs === Infinity || this.#finishableBatches.size === 0 ? undefined : clock.setTimer(budgetMs, wake);
  }

  /** Whether the transport may still hold messages of an open batch. */
  wantsMessage(): boolean {
    for (const [topic, { id }] of this.#partlyReceived)
      if (!this.#options.receiver.isReceivingBatch(id)) this.#partlyReceived.delete(topic);
    return this.#partlyReceived.size > 0;
  }

  /** Whether the delivery may run. All others are left for the next worker. */
  includes(id: MessageId): boolean {
    const batch = this.#byPosition.get(id);
    return batch !== undefined && this.#finishableBatches.has(batch) && this.#hasTimeLeft;
  }

  /** Call when a message arrives from the transport. */
  onReceived(id: MessageId): void {
    if (!this.#partlyReceived.has(id.topic)) return;
    this.#receiveTimeout?.cancel();
    this.#receiveTimeout = undefined;
  }

  /** Call after the scheduler has acted on the result of a run or settlement. */
  onCompleted(record: DeliveryRecord, { kind }: Disposition): void {
    const batch = this.#byPosition.get(record.message.id);
    if (batch === undefined) return;
    this.#longestRunMs = Math.max(this.#longestRunMs, this.#options.clock.now() - record.startedMs);
    if (kind === 'left-unacked' || this.#waitsTooLong(record)) this.#abandon(batch);
    const { failures } = record.history;
    if (kind === 'settled' && failures > 0) this.#failedRetries = 0;
    if (kind === 'delayed' && failures > 1 && ++this.#failedRetries === MAX_FAILED_RETRIES) this.#abandonSlowBatches();
  }

  /** Whether waiting can still finish a batch. Call after starting all work that is possible now. */
  shouldContinue(): boolean {
    const { pauses, receiver } = this.#options;
    if (!this.#hasTimeLeft || pauses.stopsRuns) return false;
    if (this.wantsMessage() && !pauses.isPaused && !receiver.hasEnded) {
      if (!receiver.isReady) this.#startReceiveTimeout();
      return true;
    }
    return this.#hasActiveMember();
  }

  #hasActiveMember(): boolean {
    const { pauses, slots, scheduler, plan } = this.#options;
    const isWorking = slots.inProgress > 0 || (scheduler.hasReady && !pauses.has('outage'));
    for (const batch of this.#finishableBatches) {
      if (batch.records.size === 0 && this.#partlyReceived.get(batch.id.topic) !== batch)
        this.#finishableBatches.delete(batch);
      // With a retry topic, the second phase moves the waiting retries there.
      for (const { state } of batch.records.values())
        if (state === 'queued' ? isWorking : state !== 'delayed' || plan.retry === undefined) return true;
    }
    return false;
  }

  /** Warns about the finished messages that the next worker may repeat. */
  end(): void {
    const { plan, logger, receiver } = this.#options;
    this.#deadline?.cancel();
    this.#receiveTimeout?.cancel();
    const isUnfinished = ({ state, dueMs }: DeliveryRecord): boolean =>
      state === 'queued' || (state === 'delayed' && (plan.retry === undefined || dueMs === Infinity));
    const unfinished = this.#startedBatches.filter(
      (batch) =>
        (this.#partlyReceived.has(batch.id.topic) && receiver.isReceivingBatch(batch.id)) ||
        this.#abandonedBatches.has(batch) ||
        [...batch.records.values()].some(isUnfinished),
    );
    const messages = unfinished.reduce((sum, { acknowledgedIndexes }) => sum + acknowledgedIndexes.size, 0);
    if (messages === 0) return;
    logger.warn(
      'shutting down with unfinished producer batches, whose finished messages may run again; set "retryTopic", raise "drainDeadlineMs" or enable batch index acknowledgement on the brokers',
      { handler: plan.name, batches: unfinished.length, messages },
    );
  }

  get #hasTimeLeft(): boolean {
    return this.#options.clock.now() + this.#longestRunMs < this.#startCutoffMs;
  }

  #abandonSlowBatches(): void {
    for (const batch of this.#finishableBatches)
      if ([...batch.records.values()].some((record) => this.#waitsTooLong(record))) this.#abandon(batch);
  }

  #waitsTooLong({ state, dueMs, startedMs, attempt }: DeliveryRecord): boolean {
    const { retry, policy } = this.#options.plan;
    if (state === 'delayed' && retry !== undefined) return dueMs === Infinity;
    if (state === 'delayed' && attempt > 1 && this.#failedRetries >= MAX_FAILED_RETRIES) {
      // Only a dead letter would finish the batch. Assume that the delay does not shrink.
      const lastAttemptMs = dueMs + (policy.maxDeliveries - attempt) * (dueMs - startedMs);
      if (lastAttemptMs > this.#retryCutoffMs) return true;
    }
    return (
      (state === 'delayed' || state === 'retrying-settlement' || state === 'awaiting-redelivery') &&
      dueMs > this.#retryCutoffMs
    );
  }

  /** The batch is redelivered anyway, so running more of it would only add repeats. */
  #abandon(batch: BatchEntry): void {
    this.#finishableBatches.delete(batch);
    this.#abandonedBatches.add(batch);
    if (this.#partlyReceived.get(batch.id.topic) === batch) this.#partlyReceived.delete(batch.id.topic);
  }

  /** The official client does not report batch sizes, and a redelivered batch can lack its last message. */
  #startReceiveTimeout(): void {
    const { clock, wake } = this.#options;
    if (this.#receiveTimeout !== undefined) return;
    // After a blocked event loop, timers fire before a message that is already waiting.
    const timeout: Timer = clock.setTimer(RECEIVE_WAIT_MS, () =>
      clock.nextTurn(() => {
        if (this.#receiveTimeout !== timeout) return;
        this.#partlyReceived.clear();
        wake();
      }),
    );
    this.#receiveTimeout = timeout;
  }
}
