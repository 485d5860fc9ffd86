// Deliveries that wait in memory, without a slot, for a handler retry, a settlement retry or a redelivery.
import { EntryMap } from '../../core/client/entry-map.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { DeliveryRecord } from '../state/delivery-record.js';

/** Assumed if the transport reports no usable size. The default limit of the Java client. */
const ASSUMED_BATCH_SIZE = 1_000;

export class DelayedDeliveries {
  readonly #clock: Clock;
  readonly #onDue: (record: DeliveryRecord) => void;
  /** A blocked message has no timer. */
  readonly #records: Map<DeliveryRecord, Timer | undefined> = new Map();
  readonly #notYetDeliverable: Set<DeliveryRecord> = new Set();
  /** Number of waiting records in each producer batch. */
  readonly #waitingCountByBatch: EntryMap<number> = new EntryMap();
  #pinnedBatchMessages = 0;
  #bytes = 0;

  /** @param onDue called once per due record, after it is removed. */
  constructor(clock: Clock, onDue: (record: DeliveryRecord) => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  get size(): number {
    return this.#records.size;
  }

  /** Number of records that wait only for their delivery time. */
  get notYetDeliverableCount(): number {
    return this.#notYetDeliverable.size;
  }

  /** Total size of the producer batches that a waiting record keeps unacknowledged. */
  get pinnedBatchMessages(): number {
    return this.#pinnedBatchMessages;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Whether a settlement retry is pending, excluding those that the broker rejected. */
  get hasSettlementRetry(): boolean {
    for (const { pending } of this.#records.keys()) if (pending?.isRejected === false) return true;
    return false;
  }

  /** The records that need manual intervention. */
  get blockedRecords(): readonly DeliveryRecord[] {
    return [...this.#records.keys()].filter(({ blockedBy }) => blockedBy !== undefined);
  }

  /** Keeps `record` until `dueMs`. */
  add(record: DeliveryRecord, dueMs: number = record.dueMs): void {
    const delayMs = Math.max(0, dueMs - this.#clock.now());
    const due = (): void => {
      this.remove(record);
      this.#onDue(record);
    };
    this.#records.set(record, delayMs === Infinity ? undefined : this.#clock.setTimer(delayMs, due));
    if (dueMs === record.message.deliverAtMs || dueMs === record.message.letter?.dueMs)
      this.#notYetDeliverable.add(record);
    this.#bytes += record.payloadBytes;
    this.#countInBatch(record.message.id, 1);
  }

  /** Ends the wait of a record early. */
  expedite(record: DeliveryRecord): void {
    if (!this.#records.has(record)) return;
    this.remove(record);
    record.delayUntil(this.#clock.now());
    this.add(record);
  }

  take(matches: (record: DeliveryRecord) => boolean): DeliveryRecord[] {
    const taken = [...this.#records.keys()].filter(matches);
    for (const record of taken) this.remove(record);
    return taken;
  }

  remove(record: DeliveryRecord): void {
    this.#records.get(record)?.cancel();
    this.#notYetDeliverable.delete(record);
    if (!this.#records.delete(record)) return;
    this.#bytes -= record.payloadBytes;
    this.#countInBatch(record.message.id, -1);
  }

  #countInBatch(id: MessageId, change: 1 | -1): void {
    if (id.batchSize <= 1) return;
    const before = this.#waitingCountByBatch.get(id) ?? 0;
    const after = before + change;
    if (after === 0) this.#waitingCountByBatch.delete(id);
    else this.#waitingCountByBatch.set(id, after);
    if (before === 0 || after === 0) this.#pinnedBatchMessages += change * Math.min(id.batchSize, ASSUMED_BATCH_SIZE);
  }
}
