// Tracks the queued, running, nacked and recently acknowledged messages of a subscription. Detects duplicates so that
// each message is settled once, and decides when to request redelivery of an entry.
import { EntryMap } from '../../core/client/entry-map.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Clock } from '../../ports/clock.js';
import { NegativeAckTracker } from '../../redelivery/negative-ack-tracker.js';
import type { ArrivedMessage } from './arrived-message.js';
import { BatchEntry } from './batch-entry.js';
import { DeliveryRecord } from './delivery-record.js';
import { DuplicateFilter } from './duplicate-filter.js';
import { FailureHistories, NO_FAILURES } from './failure-histories.js';
import { SuspendedDeliveries, type SuspendedDelivery } from './suspended-deliveries.js';

/**
 * A new record to run, or a duplicate:
 * - `acknowledged`: acknowledge it again.
 * - `held`: a delayed nack is pending.
 * - `alive`: an existing record adopted the copy, and can continue if it was waiting for it.
 */
export type Arrival =
  | DeliveryRecord
  | { readonly copyOf: 'acknowledged' | 'held' }
  | { readonly copyOf: 'alive'; readonly record: DeliveryRecord };

/** A message that waits in this worker to run again. */
export interface WaitingRetry {
  readonly id: MessageId;
  /** Epoch milliseconds. */
  readonly dueMs: number;
  readonly failures: number;
}

const COPY_OF_ACKNOWLEDGED = { copyOf: 'acknowledged' } as const;
const COPY_OF_HELD = { copyOf: 'held' } as const;

/** Maximum number of idle, partly acknowledged batches kept for duplicate detection. The oldest is evicted. */
const MAX_QUIET_BATCHES = 10_000;

export interface DeliveryRegistryOptions {
  readonly clock: Clock;
  /** How long a copy of an acknowledged message is recognised, milliseconds. */
  readonly duplicateWindowMs: number;
  /**
   * False without acknowledgement receipts. Such a client can also miss the disconnect of a cursor reset, so only
   * requested copies count as duplicates. @default true
   */
  readonly confirmsAcks?: boolean | undefined;
  /** If true, a batch in progress remembers its committed messages across a disconnect. @default false */
  readonly isTransactional?: boolean | undefined;
  /** Asks the broker for redelivery of these entries. */
  readonly redeliver: (ids: readonly MessageId[]) => Promise<void>;
  /** Whether the message's connection is still open. @default always true */
  readonly isConnected?: ((message: ArrivedMessage) => boolean) | undefined;
  /** Whether the message's topic is attached on a newer connection. @default always false */
  readonly hasReconnected?: ((message: ArrivedMessage) => boolean) | undefined;
  /** False if transactions can raise the redelivery count without a failure. @default true */
  readonly brokerCounts?: boolean | undefined;
  /**
   * Whether a delayed nack may resume after a reconnect. Otherwise the message waits in memory.
   * @default always true
   */
  readonly holdsAgain?: ((message: ArrivedMessage) => boolean) | undefined;
  /** Called when the number of delayed nacks drops. */
  readonly onReleased: () => void;
  /** Called when a redelivery request fails. The request is retried. */
  readonly onRequestFailed: (error: Error, ids: readonly MessageId[]) => void;
}

export class DeliveryRegistry {
  readonly histories: FailureHistories = new FailureHistories((id) => this.isUnsettled(id));
  readonly #clock: Clock;
  readonly #brokerCounts: boolean;
  readonly #isConnected: (message: ArrivedMessage) => boolean;
  readonly #hasReconnected: (message: ArrivedMessage) => boolean;
  readonly #holdsAgain: (message: ArrivedMessage) => boolean;
  readonly #confirmsAcks: boolean;
  readonly #isTransactional: boolean;
  readonly #duplicates: DuplicateFilter;
  readonly #tracker: NegativeAckTracker;
  /** A record for each unbatched message and an entry for each batch. */
  readonly #live = new EntryMap<DeliveryRecord | BatchEntry>();
  /** Batches without live records, oldest first. */
  readonly #quietBatches = new Set<BatchEntry>();
  readonly #suspended = new SuspendedDeliveries();

