// Identifies messages that report an outage because of their own data, such as a query that always times out. Such a
// message failed before another message succeeded, and fails again afterwards.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import type { DeliveryRecord } from '../state/delivery-record.js';

/** Above this limit the oldest message is forgotten, and has to be identified again. */
const MAX_REMEMBERED_FAULTY_MESSAGES = 50_000;

/** More messages than this point to a tenant or an endpoint that fails alone. */
const MAX_ISOLATED_FAULTY_MESSAGES = 3;

export class FalseOutageDetector {
  /** Deliveries that have reported the current outage. */
  #recordsThatReportedOutage: WeakSet<DeliveryRecord> = new WeakSet();
  #suspectedFaultyRecords: WeakSet<DeliveryRecord> = new WeakSet();
  /** By origin, which is stable across redeliveries and retry topics. */
  readonly #faultyMessageIds: LRUCache<string, true> = countedCache(MAX_REMEMBERED_FAULTY_MESSAGES);

  get suggestsPartialOutage(): boolean {
    return this.#faultyMessageIds.size > MAX_ISOLATED_FAULTY_MESSAGES;
  }

  onOutageReported(record: DeliveryRecord): void {
    this.#recordsThatReportedOutage.add(record);
  }

  /** @param running probes that started before the success, so that their failure would prove nothing. */
  onOtherMessageSucceeded(running: readonly DeliveryRecord[]): void {
    for (const record of running) this.#recordsThatReportedOutage.delete(record);
    this.#suspectedFaultyRecords = this.#recordsThatReportedOutage;
    this.#recordsThatReportedOutage = new WeakSet();
  }

  /** A message that reported the outage has succeeded, so the outage was real. */
  clear(): void {
    this.#recordsThatReportedOutage = new WeakSet();
    this.#suspectedFaultyRecords = new WeakSet();
    this.#faultyMessageIds.clear();
  }

  /** Call when `record` reports an outage of a dependency that is considered up. */
  isFailureCausedByMessage(record: DeliveryRecord): boolean {
    const origin = originOf(record);
    if (this.#suspectedFaultyRecords.has(record)) this.#faultyMessageIds.set(origin, true);
    return this.#faultyMessageIds.has(origin);
  }
}

export function originOf({ originTopic, originId }: DeliveryRecord): string {
  return `${originTopic} ${originId}`;
}
