// The contract between a subscription and the parts that each transport supplies: its channels and their flow control.
import type { SeekTarget } from '../../../core/client/topic-parts.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { SubscriptionState } from '../../../ports/transport.js';

/** A transport's consumer of one topic or partition. It reconnects by itself, and gets only ids of its own topic. */
export interface TopicChannel {
  /** Full name, with its partition. */
  readonly topic: string;
  /** `connection` is 0 until the first connection. */
  readonly state: SubscriptionState;
  /** @throws TransportError CONNECTION_LOST, ALREADY_CLOSED. */
  checkConnected(): unknown;
  /** Like `checkConnected`, but may also throw during a seek. */
  checkCanSettle(): unknown;
  /** @throws if this channel cannot acknowledge `id`, even while it is connected. */
  checkAckableId?(id: MessageId): void;
  /** @throws TransportError NOT_ALLOWED if acknowledging up to `id` would discard an unreadable entry. */
  checkCumulativeAck?(id: MessageId): void;
  /** Checks the connection itself. Rejects instead of throwing. */
  acknowledge(ids: readonly MessageId[]): Promise<void>;
  acknowledgeCumulative(id: MessageId): Promise<void>;
  /** Shared and Key_Shared only. Returns a promise only if the request has not been sent yet. */
  redeliver(ids: readonly MessageId[]): Promise<void> | void;
  /** Exclusive and Failover only. Returns as `redeliver` does. */
  redeliverAll(): Promise<void> | void;
  seek(to: SeekTarget): Promise<void>;
}

/** Callbacks from a channel to its subscription. */
export interface ChannelOwner {
  /** Queues the unacknowledged messages of one entry. */
  onMessages(messages: readonly ReceivedMessage[]): void;
  /** Drops a topic's queued messages that match `drop`, or all of them. */
  dropQueued(topic: string, drop?: (message: ReceivedMessage) => boolean): void;
  /** `lost` and `standby` also drop the topic's queued messages. */
  onStateChanged(state: SubscriptionState): void;
}

/** Decides when a subscription's channels request messages. */
export interface ChannelFlow {
  setPaused(paused: boolean): void;
  /** Lets every channel request the messages that it has room for. */
  grantPermitsToAll(): void;
  /** Called when a `receive` starts to wait. */
  onReceiveWaiting(): void;
  /** Called after messages have entered the queue. */
  onMessagesQueued?(messages: readonly ReceivedMessage[]): void;
  /** Called after the application has taken a message of `topic`. */
  onMessageConsumed?(topic: string): void;
  /** Called after messages have left the queue undelivered. Must not request messages, which could overtake them. */
  onMessagesDropped?(topic: string, count: number): void;
  close?(): void;
}

/** Matches the messages in the entries of `ids`. Queued ones would duplicate the redelivery of those entries. */
export function isInEntriesOf(ids: readonly MessageId[]): (message: ReceivedMessage) => boolean {
  const entries = new Set(ids.map(entryKey));
  return ({ id }) => entries.has(entryKey(id));
}

function entryKey({ ledgerId, entryId }: MessageId): string {
  return `${ledgerId}:${entryId}`;
}
