// Links a handler's database transaction to its delivery, so that `outbox.add(tx, ...)` needs no extra argument inside
// handlers.
import type { OutgoingMessage } from '../../core/message/topic.js';
import type { Provenance } from '../base/message-encoder.js';
import type { EncodingContext } from '../base/payload-encoder.js';

export interface TransactionOrigin {
  /** The runtime of the handler. */
  readonly audience?: EncodingContext | undefined;
  /**
   * Returns the ids for the next outgoing message. They are stable across retries.
   * @throws PulseworkError PUBLISH_REFUSED if the handler may not publish to the topic.
   */
  provenanceOf(message: OutgoingMessage): Provenance;
}

const origins = new WeakMap<object, TransactionOrigin>();

/** Must be paired with `clearTransactionOrigin`, because connections are reused. */
export function setTransactionOrigin(tx: object, origin: TransactionOrigin): void {
  origins.set(tx, origin);
}

export function clearTransactionOrigin(tx: object): void {
  origins.delete(tx);
}

export function originOf(tx: unknown): TransactionOrigin | undefined {
  return typeof tx === 'object' && tx !== null ? origins.get(tx) : undefined;
}
