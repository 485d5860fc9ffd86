// Subscription and redelivery options of the wire client, with their validation.
import type { ConsumerOptions } from '../../../core/message/consumer-options.js';
import type { Backoff } from '../../../core/outcome/backoff.js';
import { ConfigurationError, describeValue } from '../../../core/base/errors.js';
import { OptionChecker } from '../../../core/base/options.js';
import type {
  InitialPosition,
  OrderedNegativeAckMode,
  SubscriptionSpec,
  SubscriptionType,
} from '../../../core/message/subscription-spec.js';
import { fullTopicName, isScalableTopic } from '../../../core/message/topic-name.js';
import { MIN_ACK_TIMEOUT_MS } from '../../shared/redelivery/ack-timeout-tracker.js';
import {
  checkMetadataProperties,
  checkDiscoveryInterval,
  toMetadataKeyValues,
  resolveDiscoveryIntervalMs,
} from '../cluster/producer-consumer-options.js';
import { DEFAULT_CHUNK_LIMITS, type ChunkLimits } from '../../shared/chunks/chunk.js';
import { checkDeadLetterPolicy, type DeadLetterPolicy } from './dead-letter-policy.js';
import type { ConsumerSpec } from '../consumer/subscribe-command.js';
import { checkSubscriptionSpec, type ExtraOptionChecks } from './subscription-checks.js';
import type { ResolvedWireOptions } from '../network/wire-options.js';
import {
  PATTERN_DOMAINS,
  topicPattern,
  type PatternDomain,
  type TopicPattern,
} from '../../../core/message/topic-pattern.js';
import { checkSchema, toSchemaData, type WireSchema } from '../cluster/topic-schema.js';
import type { TopicDiscoveryIntervals } from '../cluster/topic-source.js';
import type { SchemaInfo } from '../../../core/message/schemas/schema-info.js';
import { checkScalableConsumer } from '../../../core/message/scalable-topic-options.js';

export interface WireSubscribeOptions extends ConsumerOptions {
  /** One or more short or full topic names. Set either this or `pattern`. */
  readonly topics?: readonly string[] | undefined;
  /**
   * Subscribes to all topics in one namespace whose entire local name (without `-partition-N`) matches. Accepts
   * `orders-.*`, `tenant/namespace/orders-.*`, `persistent://tenant/namespace/orders-.*`, or an equivalent RegExp. The
   * namespace is literal and defaults to `public/default`. New topics are added and deleted ones removed.
   *
   * System topics (`__...`) and this subscription's `-<subscription>-RETRY` and `-<subscription>-DLQ` topics never
   * match. Use `topics` to read them. With `deadLetterPolicy` or `openSubscription`, the retry and dead letter topics
   * that other subscriptions have on a matching topic are excluded too, unless the pattern contains `DLQ` or `RETRY`.
   */
  readonly pattern?: string | RegExp | undefined;
  /**
   * Whether `pattern` matches persistent topics, non-persistent topics or both.
   * @default the pattern's scheme, otherwise 'persistent'
   */
  readonly patternDomain?: PatternDomain | undefined;
  /**
   * How often to poll for matching topics; 0 or false disables polling. A broker with topic watchers reports new topics
   * within a second, and polling is then only a fallback.
   * @default 60 seconds, as in the Java client
   */
  readonly patternUpdateMs?: number | false | undefined;
  /**
   * How often to check for new partitions; 0 or false disables the check. New partitions are read from the start.
   * @default 60 seconds, as in the Java client
   */
  readonly partitionsUpdateMs?: number | false | undefined;
  /**
   * How many incomplete chunked messages to buffer per topic or partition. Beyond that, the message that has waited
   * longest for a chunk is evicted and logged. It stays unacknowledged and is requested again when its last chunk
   * arrives.
   * @default 10, as in the Java client
   */
  readonly maxIncompleteChunkedMessages?: number | undefined;
  /**
   * How long an incomplete message waits for its next chunk before it is evicted. Applies only while the broker is
   * allowed to deliver. `Infinity` disables expiry.
   * @default 1 minute, as in the Java client
   */
  readonly expireIncompleteChunksMs?: number | undefined;
  /**
   * The size limit for a chunked message, both before and after decompression. A larger message is unreadable (see
   * `deliverUnreadable`). Buffers can use `maxIncompleteChunkedMessages` times this much memory.
   * @default 64 MiB
   */
  readonly maxChunkedMessageBytes?: number | undefined;
  /**
   * Delivers an entry that cannot be read (encrypted, corrupt, too large, or with missing chunks) as one message with
   * `unreadable` set and the stored bytes as its payload. Otherwise the entry is logged and stays unacknowledged.
   * @default false
   */
  readonly deliverUnreadable?: boolean | undefined;
  /**
   * Set to false if no consumer of the subscription acknowledges in a transaction. On a broker with transactions, a
   * batch that several consumers acknowledged in parts otherwise stays in the backlog. @default true
   */
  readonly transactionalAcks?: boolean | undefined;
  /** See `SubscriptionSpec.acceptsAnySchema`. @internal */
  readonly acceptsAnySchema?: boolean | undefined;
  /** See `SubscriptionSpec.isUnordered`. @internal */
  readonly isUnordered?: boolean | undefined;
  /**
   * The expected schema. Subscribing fails with SCHEMA_INCOMPATIBLE if it conflicts with the topic's schema, and
   * registers it if the topic has none. The client does not decode or validate payloads.
   * @default any
   */
  readonly schema?: WireSchema | SchemaInfo | undefined;
  /** Metadata shown in the topic's statistics, such as your service version. @default none */
  readonly properties?: Readonly<Record<string, string>> | undefined;
  /** The subscription's name. */
  readonly subscription: string;
  /** @default 'shared' */
  readonly type?: SubscriptionType | undefined;
  /** Where a new subscription starts. Ignored for an existing one. @default 'earliest' */
  readonly initialPosition?: InitialPosition | undefined;
  /** How many messages to buffer ahead of the application. @default 1000, as in the Java client */
  readonly prefetch?: number | undefined;
  /** Treats `prefetch` as a minimum, and raises it up to 2,000 per partition while consumption is fast. @default false */
  readonly adaptivePrefetch?: boolean | undefined;
  /**
   * Must be unique on the subscription, because Failover and Key_Shared assign messages by name.
   * @default pulsework-<random>
   */
  readonly consumerName?: string | undefined;
}

