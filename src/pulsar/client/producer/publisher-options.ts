// Publisher options, defaults and validation. Defaults match the Java client unless noted.
import {
  checkBatching,
  checkProducerFields,
  replicationTargets,
  type ResolvedBatching,
} from '../../../core/message/producer-options.js';
import type { KeyHashFunctionName } from '../../../core/message/key-hash.js';
import type { AccessMode } from '../../../core/message/access-mode.js';
import { ConfigurationError } from '../../../core/base/errors.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import { OptionChecker, seconds } from '../../../core/base/options.js';
import { checkChunking, resolveMaxChunkBytes } from '../../shared/chunks/chunk-options.js';
import {
  checkMetadataProperties,
  checkDiscoveryInterval,
  toMetadataKeyValues,
  resolveDiscoveryIntervalMs,
} from '../cluster/producer-consumer-options.js';
import type { Compression, KeyValue } from '../protocol/message-metadata.js';
import type { SchemaData } from '../protocol/schema-commands.js';
import { checkSchema, toSchemaData, type WireSchema } from '../cluster/topic-schema.js';
import type { SchemaInfo } from '../../../core/message/schemas/schema-info.js';
import { isScalableTopic } from '../../../core/message/topic-name.js';
import { checkScalableProducer } from '../../../core/message/scalable-topic-options.js';

/** Controls how messages published close together are combined into one entry. */
export interface BatchingOptions {
  /** The maximum number of messages in a batch. @default 1,000 */
  readonly maxMessages?: number | undefined;
  /** The maximum size of a batch's payloads, keys and properties, before compression. @default 128 KiB */
  readonly maxBytes?: number | undefined;
  /** How long a batch waits for more messages. With 0 it is sent at the end of the event loop turn. @default 1 ms */
  readonly maxDelayMs?: number | undefined;
  /**
   * Builds a separate batch per ordering key, or per key if there is none. Key_Shared subscriptions need this, because
   * the broker delivers a whole batch to one consumer.
   * @default false
   */
  readonly byKey?: boolean | undefined;
}

/** Returns the partition for a message, from 0 to `partitions - 1`. */
export type Routing = (message: EncodedMessage, partitions: number) => number;

export const ACCESS_MODE_NUMBERS: Readonly<Record<AccessMode, number>> = {
  shared: 0,
  exclusive: 1,
  'wait-for-exclusive': 2,
  'exclusive-with-fencing': 3,
};

export interface WirePublisherOptions {
  /** Must be unique on the topic. Broker deduplication is tracked per name. @default assigned by the broker */
  readonly producerName?: string | undefined;
  /**
   * Whether other producers may use the topic. With `wait-for-exclusive`, `publisher()` waits until it gets access or
   * the client closes. Partitions are acquired one at a time.
   * @default 'shared'
   */
  readonly accessMode?: AccessMode | undefined;
  /** Metadata shown in the topic's statistics, such as your service version. @default none */
  readonly properties?: Readonly<Record<string, string>> | undefined;
  /**
   * How often to check for new partitions; 0 or false disables the check. Adding partitions can move a key to another
   * partition, so key order is not guaranteed across the change.
   * @default 60 seconds, as in the Java client
   */
  readonly partitionsUpdateMs?: number | false | undefined;
  /**
   * The schema to register for the topic. The broker rejects an incompatible one with SCHEMA_INCOMPATIBLE. Messages
   * carry the schema version, but the client does not encode or validate payloads.
   * @default bytes
   */
  readonly schema?: WireSchema | SchemaInfo | undefined;
  /**
   * A subscription that the broker creates at the earliest position, if it is missing, before it accepts the producer.
   * Fails with NOT_ALLOWED if subscription auto-creation is disabled.
   * @default none
   */
  readonly initialSubscription?: string | undefined;
  /** Batch limits, or `false` to send each message separately. @default enabled, see `BatchingOptions` */
  readonly batching?: BatchingOptions | false | undefined;
  /**
   * Splits a message that exceeds the broker's limit (5 MiB by default) into chunks, which consumers reassemble.
   * Requires `batching: false` and a persistent topic. The maximum is 2 GiB, and consumers have their own limits.
   *
   * `publish` returns the last chunk's id. It fails if any chunk fails or the send times out. Stored chunks then stay
   * on the topic, and consumers skip them once the message is published again.
   * @default false
   */
  readonly chunking?: boolean | undefined;
  /**
   * Payload bytes per chunk, at least 1,024.
   * @default the broker's limit, minus metadata and 10 KiB of storage overhead
   */
  readonly maxChunkBytes?: number | undefined;
  /** The codec for payloads or whole batches. Data that does not shrink is sent uncompressed. @default 'none' */
  readonly compression?: Compression | undefined;
  /**
   * How many messages may await a receipt before `publish` waits. See also `WireOptions.maxPendingBytes`.
   * @default 50,000
   */
  readonly maxPendingMessages?: number | undefined;
  /**
   * The timeout from `publish` to the receipt. When the oldest message times out, the later ones of its partition and
   * those that wait for room also fail with CALL_TIMED_OUT, so that you can republish them in order. `Infinity`
   * disables it.
   * @default 30 seconds
   */
  readonly sendTimeoutMs?: number | undefined;
  /**
   * How to choose a partition. Both built-in modes hash the key. Messages without a key rotate batch by batch
   * (`round-robin`) or all go to one random partition (`single`). A function routes every message.
   * @default 'round-robin'
   */
  readonly routing?: 'round-robin' | 'single' | Routing | undefined;
  /**
   * The hash for routing keys. `java` is the Java client's default; `murmur3` is identical in all clients; `boost` is
   * the default of `pulsar-client`.
   * @default 'java'
   */
  readonly keyHash?: KeyHashFunctionName | undefined;
  /** Restricts geo-replication to these clusters. An empty array disables it. @default the namespace's clusters */
  readonly replicationClusters?: readonly string[] | undefined;
  /** Encrypts payloads for these keys, which are named in the client's `encryptionKeys`. @default none */
  readonly encryptWith?: readonly string[] | undefined;
}

