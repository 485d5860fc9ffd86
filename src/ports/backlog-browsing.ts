// The transport features that dead letter operations need.
import type { MessageId } from '../core/message/message-id.js';
import type { ReceivedMessage } from '../core/message/message.js';
import type { Subscription, TopicReader, Transport } from './transport.js';

/** How far the backlog of one topic or partition reaches. */
export interface BacklogExtent {
  /** The topic's last message, which may be acknowledged. Undefined if the topic is empty. */
  readonly last: MessageId | undefined;
  /** Unacknowledged entries, counted no earlier than `last` was read. Undefined if the broker does not say. */
  readonly entries: number | undefined;
}

export interface BrowsingSubscription extends Subscription {
  /** By the full name of each topic or partition. */
  backlogExtents(): Promise<ReadonlyMap<string, BacklogExtent>>;
  /** With `adaptivePrefetch`, buffers as much as memory allows, so that network delay does not limit a scan. */
  readAhead?(): void;
}

export interface BrowsingTransport extends Transport {
  /** The full names of a namespace's persistent topics, with each partition listed separately. */
  listTopics(namespace: string): Promise<readonly string[]>;
  /**
   * Names topics that the role may use. With an HTTP service URL, a client finds its first broker by looking one up.
   * @internal
   */
  noteTopics?(topics: readonly string[]): void;
  /**
   * The entries that `listTopics` has for one topic. It needs a grant only on that topic, and creates nothing.
   * @returns undefined if the broker is too old to answer without creating the topic.
   * @internal
   */
  listPartitions?(topic: string): Promise<readonly string[] | undefined>;
  /**
   * A reader at the end of a partition, which serves as a lock: the broker admits one reader of this name at a time.
   * @throws TransportError CONSUMER_BUSY while another one is connected.
   * @internal
   */
  exclusiveReader?(partition: string, name: string): Promise<TopicReader>;
  /**
   * Returns the messages in the dead letter of an encrypted entry, or the reason why they still cannot be read. Undefined
   * for any other letter. The `id.topic` of each message is the topic that has its `schemaVersion`.
   */
  decryptRawEntry?(
    letter: ReceivedMessage,
    originTopic: string,
  ): Promise<readonly ReceivedMessage[] | string | undefined>;
  subscribe(...spec: Parameters<Transport['subscribe']>): Promise<BrowsingSubscription>;
}