export interface WireConsumerOptions extends WireSubscribeOptions {
  /**
   * The redelivery delay after a negative acknowledgement; 0 redelivers immediately. Applies if `negativeAckBackoff` is
   * not set, and always to `negativeAcknowledgeId`.
   * @default 60 seconds, as in other Pulsar clients
   */
  readonly negativeAckRedeliveryDelayMs?: number | undefined;
  /**
   * Computes the redelivery delay from the broker's redelivery count, which starts at 0. Called once per
   * negative acknowledgement. Can be combined with the fixed delay.
   * @default none: the fixed delay applies
   */
  readonly negativeAckBackoff?: Backoff | undefined;
  /**
   * Redelivers a received message that is not acknowledged or negatively acknowledged within this time. At least 1,000,
   * or 0 to disable. For a producer batch, the timer starts when its first message is received.
   * @default none
   */
  readonly ackTimeoutMs?: number | undefined;
  /** Computes an extra delay from the redelivery count and adds it to `ackTimeoutMs`. @default none */
  readonly ackTimeoutBackoff?: Backoff | undefined;
  /**
   * Dead-letters a message whose last delivery ends in a negative acknowledgement or an ack timeout. Shared and
   * Key_Shared only.
   * @default none
   */
  readonly deadLetterPolicy?: DeadLetterPolicy | undefined;
  /**
   * Key_Shared only. Makes the broker hold back later messages of a key until its failed message is acknowledged
   * (PIP-493, an open proposal). Neither Pulsar nor the broker of `pulsework dev` supports it.
   * - `best-effort`: on brokers without support, later messages can overtake the failed one.
   * - `required`: subscribing fails with NOT_SUPPORTED if any topic's broker lacks support. A topic that later moves to
   * such a broker is suspended.
   * @default 'best-effort' if the client sets `experimentalOrderedNegativeAck`, otherwise 'disabled'
   */
  readonly orderedNegativeAck?: OrderedNegativeAckMode | undefined;
  /**
   * Enables `acquireForOrderedProcessing` by tracking every message from its arrival, at about 400 bytes each.
   * Requires the type 'key-shared' and an `orderedNegativeAck` other than 'disabled'.
   * @default false
   */
  readonly orderedProcessingAdmission?: boolean | undefined;
  /**
   * With `client`, a message that arrives before its delivery time waits in memory, and later messages overtake it. Use it
   * on Exclusive and Failover, where brokers ignore delivery times, or if the broker has delayed delivery turned off.
   * @default 'broker'
   */
  readonly delayedDelivery?: 'broker' | 'client' | undefined;
}

