// Builds a consumer's SUBSCRIBE command.
import { toMetadataKeyValues } from '../cluster/producer-consumer-options.js';
import { AUTO_CONSUME_TYPE_NUMBER } from '../cluster/topic-schema.js';
import {
  supportsIndividualRedelivery,
  type SubscriptionSpec,
  type SubscriptionType,
} from '../../../core/message/subscription-spec.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import { isSegmentTopic } from '../../../core/message/segment-topic-name.js';
import type { Connection } from '../network/connection.js';
import type { CommandBody } from '../protocol/commands.js';
import type { ChunkLimits } from '../../shared/chunks/chunk.js';
import type { KeyValue, MessageIdData } from '../protocol/message-metadata.js';
import type { SchemaData } from '../protocol/schema-commands.js';

/** The port's `SubscriptionSpec`, plus settings specific to the wire client. */
export interface ConsumerSpec extends Omit<SubscriptionSpec, 'schema'> {
  /** Metadata shown in the topic's statistics, such as your service version. @default none */
  readonly properties?: readonly KeyValue[] | undefined;
  /** Registered for the topic, or checked against its existing schema. @default none */
  readonly schema?: SchemaData | undefined;
  /** @default DEFAULT_CHUNK_LIMITS */
  readonly chunkLimits?: ChunkLimits | undefined;
  /** Whether to create a missing topic. @default decided by the broker */
  readonly createTopics?: boolean | undefined;
  /**
   * Makes the subscription non-durable, for readers. Each registration starts at the returned entry, inclusive, and the
   * subscription is removed with its last consumer.
   * @default a durable subscription
   */
  readonly startOf?: ((topic: string) => MessageIdData) | undefined;
  /** For readers. Called when a registration is lost, with the chunks of the messages that it had not completed. */
  readonly onChunksLost?: ((topic: string, connection: number, chunks: readonly EntryPosition[]) => void) | undefined;
}

const SUBSCRIPTION_TYPE_NUMBERS: Readonly<Record<SubscriptionType, number>> = {
  exclusive: 0,
  shared: 1,
  failover: 2,
  'key-shared': 3,
};
const INITIAL_POSITION_NUMBERS = { latest: 0, earliest: 1 } as const;

const AUTO_CONSUME_SCHEMA: SchemaData = {
  name: '',
  schemaData: new Uint8Array(),
  type: AUTO_CONSUME_TYPE_NUMBER,
  properties: [],
};

export function buildSubscribeCommand(
  spec: ConsumerSpec,
  consumer: { readonly topic: string; readonly consumerId: number; readonly consumerEpoch: number },
  { supportsAutoConsume }: Pick<Connection, 'supportsAutoConsume'>,
): Omit<CommandBody<'SUBSCRIBE'>, 'requestId'> {
  const { subscription, type, consumerName, initialPosition, properties, schema, createTopics, startOf } = spec;
  const { topic, consumerId, consumerEpoch } = consumer;
  const { priorityLevel, readCompacted, replicateSubscriptionState, stickyRanges: hashRanges } = spec;
  return {
    topic,
    subscription,
    subType: SUBSCRIPTION_TYPE_NUMBERS[type],
    consumerId,
    consumerName,
    // For a reader, the broker uses this only if the start id lies after the last message, as the id for `latest` does.
    initialPosition: INITIAL_POSITION_NUMBERS[startOf === undefined ? initialPosition : 'latest'],
    priorityLevel,
    readCompacted,
    // A classic name may belong to a topic that was migrated, whose segments cannot replicate a subscription.
    replicateSubscriptionState: isSegmentTopic(topic) ? undefined : replicateSubscriptionState,
    subscriptionProperties: toMetadataKeyValues(spec.subscriptionProperties),
    metadata: properties,
    schema: schema ?? (spec.acceptsAnySchema === true && supportsAutoConsume ? AUTO_CONSUME_SCHEMA : undefined),
    forceTopicCreation: createTopics,
    ...(startOf === undefined ? {} : { durable: false, startMessageId: startOf(topic) }),
    ...(type === 'key-shared'
      ? { keySharedMeta: { keySharedMode: hashRanges === undefined ? 0 : 1, hashRanges } }
      : {}),
    ...(supportsIndividualRedelivery(type) ? {} : { consumerEpoch }),
  };
}
