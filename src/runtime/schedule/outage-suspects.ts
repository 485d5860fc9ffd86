// Identifies messages that report an outage because of their own data, such as a query that always times out. Such a
// message failed before another message succeeded, and fails again afterwards.
import { evictOldest } from '../../core/base/bounded.js';
import type { DeliveryRecord } from '../state/delivery-record.js';

/** Above this limit the oldest message is forgotten, and has to be identified again. */
const MAX_CONFIRMED = 50_000;

export class OutageSuspects {
  /** Deliveries that have reported the current outage. */
  #reporters: WeakSet<DeliveryRecord> = new WeakSet();
  #suspects: WeakSet<DeliveryRecord> = new WeakSet();
  /** By origin, which is stable across redeliveries and retry topics. */
  readonly #confirmed: Set<string> = new Set();

  reported(record: DeliveryRecord): void {
    this.#reporters.add(record);
  }

  /** @param running probes that started before the success, so that their failure would prove nothing. */
  otherMessageSucceeded(running: readonly DeliveryRecord[]): void {
    for (const record of running) this.#reporters.delete(record);
    this.#suspects = this.#reporters;
    this.#reporters = new WeakSet();
  }

  /** A message that reported the outage has succeeded, so the outage was real. */
  clear(): void {
    this.#reporters = new WeakSet();
    this.#suspects = new WeakSet();
    this.#confirmed.clear();
  }

  /** Call when `record` reports an outage of a dependency that is considered up. */
  isCausedByMessage(record: DeliveryRecord): boolean {
    const origin = `${record.originTopic} ${record.originId}`;
    if (this.#suspects.has(record)) this.#confirmed.add(origin);
    evictOldest(this.#confirmed, MAX_CONFIRMED);
    return this.#confirmed.has(origin);
  }
}
