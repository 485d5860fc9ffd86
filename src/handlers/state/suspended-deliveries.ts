// Remembers the retry state of deliveries whose connection was lost. Another consumer may own them, so they resume only
// when redelivered to this worker.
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
/** Another worker may take the messages, so their results could stay for ever. An evicted message runs its handler again. */
const MAX_SUSPENDED_OUTPUT_BYTES = 64 * 1024 * 1024;

export class SuspendedDeliveries {
  readonly #deliveryByMessageId = new Map<string, SuspendedDelivery>();
  #outputBytes = 0;

  add(id: MessageId, suspended: SuspendedDelivery): void {
    this.take(id);
    this.#deliveryByMessageId.set(formatMessageId(id), suspended);
    this.#outputBytes += outputBytesOf(suspended);
    if (this.#isWithinLimits()) return;
    for (const oldest of this.#deliveryByMessageId.keys()) {
      this.#remove(oldest);
      if (this.#isWithinLimits()) return;
    }
  }

  /** Removes and returns the state of a redelivered message. */
  take(id: MessageId): SuspendedDelivery | undefined {
    return this.#deliveryByMessageId.size === 0 ? undefined : this.#remove(formatMessageId(id));
  }

  clear(): void {
    this.#deliveryByMessageId.clear();
    this.#outputBytes = 0;
  }

  #isWithinLimits(): boolean {
    return (
      this.#deliveryByMessageId.size <= MAX_SUSPENDED_DELIVERIES && this.#outputBytes <= MAX_SUSPENDED_OUTPUT_BYTES
    );
  }

  #remove(key: string): SuspendedDelivery | undefined {
    const suspended = this.#deliveryByMessageId.get(key);
    this.#deliveryByMessageId.delete(key);
    this.#outputBytes -= outputBytesOf(suspended);
    return suspended;
  }
}

function outputBytesOf(suspended: SuspendedDelivery | undefined): number {
  return suspended?.retryState?.pending?.outputBytes ?? 0;
}
