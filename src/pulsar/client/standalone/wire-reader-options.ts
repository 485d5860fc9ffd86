// Reader options, defaults and validation.
import { ConfigurationError, describeValue } from '../../../core/base/errors.js';
import { isValidTime, toDate, type PointInTime } from '../../../core/base/temporal.js';
import { checkMessageId, type MessageId } from '../../../core/message/message-id.js';
import { assertValidOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import type { OptionChecker } from '../../../core/base/options.js';
import { READER_SUBSCRIPTION_PREFIX, type SubscriptionSpec } from '../../../core/message/subscription-spec.js';
import { fullTopicName, isNonPersistentTopic, partitionOf } from '../../../core/message/topic-name.js';
import {
  checkMetadataProperties,
  checkDiscoveryInterval,
  toMetadataKeyValues,
  resolveDiscoveryIntervalMs,
} from '../cluster/producer-consumer-options.js';
import type { ConsumerSpec } from '../consumer/subscribe-command.js';
import type { TopicDiscoveryIntervals } from '../cluster/topic-source.js';

export interface WireReaderOptions {
  /** A short or full topic name. All partitions are read, unless the name ends in `-partition-N`. */
  readonly topic: string;
  /**
   * Where to start: at the oldest message, after the current last message, at a message id, or at the first message
   * published at or after a time (by the producer's clock). For an id from a partitioned topic, `topic` must name its
   * partition.
   */
  readonly start: 'earliest' | 'latest' | MessageId | PointInTime;
  /** Whether to include the `start` message, or the current last message for `latest`. @default false */
  readonly startInclusive?: boolean | undefined;
  /** Reads only the latest message of each key from the compacted part of the topic. @default false */
  readonly readCompacted?: boolean | undefined;
  /** How many messages to buffer ahead of the application. @default 1000, as in the Java client */
  readonly prefetch?: number | undefined;
  /** Returns an entry that cannot be read as a message with `unreadable` set, instead of skipping it. @default false */
  readonly deliverUnreadable?: boolean | undefined;
  /** See `SubscriptionSpec.acceptsAnySchema`. @internal */
  readonly acceptsAnySchema?: boolean | undefined;
  /** The name shown in the topic's statistics. @default pulsework-reader-<random> */
  readonly readerName?: string | undefined;
  /** Metadata shown in the topic's statistics, such as your service version. @default none */
  readonly properties?: Readonly<Record<string, string>> | undefined;
  /**
   * How often to check for new partitions; 0 or false disables the check. New partitions are read from the start.
   * @default 60 seconds, as in the Java client
   */
  readonly partitionsUpdateMs?: number | false | undefined;
}

export interface ResolvedReaderOptions extends TopicDiscoveryIntervals {
  /** Full name. */
  readonly topic: string;
  readonly start: 'earliest' | 'latest' | MessageId | Date;
  readonly startInclusive: boolean;
  readonly spec: Omit<ConsumerSpec, 'startOf'>;
}

const DEFAULT_PREFETCH = 1_000;

const READER_OPTIONS = {
  topic: option.nonEmptyString({ required: 'the name of a topic' }),
  start: option.custom((check, _, value) => checkStartPosition(value, check), {
    required: 'earliest, latest, a message id or a Date',
  }),
  startInclusive: option.boolean(),
  readCompacted: option.boolean(),
  prefetch: option.positiveInteger(),
  deliverUnreadable: option.boolean(),
  acceptsAnySchema: option.boolean(),
  readerName: option.nonEmptyString(),
  properties: option.custom((check, _, value) => checkMetadataProperties(value, check)),
  partitionsUpdateMs: option.custom((check, name, value) => checkDiscoveryInterval(name, value, check)),
} satisfies OptionTable<WireReaderOptions>;

/** @throws ConfigurationError with every problem; PulseworkError TOPIC_NAME_INVALID, MESSAGE_ID_INVALID. */
export function resolveReaderOptions(options: WireReaderOptions, random: () => number): ResolvedReaderOptions {
  assertValidOptions('reader', READER_OPTIONS, options);
  const topic = resolveTopic(options);
  if (options.readCompacted === true && isNonPersistentTopic(topic)) {
    throw new ConfigurationError([`reader: "readCompacted" needs a persistent topic, got ${topic}`]);
  }
  const name = READER_SUBSCRIPTION_PREFIX + random().toString(36).slice(2, 12);
  const spec: Omit<SubscriptionSpec, 'schema'> = {
    topics: [topic],
    subscription: name,
    type: 'exclusive',
    initialPosition: 'earliest',
    prefetch: options.prefetch ?? DEFAULT_PREFETCH,
    readCompacted: options.readCompacted,
    deliverUnreadable: options.deliverUnreadable,
    acceptsAnySchema: options.acceptsAnySchema,
    consumerName: options.readerName ?? name,
  };
  return {
    topic,
    start: toDate(options.start),
    startInclusive: options.startInclusive ?? false,
    spec: { ...spec, properties: toMetadataKeyValues(options.properties) },
    partitionsUpdateMs: resolveDiscoveryIntervalMs(options.partitionsUpdateMs),
    patternUpdateMs: 0,
  };
}

function checkStartPosition(start: unknown, check: OptionChecker): void {
  if (start === undefined || start === 'earliest' || start === 'latest') return;
  if (isValidTime(start)) return;
  if (typeof start === 'object' && start !== null && !(start instanceof Date)) {
    return checkMessageId(start as MessageId);
  }
  check.problem(`"start" must be earliest, latest, a message id or a valid Date, got ${describeValue(start)}`);
}

/** Returns the full topic name. @throws ConfigurationError if `start` is an id from another topic. */
function resolveTopic({ topic: name, start }: WireReaderOptions): string {
  const topic = fullTopicName(name);
  if (typeof start !== 'object' || isValidTime(start)) return topic;
  if (start.partition === partitionOf(topic) && (start.topic === '' || start.topic === topic)) return topic;
  const origin = start.topic === '' ? `partition ${start.partition}` : start.topic;
  throw new ConfigurationError([`reader: "start" is a message id from ${origin}, but "topic" names ${topic}`]);
}
