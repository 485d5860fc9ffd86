// Remembers the retry state of deliveries whose connection was lost. Another consumer may own them, so they resume only
// when redelivered to this worker.
import type { MessageId } from '../../core/message/message-id.js';
import { formatMessageId } from '../../core/message/message-id.js';
import type { DeliveryRecord } from './delivery-record.js';

export interface Sleeper {
  /** Epoch milliseconds. */
  readonly dueMs: number;
  /** The state of an in-memory retry. Undefined for a delayed nack. */
  readonly kept: Pick<DeliveryRecord, 'history' | 'probes' | 'pending' | 'givenUp'> | undefined;
}

/** Above this limit the oldest entry is evicted and loses its delay. */
const MAX_SLEEPERS = 10_000;

export class Sleepers {
  readonly #byMessage = new Map<string, Sleeper>();

  add(id: MessageId, sleeper: Sleeper): void {
    this.#byMessage.set(formatMessageId(id), sleeper);
    if (this.#byMessage.size <= MAX_SLEEPERS) return;
    const oldest = this.#byMessage.keys().next();
    if (oldest.done !== true) this.#byMessage.delete(oldest.value);
  }

  /** Removes and returns the state of a redelivered message. */
  wake(id: MessageId): Sleeper | undefined {
    if (this.#byMessage.size === 0) return undefined;
    const key = formatMessageId(id);
    const sleeper = this.#byMessage.get(key);
    this.#byMessage.delete(key);
    return sleeper;
  }

  clear(): void {
    this.#byMessage.clear();
  }
}
