// Tracks the queued, running, nacked and recently acknowledged messages of a subscription. Detects duplicates so that
// each message is settled once, and decides when to request redelivery of an entry.
import { evictOldest } from '../../core/base/bounded.js';
import { EntryMap } from '../../core/client/entry-map.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Clock } from '../../ports/clock.js';
import { NegativeAckTracker } from '../../pulsar/shared/redelivery/negative-ack-tracker.js';
import type { StallCause } from '../base/publish-failure.js';
import type { ArrivedMessage } from './arrived-message.js';
import { BatchEntry } from './batch-entry.js';
import { DeliveryRecord } from './delivery-record.js';
import { DuplicateFilter } from './duplicate-filter.js';
import { FailureHistories, NO_FAILURES } from './failure-histories.js';
import { RetryTopicFailures } from './retry-topic-failures.js';
import { SuspendedDeliveries, type SuspendedDelivery } from './suspended-deliveries.js';

/**
 * A new record to run, or a duplicate:
 * - `acknowledged`: acknowledge it again.
 * - `nacked`: a delayed nack is pending.
 * - `in-progress`: an existing record adopted the copy, and can continue if it was waiting for it.
 */
export type AdmitResult =
  | DeliveryRecord
  | { readonly duplicateOf: 'acknowledged' | 'nacked' }
  | { readonly duplicateOf: 'in-progress'; readonly record: DeliveryRecord };

/** A message that waits in this worker to run again. */
export interface WaitingRetry {
  readonly id: MessageId;
  /** Epoch milliseconds. */
  readonly dueMs: number;
  readonly failureCount: number;
}

/** Why a topic's consumer must stay open: for runs and nacks that end by themselves, or for messages that wait longer. */
export type TopicUsage = 'temporary' | 'lasting';

const DUPLICATE_OF_ACKNOWLEDGED = { duplicateOf: 'acknowledged' } as const;
const DUPLICATE_OF_NACKED = { duplicateOf: 'nacked' } as const;

/** Maximum number of idle, partly acknowledged batches kept for duplicate detection. The oldest is evicted. */
const MAX_IDLE_BATCHES = 10_000;

export interface DeliveryRegistryOptions {
  readonly clock: Clock;
  /** How long a copy of an acknowledged message is recognised, milliseconds. */
  readonly duplicateWindowMs: number;
  /**
   * False without acknowledgement receipts. Such a client can also miss the disconnect of a cursor reset, so only
   * copies of redelivered messages count as duplicates. @default true
   */
  readonly hasAckReceipts?: boolean | undefined;
  /** If true, a batch in progress remembers its committed messages across a disconnect. @default false */
  readonly isTransactional?: boolean | undefined;
  /** Asks the broker for redelivery of these entries. */
  readonly redeliver: (ids: readonly MessageId[]) => Promise<void>;
  /** Whether the message's connection is still open. @default always true */
  readonly isConnected?: ((message: ArrivedMessage) => boolean) | undefined;
  /** Whether the message's topic is attached on a newer connection. @default always false */
  readonly hasReconnected?: ((message: ArrivedMessage) => boolean) | undefined;
  /** False if transactions can raise the redelivery count without a failure. @default true */
  readonly trustsBrokerRedeliveryCount?: boolean | undefined;
  /**
   * Whether a delayed nack may resume after a reconnect. Otherwise the message waits in memory.
   * @default always true
   */
  readonly canResumeNackAfterReconnect?: ((message: ArrivedMessage) => boolean) | undefined;
  /** Called when the number of delayed nacks drops. */
  readonly onDelayedNackRemoved: () => void;
  /** Called when a redelivery request fails. The request is retried. */
  readonly onRedeliveryRequestFailed: (error: Error, ids: readonly MessageId[]) => void;
}

