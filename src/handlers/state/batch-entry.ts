// Tracks the messages of a producer batch together, because brokers redeliver whole entries.
import type { DeliveryRecord } from './delivery-record.js';
import type { MessageId } from '../../core/message/message-id.js';

export class BatchEntry {
  readonly id: MessageId;
  /** Acknowledged batch indexes. The broker may redeliver them with the entry. */
  readonly acknowledgedIndexes = new Set<number>();
  /** Messages that are in this process with their payload, by batch index. */
  readonly recordByBatchIndex = new Map<number, DeliveryRecord>();
  /** Due times of delayed nacks by batch index, in epoch milliseconds. */
  readonly nackDueMsByBatchIndex = new Map<number, number>();
  /** Redelivery is due, and will be requested once no message of the entry is queued or running. */
  shouldRedeliverWhenIdle = false;
  /** A disconnect has suspended one of its retries. */
  hasSuspendedRetry = false;
  /** The indexes that were acknowledged before the last disconnect. */
  #indexesAckedBeforeDisconnect: ReadonlySet<number> | undefined;
  #isRerunningAckedMessages = false;

  constructor(id: MessageId) {
    this.id = id;
  }

  /** Whether a redelivery would duplicate no work in progress. After an abort, the queued messages may be waiting for it. */
  get mayBeRedelivered(): boolean {
    let hasQueued = false;
    let isAwaited = false;
    for (const { state } of this.recordByBatchIndex.values()) {
      if (state === 'running') return false;
      hasQueued ||= state === 'queued';
      isAwaited ||= state === 'awaiting-redelivery';
    }
    return isAwaited || !hasQueued;
  }

  /** Whether a redelivery of the entry would repeat work. */
  get hasStartedAnyMessage(): boolean {
    if (this.acknowledgedIndexes.size > 0) return true;
    return [...this.recordByBatchIndex.values()].some(
      ({ state }) => state === 'running' || state === 'retrying-settlement',
    );
  }

  /** Whether acknowledged messages are running again. Later messages must then run again too, to stay in order. */
  get isRerunningAckedMessages(): boolean {
    return this.#isRerunningAckedMessages;
  }

  get hasAcksBeforeDisconnect(): boolean {
    return this.#indexesAckedBeforeDisconnect !== undefined;
  }

  wasAcknowledgedBeforeDisconnect(index: number): boolean {
    return this.#indexesAckedBeforeDisconnect?.has(index) === true;
  }

  /** The disconnect may be a cursor reset, so the acknowledgements so far no longer identify duplicates. */
  connectionLost(): void {
    if (this.acknowledgedIndexes.size > 0) this.#indexesAckedBeforeDisconnect = new Set(this.acknowledgedIndexes);
  }

  /** Runs the entry again from `first`. Forgets later acknowledgements, and the later records that are outdated. */
  rerunFromBatchIndex(first: number, isOutdated: (record: DeliveryRecord) => boolean): void {
    this.#isRerunningAckedMessages = true;
    this.#indexesAckedBeforeDisconnect = undefined;
    for (const index of this.acknowledgedIndexes) if (index >= first) this.acknowledgedIndexes.delete(index);
    for (const [index, record] of this.recordByBatchIndex) {
      if (index > first && isOutdated(record)) this.recordByBatchIndex.delete(index);
    }
  }

  /** @returns false if `rerunFromBatchIndex` has already removed the record. */
  remove(record: DeliveryRecord): boolean {
    const index = record.message.id.batchIndex;
    if (this.recordByBatchIndex.get(index) !== record) return false;
    return this.recordByBatchIndex.delete(index);
  }

  hasSeenBatchIndex(index: number): boolean {
    return (
      this.acknowledgedIndexes.has(index) || this.recordByBatchIndex.has(index) || this.nackDueMsByBatchIndex.has(index)
    );
  }

  get isFullyAcknowledged(): boolean {
    return this.acknowledgedIndexes.size >= this.id.batchSize;
  }
}
