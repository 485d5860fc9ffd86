// Topic statistics: backlog, permits and counters.
import type { AccessMode } from '../../../core/message/access-mode.js';
import type { SubscriptionType } from '../../../core/message/subscription-spec.js';
import type { BrokerTopic } from './broker-topic.js';
import { EMPTY_DISPATCHER_STATS } from '../dispatch/dispatcher.js';
import type { TopicSubscription } from './topic-subscription.js';

export interface ConsumerStats {
  readonly name: string;
  /** Available permits. Can be negative after a batch. */
  readonly permits: number;
  /** The number of unacknowledged messages that the consumer holds. */
  readonly unacked: number;
  /** Whether the consumer is blocked by its unacknowledged message limit. */
  readonly blocked: boolean;
  /** False for a standby Failover consumer. */
  readonly active: boolean;
  /** The number of messages sent to the consumer since it connected. */
  readonly delivered: number;
  /** Redeliveries requested since the consumer connected, including repeats. */
  readonly redelivered: number;
  /** Redeliveries requested per second in the last full minute, like Pulsar's msgRateRedeliver. */
  readonly redeliveryRate: number;
}

export interface SubscriptionStats {
  readonly name: string;
  /** Undefined until the first consumer connects. */
  readonly type: SubscriptionType | undefined;
  /** Entries not acknowledged; a producer batch counts as one. */
  readonly backlog: number;
  /** Messages that consumers hold unacknowledged. */
  readonly unacked: number;
  /** The number of entries awaiting redelivery. */
  readonly replay: number;
  /** Entries parked until their delivery time. */
  readonly delayed: number;
  /** Redelivery requests counted for entries that are still unacknowledged. */
  readonly redeliveries: number;
  /** Redeliveries requested per second by all consumers in the last full minute, like Pulsar's msgRateRedeliver. */
  readonly redeliveryRate: number;
  /** Whether the subscription has reached its unacked message limit and reads no new entries. */
  readonly blocked: boolean;
  /** Key hashes whose old owner still holds entries (Key_Shared). */
  readonly drainingHashes: number;
  /** Key hashes blocked by a failed entry, like Pulsar's retryingHashesCount. */
  readonly retryingHashes: number;
  /** The number of failed entries that block their keys, like Pulsar's retryingPositionsCount. */
  readonly retryingPositions: number;
  readonly consumers: readonly ConsumerStats[];
}

export interface ProducerStats {
  readonly name: string;
  readonly accessMode: AccessMode;
}

export interface TopicStats {
  /** Full name. */
  readonly topic: string;
  /** 0 for a non-partitioned topic. The statistics of a partitioned topic are summed over its partitions. */
  readonly partitions: number;
  readonly messagesIn: number;
  readonly ledgers: number;
  /** The number of retained entries, whether acknowledged or not. */
  readonly entries: number;
  readonly subscriptions: ReadonlyMap<string, SubscriptionStats>;
  /** The active producers of every partition. */
  readonly producers: readonly ProducerStats[];
  /** The number of producers waiting for exclusive access. */
  readonly waitingProducers: number;
  /** Whether the topic, or every one of its partitions, is terminated. */
  readonly terminated: boolean;
}

export function topicStats(
  name: string,
  partitions: number,
  topics: readonly BrokerTopic[],
  nowMs: number,
): TopicStats {
  const subscriptions = new Map<string, SubscriptionStats>();
  for (const topic of topics) {
    for (const subscription of topic.subscriptions.values()) {
      const own = subscriptionStats(subscription, nowMs);
      const known = subscriptions.get(own.name);
      subscriptions.set(own.name, known === undefined ? own : sumSubscriptionStats(known, own));
    }
  }
  const stored = topics.filter(({ isVolatile }) => !isVolatile);
  return {
    topic: name,
    partitions,
    messagesIn: topics.reduce((total, topic) => total + topic.messagesIn, 0),
    ledgers: stored.reduce((total, topic) => total + topic.log.ledgerCount, 0),
    entries: stored.reduce((total, topic) => total + topic.log.entryCount, 0),
    subscriptions,
    producers: topics.flatMap(({ producers }) => producers.live.map(({ name, accessMode }) => ({ name, accessMode }))),
    waitingProducers: topics.reduce((total, topic) => total + topic.producers.waiting, 0),
    terminated: topics.every(({ isTerminated }) => isTerminated),
  };
}

function subscriptionStats(subscription: TopicSubscription, nowMs: number): SubscriptionStats {
  const consumers = subscription.consumers.map((consumer) => ({
    name: consumer.name,
    permits: consumer.permits,
    unacked: consumer.unacked,
    blocked: consumer.blocked,
    active: subscription.isActive(consumer),
    delivered: consumer.delivered,
    redelivered: consumer.redeliveries.total,
    redeliveryRate: consumer.redeliveries.perSecond(nowMs),
  }));
  return {
    name: subscription.name,
    type: subscription.type,
    backlog: subscription.backlog,
    unacked: consumers.reduce((total, consumer) => total + consumer.unacked, 0),
    redeliveryRate: consumers.reduce((total, consumer) => total + consumer.redeliveryRate, 0),
    ...(subscription.dispatcherStats ?? EMPTY_DISPATCHER_STATS),
    consumers,
  };
}

function sumSubscriptionStats(a: SubscriptionStats, b: SubscriptionStats): SubscriptionStats {
  return {
    name: a.name,
    type: a.type ?? b.type,
    backlog: a.backlog + b.backlog,
    unacked: a.unacked + b.unacked,
    replay: a.replay + b.replay,
    delayed: a.delayed + b.delayed,
    redeliveries: a.redeliveries + b.redeliveries,
    redeliveryRate: a.redeliveryRate + b.redeliveryRate,
    blocked: a.blocked || b.blocked,
    drainingHashes: a.drainingHashes + b.drainingHashes,
    retryingHashes: a.retryingHashes + b.retryingHashes,
    retryingPositions: a.retryingPositions + b.retryingPositions,
    consumers: [...a.consumers, ...b.consumers],
  };
}