export const DEFAULT_BATCHING = { maxMessages: 1_000, maxBytes: 128 * 1024, maxDelayMs: 1, byKey: false } as const;

export const DEFAULT_WIRE_PUBLISHER = {
  compression: 'none',
  maxPendingMessages: 50_000,
  sendTimeoutMs: seconds(30),
  routing: 'round-robin',
  keyHash: 'java',
  accessMode: 'shared',
} as const;

export interface ResolvedPublisherOptions {
  readonly producerName: string | undefined;
  readonly initialSubscription: string | undefined;
  readonly batching: ResolvedBatching | undefined;
  /** `Infinity` for as much as fits; undefined without chunking. */
  readonly maxChunkBytes: number | undefined;
  readonly compression: Compression;
  readonly maxPendingMessages: number;
  readonly sendTimeoutMs: number;
  readonly routing: 'round-robin' | 'single' | Routing;
  readonly keyHash: KeyHashFunctionName;
  readonly replicateTo: readonly string[] | undefined;
  readonly encryptWith: readonly string[] | undefined;
  readonly accessMode: AccessMode;
  readonly properties: readonly KeyValue[] | undefined;
  readonly schema: SchemaData | undefined;
  readonly partitionsUpdateMs: number;
}

const OPTION_NAMES: readonly (keyof WirePublisherOptions)[] = [
  'producerName',
  'initialSubscription',
  'batching',
  'chunking',
  'maxChunkBytes',
  'compression',
  'maxPendingMessages',
  'sendTimeoutMs',
  'routing',
  'keyHash',
  'replicationClusters',
  'encryptWith',
  'accessMode',
  'properties',
  'partitionsUpdateMs',
  'schema',
];

/** @param topic for errors. @throws ConfigurationError with every problem. */
export function resolvePublisherOptions(topic: string, options: WirePublisherOptions): ResolvedPublisherOptions {
  const check = new OptionChecker(`publisher of "${topic}"`);
  const unchecked: unknown = options;
  if (!check.object('options', unchecked)) throw new ConfigurationError(check.problems);
  check.unknownOptions(options, OPTION_NAMES);
  // Unlike a topic, the client accepts an infinite timeout and has batching on by default.
  checkProducerFields({ ...options, batching: undefined, sendTimeoutMs: undefined }, check);
  check.nonEmptyString('initialSubscription', options.initialSubscription);
  check.positiveInteger('maxPendingMessages', options.maxPendingMessages);
  check.durationMs('sendTimeoutMs', options.sendTimeoutMs, { minMs: 1, infinite: true });
  if (typeof options.routing !== 'function') check.oneOf('routing', options.routing, ['round-robin', 'single']);
  checkMetadataProperties(options.properties, check);
  checkSchema(options.schema, check);
  checkDiscoveryInterval('partitionsUpdateMs', options.partitionsUpdateMs, check);
  if (options.batching !== false) checkBatching('batching', options.batching, check);
  checkChunking(topic, options, check);
  if (isScalableTopic(topic)) checkScalableTopicOptions(options, check);
  if (options.chunking === true && options.batching !== false) {
    check.problem('"chunking" needs "batching: false": a chunk is never part of a batch');
  }
  check.throwIfAny();
  return {
    producerName: options.producerName,
    initialSubscription: options.initialSubscription,
    batching: options.batching === false ? undefined : resolveBatching(options.batching ?? {}),
    maxChunkBytes: resolveMaxChunkBytes(options),
    compression: options.compression ?? DEFAULT_WIRE_PUBLISHER.compression,
    maxPendingMessages: options.maxPendingMessages ?? DEFAULT_WIRE_PUBLISHER.maxPendingMessages,
    sendTimeoutMs: options.sendTimeoutMs ?? DEFAULT_WIRE_PUBLISHER.sendTimeoutMs,
    routing: options.routing ?? DEFAULT_WIRE_PUBLISHER.routing,
    keyHash: options.keyHash ?? DEFAULT_WIRE_PUBLISHER.keyHash,
    replicateTo: replicationTargets(options),
    encryptWith: options.encryptWith,
    accessMode: options.accessMode ?? DEFAULT_WIRE_PUBLISHER.accessMode,
    properties: toMetadataKeyValues(options.properties),
    schema: toSchemaData(options.schema),
    partitionsUpdateMs: resolveDiscoveryIntervalMs(options.partitionsUpdateMs),
  };
}

function checkScalableTopicOptions(options: WirePublisherOptions, check: OptionChecker): void {
  checkScalableProducer(options, check);
  if (typeof options.routing === 'function') {
    check.problem('a scalable topic routes keys by its own hash; remove "routing"');
  }
}

function resolveBatching(options: BatchingOptions): ResolvedBatching {
  return {
    maxMessages: options.maxMessages ?? DEFAULT_BATCHING.maxMessages,
    maxBytes: options.maxBytes ?? DEFAULT_BATCHING.maxBytes,
    maxDelayMs: options.maxDelayMs ?? DEFAULT_BATCHING.maxDelayMs,
    byKey: options.byKey ?? DEFAULT_BATCHING.byKey,
  };
}