export class DeliveryRegistry {
  readonly failureHistories: FailureHistories = new FailureHistories((id) => this.isUnsettled(id));
  readonly retryTopicFailures: RetryTopicFailures = new RetryTopicFailures();
  readonly #clock: Clock;
  readonly #trustsBrokerRedeliveryCount: boolean;
  readonly #isConnected: (message: ArrivedMessage) => boolean;
  readonly #hasReconnected: (message: ArrivedMessage) => boolean;
  readonly #canResumeNackAfterReconnect: (message: ArrivedMessage) => boolean;
  readonly #hasAckReceipts: boolean;
  readonly #isTransactional: boolean;
  readonly #duplicateFilter: DuplicateFilter;
  readonly #nackTracker: NegativeAckTracker;
  /** A record for each unbatched message and an entry for each batch. */
  readonly #unsettledEntries = new EntryMap<DeliveryRecord | BatchEntry>();
  /** Batches without live records, oldest first. */
  readonly #idleBatches = new Set<BatchEntry>();
  readonly #suspendedDeliveries = new SuspendedDeliveries();

  constructor(options: DeliveryRegistryOptions) {
    this.#clock = options.clock;
    this.#trustsBrokerRedeliveryCount = options.trustsBrokerRedeliveryCount ?? true;
    this.#isConnected = options.isConnected ?? (() => true);
    this.#hasReconnected = options.hasReconnected ?? (() => false);
    this.#canResumeNackAfterReconnect = options.canResumeNackAfterReconnect ?? (() => true);
    this.#hasAckReceipts = options.hasAckReceipts ?? true;
    this.#isTransactional = options.isTransactional ?? false;
    this.#duplicateFilter = new DuplicateFilter(options.clock, options.duplicateWindowMs);
    this.#nackTracker = new NegativeAckTracker({
      clock: options.clock,
      redeliver: (ids) => {
        const ready = ids.filter((id) => this.#canRequestRedelivery(id));
        for (const id of ready) this.#markRedeliveryRequested(id);
        return ready.length === 0 ? Promise.resolve() : options.redeliver(ready);
      },
      onReleased: options.onDelayedNackRemoved,
      onRequestFailed: options.onRedeliveryRequestFailed,
    });
  }

  /** Number of entries with a delayed nack. */
  get delayedNackCount(): number {
    return this.#nackTracker.size;
  }

  /** Start of the oldest run in progress, in epoch milliseconds. */
  get oldestRunStartMs(): number | undefined {
    let oldestMs = Infinity;
    for (const record of this.#records()) {
      if (record.state === 'running') oldestMs = Math.min(oldestMs, record.startedMs);
    }
    return oldestMs === Infinity ? undefined : oldestMs;
  }

  /** Start of the newest run in progress, in epoch milliseconds. */
  get newestRunStartMs(): number | undefined {
    let newestMs = -Infinity;
    for (const record of this.#records()) {
      if (record.state === 'running') newestMs = Math.max(newestMs, record.startedMs);
    }
    return newestMs === -Infinity ? undefined : newestMs;
  }

  /**
   * The earliest first failure among unsettled messages, in epoch milliseconds. If only the settlement fails, the start
   * of the run is used.
   */
  get oldestFailureAtMs(): number | undefined {
    let oldestMs = this.retryTopicFailures.oldestAtMs(this.#clock.now());
    for (const { history, pending } of this.#records()) {
      oldestMs = Math.min(oldestMs, history.firstFailureMs ?? pending?.startedMs ?? Infinity);
    }
    for (const { id } of this.#delayedNacks()) {
      oldestMs = Math.min(oldestMs, this.failureHistories.get(id).firstFailureMs ?? Infinity);
    }
    return oldestMs === Infinity ? undefined : oldestMs;
  }

  /** The longest wait of a queued or running message, in milliseconds. */
  oldestWaitMs(isExcluded: (record: DeliveryRecord) => boolean): number | undefined {
    const nowMs = this.#clock.now();
    let oldestMs = -1;
    for (const record of this.#records()) {
      const waitedMs = record.waitedMs(nowMs) ?? -1;
      if (waitedMs > oldestMs && !isExcluded(record)) oldestMs = waitedMs;
    }
    return oldestMs < 0 ? undefined : oldestMs;
  }

  /** Why a message in this worker still waits for its dead letter to be stored, if one does. */
  get deadLetterStall(): StallCause | undefined {
    for (const { pending } of this.#records()) {
      const letter = pending?.publishes?.[0];
      if (letter?.kind === 'dead-letter' && letter.topic === pending?.stalledBy?.topic) return pending.stalledBy;
    }
    return undefined;
  }

  /** The outage that an ordered message waits for, if one does. */
  get awaitedOutage(): DeliveryRecord['awaitedOutage'] {
    for (const { awaitedOutage } of this.#records()) if (awaitedOutage !== undefined) return awaitedOutage;
    return undefined;
  }

  deliveriesInMemory(): readonly DeliveryRecord[] {
    return [...this.#records()];
  }

  runningDeliveriesOf(topic: string): readonly DeliveryRecord[] {
    return [...this.#records()].filter(({ state, message }) => state === 'running' && message.id.topic === topic);
  }

  /** In-memory retries and delayed nacks, in no particular order. */
  *waitingRetries(): Generator<WaitingRetry> {
    for (const { state, message, dueMs, history } of this.#records()) {
      if (state === 'delayed' && dueMs < Infinity) yield { id: message.id, dueMs, failureCount: history.failures };
    }
    for (const { id, dueMs } of this.#delayedNacks()) {
      yield { id, dueMs, failureCount: this.failureHistories.get(id).failures };
    }
  }

  /** @returns the number of delayed nacks that were brought forward */
  makeNacksDue(isSelected: (id: MessageId) => boolean, nowMs: number): number {
    const nacks = [...this.#delayedNacks()].filter(({ id }) => isSelected(id));
    for (const { id } of nacks) {
      const known = this.#unsettledEntries.get(id);
      if (known instanceof BatchEntry) known.nackDueMsByBatchIndex.set(id.batchIndex, nowMs);
      this.#nackTracker.add(id, nowMs);
    }
    return nacks.length;
  }

  /** The producer batches that are not known to be fully acknowledged. */
  unsettledBatches(): readonly BatchEntry[] {
    return this.#unsettledEntries.values().filter((known) => known instanceof BatchEntry);
  }

  /**
   * The topics with messages that must stay in this worker.
   * @param soonMs nacks that are due by this time pin a topic only temporarily.
   * @param ignoresUnstarted whether messages that have not started may go back to the broker.
   */
  topicsInUse(soonMs: number, ignoresUnstarted: boolean): Map<string, TopicUsage> {
    const pins = new Map<string, TopicUsage>();
    const pin = ({ topic }: MessageId, isTemporary: boolean): void => {
      if (pins.get(topic) !== 'lasting') pins.set(topic, isTemporary ? 'temporary' : 'lasting');
    };
    for (const record of this.#records()) {
      const { id } = record.message;
      if (!record.isUnstarted) pin(id, record.state === 'running');
      else if (this.hasEntryStartedProcessing(id)) pin(id, false);
      else if (!ignoresUnstarted) pin(id, true);
    }
    for (const { id, dueMs } of this.#nackTracker.pending()) pin(id, dueMs <= soonMs);
    return pins;
  }

  /** Whether returning the entry to the broker would repeat work or lose a retry delay. */
  hasEntryStartedProcessing(id: MessageId): boolean {
    const known = this.#unsettledEntries.get(id);
    if (!(known instanceof BatchEntry)) {
      return known === undefined ? this.#nackTracker.isPending(id) : !known.isUnstarted;
    }
    if (known.acknowledgedIndexes.size > 0 || known.nackDueMsByBatchIndex.size > 0) return true;
    for (const record of known.recordByBatchIndex.values()) if (!record.isUnstarted) return true;
    return false;
  }

  /** Whether the entry has started, or any of its messages is queued in the pipeline. */
  isEntryQueuedOrStarted(id: MessageId): boolean {
    const known = this.#unsettledEntries.get(id);
    return (
      (known instanceof BatchEntry ? known.recordByBatchIndex.size > 0 : known !== undefined) ||
      this.hasEntryStartedProcessing(id)
    );
  }

  admit(message: ArrivedMessage): AdmitResult {
    const known = this.#unsettledEntries.get(message.id);
    if (known === undefined) return this.#admitUntrackedEntry(message);
    if (known instanceof BatchEntry) return this.#admitToBatch(known, message);
    return adoptRedeliveredCopy(known, message);
  }

  /** Whether the message has a live record or a delayed nack. */
  isUnsettled(id: MessageId): boolean {
    const known = this.#unsettledEntries.get(id);
    if (known instanceof BatchEntry) {
      return known.recordByBatchIndex.has(id.batchIndex) || known.nackDueMsByBatchIndex.has(id.batchIndex);
    }
    return known !== undefined || this.#nackTracker.isPending(id);
  }

  /** Marks the message as acknowledged and remembers it for duplicate detection. */
  markAcknowledged(record: DeliveryRecord, nowMs: number = this.#clock.now()): void {
    const { id } = record.message;
    record.end();
    this.failureHistories.forget(id);
    const known = this.#unsettledEntries.get(id);
    if (known instanceof BatchEntry) {
      if (!known.remove(record)) return;
      known.nackDueMsByBatchIndex.delete(id.batchIndex);
      known.acknowledgedIndexes.add(id.batchIndex);
      if (!known.isFullyAcknowledged) return this.#handleBatchIfIdle(known);
      this.#idleBatches.delete(known);
    }
    this.#unsettledEntries.delete(id);
    if (known instanceof BatchEntry && known.hasAcksBeforeDisconnect) return;
    // The new connection may have prefetched a copy, which a pause can hold back for longer than the duplicate window.
    if (this.#hasAckReceipts && this.#hasReconnected(record.message)) this.#duplicateFilter.expectDuplicate(id, true);
    // A busy broker can answer one redelivery request with two copies.
    if (this.#hasAckReceipts || record.message.redeliveryCount > 0) this.#duplicateFilter.recordAck(id, nowMs);
    else this.#duplicateFilter.markExpectedAcknowledged(id);
  }

  /** Drops the payload and schedules a nack for `dueMs`. */
  scheduleNack(record: DeliveryRecord, dueMs: number): void {
    const { id } = record.message;
    // A reconnect does not redeliver a message that is pending in a transaction.
    const needsNack = record.state === 'awaiting-redelivery' || this.#isConnected(record.message);
    record.end();
    this.failureHistories.remember(id, record.history);
    const known = this.#unsettledEntries.get(id);
    if (known instanceof BatchEntry) {
      known.recordByBatchIndex.delete(id.batchIndex);
      known.nackDueMsByBatchIndex.set(id.batchIndex, dueMs);
    } else {
      this.#unsettledEntries.delete(id);
    }
    // A lost connection needs no nack. The broker redelivers the message, and the delay then resumes.
    if (needsNack) this.#nackTracker.add(id, dueMs);
    else if (!(known instanceof BatchEntry)) {
      this.#suspendedDeliveries.add(id, { retryDueMs: dueMs, retryState: undefined });
    }
    if (known instanceof BatchEntry) this.#handleBatchIfIdle(known);
  }

  /** The redelivered copy may arrive long after the slow run has acknowledged the message. */
  recordAckTimeout(id: MessageId): void {
    this.#duplicateFilter.expectDuplicate(id, true);
  }

  /**
   * Requests redelivery on the current connection and keeps the record. A reconnect alone does not redeliver a message
   * that was pending in a transaction.
   */
  requestRedelivery(record: DeliveryRecord): void {
    record.redeliveryScheduled();
    this.#nackTracker.add(record.message.id, this.#clock.now());
  }

  /** Schedules a nack for a message that arrived early. The redelivery is not an attempt (Y-22). */
  nackWithoutCountingAttempt(record: DeliveryRecord, dueMs: number): void {
    record.discountRedelivery();
    this.scheduleNack(record, dueMs);
  }

  /** Call when a record becomes idle, so that a due redelivery of its batch can be requested. */
  onRecordIdle(record: DeliveryRecord): void {
    const known = this.#unsettledEntries.get(record.message.id);
    if (known instanceof BatchEntry) this.#handleBatchIfIdle(known);
  }

  /** Drops the record. The broker redelivers the message when the subscription closes. */
  leaveUnacked(record: DeliveryRecord): void {
    const { id } = record.message;
    record.end();
    if (record.history !== NO_FAILURES) this.failureHistories.remember(id, record.history);
    const known = this.#unsettledEntries.get(id);
    if (known instanceof BatchEntry) {
      if (known.remove(record)) this.#handleBatchIfIdle(known);
    } else if (known === record) {
      this.#unsettledEntries.delete(id);
    }
  }

  /** Drops queued messages of `topic` and suspends its delayed nacks, because the broker redelivers them all. */
  connectionLost(topic: string): void {
    for (const batch of this.unsettledBatches()) {
      if (batch.id.topic !== topic) continue;
      const isInProgress = batch.recordByBatchIndex.size > 0 || batch.hasSuspendedRetry;
      if (!this.#isTransactional || !isInProgress) batch.connectionLost();
      batch.shouldRedeliverWhenIdle = batch.hasSuspendedRetry = false;
    }
    for (const record of [...this.#records()]) {
      if (record.message.id.topic !== topic) continue;
      record.redeliveryRequested();
      if (record.state === 'queued') this.leaveUnacked(record);
    }
    this.#duplicateFilter.connectionLost(topic);
    for (const { id, dueMs } of this.#nackTracker.takeAll(topic)) {
      // A BatchEntry keeps its own due times.
      if (id.batchSize <= 1) this.#suspendedDeliveries.add(id, { retryDueMs: dueMs, retryState: undefined });
    }
  }

  /** Drops the payload after a disconnect, but remembers the retry state. */
  suspendUntilRedelivery(record: DeliveryRecord): void {
    const { history, failedOutageProbeCount, pending, blockedBy, dueMs } = record;
    const { id, connection } = record.message;
    const known = this.#unsettledEntries.get(id);
    if (known instanceof BatchEntry) known.hasSuspendedRetry = true;
    this.leaveUnacked(record);
    this.#suspendedDeliveries.add(id, {
      connectionGeneration: connection,
      retryDueMs: dueMs,
      retryState: { history, failedOutageProbeCount, pending, blockedBy },
    });
  }

  close(): void {
    this.#nackTracker.close();
    this.#unsettledEntries.clear();
    this.#idleBatches.clear();
    this.#suspendedDeliveries.clear();
    this.#duplicateFilter.clear();
    this.failureHistories.clear();
  }

  *#records(): Generator<DeliveryRecord> {
    for (const known of this.#unsettledEntries.values()) {
      if (known instanceof BatchEntry) yield* known.recordByBatchIndex.values();
      else yield known;
    }
  }

  /** Excludes nacks that were already sent, because another worker may own those messages. */
  *#delayedNacks(): Generator<Pick<WaitingRetry, 'id' | 'dueMs'>> {
    for (const nack of this.#nackTracker.pending()) {
      const known = this.#unsettledEntries.get(nack.id);
      if (known instanceof BatchEntry) {
        for (const [batchIndex, dueMs] of known.nackDueMsByBatchIndex) yield { id: { ...known.id, batchIndex }, dueMs };
      } else yield nack;
    }
  }

  #admitUntrackedEntry(message: ArrivedMessage): AdmitResult {
    const { id } = message;
    if (this.#duplicateFilter.isDuplicate(id)) return DUPLICATE_OF_ACKNOWLEDGED;
    this.#completeRedeliveryRequest(id);
    if (this.#nackTracker.isPending(id)) return DUPLICATE_OF_NACKED;
    const suspended = this.#suspendedDeliveries.take(id);
    const isNackPending =
      suspended !== undefined && suspended.retryState === undefined && suspended.retryDueMs > this.#clock.now();
    if (isNackPending && this.#canResumeNackAfterReconnect(message)) {
      this.#nackTracker.add(id, suspended.retryDueMs);
      return DUPLICATE_OF_NACKED;
    }
    if (id.batchSize > 1) {
      const batch = new BatchEntry(id);
      this.#unsettledEntries.set(id, batch);
      return this.#newBatchRecord(batch, message, suspended);
    }
    const record = this.#newRecord(message, suspended);
    this.#unsettledEntries.set(id, record);
    return record;
  }

  /** A copy that arrives during a redelivery request completes that request. */
  #completeRedeliveryRequest(id: MessageId): void {
    if (this.#nackTracker.size === 0) return;
    const entry = { ...id, batchIndex: -1 };
    if (this.#nackTracker.has(entry) && !this.#nackTracker.isPending(entry)) this.#nackTracker.acknowledge(entry);
  }

  #admitToBatch(batch: BatchEntry, message: ArrivedMessage): AdmitResult {
    const index = message.id.batchIndex;
    // A message seen for the first time may have been in the receiver queue, so it is not a redelivery.
    if (batch.hasSeenBatchIndex(index)) this.#completeRedeliveryRequest(message.id);
    if (batch.acknowledgedIndexes.has(index)) {
      if (this.#hasAckReceipts && !batch.wasAcknowledgedBeforeDisconnect(index)) return DUPLICATE_OF_ACKNOWLEDGED;
      batch.rerunFromBatchIndex(index, (later) => !later.survivesReconnect && !this.#isConnected(later.message));
    }
    const record = batch.recordByBatchIndex.get(index);
    if (record !== undefined) return adoptRedeliveredCopy(record, message);
    const dueMs = batch.nackDueMsByBatchIndex.get(index);
    if (dueMs !== undefined && dueMs > this.#clock.now()) {
      this.#nackTracker.add(message.id, dueMs);
      return DUPLICATE_OF_NACKED;
    }
    batch.nackDueMsByBatchIndex.delete(index);
    return this.#newBatchRecord(batch, message, this.#suspendedDeliveries.take(message.id));
  }

  #newRecord(message: ArrivedMessage, suspended: SuspendedDelivery | undefined): DeliveryRecord {
    const record = new DeliveryRecord(
      message,
      this.failureHistories.get(message.id),
      this.#trustsBrokerRedeliveryCount,
    );
    if (suspended === undefined) return record;
    record.restore(suspended.retryDueMs, suspended.retryState);
    // The message did not return on the next connection. Another worker may have settled it before a cursor reset.
    if (message.connection > (suspended.connectionGeneration ?? Infinity) + 1) record.discardSettlement();
    return record;
  }

  #newBatchRecord(
    batch: BatchEntry,
    message: ArrivedMessage,
    suspended: SuspendedDelivery | undefined,
  ): DeliveryRecord {
    const record = this.#newRecord(message, suspended);
    if (batch.isRerunningAckedMessages) record.discardSettlement();
    batch.recordByBatchIndex.set(message.id.batchIndex, record);
    this.#idleBatches.delete(batch);
    return record;
  }

  #canRequestRedelivery(id: MessageId): boolean {
    const known = this.#unsettledEntries.get(id);
    if (!(known instanceof BatchEntry) || known.mayBeRedelivered) return true;
    known.shouldRedeliverWhenIdle = true;
    return false;
  }

  /** Copies that arrive from now on may result from the request. */
  #markRedeliveryRequested(id: MessageId): void {
    const known = this.#unsettledEntries.get(id);
    if (known instanceof BatchEntry) {
      for (const record of known.recordByBatchIndex.values()) record.redeliveryRequested();
    } else if (known !== undefined) known.redeliveryRequested();
  }

  #handleBatchIfIdle(batch: BatchEntry): void {
    if (batch.shouldRedeliverWhenIdle && batch.mayBeRedelivered) {
      batch.shouldRedeliverWhenIdle = false;
      this.#nackTracker.add(batch.id, this.#clock.now());
    }
    if (batch.recordByBatchIndex.size > 0) return;
    this.#idleBatches.add(batch);
    evictOldest(this.#idleBatches, MAX_IDLE_BATCHES, this.#forgetBatch);
  }

  readonly #forgetBatch = (batch: BatchEntry): void => {
    this.#idleBatches.delete(batch);
    this.#unsettledEntries.delete(batch.id);
  };
}

function adoptRedeliveredCopy(record: DeliveryRecord, copy: ArrivedMessage): AdmitResult {
  record.replaceMessage(copy);
  return { duplicateOf: 'in-progress', record };
}
