// Reads topic statistics from Pulsar's admin API or the embedded broker, without subscribing.
import { PulseworkError, toError } from '../../../core/base/errors.js';
import { Semaphore } from '../../../core/base/async/semaphore.js';
import { isScalableTopic, partitionName, withDomain } from '../../../core/message/topic-name.js';
import type { Transport } from '../../../ports/transport.js';
import type { ClusterInspector } from '../../../pulsar/client/cluster/cluster-inspector.js';
import { HttpStatusError, toTopicUrlPath } from '../../../pulsar/client/network/broker-http.js';
import { PartitionStatsReader } from '../partition-stats.js';
import type { StatsAvailability } from './types.js';
import { lacksRegistration, type ScalableStats } from '../../../pulsar/client/cluster/scalable-stats.js';
import { SHARED_CONSUMER_GROUP_MEMBER_NAME } from '../../../pulsar/client/protocol/scalable-commands.js';

/** The fields of Pulsar's statistics that the monitor uses. The counters restart when a topic is unloaded. */
export interface PartitionStats {
  readonly msgInCounter: number;
  /** Replaces the counter for a scalable topic, whose statistics have only rates. */
  readonly publishedPerSecond?: number | undefined;
  readonly subscriptions: Readonly<Record<string, SubscriptionStats>>;
}

export interface SubscriptionStats {
  /** Pulsar writes `Key_Shared`, and the embedded broker `key-shared`. Undefined for a scalable topic. */
  readonly type?: string | undefined;
  readonly msgBacklog: number;
  readonly msgDelayed: number;
  readonly msgOutCounter: number;
  /** Only a change is meaningful. The embedded broker provides a count instead of a time. */
  readonly lastAckedTimestamp?: number;
  /** See `publishedPerSecond`. */
  readonly deliveredPerSecond?: number | undefined;
  readonly blockedSubscriptionOnUnackedMsgs: boolean;
  /** See `SubscriptionFigures.isUnregistered`. */
  readonly isUnregistered?: boolean | undefined;
  readonly consumers: readonly {
    readonly consumerName: string;
    readonly unackedMessages: number;
    readonly blockedConsumerOnUnackedMsgs: boolean;
  }[];
}

/** See `PartitionStatsReader.read`. */
export type TopicStatsReader = (topic: string) => Promise<readonly PartitionStats[]>;

/** A subset of `EmbeddedBroker`, which operations must not load. */
interface EmbeddedBrokerStatsSource {
  stats(topic: string): {
    readonly partitions: number;
    readonly messagesIn: number;
    readonly subscriptions: ReadonlyMap<string, EmbeddedSubscriptionStats>;
  };
}

interface EmbeddedSubscriptionStats {
  readonly type: string | undefined;
  readonly backlog: number;
  readonly delayed: number;
  readonly blocked: boolean;
  readonly consumers: readonly { name: string; unacked: number; blocked: boolean; delivered: number }[];
}

const MAX_CONCURRENT_REQUESTS = 8;
const STATS_QUERY_STRING = 'subscriptionBacklogSize=false&excludePublishers=true';

/** Returns the reader, or the reason why there is none. */
export function createStatsReader(
  transport: Transport,
  signal: AbortSignal,
): TopicStatsReader | Exclude<StatsAvailability['brokerStats'], 'available'> {
  const { broker, client } = transport as {
    broker?: Partial<EmbeddedBrokerStatsSource>;
    client?: { inspector?: ClusterInspector };
  };
  if (broker?.stats !== undefined) {
    return async (topic) => readEmbeddedBrokerStats(broker as EmbeddedBrokerStatsSource, topic);
  }
  if (client?.inspector === undefined) return 'unsupported';
  return client.inspector.adminUrl === undefined ? 'no-admin-url' : createAdminApiStatsReader(client.inspector, signal);
}

function createAdminApiStatsReader(inspector: ClusterInspector, signal: AbortSignal): TopicStatsReader {
  const limit = new Semaphore(MAX_CONCURRENT_REQUESTS);
  const get = (topic: string, resource: string): Promise<unknown> =>
    limit
      .run(() => inspector.adminRequest(`${toTopicUrlPath(topic)}/${resource}?${STATS_QUERY_STRING}`, signal))
      .catch((error: unknown) => {
        const status = error instanceof HttpStatusError ? error.status : undefined;
        if (status === 404) return undefined;
        const remedy =
          status === 401 || status === 403
            ? `allow the role to read the statistics of ${topic}`
            : `the statistics of ${topic} are unknown; check the broker and PULSAR_ADMIN_URL ("adminUrl")`;
        const { name, message } = toError(error);
        throw new Error(`${name === 'AbortError' ? 'the admin API did not answer' : message}; ${remedy}`, {
          cause: error,
        });
      });
  const partitions = new PartitionStatsReader(get);
  return async (topic) => {
    if ((await limit.run(() => inspector.segmentsOf(topic))) !== undefined) {
      return [scalableToPartitionStats((await get(withDomain('topic', topic), 'stats')) as ScalableStats)];
    }
    return isScalableTopic(topic) ? [] : partitions.read<PartitionStats>(topic, 'stats');
  };
}

/** The broker does not count the delayed messages of a scalable topic. */
function scalableToPartitionStats({ msgRateIn, subscriptions }: ScalableStats): PartitionStats {
  const converted = Object.entries(subscriptions).map(([name, each]): [string, SubscriptionStats] => [
    name,
    {
      msgBacklog: each.msgBacklog,
      msgDelayed: 0,
      msgOutCounter: 0,
      deliveredPerSecond: each.msgRateOut,
      isUnregistered: lacksRegistration(each),
      blockedSubscriptionOnUnackedMsgs: Object.values(each.segments).some(({ blocked }) => blocked),
      consumers: each.consumers
        .filter(({ consumerName }) => consumerName !== SHARED_CONSUMER_GROUP_MEMBER_NAME)
        .map(({ consumerName, unackedMessages }) => ({
          consumerName,
          unackedMessages,
          blockedConsumerOnUnackedMsgs: false,
        })),
    },
  ]);
  return { msgInCounter: 0, publishedPerSecond: msgRateIn, subscriptions: Object.fromEntries(converted) };
}

function readEmbeddedBrokerStats(broker: EmbeddedBrokerStatsSource, topic: string): PartitionStats[] {
  try {
    const { partitions, messagesIn, subscriptions } = broker.stats(topic);
    if (partitions > 0) {
      return Array.from({ length: partitions }, (_, i) =>
        readEmbeddedBrokerStats(broker, partitionName(topic, i)),
      ).flat();
    }
    const converted = [...subscriptions].map(([name, each]) => [name, toSubscriptionStats(each, messagesIn)] as const);
    return [{ msgInCounter: messagesIn, subscriptions: Object.fromEntries(converted) }];
  } catch (error) {
    if (error instanceof PulseworkError && error.code === 'TOPIC_NOT_FOUND') return [];
    throw error;
  }
}

function toSubscriptionStats(stats: EmbeddedSubscriptionStats, messagesIn: number): SubscriptionStats {
  const { type, backlog, delayed, blocked, consumers } = stats;
  return {
    type,
    msgBacklog: backlog,
    msgDelayed: delayed,
    lastAckedTimestamp: messagesIn - backlog,
    msgOutCounter: consumers.reduce((total, { delivered }) => total + delivered, 0),
    blockedSubscriptionOnUnackedMsgs: blocked,
    consumers: consumers.map((consumer) => ({
      consumerName: consumer.name,
      unackedMessages: consumer.unacked,
      blockedConsumerOnUnackedMsgs: consumer.blocked,
    })),
  };
}