/** Adds `orderedNegativeAck`, for callers that hold back later messages of a failed key themselves. */
export type OrderedSubscribeOptions = WireSubscribeOptions & Pick<SubscriptionSpec, 'orderedNegativeAck'>;

/** The client options that affect consumer defaults. */
type ClientOptions = Pick<ResolvedWireOptions, 'random' | 'experimentalOrderedNegativeAck'>;

export const DEFAULT_WIRE_SUBSCRIPTION = { type: 'shared', initialPosition: 'earliest', prefetch: 1_000 } as const;

/** The options that control redelivery. */
export type RedeliveryOptions = Pick<WireConsumerOptions, (typeof REDELIVERY_OPTIONS)[number]>;

const SUBSCRIBE_OPTIONS = [
  'pattern',
  'patternDomain',
  'patternUpdateMs',
  'partitionsUpdateMs',
  'properties',
  'maxIncompleteChunkedMessages',
  'expireIncompleteChunksMs',
  'maxChunkedMessageBytes',
  'schema',
] as const satisfies readonly (keyof WireSubscribeOptions)[];

const REDELIVERY_OPTIONS = [
  'negativeAckRedeliveryDelayMs',
  'negativeAckBackoff',
  'ackTimeoutMs',
  'ackTimeoutBackoff',
] as const satisfies readonly (keyof WireConsumerOptions)[];

/** Validated subscription options. */
export interface ResolvedSubscriptionOptions extends TopicDiscoveryIntervals {
  readonly spec: ConsumerSpec;
  /** If set, `spec.topics` is empty. */
  readonly pattern: TopicPattern | undefined;
}

/**
 * Validates options and expands topic names.
 * @throws ConfigurationError with every problem; PulseworkError TOPIC_NAME_INVALID.
 */
export function resolveSubscribeOptions(
  options: OrderedSubscribeOptions,
  random: () => number,
): ResolvedSubscriptionOptions {
  const check = (checker: OptionChecker): void => checkOrderedNegativeAck(options, checker);
  const resolved = resolveSubscription(options, random, { names: ['orderedNegativeAck'], check });
  return withOrderedNackMode(resolved, options.orderedNegativeAck);
}

/** Ordered negative acknowledgements apply only to Key_Shared. */
function withOrderedNackMode(
  resolved: ResolvedSubscriptionOptions,
  mode: OrderedNegativeAckMode | undefined,
): ResolvedSubscriptionOptions {
  const orderedNegativeAck = resolved.spec.type === 'key-shared' ? mode : undefined;
  return { ...resolved, spec: { ...resolved.spec, orderedNegativeAck } };
}

export interface ResolvedConsumerOptions extends ResolvedSubscriptionOptions {
  readonly redelivery: RedeliveryOptions;
  readonly usesOrderedProcessingAdmission: boolean;
  readonly delaysDeliveryInClient: boolean;
  readonly deadLetterPolicy: DeadLetterPolicy | undefined;
}

