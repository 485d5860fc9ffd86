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

  hasSeen(index: number): boolean {
    return this.done.has(index) || this.records.has(index) || this.holds.has(index);
  }

  get complete(): boolean {
    return this.done.size >= this.id.batchSize;
  }
}
