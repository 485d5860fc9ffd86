// Lets the runtime limit a subscription's prefetch and return messages that it will not start soon. The built-in
// transports implement this as far as their client allows. It is not part of the public API.
import type { PrefetchWorker } from '../core/client/permit-rationing.js';
import type { MessageId } from '../core/message/message-id.js';
import type { ReceivedMessage } from '../core/message/message.js';

/** Ends when the consumer disconnects or becomes a standby. No method throws. */
export interface TopicHold {
  /** Rewinds this topic alone, and requests one message at a time until `holdTopic` is called again. */
  sample(): void;
  release(): void;
  /** Ends the hold with a new consumer. `onState` reports it as a reconnect. */
  resubscribe(): void;
}

export interface PrefetchControl {
  /** Whether `returnEntriesToBroker` leaves redelivery counts unchanged and preserves key order. */
  readonly returnKeepsCountsAndOrder: boolean;
  /** Call once, before the first `receive`. */
  attach(worker: PrefetchWorker): void;
  /** The messages that have arrived and that `receive` has not returned yet. */
  queuedMessages(): readonly ReceivedMessage[];
  /** The topics whose consumer has granted the broker far more permits than `prefetch`. */
  overRequestedTopics?(): readonly string[];
  /** Returns whole entries to the broker and drops their queued messages. Shared and Key_Shared only. Never throws. */
  returnEntriesToBroker(ids: readonly MessageId[]): void;
  /**
   * Returns all unacknowledged messages and unused permits of a topic, without raising redelivery counts. `onState`
   * reports it as a reconnect. Shared and Key_Shared only. Never rejects.
   * @param isAllowed checked just before the messages are returned.
   * @returns whether they were returned.
   */
  replaceConsumer?(topic: string, isAllowed: () => boolean): Promise<boolean>;
  /** Stops requesting the messages of one topic. Exclusive and Failover only. Undefined if it is disconnected. */
  holdTopic?(topic: string): TopicHold | undefined;
  /** Closes the consumer of one topic for the rest of a shutdown, which returns its messages. Never throws. */
  closeConsumer(topic: string): void;
}