/** Like `resolveSubscribeOptions`, including the redelivery options. */
export function resolveConsumerOptions(options: WireConsumerOptions, client: ClientOptions): ResolvedConsumerOptions {
  const check = (checker: OptionChecker): void => {
    checkRedeliveryOptions(options, checker);
    checkDeadLetterPolicy(options.deadLetterPolicy, options.type ?? DEFAULT_WIRE_SUBSCRIPTION.type, checker);
    checkOrderedNegativeAck(options, checker);
    checkOrderedProcessingAdmission(options, client, checker);
    checker.oneOf('delayedDelivery', options.delayedDelivery, ['broker', 'client']);
  };
  const names = [
    ...REDELIVERY_OPTIONS,
    'deadLetterPolicy',
    'delayedDelivery',
    'orderedNegativeAck',
    'orderedProcessingAdmission',
  ];
  const resolved = withOrderedNackMode(
    resolveSubscription(options, client.random, { names, check }),
    resolveOrderedNackMode(options, client),
  );
  const { negativeAckRedeliveryDelayMs, negativeAckBackoff, ackTimeoutMs, ackTimeoutBackoff } = options;
  const redelivery = { negativeAckRedeliveryDelayMs, negativeAckBackoff, ackTimeoutMs, ackTimeoutBackoff };
  const { deadLetterPolicy } = options;
  // A consumer that publishes no dead letters cannot start a chain of dead letter topics.
  const pattern = deadLetterPolicy === undefined ? resolved.pattern?.includingDlqAndRetryTopics() : resolved.pattern;
  return {
    ...resolved,
    pattern,
    deadLetterPolicy,
    redelivery,
    usesOrderedProcessingAdmission: options.orderedProcessingAdmission === true,
    delaysDeliveryInClient: options.delayedDelivery === 'client',
  };
}

function resolveSubscription(
  options: WireSubscribeOptions,
  random: () => number,
  extra: ExtraOptionChecks,
): ResolvedSubscriptionOptions {
  const objectCheck = new OptionChecker('subscribe');
  if (!objectCheck.object('options', options)) throw new ConfigurationError(objectCheck.problems);
  let pattern: TopicPattern | undefined;
  const all = withDefaults(options, random);
  const check = (checker: OptionChecker): void => {
    pattern = parseTopicPattern(options, checker);
    checkDiscoveryInterval('patternUpdateMs', options.patternUpdateMs, checker);
    checkDiscoveryInterval('partitionsUpdateMs', options.partitionsUpdateMs, checker);
    checkMetadataProperties(options.properties, checker);
    checkChunkLimits(options, checker);
    checkSchema(options.schema, checker);
    extra.check(checker);
  };
  checkSubscriptionSpec(all, {
    names: [...SUBSCRIBE_OPTIONS, ...extra.names],
    check,
    requiresTopics: options.pattern === undefined,
  });
  const { subscription, type, initialPosition, prefetch, consumerName } = all;
  const topics = (options.topics ?? []).map((topic) => fullTopicName(topic));
  if (topics.some(isScalableTopic)) checkScalableConsumer(options, objectCheck);
  objectCheck.throwIfAny();
  const properties = toMetadataKeyValues(options.properties);
  // A pattern subscription must not recreate a deleted topic.
  const createTopics = pattern === undefined ? undefined : false;
  return {
    spec: {
      topics,
      subscription,
      type,
      initialPosition,
      prefetch,
      consumerName,
      properties,
      createTopics,
      priorityLevel: options.priorityLevel,
      subscriptionProperties: options.subscriptionProperties,
      readCompacted: options.readCompacted,
      replicateSubscriptionState: options.replicateSubscriptionState,
      stickyRanges: options.stickyRanges,
      adaptivePrefetch: options.adaptivePrefetch,
      transactionalAcks: options.transactionalAcks,
      isUnordered: options.isUnordered,
      acceptsAnySchema: options.acceptsAnySchema,
      deliverUnreadable: options.deliverUnreadable,
      chunkLimits: chunkLimitsOf(options),
      schema: toSchemaData(options.schema),
    },
    pattern,
    patternUpdateMs: resolveDiscoveryIntervalMs(options.patternUpdateMs),
    partitionsUpdateMs: resolveDiscoveryIntervalMs(options.partitionsUpdateMs),
  };
}

type ChunkOptions = Pick<
  WireSubscribeOptions,
  'maxIncompleteChunkedMessages' | 'expireIncompleteChunksMs' | 'maxChunkedMessageBytes'
>;

function checkChunkLimits(options: ChunkOptions, check: OptionChecker): void {
  check.positiveInteger('maxIncompleteChunkedMessages', options.maxIncompleteChunkedMessages);
  check.durationMs('expireIncompleteChunksMs', options.expireIncompleteChunksMs, { minMs: 1, infinite: true });
  check.positiveInteger('maxChunkedMessageBytes', options.maxChunkedMessageBytes);
}

