// The limits of the embedded broker, with the values of a Pulsar broker where it has the same one.
import { describeValue } from '../../../core/base/errors.js';
import {
  checkOptionsArgument,
  defaultsOf,
  option,
  withDefaults,
  type OptionTable,
  type WithDefaults,
} from '../../../core/base/option-table.js';
import { OptionChecker, seconds } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';

export interface BrokerOptions {
  /**
   * Entries per ledger, at most 16,777,216. A full ledger can be trimmed once all subscriptions have passed it.
   * @default 10,000
   */
  readonly maxLedgerEntries?: number | undefined;
  /** Maximum ledger size in bytes. @default 16 MiB */
  readonly maxLedgerBytes?: number | undefined;
  /**
   * The maximum size of a message or producer batch, including properties and keys.
   * @default 5 MiB, like Pulsar's maxMessageSize
   */
  readonly maxMessageBytes?: number | undefined;
  /** Delay before a newly active Failover consumer receives messages, in milliseconds. @default 1 second */
  readonly activeConsumerFailoverDelayMs?: number | undefined;
  /**
   * Unacknowledged message limit of a Shared or Key_Shared consumer. Delivery resumes at half the limit.
   * @default 50,000
   */
  readonly maxUnackedPerConsumer?: number | undefined;
  /**
   * Unacknowledged message limit of a Shared or Key_Shared subscription. Reading resumes at half the limit.
   * @default 200,000
   */
  readonly maxUnackedPerSubscription?: number | undefined;
  /**
   * Key_Shared look-ahead limit per consumer: entries queued for consumers that cannot accept them yet.
   * @default 2,000
   */
  readonly keySharedLookAheadPerConsumer?: number | undefined;
  /** Key_Shared look-ahead limit per subscription. @default 20,000 */
  readonly keySharedLookAheadPerSubscription?: number | undefined;
  /** The number of messages sent to a Shared consumer before moving to the next consumer. @default 20 */
  readonly roundRobinChunk?: number | undefined;
  /**
   * Whether Key_Shared uses consistent hashing. If false, each new consumer takes half of the largest hash range.
   * @default true, like Pulsar's subscriptionKeySharedUseConsistentHashing
   */
  readonly keySharedConsistentHashing?: boolean | undefined;
  /**
   * Whether ordered Key_Shared blocks a key until its nacked message is acknowledged (PIP-493). If false, these
   * nacks are ignored, as on current brokers. @default true, as keySharedNegativeAckOrderingEnabled
   */
  readonly keySharedNegativeAckOrdering?: boolean | undefined;
  /**
   * Limit of retrying entries per Key_Shared subscription. At the limit, only entries needed to finish those retries
   * are sent. @default 50,000, as keySharedNegativeAckMaxRetryingPositionsPerSubscription
   */
  readonly keySharedMaxRetryingPositions?: number | undefined;
  /**
   * Whether topics drop duplicates by producer name and sequence id. A duplicate gets the receipt -1:-1.
   * @default false, as brokerDeduplicationEnabled
   */
  readonly deduplication?: boolean | undefined;
  /**
   * Message TTL in milliseconds. A timer checks it every 5 minutes and keeps the process alive. 0 disables
   * expiry and the timer. @default 0, as ttlDurationDefaultInSeconds
   */
  readonly messageTtlMs?: number | undefined;
  /**
   * Maximum delivery delay in milliseconds, or 0 for no limit. Longer delays fail with NOT_ALLOWED.
   * @default 0, as delayedDeliveryMaxDelayInMillis
   */
  readonly maxDeliveryDelayMs?: number | undefined;
  /**
   * Whether the broker remembers acknowledgements of single messages in a producer batch. If false, the next consumer
   * receives a partly acknowledged batch in full. Pulsar 4.0's acknowledgmentAtBatchIndexLevelEnabled is false.
   * @default true
   */
  readonly batchIndexAck?: boolean | undefined;
  /** Precision of delayed delivery; 0 is exact. Pulsar's delayedDeliveryTickTimeMillis is 1,000. @default 0 */
  readonly delayedDeliveryTickMs?: number | undefined;
  /**
   * If true, a delayed message is up to one tick late. If false, it is one tick early. Pulsar's
   * isDelayedDeliveryDeliverAtTimeStrict is false. @default true
   */
  readonly delayedDeliveryStrict?: boolean | undefined;
}

const BROKER_OPTIONS = {
  maxLedgerEntries: option.positiveInteger({ default: 10_000 }),
  maxLedgerBytes: option.positiveInteger({ default: 16 * 1024 * 1024 }),
  maxMessageBytes: option.positiveInteger({ default: 5 * 1024 * 1024 }),
  activeConsumerFailoverDelayMs: option.durationMs({ default: seconds(1) }),
  maxUnackedPerConsumer: option.positiveInteger({ default: 50_000 }),
  maxUnackedPerSubscription: option.positiveInteger({ default: 200_000 }),
  keySharedLookAheadPerConsumer: option.positiveInteger({ default: 2_000 }),
  keySharedLookAheadPerSubscription: option.positiveInteger({ default: 20_000 }),
  roundRobinChunk: option.positiveInteger({ default: 20 }),
  keySharedConsistentHashing: option.boolean({ default: true }),
  keySharedNegativeAckOrdering: option.boolean({ default: true }),
  keySharedMaxRetryingPositions: option.positiveInteger({ default: 50_000 }),
  deduplication: option.boolean({ default: false }),
  messageTtlMs: option.durationMs({ default: 0 }),
  maxDeliveryDelayMs: option.durationMs({ default: 0 }),
  batchIndexAck: option.boolean({ default: true }),
  delayedDeliveryTickMs: option.durationMs({ default: 0 }),
  delayedDeliveryStrict: option.boolean({ default: true }),
} satisfies OptionTable<BrokerOptions>;

export type ResolvedBrokerOptions = WithDefaults<BrokerOptions, typeof BROKER_OPTIONS>;

export const DEFAULT_BROKER_OPTIONS: ResolvedBrokerOptions = defaultsOf(BROKER_OPTIONS);

/** Lets a store pack the ledger id and entry id into one safe integer. */
const MAX_LEDGER_ENTRIES = 2 ** 24;

const DEPENDENCY_OPTIONS = {
  clock: option.checkedSeparately(),
  store: option.methods(['append', 'acknowledge'], 'omit it to keep all data in memory'),
  transactions: option.checkedSeparately(),
  pendingAcks: option.methods(['open'], 'omit it to disable transactions'),
};

/** Also checks the broker's collaborators, except `transactions`. @throws ConfigurationError listing every problem. */
export function resolveBrokerOptions(options: BrokerOptions): ResolvedBrokerOptions {
  const check = new OptionChecker('EmbeddedBroker');
  checkOptionsArgument({ ...BROKER_OPTIONS, ...DEPENDENCY_OPTIONS }, options, check);
  const { clock, maxLedgerEntries } = options as Readonly<Record<string, unknown>>;
  const { now, setTimer } = (clock as Partial<Clock> | null | undefined) ?? {};
  if (typeof now !== 'function' || typeof setTimer !== 'function') {
    check.problem(`"clock" must be a Clock, got ${describeValue(clock)}`);
  }

  const entries = Number(maxLedgerEntries ?? 0);
  if (entries > MAX_LEDGER_ENTRIES) {
    check.problem(`"maxLedgerEntries" must be at most ${MAX_LEDGER_ENTRIES}, got ${entries}`);
  }
  check.throwIfAny();
  return withDefaults(BROKER_OPTIONS, options);
}
