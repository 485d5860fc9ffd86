// The interface that connects the conformance suite to a transport and its broker.
import type { AccessMode } from '../../../core/message/access-mode.js';
import type { EncodedMessage, ReceivedMessage } from '../../../core/message/message.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { Clock } from '../../../ports/clock.js';
import type { Publisher, Transport } from '../../../ports/transport.js';

/** Behaviour that differs between brokers or depends on their settings. Cases expect the results that it implies. */
export interface BrokerBehaviour {
  /** Whether the broker remembers acknowledgements of single messages in a batch. False on a default Pulsar 4.0. @default true */
  readonly batchIndexAck: boolean;
  /** How early the broker may release a delayed message. 1,000 on a default Pulsar. @default 0 */
  readonly earlyDeliveryMs: number;
  /** Whether an abort rewinds Exclusive and Failover subscriptions, as on Pulsar. If false, that is optional. @default false */
  readonly rewindsOnAbort: boolean;
}

/** Connects a case to the broker and transport under test. Use one harness per case. @advanced */
export interface ConformanceHarness {
  /** Another client of the same broker, as another process would have it. The case closes it. */
  newTransport(): Promise<Transport>;
  /** The clock of the transports: virtual or the system's. */
  readonly clock: Clock;
  /** How long a case waits for an expected event. @default 20000 */
  readonly timeoutMs?: number | undefined;
  /** Describes the broker. Called once, before the case runs. */
  readonly brokerBehaviour?: (() => Promise<Partial<BrokerBehaviour>>) | undefined;
  /** Creates an unused topic and returns its full name. @param partitions 0 for a non-partitioned topic. */
  newTopic(partitions: number): Promise<string>;
  /** Lets `ms` milliseconds pass, and everything that can happen in them happen. */
  elapse(ms: number): Promise<void>;
  /** Publishes the messages as one entry. Provides the 'producer-batches' ability. */
  readonly publishBatch?:
    | ((topic: string, messages: readonly EncodedMessage[]) => Promise<readonly MessageId[]>)
    | undefined;
  /** Publishes a message in chunks of at most `maxChunkBytes` payload bytes. Provides 'producer-chunks'. */
  readonly publishChunked?:
    | ((topic: string, message: EncodedMessage, maxChunkBytes: number) => Promise<MessageId>)
    | undefined;
  /** Returns subscription statistics for a non-partitioned topic. Provides 'statistics'. */
  readonly statistics?: ((topic: string, subscription: string) => Promise<SubscriptionFigures>) | undefined;
  /** Unloads and reloads the topic with all its partitions. Provides 'unload'. */
  readonly unload?: ((topic: string) => Promise<void>) | undefined;
  /** Terminates the topic and returns its last message id. Provides 'terminate'. */
  readonly terminate?: ((topic: string) => Promise<MessageId>) | undefined;
  /** Adds partitions to a partitioned topic. Provides 'grow'. */
  readonly grow?: ((topic: string, partitions: number) => Promise<void>) | undefined;
  /** Enables deduplication on a non-partitioned topic. May leave harness messages on it. Provides 'deduplicate'. */
  readonly deduplicate?: ((topic: string) => Promise<void>) | undefined;
  /** Expires the subscription's messages older than the given age, in whole seconds. Provides 'expire'. */
  readonly expire?: ((topic: string, subscription: string, olderThanMs: number) => Promise<void>) | undefined;
  /** Deletes the subscription, or returns false if consumers are connected. Provides 'delete-subscription'. */
  readonly deleteSubscription?: ((topic: string, subscription: string) => Promise<boolean>) | undefined;
  /** Deletes the topic even if clients are connected. Provides 'delete-topic'. */
  readonly deleteTopic?: ((topic: string) => Promise<void>) | undefined;
  /** Opens a publisher with the given access mode on a transport from `newTransport`. Provides 'access-modes'. */
  readonly publisherAs?: ((transport: Transport, topic: string, mode: AccessMode) => Promise<Publisher>) | undefined;
  /** Restarts the broker gracefully, keeping its data. Provides 'restart'. */
  readonly restart?: (() => Promise<void>) | undefined;
  /** Returns all dead letters of this topic and subscription, oldest first. */
  readDeadLetters(topic: string, subscription: string): Promise<readonly ReceivedMessage[]>;
}

/** Subscription statistics from the broker. @advanced */
export interface SubscriptionFigures {
  /** Entries that are not acknowledged; a producer batch is one. */
  readonly backlog: number;
  /** Messages that consumers hold unacknowledged. */
  readonly unacknowledged: number;
  /** Messages that it may still send, by consumer. Below zero after a batch. */
  readonly permits: Readonly<Record<string, number>>;
}

/** An optional harness feature, independent of the transport's capabilities. @advanced */
export type HarnessAbility =
  | 'producer-batches'
  | 'producer-chunks'
  | 'statistics'
  | 'unload'
  | 'terminate'
  | 'grow'
  | 'deduplicate'
  | 'expire'
  | 'delete-subscription'
  | 'delete-topic'
  | 'access-modes'
  | 'restart';

/** The harness member that provides each ability. */
export const HARNESS_METHOD_BY_ABILITY = {
  'producer-batches': 'publishBatch',
  'producer-chunks': 'publishChunked',
  statistics: 'statistics',
  unload: 'unload',
  terminate: 'terminate',
  grow: 'grow',
  deduplicate: 'deduplicate',
  expire: 'expire',
  'delete-subscription': 'deleteSubscription',
  'delete-topic': 'deleteTopic',
  'access-modes': 'publisherAs',
  restart: 'restart',
} as const satisfies Readonly<Record<HarnessAbility, keyof ConformanceHarness>>;

/** The optional harness members. */
export type OptionalHarnessMethod = (typeof HARNESS_METHOD_BY_ABILITY)[HarnessAbility];
