// Links a handler's database transaction to its delivery, so that `outbox.add(tx, ...)` needs no extra argument inside
// handlers.
import type { OutgoingMessage } from '../../core/message/topic.js';
import type { MessageCorrelationIds } from '../base/message-encoder.js';
import type { EncodingContext } from '../base/payload-encoder.js';

export interface TransactionDeliveryContext {
  /** The runtime of the handler. */
  readonly encodingContext?: EncodingContext | undefined;
  /**
   * Returns the ids for the next outgoing message. They are stable across retries.
   * @throws PulseworkError PUBLISH_REFUSED if the handler may not publish to the topic.
   */
  nextCorrelationIds(message: OutgoingMessage): MessageCorrelationIds;
}

const contextByTransaction = new WeakMap<object, TransactionDeliveryContext>();

/** Must be paired with `clearTransactionContext` if `tx` is reused, as a connection is. */
export function setTransactionContext(tx: object, origin: TransactionDeliveryContext): void {
  contextByTransaction.set(tx, origin);
}

export function clearTransactionContext(tx: object): void {
  contextByTransaction.delete(tx);
}

export function transactionContextOf(tx: unknown): TransactionDeliveryContext | undefined {
  return typeof tx === 'object' && tx !== null ? contextByTransaction.get(tx) : undefined;
}
