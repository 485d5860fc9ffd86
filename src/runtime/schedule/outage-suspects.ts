// Identifies messages that report an outage because of their own data, such as a query that always times out. Such a
// message failed before another message succeeded, and fails again afterwards.
import { evictOldest } from '../../core/base/bounded.js';
import type { DeliveryRecord } from '../state/delivery-record.js';

/** Above this limit the oldest message is forgotten, and has to be identified again. */
const MAX_CONFIRMED_MESSAGES = 50_000;

export class OutageSuspects {
  /** Deliveries that have reported the current outage. */
  #reportingDeliveries: WeakSet<DeliveryRecord> = new WeakSet();
  #suspects: WeakSet<DeliveryRecord> = new WeakSet();
  /** By origin, which is stable across redeliveries and retry topics. */
  readonly #confirmedOriginIds: Set<string> = new Set();

  onOutageReported(record: DeliveryRecord): void {
    this.#reportingDeliveries.add(record);
  }

  /** @param running probes that started before the success, so that their failure would prove nothing. */
  onOtherMessageSucceeded(running: readonly DeliveryRecord[]): void {
    for (const record of running) this.#reportingDeliveries.delete(record);
    this.#suspects = this.#reportingDeliveries;
    this.#reportingDeliveries = new WeakSet();
  }

  /** A message that reported the outage has succeeded, so the outage was real. */
  clear(): void {
    this.#reportingDeliveries = new WeakSet();
    this.#suspects = new WeakSet();
    this.#confirmedOriginIds.clear();
  }

  /** Call when `record` reports an outage of a dependency that is considered up. */
  isCausedByMessage(record: DeliveryRecord): boolean {
    const origin = `${record.originTopic} ${record.originId}`;
    if (this.#suspects.has(record)) this.#confirmedOriginIds.add(origin);
    evictOldest(this.#confirmedOriginIds, MAX_CONFIRMED_MESSAGES);
    return this.#confirmedOriginIds.has(origin);
  }
}