function chunkLimitsOf(options: ChunkOptions): ChunkLimits {
  return {
    maxIncomplete: options.maxIncompleteChunkedMessages ?? DEFAULT_CHUNK_LIMITS.maxIncomplete,
    expireMs: options.expireIncompleteChunksMs ?? DEFAULT_CHUNK_LIMITS.expireMs,
    maxMessageBytes: options.maxChunkedMessageBytes ?? DEFAULT_CHUNK_LIMITS.maxMessageBytes,
  };
}

function parseTopicPattern(options: WireSubscribeOptions, check: OptionChecker): TopicPattern | undefined {
  const { pattern, patternDomain, topics, subscription } = options;
  check.oneOf('patternDomain', patternDomain, PATTERN_DOMAINS);
  if (pattern === undefined) {
    if (patternDomain !== undefined) check.problem('"patternDomain" needs "pattern"');
    return undefined;
  }
  if (topics !== undefined) check.problem('set either "topics" or "pattern", not both');
  if (typeof (pattern as unknown) !== 'string' && !((pattern as unknown) instanceof RegExp)) {
    check.problem(`"pattern" must be a string or a RegExp, got ${describeValue(pattern)}`);
    return undefined;
  }
  const parsed = topicPattern(pattern, subscription, patternDomain);
  if (typeof parsed !== 'string') return parsed;
  check.problem(`"pattern" ${parsed}, got ${describeValue(String(pattern))}`);
  return undefined;
}

/** Treats `undefined` as unset. Keeps unknown options so that validation reports them. */
function withDefaults<T extends WireSubscribeOptions>(options: T, random: () => number): T & SubscriptionDefaults {
  return {
    ...options,
    type: options.type ?? DEFAULT_WIRE_SUBSCRIPTION.type,
    initialPosition: options.initialPosition ?? DEFAULT_WIRE_SUBSCRIPTION.initialPosition,
    prefetch: options.prefetch ?? DEFAULT_WIRE_SUBSCRIPTION.prefetch,
    consumerName: options.consumerName ?? `pulsework-${random().toString(36).slice(2, 10)}`,
  };
}

function checkOrderedNegativeAck({ type, orderedNegativeAck }: OrderedSubscribeOptions, check: OptionChecker): void {
  if (orderedNegativeAck !== 'required' || type === 'key-shared') return;
  check.problem('"orderedNegativeAck" can only be "required" with the type "key-shared"');
}

function resolveOrderedNackMode(
  { orderedNegativeAck }: WireConsumerOptions,
  client: ClientOptions,
): OrderedNegativeAckMode {
  return orderedNegativeAck ?? (client.experimentalOrderedNegativeAck ? 'best-effort' : 'disabled');
}

/** Admission requires a subscription that can keep key order. */
function checkOrderedProcessingAdmission(
  options: WireConsumerOptions,
  client: ClientOptions,
  check: OptionChecker,
): void {
  check.boolean('orderedProcessingAdmission', options.orderedProcessingAdmission);
  if (options.orderedProcessingAdmission !== true) return;
  if (options.type !== 'key-shared') check.problem('"orderedProcessingAdmission" needs the type "key-shared"');
  if (resolveOrderedNackMode(options, client) !== 'disabled') return;
  const remedy = client.experimentalOrderedNegativeAck ? '' : '; set "experimentalOrderedNegativeAck" on the client';
  check.problem(`"orderedProcessingAdmission" needs an "orderedNegativeAck" that is not "disabled"${remedy}`);
}

type SubscriptionDefaults = Omit<SubscriptionSpec, 'topics' | 'pattern' | 'schema'>;

function checkRedeliveryOptions(options: RedeliveryOptions, check: OptionChecker): void {
  const { ackTimeoutMs } = options;
  check.durationMs('negativeAckRedeliveryDelayMs', options.negativeAckRedeliveryDelayMs);
  check.function('negativeAckBackoff', options.negativeAckBackoff);
  if (ackTimeoutMs !== 0) check.durationMs('ackTimeoutMs', ackTimeoutMs, { minMs: MIN_ACK_TIMEOUT_MS });
  check.function('ackTimeoutBackoff', options.ackTimeoutBackoff);
  if (options.ackTimeoutBackoff !== undefined && (ackTimeoutMs ?? 0) === 0) {
    check.problem('"ackTimeoutBackoff" needs "ackTimeoutMs", because the backoff extends that timeout');
  }
}