  constructor(options: DeliveryRegistryOptions) {
    this.#clock = options.clock;
    this.#brokerCounts = options.brokerCounts ?? true;
    this.#isConnected = options.isConnected ?? (() => true);
    this.#hasReconnected = options.hasReconnected ?? (() => false);
    this.#holdsAgain = options.holdsAgain ?? (() => true);
    this.#confirmsAcks = options.confirmsAcks ?? true;
    this.#isTransactional = options.isTransactional ?? false;
    this.#duplicates = new DuplicateFilter(options.clock, this.#confirmsAcks ? options.duplicateWindowMs : 0);
    this.#tracker = new NegativeAckTracker({
      clock: options.clock,
      redeliver: (ids) => {
        const ready = ids.filter((id) => this.#mayRequest(id));
        for (const id of ready) this.#markRequested(id);
        return ready.length === 0 ? Promise.resolve() : options.redeliver(ready);
      },
      onReleased: options.onReleased,
      onRequestFailed: options.onRequestFailed,
    });
  }

  /** Number of entries with a delayed nack. */
  get heldCount(): number {
    return this.#tracker.size;
  }

  /** Start of the oldest run in progress, in epoch milliseconds. */
  get oldestRunMs(): number | undefined {
    let oldestMs = Infinity;
    for (const record of this.#records())
      if (record.state === 'running') oldestMs = Math.min(oldestMs, record.startedMs);
    return oldestMs === Infinity ? undefined : oldestMs;
  }

  /**
   * The earliest first failure among unsettled messages, in epoch milliseconds. If only the settlement fails, the start
   * of the run is used.
   */
  get oldestFailureMs(): number | undefined {
    let oldestMs = Infinity;
    for (const { history, pending } of this.#records())
      oldestMs = Math.min(oldestMs, history.firstFailureMs ?? pending?.startedMs ?? Infinity);
    for (const { id } of this.#heldMessages())
      oldestMs = Math.min(oldestMs, this.histories.get(id).firstFailureMs ?? Infinity);
    return oldestMs === Infinity ? undefined : oldestMs;
  }

  /** In-memory retries and delayed nacks, in no particular order. */
  *waitingRetries(): Generator<WaitingRetry> {
    for (const { state, message, dueMs, history } of this.#records())
      if (state === 'kept' && dueMs < Infinity) yield { id: message.id, dueMs, failures: history.failures };
    for (const { id, dueMs } of this.#heldMessages()) yield { id, dueMs, failures: this.histories.get(id).failures };
  }

  /** The producer batches that are not known to be fully acknowledged. */
  batches(): readonly BatchEntry[] {
    return this.#live.values().filter((known) => known instanceof BatchEntry);
  }

  admit(message: ArrivedMessage): Arrival {
    const known = this.#live.get(message.id);
    if (known === undefined) return this.#admitUnknown(message);
    if (known instanceof BatchEntry) return this.#admitToBatch(known, message);
    return adopt(known, message);
  }

  /** Whether the message has a live record or a delayed nack. */
  isUnsettled(id: MessageId): boolean {
    const known = this.#live.get(id);
    if (known instanceof BatchEntry) return known.records.has(id.batchIndex) || known.holds.has(id.batchIndex);
    return known !== undefined || this.#tracker.isPending(id);
  }

  /** Marks the message as acknowledged and remembers it for duplicate detection. */
  settled(record: DeliveryRecord, nowMs: number = this.#clock.now()): void {
    const { id } = record.message;
    record.end();
    this.histories.forget(id);
    const known = this.#live.get(id);
    if (known instanceof BatchEntry) {
      if (!known.remove(record)) return;
      known.holds.delete(id.batchIndex);
      known.done.add(id.batchIndex);
      if (!known.complete) return this.#afterRun(known);
      this.#quietBatches.delete(known);
    }
    this.#live.delete(id);
    if (known instanceof BatchEntry && known.hasEarlierAcks) return;
    // The new connection may have prefetched a copy, which a pause can hold back for longer than the duplicate window.
    if (this.#confirmsAcks && this.#hasReconnected(record.message)) this.#duplicates.expect(id, true);
    this.#duplicates.acknowledged(id, nowMs);
  }

  /** Drops the payload and schedules a nack for `dueMs`. */
  hold(record: DeliveryRecord, dueMs: number): void {
    const { id } = record.message;
    // A reconnect does not redeliver a message that is pending in a transaction.
    const isAsked = record.state === 'returning' || this.#isConnected(record.message);
    record.end();
    this.histories.remember(id, record.history);
    const known = this.#live.get(id);
    if (known instanceof BatchEntry) {
      known.records.delete(id.batchIndex);
      known.holds.set(id.batchIndex, dueMs);
    } else {
      this.#live.delete(id);
    }
    // A lost connection needs no nack. The broker redelivers the message, and the delay then resumes.
    if (isAsked) this.#tracker.add(id, dueMs);
    else if (!(known instanceof BatchEntry)) this.#suspended.add(id, { dueMs, kept: undefined });
    if (known instanceof BatchEntry) this.#afterRun(known);
  }

  /** The redelivered copy may arrive long after the slow run has acknowledged the message. */
  recordAckTimeout(id: MessageId): void {
    this.#duplicates.expect(id, true);
  }

  /**
   * Requests redelivery on the current connection and keeps the record. A reconnect alone does not redeliver a message
   * that was pending in a transaction.
   */
  requestRedelivery(record: DeliveryRecord): void {
    record.redeliveryScheduled();
    this.#tracker.add(record.message.id, this.#clock.now());
  }

  /** Schedules a nack for a message that arrived early. The redelivery is not an attempt (Y-22). */
  defer(record: DeliveryRecord, dueMs: number): void {
    record.discountRedelivery();
    this.hold(record, dueMs);
  }

  /** Call when a record becomes idle, so that a due redelivery of its batch can be requested. */
  resting(record: DeliveryRecord): void {
    const known = this.#live.get(record.message.id);
    if (known instanceof BatchEntry) this.#afterRun(known);
  }

  /** Drops the record. The broker redelivers the message when the subscription closes. */
  giveBack(record: DeliveryRecord): void {
    const { id } = record.message;
    record.end();
    if (record.history !== NO_FAILURES) this.histories.remember(id, record.history);
    const known = this.#live.get(id);
    if (known instanceof BatchEntry) {
      if (known.remove(record)) this.#afterRun(known);
    } else if (known === record) {
      this.#live.delete(id);
    }
  }

  /** Drops queued messages of `topic` and suspends its delayed nacks, because the broker redelivers them all. */
  connectionLost(topic: string): void {
    for (const batch of this.batches()) {
      if (batch.id.topic !== topic) continue;
      const isInProgress = batch.records.size > 0 || batch.hasSuspended;
      if (!this.#isTransactional || !isInProgress) batch.connectionLost();
      batch.askWhenQuiet = batch.hasSuspended = false;
    }
    for (const record of [...this.#records()]) {
      if (record.message.id.topic !== topic) continue;
      record.redeliveryRequested();
      if (record.state === 'waiting') this.giveBack(record);
    }
    this.#duplicates.connectionLost(topic);
    for (const { id, dueMs } of this.#tracker.takeAll(topic)) {
      // A BatchEntry keeps its own due times.
      if (id.batchSize <= 1) this.#suspended.add(id, { dueMs, kept: undefined });
    }
  }

  /** Drops the payload after a disconnect, but remembers the retry state. */
  suspend(record: DeliveryRecord): void {
    const { history, probes, pending, blockedBy, dueMs } = record;
    const { id, connection } = record.message;
    const known = this.#live.get(id);
    if (known instanceof BatchEntry) known.hasSuspended = true;
    this.giveBack(record);
    this.#suspended.add(id, { connection, dueMs, kept: { history, probes, pending, blockedBy } });
  }

  close(): void {
    this.#tracker.close();
    this.#live.clear();
    this.#quietBatches.clear();
    this.#suspended.clear();
    this.#duplicates.clear();
    this.histories.clear();
  }

  *#records(): Generator<DeliveryRecord> {
    for (const known of this.#live.values())
      if (known instanceof BatchEntry) yield* known.records.values();
      else yield known;
  }

  /** Excludes nacks that were already sent, because another worker may own those messages. */
  *#heldMessages(): Generator<Pick<WaitingRetry, 'id' | 'dueMs'>> {
    for (const held of this.#tracker.pending()) {
      const known = this.#live.get(held.id);
      if (known instanceof BatchEntry)
        for (const [batchIndex, dueMs] of known.holds) yield { id: { ...known.id, batchIndex }, dueMs };
      else yield held;
    }
  }

  #admitUnknown(message: ArrivedMessage): Arrival {
    const { id } = message;
    if (this.#duplicates.isDuplicate(id)) return COPY_OF_ACKNOWLEDGED;
    this.#answered(id);
    if (this.#tracker.isPending(id)) return COPY_OF_HELD;
    const suspended = this.#suspended.take(id);
    const isStillHeld = suspended !== undefined && suspended.kept === undefined && suspended.dueMs > this.#clock.now();
    if (isStillHeld && this.#holdsAgain(message)) {
      this.#tracker.add(id, suspended.dueMs);
      return COPY_OF_HELD;
    }
    if (id.batchSize > 1) {
      const batch = new BatchEntry(id);
      this.#live.set(id, batch);
      return this.#newInBatch(batch, message, suspended);
    }
    const record = this.#newRecord(message, suspended);
    this.#live.set(id, record);
    return record;
  }

  /** A copy that arrives during a redelivery request completes that request. */
  #answered(id: MessageId): void {
    if (this.#tracker.size === 0) return;
    const entry = { ...id, batchIndex: -1 };
    if (this.#tracker.has(entry) && !this.#tracker.isPending(entry)) this.#tracker.acknowledge(entry);
  }

  #admitToBatch(batch: BatchEntry, message: ArrivedMessage): Arrival {
    const index = message.id.batchIndex;
    // A message seen for the first time may have been in the receiver queue, so it is not a redelivery.
    if (batch.hasSeen(index)) this.#answered(message.id);
    if (batch.done.has(index)) {
      if (this.#confirmsAcks && !batch.wasDoneEarlier(index)) return COPY_OF_ACKNOWLEDGED;
      batch.repeatFrom(index, (later) => !later.outlivesConnection && !this.#isConnected(later.message));
    }
    const record = batch.records.get(index);
    if (record !== undefined) return adopt(record, message);
    const dueMs = batch.holds.get(index);
    if (dueMs !== undefined && dueMs > this.#clock.now()) {
      this.#tracker.add(message.id, dueMs);
      return COPY_OF_HELD;
    }
    batch.holds.delete(index);
    return this.#newInBatch(batch, message, this.#suspended.take(message.id));
  }

  #newRecord(message: ArrivedMessage, suspended: SuspendedDelivery | undefined): DeliveryRecord {
    const record = new DeliveryRecord(message, this.histories.get(message.id), this.#brokerCounts);
    if (suspended === undefined) return record;
    record.restore(suspended.dueMs, suspended.kept);
    // The message did not return on the next connection. Another worker may have settled it before a cursor reset.
    if (message.connection > (suspended.connection ?? Infinity) + 1) record.discardSettlement();
    return record;
  }

  #newInBatch(batch: BatchEntry, message: ArrivedMessage, suspended: SuspendedDelivery | undefined): DeliveryRecord {
    const record = this.#newRecord(message, suspended);
    if (batch.isRepeating) record.discardSettlement();
    batch.records.set(message.id.batchIndex, record);
    this.#quietBatches.delete(batch);
    return record;
  }

  #mayRequest(id: MessageId): boolean {
    const known = this.#live.get(id);
    if (!(known instanceof BatchEntry) || known.quiet) return true;
    known.askWhenQuiet = true;
    return false;
  }

  /** Copies that arrive from now on may result from the request. */
  #markRequested(id: MessageId): void {
    const known = this.#live.get(id);
    if (known instanceof BatchEntry) for (const record of known.records.values()) record.redeliveryRequested();
    else if (known !== undefined) known.redeliveryRequested();
  }

  #afterRun(batch: BatchEntry): void {
    if (batch.askWhenQuiet && batch.quiet) {
      batch.askWhenQuiet = false;
      this.#tracker.add(batch.id, this.#clock.now());
    }
    if (batch.records.size > 0) return;
    this.#quietBatches.add(batch);
    if (this.#quietBatches.size <= MAX_QUIET_BATCHES) return;
    const [oldest] = this.#quietBatches;
    if (oldest === undefined) return;
    this.#quietBatches.delete(oldest);
    this.#live.delete(oldest.id);
  }
}

function adopt(record: DeliveryRecord, copy: ArrivedMessage): Arrival {
  record.adopt(copy);
  return { copyOf: 'alive', record };
}
