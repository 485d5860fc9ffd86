// The runtime's side of ordered nacks (PIP-493). Reports a failed message to the broker and returns later messages with
// its key, so that none has to wait in memory. Without broker support they wait in their key queue.
import { isClosedError } from '../../core/base/errors.js';
import { sameEntry, type MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Clock } from '../../ports/clock.js';
import type { Subscription } from '../../ports/transport.js';
import { KeyGuards, orderKeyUnlessChunked } from '../../pulsar/shared/redelivery/key-guards.js';
import { canBeNackedIndividually } from './individual-nack.js';
import type { TopicConnections } from './topic-connections.js';

export interface OrderedNegativeAcksOptions {
  readonly subscription: Subscription;
  readonly clock: Clock;
  readonly connections: TopicConnections;
}

export class OrderedNegativeAcks {
  readonly #options: OrderedNegativeAcksOptions;
  readonly #keyGuards: KeyGuards;

  constructor(options: OrderedNegativeAcksOptions) {
    this.#options = options;
    this.#keyGuards = new KeyGuards(options.clock);
  }

  /** Whether an ordered nack can be used. Batched and chunked messages are excluded (K-43). */
  canNack(message: ReceivedMessage): boolean {
    if (!canBeNackedIndividually(message.id) || orderKeyUnlessChunked(message) === undefined) return false;
    const { subscription, connections } = this.#options;
    return subscription.negativeAcknowledgeOrdered !== undefined && connections.supportsOrderedNacks(message);
  }

  /** Reports a failure that `canNack` accepts and returns `behind`. Must precede the redelivery request (K-41). */
  nackWithQueuedMessages(message: ReceivedMessage, behind: readonly ReceivedMessage[]): void {
    // The expiry of K-46 is not used. Messages can stay in the receiver queue for longer, during a pause or slow runs,
    // and would overtake. A needlessly returned message is redelivered at once, which ends the guard.
    this.#keyGuards.add(message, Infinity);
    for (const waiting of behind) this.#keyGuards.onReturned(waiting);
    this.#sendOrderedNack([message.id], dedupeIdsByEntry(behind.map(({ id }) => id)));
  }

  /**
   * Reports an earlier failure on a new connection, before later messages with the key can run.
   * @returns false if the broker cannot preserve the order.
   */
  repeatNackAfterReconnect(message: ReceivedMessage): boolean {
    if (!this.canNack(message)) return false;
    this.nackWithQueuedMessages(message, []);
    return true;
  }

  /** Returns `message` to the broker if an unacknowledged failure precedes it (K-44). @returns whether it did. */
  returnToBrokerIfKeyBlocked(message: ReceivedMessage): boolean {
    if (!this.#keyGuards.mustReturn(message)) return false;
    this.#sendOrderedNack([], [message.id]);
    return true;
  }

  /**
   * Lifts the guard just before the acknowledgement, after which the broker sends the key in order. If the call fails,
   * the key queue still preserves the order.
   */
  acknowledging(id: MessageId): void {
    if (this.#keyGuards.size > 0) this.#keyGuards.acknowledged(id);
  }

  connectionLost(topic: string): void {
    this.#keyGuards.connectionLost(topic);
  }

  close(): void {
    this.#keyGuards.clear();
  }

  /** A closed subscription has already released all its messages. */
  #sendOrderedNack(nacked: readonly MessageId[], returned: readonly MessageId[]): void {
    try {
      this.#options.subscription.negativeAcknowledgeOrdered?.(nacked, returned);
    } catch (error) {
      if (!isClosedError(error)) throw error;
    }
  }
}

/** Entries are redelivered whole, so one id per entry is enough. */
function dedupeIdsByEntry(ids: readonly MessageId[]): readonly MessageId[] {
  return ids.filter((id, at) => at === 0 || !sameEntry(id, ids[at - 1] as MessageId));
}
