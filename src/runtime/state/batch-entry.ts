// Tracks the messages of a producer batch together, because brokers redeliver whole entries.
import type { DeliveryRecord } from './delivery-record.js';
import type { MessageId } from '../../core/message/message-id.js';

export class BatchEntry {
  readonly id: MessageId;
  /** Acknowledged batch indexes. The broker may redeliver them with the entry. */
  readonly done = new Set<number>();
  /** Messages that are in this process with their payload, by batch index. */
  readonly records = new Map<number, DeliveryRecord>();
  /** Due times of delayed nacks by batch index, in epoch milliseconds. */
  readonly holds = new Map<number, number>();
  /** Redelivery is due, and will be requested once no message of the entry is queued or running. */
  askWhenQuiet = false;
  /** A disconnect has suspended one of its retries. */
  hasSuspended = false;
  /** The indexes that were acknowledged before the last disconnect. */
  #doneEarlier: ReadonlySet<number> | undefined;
  #isRepeating = false;

  constructor(id: MessageId) {
    this.id = id;
  }

  /** Whether no message is queued or running, so a redelivery would not duplicate work in progress. */
  get quiet(): boolean {
    for (const record of this.records.values()) {
      if (record.state === 'waiting' || record.state === 'running') return false;
    }
    return true;
  }

  /** Whether a redelivery of the entry would repeat work. */
  get hasStarted(): boolean {
    if (this.done.size > 0) return true;
    return [...this.records.values()].some(({ state }) => state === 'running' || state === 'unsettled');
  }

  /** Whether acknowledged messages are running again. Later messages must then run again too, to stay in order. */
  get isRepeating(): boolean {
    return this.#isRepeating;
  }

  get hasEarlierAcks(): boolean {
    return this.#doneEarlier !== undefined;
  }

  wasDoneEarlier(index: number): boolean {
    return this.#doneEarlier?.has(index) === true;
  }

  /** The disconnect may be a cursor reset, so the acknowledgements so far no longer identify duplicates. */
  connectionLost(): void {
    if (this.done.size > 0) this.#doneEarlier = new Set(this.done);
  }

  /** Runs the entry again from `first`. Forgets later acknowledgements, and the later records that are outdated. */
  repeatFrom(first: number, isOutdated: (record: DeliveryRecord) => boolean): void {
    this.#isRepeating = true;
    this.#doneEarlier = undefined;
    for (const index of this.done) if (index >= first) this.done.delete(index);
    for (const [index, record] of this.records) if (index > first && isOutdated(record)) this.records.delete(index);
  }

  /** @returns false if `repeatFrom` has already removed the record. */
  remove(record: DeliveryRecord): boolean {
    const index = record.message.id.batchIndex;
    return this.records.get(index) === record && this.records.delete(index);
  }

  hasSeen(index: number): boolean {
    return this.done.has(index) || this.records.has(index) || this.holds.has(index);
  }

  get complete(): boolean {
    return this.done.size >= this.id.batchSize;
  }
}
