// The subscription settings that the runtime passes to a transport.

import { CONSUMER_OPTION_NAMES, checkConsumerFields, type ConsumerOptions } from './consumer-options.js';
import { describeValue } from '../base/errors.js';
import type { OptionChecker } from '../base/options.js';
import type { SchemaInfo } from './schemas/schema-info.js';

/**
 * `exclusive`: one consumer. `failover`: one active, others stand by. `shared`: many, no order.
 * `key-shared`: many, one consumer per key at a time.
 */
export type SubscriptionType = 'exclusive' | 'failover' | 'shared' | 'key-shared';
export const SUBSCRIPTION_TYPES: readonly SubscriptionType[] = ['exclusive', 'failover', 'shared', 'key-shared'];

/** Pulsar's name for the subscription that retains a topic's messages until they are compacted. */
export const COMPACTION_SUBSCRIPTION = '__compaction';
/** Begins the name of each reader's temporary subscription. */
export const READER_SUBSCRIPTION_PREFIX = 'pulsework-reader-';

/** Handles messages one at a time and in order, per `key` or per `partition`. */
export type Ordering = 'none' | 'key' | 'partition';

/**
 * Whether the broker withholds a key's later messages after a failure (PIP-493). `best-effort` uses the feature
 * if available. With `required`, subscribing fails on a broker without it, and a topic that moves to such a broker is
 * suspended.
 */
export type OrderedNegativeAckMode = 'disabled' | 'best-effort' | 'required';
export const ORDERED_NEGATIVE_ACK_MODES: readonly OrderedNegativeAckMode[] = ['disabled', 'best-effort', 'required'];

/** Where a new subscription starts. Ignored for an existing subscription. */
export type InitialPosition = 'earliest' | 'latest';

/** @advanced */
export interface SubscriptionSpec extends ConsumerOptions {
  /** Full topic names, at least one; none with `pattern`. A partitioned topic is named without its partitions. */
  readonly topics: readonly string[];
  /**
   * Subscribes to matching current and future topics in one namespace, instead of `topics`. Requires
   * `pattern-subscriptions`. The pattern includes its namespace; see `topicPattern`.
   * @default none
   */
  readonly pattern?: RegExp | undefined;
  readonly subscription: string;
  readonly type: SubscriptionType;
  readonly initialPosition: InitialPosition;
  /** Messages buffered in the client, in addition to those being handled. */
  readonly prefetch: number;
  /**
   * Allows the transport to buffer more than `prefetch` while messages are consumed quickly, within its own limits. The
   * runtime sets this for a handler without a `prefetch` option. A transport may ignore it. @default false
   */
  readonly adaptivePrefetch?: boolean | undefined;
  /** Shown by the broker; unique per process. */
  readonly consumerName: string;
  /** Key_Shared only. @default 'disabled' */
  readonly orderedNegativeAck?: OrderedNegativeAckMode | undefined;
  /**
   * Delivers an entry that cannot be read (encrypted, corrupt, too large, or with missing chunks) as one message with
   * `unreadable` set and the stored bytes as its payload. Otherwise the entry is logged and stays unacknowledged.
   * The runtime sets this and dead-letters such messages. A transport may ignore it. @default false
   */
  readonly deliverUnreadable?: boolean | undefined;
  /**
   * Set to false if this consumer never acknowledges in a transaction. If no other consumer has done so either, messages
   * that the broker withholds from a batch count as acknowledged, so that it can leave the backlog. A transport may ignore it.
   * @default true
   */
  readonly transactionalAcks?: boolean | undefined;
  /**
   * The consumer needs no order, so the segments of a scalable topic need not wait for older ones. @default false
   * @internal
   */
  readonly isUnordered?: boolean | undefined;
  /**
   * A message without a key is normal for this Key_Shared consumer, although it keeps the order of the others.
   * @default false
   * @internal
   */
  readonly mayLackKeys?: boolean | undefined;
  /**
   * Without `schema`: the consumer decodes each message by the schema that it was written with, like Java's AUTO_CONSUME.
   * Unlike a consumer of plain bytes, it lets another consumer register the topic's first schema. @default false
   * @internal
   */
  readonly acceptsAnySchema?: boolean | undefined;
  /** Checked against the schema of each topic, or registered for an unused topic. @default none */
  readonly schema?: SchemaInfo | undefined;
}

export const SUBSCRIPTION_FIELDS: readonly (keyof SubscriptionSpec)[] = [
  'topics',
  'pattern',
  'subscription',
  'type',
  'initialPosition',
  'prefetch',
  'adaptivePrefetch',
  ...CONSUMER_OPTION_NAMES,
  'orderedNegativeAck',
  'deliverUnreadable',
  'transactionalAcks',
  'isUnordered',
  'mayLackKeys',
  'acceptsAnySchema',
  'schema',
];

/** Describes the topics or pattern for logs and errors. */
export function describeTopics({ topics, pattern }: Pick<SubscriptionSpec, 'topics' | 'pattern'>): string {
  return pattern === undefined ? topics.join(', ') : `pattern ${String(pattern)}`;
}

/** Whether the type supports individual redelivery. Other types resend all unacknowledged messages. */
export function supportsIndividualRedelivery(type: SubscriptionType): boolean {
  return type === 'shared' || type === 'key-shared';
}

/** Validates the known fields of a specification. Ignores unknown fields. */
export function checkSubscriptionFields(
  spec: { readonly [K in keyof SubscriptionSpec]: unknown },
  check: OptionChecker,
): void {
  const { topics, pattern, prefetch } = spec;
  check.required(spec, {
    topics: 'a non-empty array of topic names',
    subscription: 'the name of a subscription',
    consumerName: 'a non-empty string',
    type: `one of ${SUBSCRIPTION_TYPES.join(', ')}`,
    initialPosition: 'earliest or latest',
    prefetch: 'a non-negative integer',
  });
  if (pattern !== undefined) {
    if (!(pattern instanceof RegExp)) check.problem(`"pattern" must be a RegExp, got ${describeValue(pattern)}`);
    if (!Array.isArray(topics) || topics.length > 0) {
      check.problem('"topics" must be an empty array when "pattern" is set');
    }
  } else if (topics !== undefined && (!Array.isArray(topics) || topics.length === 0)) {
    check.problem(`"topics" must be a non-empty array of topic names, got ${describeValue(topics)}`);
  }
  check.nonEmptyString('subscription', spec.subscription);
  checkConsumerFields(spec, spec.type, check);
  check.boolean('adaptivePrefetch', spec.adaptivePrefetch);
  check.boolean('transactionalAcks', spec.transactionalAcks);
  check.boolean('deliverUnreadable', spec.deliverUnreadable);
  check.oneOf('type', spec.type, SUBSCRIPTION_TYPES);
  check.oneOf('initialPosition', spec.initialPosition, ['earliest', 'latest']);
  check.oneOf('orderedNegativeAck', spec.orderedNegativeAck, ORDERED_NEGATIVE_ACK_MODES);
  if (prefetch !== undefined && (!Number.isSafeInteger(prefetch) || Number(prefetch) < 0)) {
    check.problem(`"prefetch" must be a non-negative integer, got ${describeValue(prefetch)}`);
  }
}
