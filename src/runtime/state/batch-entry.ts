// Tracks the messages of a producer batch together, because brokers redeliver whole entries.
import type { DeliveryRecord } from './delivery-record.js';
import type { MessageId } from '../../core/message/message-id.js';

export class BatchEntry {
  readonly id: MessageId;
  /** Acknowledged batch indexes. The broker may redeliver them with the entry. */
  readonly acknowledgedIndexes = new Set<number>();
  /** Messages that are in this process with their payload, by batch index. */
  readonly records = new Map<number, DeliveryRecord>();
  /** Due times of delayed nacks by batch index, in epoch milliseconds. */
  readonly nackDueTimes = new Map<number, number>();
  /** Redelivery is due, and will be requested once no message of the entry is queued or running. */
  redeliverWhenIdle = false;
  /** A disconnect has suspended one of its retries. */
  hasSuspendedRetry = false;
  /** The indexes that were acknowledged before the last disconnect. */
  #acknowledgedBeforeDisconnect: ReadonlySet<number> | undefined;
  #isRerunning = false;

  constructor(id: MessageId) {
    this.id = id;
  }

  /** Whether no message is queued or running, so a redelivery would not duplicate work in progress. */
  get isIdle(): boolean {
    for (const record of this.records.values()) {
      if (record.state === 'queued' || record.state === 'running') return false;
    }
    return true;
  }

  /** Whether a redelivery of the entry would repeat work. */
  get hasStarted(): boolean {
    if (this.acknowledgedIndexes.size > 0) return true;
    return [...this.records.values()].some(({ state }) => state === 'running' || state === 'retrying-settlement');
  }

  /** Whether acknowledged messages are running again. Later messages must then run again too, to stay in order. */
  get isRerunning(): boolean {
    return this.#isRerunning;
  }

  get hasEarlierAcks(): boolean {
    return this.#acknowledgedBeforeDisconnect !== undefined;
  }

  wasAcknowledgedBeforeDisconnect(index: number): boolean {
    return this.#acknowledgedBeforeDisconnect?.has(index) === true;
  }

  /** The disconnect may be a cursor reset, so the acknowledgements so far no longer identify duplicates. */
  connectionLost(): void {
    if (this.acknowledgedIndexes.size > 0) this.#acknowledgedBeforeDisconnect = new Set(this.acknowledgedIndexes);
  }

  /** Runs the entry again from `first`. Forgets later acknowledgements, and the later records that are outdated. */
  rerunFrom(first: number, isOutdated: (record: DeliveryRecord) => boolean): void {
    this.#isRerunning = true;
    this.#acknowledgedBeforeDisconnect = undefined;
    for (const index of this.acknowledgedIndexes) if (index >= first) this.acknowledgedIndexes.delete(index);
    for (const [index, record] of this.records) if (index > first && isOutdated(record)) this.records.delete(index);
  }

  /** @returns false if `rerunFrom` has already removed the record. */
  remove(record: DeliveryRecord): boolean {
    const index = record.message.id.batchIndex;
    return this.records.get(index) === record && this.records.delete(index);
  }

  hasSeen(index: number): boolean {
    return this.acknowledgedIndexes.has(index) || this.records.has(index) || this.nackDueTimes.has(index);
  }

  get isComplete(): boolean {
    return this.acknowledgedIndexes.size >= this.id.batchSize;
  }
}
