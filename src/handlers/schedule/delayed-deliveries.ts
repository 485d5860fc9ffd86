// Deliveries that wait in memory, without a slot, for a handler retry, a settlement retry or a redelivery.
import { EntryMap } from '../../core/client/entry-map.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { DeliveryRecord } from '../state/delivery-record.js';

/** Assumed if the transport reports no usable size. The default limit of the Java client. */
const MAX_ASSUMED_PRODUCER_BATCH_SIZE = 1_000;

export class DelayedDeliveries {
  readonly #clock: Clock;
  readonly #onDue: (record: DeliveryRecord) => void;
  /** A blocked message has no timer. */
  readonly #timerByRecord: Map<DeliveryRecord, Timer | undefined> = new Map();
  readonly #recordsAwaitingDeliverAt: Set<DeliveryRecord> = new Set();
  /** Number of waiting records in each producer batch. */
  readonly #waitingCountByBatch: EntryMap<number> = new EntryMap();
  /** Only for records whose outgoing messages wait with them. */
  readonly #outputBytesByRecord: Map<DeliveryRecord, number> = new Map();
  /** Records whose batch times their retry. They only count towards the limits. */
  readonly #bytesByHeldRecord: Map<DeliveryRecord, number> = new Map();
  #unackedBatchMessageCount = 0;
  #totalPayloadBytes = 0;

  /** @param onDue called once per due record, after it is removed. */
  constructor(clock: Clock, onDue: (record: DeliveryRecord) => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  get size(): number {
    return this.#timerByRecord.size + this.#bytesByHeldRecord.size;
  }

  /** Number of records that wait only for their delivery time. */
  get awaitingDeliverAtCount(): number {
    return this.#recordsAwaitingDeliverAt.size;
  }

  /** Total size of the producer batches that a waiting record keeps unacknowledged. */
  get unackedBatchMessageCount(): number {
    return this.#unackedBatchMessageCount;
  }

  /** Includes outgoing messages that wait to be published. */
  get totalPayloadBytes(): number {
    return this.#totalPayloadBytes;
  }

  /** Whether a settlement retry is pending, excluding those that the broker rejected. */
  get hasSettlementRetry(): boolean {
    for (const { pending } of this.#timerByRecord.keys()) if (pending?.isRejected === false) return true;
    return false;
  }

  /** The records that need manual intervention. */
  get recordsNeedingIntervention(): readonly DeliveryRecord[] {
    return [...this.#timerByRecord.keys()].filter(({ blockedBy }) => blockedBy !== undefined);
  }

  has(record: DeliveryRecord): boolean {
    return this.#timerByRecord.has(record);
  }

  /** Keeps `record` until `dueMs`. */
  add(record: DeliveryRecord, dueMs: number = record.dueMs): void {
    const delayMs = Math.max(0, dueMs - this.#clock.now());
    const due = (): void => {
      this.remove(record);
      this.#onDue(record);
    };
    this.#timerByRecord.set(record, delayMs === Infinity ? undefined : this.#clock.setTimer(delayMs, due));
    if (dueMs === record.message.deliverAtMs || dueMs === record.message.letter?.dueMs) {
      this.#recordsAwaitingDeliverAt.add(record);
    }
    const outputBytes = record.pending?.outputBytes ?? 0;
    if (outputBytes > 0) this.#outputBytesByRecord.set(record, outputBytes);
    this.#totalPayloadBytes += record.payloadBytes + outputBytes;
    this.#adjustBatchWaitingCount(record.message.id, 1);
  }

  setHeldByBatch(record: DeliveryRecord, isHeld: boolean): void {
    const bytes = isHeld ? record.payloadBytes + (record.pending?.outputBytes ?? 0) : 0;
    this.#totalPayloadBytes += bytes - (this.#bytesByHeldRecord.get(record) ?? 0);
    if (isHeld) this.#bytesByHeldRecord.set(record, bytes);
    else this.#bytesByHeldRecord.delete(record);
  }

  /** Ends the wait of a record early. */
  makeDueNow(record: DeliveryRecord): void {
    if (!this.#timerByRecord.has(record)) return;
    this.remove(record);
    record.delayUntil(this.#clock.now());
    this.add(record);
  }

  /** Leaves blocked messages and those that wait for their delivery time. @returns the number of retries */
  makeRetriesDue(isSelected: (id: MessageId) => boolean): number {
    const retries = [...this.#timerByRecord.keys()].filter(
      (record) =>
        record.state === 'delayed' &&
        record.dueMs < Infinity &&
        !this.#recordsAwaitingDeliverAt.has(record) &&
        isSelected(record.message.id),
    );
    for (const record of retries) this.makeDueNow(record);
    return retries.length;
  }

  takeMatching(matches: (record: DeliveryRecord) => boolean): DeliveryRecord[] {
    const taken = [...this.#timerByRecord.keys()].filter(matches);
    for (const record of taken) this.remove(record);
    return taken;
  }

  remove(record: DeliveryRecord): void {
    this.#timerByRecord.get(record)?.cancel();
    this.#recordsAwaitingDeliverAt.delete(record);
    if (!this.#timerByRecord.delete(record)) return;
    this.#totalPayloadBytes -= record.payloadBytes + (this.#outputBytesByRecord.get(record) ?? 0);
    this.#outputBytesByRecord.delete(record);
    this.#adjustBatchWaitingCount(record.message.id, -1);
  }

  #adjustBatchWaitingCount(id: MessageId, change: 1 | -1): void {
    if (id.batchSize <= 1) return;
    const before = this.#waitingCountByBatch.get(id) ?? 0;
    const after = before + change;
    if (after === 0) this.#waitingCountByBatch.delete(id);
    else this.#waitingCountByBatch.set(id, after);
    if (before === 0 || after === 0) {
      this.#unackedBatchMessageCount += change * Math.min(id.batchSize, MAX_ASSUMED_PRODUCER_BATCH_SIZE);
    }
  }
}
