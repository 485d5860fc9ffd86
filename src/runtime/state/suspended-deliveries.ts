// Remembers the retry state of deliveries whose connection was lost. Another consumer may own them, so they resume only
// when redelivered to this worker.
import { evictOldest } from '../../core/base/bounded.js';
import { formatMessageId, type MessageId } from '../../core/message/message-id.js';
import type { RetryState } from './delivery-record.js';

export interface SuspendedDelivery {
  /** The connection that delivered an in-memory retry. */
  readonly connectionGeneration?: number;
  /** Epoch milliseconds. */
  readonly retryDueMs: number;
  /** The state of an in-memory retry. Undefined for a delayed nack. */
  readonly retryState: RetryState | undefined;
}

/** A broker's default limit of unacknowledged messages per consumer. Above it, the oldest entry is evicted and loses its delay. */
const MAX_SUSPENDED_DELIVERIES = 50_000;

export class SuspendedDeliveries {
  readonly #deliveryByMessageId = new Map<string, SuspendedDelivery>();

  add(id: MessageId, suspended: SuspendedDelivery): void {
    this.#deliveryByMessageId.set(formatMessageId(id), suspended);
    evictOldest(this.#deliveryByMessageId, MAX_SUSPENDED_DELIVERIES);
  }

  /** Removes and returns the state of a redelivered message. */
  take(id: MessageId): SuspendedDelivery | undefined {
    if (this.#deliveryByMessageId.size === 0) return undefined;
    const key = formatMessageId(id);
    const suspended = this.#deliveryByMessageId.get(key);
    this.#deliveryByMessageId.delete(key);
    return suspended;
  }

  clear(): void {
    this.#deliveryByMessageId.clear();
  }
}
