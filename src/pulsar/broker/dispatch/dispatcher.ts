// How a subscription's messages reach its consumers: one dispatcher per type, replaced when the type changes (S-05).
import type { SubscriptionType } from '../../../core/message/subscription-spec.js';
import type { Clock } from '../../../ports/clock.js';
import type { AckSet } from '../../../core/client/ack-set.js';
import type { BrokerConsumer } from './broker-consumer.js';
import type { ResolvedBrokerOptions } from '../base/broker-options.js';
import type { Cursor } from '../log/cursor.js';
import type { TopicLog } from '../log/topic-log.js';
import type { EntryOrBatchSubset } from './pending-ack-positions.js';

/** The subscription state and callbacks that a dispatcher uses. */
export interface DispatchContext {
  /** Full topic name. */
  readonly topic: string;
  readonly log: TopicLog;
  readonly cursor: Cursor;
  readonly clock: Clock;
  readonly options: ResolvedBrokerOptions;
  /** Whether delayed delivery applies. False on non-persistent topics. */
  readonly supportsDelayedDelivery: boolean;
  /** Schedules `dispatch` for the broker's next turn. */
  scheduleDispatch(): void;
  /** Defers `report` to the next turn, so that clients are never called reentrantly. */
  deferToNextTurn(report: () => void): void;
  /** Treats an entry that the store rejected as acknowledged. */
  skipUnstoredEntry(position: number): void;
  /** Whether an open transaction acknowledged the entry (T-15). Only `releaseAborted` makes it dispatchable again. */
  hasPendingAck(position: number): boolean;
  /** The messages of a batch that may be sent; undefined for all. */
  unackedOf(position: number): AckSet | undefined;
}

export interface DispatcherStats {
  /** The number of entries awaiting redelivery. */
  readonly replay: number;
  /** Entries parked until their delivery time. */
  readonly delayed: number;
  /** Redelivery requests counted for entries that are still unacknowledged. */
  readonly redeliveries: number;
  readonly blocked: boolean;
  readonly drainingHashes: number;
  readonly retryingHashes: number;
  readonly retryingPositions: number;
}

export const EMPTY_DISPATCHER_STATS: DispatcherStats = {
  replay: 0,
  delayed: 0,
  redeliveries: 0,
  blocked: false,
  drainingHashes: 0,
  retryingHashes: 0,
  retryingPositions: 0,
};

export interface Dispatcher {
  readonly type: SubscriptionType;
  readonly consumers: readonly BrokerConsumer[];
  /** @throws TransportError NOT_ALLOWED, without changing state, if Key_Shared cannot assign a hash range (G-09). */
  add(consumer: BrokerConsumer): void;
  /** Returns the consumer's pending entries without increasing redelivery counts (S-24, A-18). */
  remove(consumer: BrokerConsumer): void;
  isActive(consumer: BrokerConsumer): boolean;
  /** Ids that are not pending at this consumer are ignored (S-22). Exclusive and Failover send everything again. */
  redeliver(consumer: BrokerConsumer, positions: Iterable<number>): void;
  /**
   * On ordered Key_Shared, blocks later messages with the keys of `nacked` until those entries are acknowledged (K-24).
   * Redelivers `returned` without raising redelivery counts (K-27), if the subscription type can redeliver single
   * entries. Ignores entries that are not pending at this consumer.
   */
  negativeAcknowledgeOrdered(consumer: BrokerConsumer, nacked: Iterable<number>, returned: Iterable<number>): void;
  /** The whole entry was acknowledged. `consumer` need not be its holder, and is undefined for a commit. */
  acknowledged(consumer: BrokerConsumer | undefined, position: number): void;
  /** One message of a batch was acknowledged. Without a `consumer`, only the redelivery count is reset. */
  acknowledgedOne(consumer: BrokerConsumer | undefined, position: number): void;
  /** Removes a transactionally acknowledged entry from its consumer (T-19). Its key stays blocked. */
  removeFromConsumer(part: EntryOrBatchSubset): void;
  /**
   * A transaction aborted, these were acknowledged in it: sent again with their count raised (T-17). On Exclusive and Failover
   * every unacknowledged message is sent again. `positions` is empty for a cumulative acknowledgement.
   */
  releaseAborted(positions: readonly number[]): void;
  /** The inclusive range was acknowledged. Earlier entries were already acknowledged. */
  acknowledgedUpTo(from: number, to: number): void;
  /** Removes all consumers and their pending entries at once. @returns The removed consumers. */
  removeAll(): readonly BrokerConsumer[];
  /** Removes the consumers that a seek disconnects (S-28). @returns The removed consumers. */
  removeForSeek(): readonly BrokerConsumer[];
  /** Called after the cursor is reset. */
  reset(): void;
  /** Sends available entries to consumers with permits. */
  dispatch(): void;
  stats(): DispatcherStats;
}
