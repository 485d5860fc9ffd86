// Reads the policies that apply to a topic, or that will apply once it is created.
import { withoutUndefined } from '../../../core/base/options.js';
import { withoutPartition } from '../../../core/message/topic-name.js';
import type { ClusterInspector } from '../../../pulsar/client/cluster/cluster-inspector.js';
import { toTopicUrlPath } from '../../../pulsar/client/network/broker-http.js';
import { isAdminAccessDenied, undefinedIfAbsent, undefinedIfAbsentOrDenied } from '../admin-answers.js';
import { PartitionStatsReader } from '../partition-stats.js';
import { namespaceOf } from './topic-uses.js';

export const BACKLOG_QUOTA_TYPES = ['message_age', 'destination_storage'] as const;
export type BacklogQuotaType = (typeof BACKLOG_QUOTA_TYPES)[number];

export interface BacklogQuota {
  readonly policy?: string | undefined;
  readonly limitSize: number;
  /** In seconds. */
  readonly limitTime: number;
}

/** A missing value is unknown: only a superuser can read the broker's defaults. */
export interface TopicPolicies {
  readonly ttlSeconds?: number | undefined;
  readonly retention?: { readonly retentionTimeInMinutes: number } | undefined;
  /** That of the namespace or the broker, which the topic's own `retention` overrides. */
  readonly inheritedRetention?: TopicPolicies['retention'];
  readonly quotas?: Readonly<Partial<Record<BacklogQuotaType, BacklogQuota>>> | undefined;
  readonly inactivity?:
    | { readonly deleteWhileInactive: boolean; readonly inactiveTopicDeleteMode: string | null }
    | undefined;
  readonly subscriptionExpiryMinutes?: number | undefined;
  readonly createsTopics?: boolean | undefined;
  readonly createsSubscriptions?: boolean | undefined;
  readonly subscriptions?: readonly string[] | undefined;
  /** The types that the namespace or the broker allows, such as `Exclusive`. */
  readonly subscriptionTypes?: readonly string[] | undefined;
  readonly compatibility?: string | undefined;
  readonly requiresSchema?: boolean | undefined;
  readonly updatesSchemas?: boolean | undefined;
  /** Whether the role may not read some policies of the topic, which could override these values. */
  readonly isPartlyDenied?: boolean | undefined;
}

/** Admin resources of an existing topic, which include inherited values. */
const ADMIN_RESOURCE_BY_POLICY = {
  ttlSeconds: 'messageTTL',
  retention: 'retention',
  quotas: 'backlogQuotaMap',
  inactivity: 'inactiveTopicPolicies',
  subscriptions: 'subscriptions',
  compatibility: 'schemaCompatibilityStrategy',
  requiresSchema: 'schemaValidationEnforced',
} satisfies Partial<Record<keyof TopicPolicies, string>>;

interface NamespacePolicies {
  readonly replication_clusters?: readonly string[];
  readonly message_ttl_in_seconds?: number;
  readonly retention_policies?: TopicPolicies['retention'];
  readonly backlog_quota_map?: TopicPolicies['quotas'];
  readonly inactive_topic_policies?: TopicPolicies['inactivity'];
  readonly subscription_expiration_time_minutes?: number;
  readonly autoTopicCreationOverride?: { readonly allowAutoTopicCreation: boolean };
  readonly autoSubscriptionCreationOverride?: { readonly allowAutoSubscriptionCreation: boolean };
  /** Empty if the broker's setting applies. */
  readonly subscription_types_enabled?: readonly string[];
  readonly is_allow_auto_update_schema?: boolean;
}

interface SubscriptionStats {
  readonly msgBacklog: number;
  readonly replicated?: boolean;
}

/** From the statistics of a partition. Older brokers do not report the age. */
export interface BacklogUsage {
  readonly backlogSize?: number;
  readonly oldestBacklogMessageAgeSeconds?: number;
}

interface SubscriptionsOfPartition {
  readonly subscriptions?: Readonly<Record<string, SubscriptionStats>>;
}

interface InternalStats {
  readonly state?: string;
}

export class PolicyReader {
  readonly #inspector: ClusterInspector;
  readonly #responseByPath: Map<string, Promise<unknown>> = new Map();
  readonly #partitions: PartitionStatsReader = new PartitionStatsReader((topic, resource) =>
    this.#get(`${toTopicUrlPath(topic)}/${resource}`).catch(undefinedIfAbsent),
  );

  constructor(inspector: ClusterInspector) {
    this.#inspector = inspector;
  }

  /** @throws if a request fails, or the policies of the namespace cannot be read. */
  async policiesOf(topic: string, exists: boolean): Promise<TopicPolicies> {
    const namespace = (await this.#get(`namespaces/${namespaceOf(topic)}`)) as NamespacePolicies;
    const defaults = await this.#fetchBrokerDefaults();
    const inherited = withoutUndefined({
      ttlSeconds: namespace.message_ttl_in_seconds,
      retention: namespace.retention_policies,
      quotas: { ...defaults.quotas, ...namespace.backlog_quota_map },
      inactivity: namespace.inactive_topic_policies,
      subscriptionExpiryMinutes: namespace.subscription_expiration_time_minutes,
      createsTopics: namespace.autoTopicCreationOverride?.allowAutoTopicCreation,
      createsSubscriptions: namespace.autoSubscriptionCreationOverride?.allowAutoSubscriptionCreation,
      subscriptionTypes: namespace.subscription_types_enabled?.length
        ? namespace.subscription_types_enabled
        : undefined,
      updatesSchemas: namespace.is_allow_auto_update_schema,
    });
    let isPartlyDenied = false;
    const unset = (error: unknown): undefined => {
      if (isAdminAccessDenied(error)) isPartlyDenied = true;
      else undefinedIfAbsent(error);
    };
    const applied = Object.entries(exists ? ADMIN_RESOURCE_BY_POLICY : {}).map(async ([name, resource]) => {
      const path = `${toTopicUrlPath(withoutPartition(topic))}/${resource}?applied=true`;
      return [name, await this.#get(path).catch(unset)] as const;
    });
    const own: TopicPolicies = withoutUndefined(Object.fromEntries(await Promise.all(applied)));
    // The broker inherits each type of quota separately, but answers with those of one level only.
    const quotas = { ...inherited.quotas, ...own.quotas };
    const inheritedRetention = inherited.retention ?? defaults.retention;
    return { ...defaults, ...inherited, ...own, quotas, inheritedRetention, isPartlyDenied };
  }

  /** The backlog size in bytes at which the broker compacts the topic. 0 if it never does, and undefined if unknown. */
  async fetchCompactionThreshold(topic: string, exists: boolean): Promise<number | undefined> {
    const paths = [
      ...(exists ? [`${toTopicUrlPath(withoutPartition(topic))}/compactionThreshold?applied=true`] : []),
      `namespaces/${namespaceOf(topic)}/compactionThreshold`,
    ];
    for (const path of paths) {
      const threshold = await this.#get(path).catch(undefinedIfAbsentOrDenied);
      if (typeof threshold === 'number') return threshold;
    }
    const settings = await this.#get('brokers/configuration/runtime').catch(undefinedIfAbsentOrDenied);
    if (settings === undefined) return undefined;
    return Number((settings as Readonly<Record<string, string>>)['brokerServiceCompactionThresholdInBytes'] ?? 0);
  }

  /** Whether the topic or one of its partitions is terminated. Undefined if the admin API does not tell. */
  async isTerminated(topic: string): Promise<boolean | undefined> {
    const partitions = await this.#partitions
      .read<InternalStats>(topic, 'internalStats')
      .catch(undefinedIfAbsentOrDenied);
    return partitions?.length ? partitions.some(({ state }) => state === 'Terminated') : undefined;
  }

  /** One element per partition. Empty if the admin API does not tell. */
  async fetchBacklogUsage(topic: string): Promise<readonly BacklogUsage[]> {
    return (await this.#partitions.read<BacklogUsage>(topic, 'stats').catch(undefinedIfAbsentOrDenied)) ?? [];
  }

  /** The entries in a subscription's backlog. 0 if the topic is missing. */
  async fetchBacklogSize(topic: string, subscription: string): Promise<number> {
    return (await this.fetchSubscriptionStats(topic, subscription))?.msgBacklog ?? 0;
  }

  /** Undefined if the topic or the subscription is missing. */
  async fetchSubscriptionStats(topic: string, subscription: string): Promise<SubscriptionStats | undefined> {
    const partitions = await this.#partitions.read<SubscriptionsOfPartition>(topic, 'stats');
    const found = partitions.flatMap(({ subscriptions }) => subscriptions?.[subscription] ?? []);
    if (found.length === 0) return undefined;
    return {
      msgBacklog: found.reduce((total, { msgBacklog }) => total + msgBacklog, 0),
      replicated: found.every(({ replicated }) => replicated === true),
    };
  }

  /** The clusters that a namespace is replicated between, including this one. */
  async fetchClusters(namespace: string): Promise<readonly string[]> {
    return ((await this.#get(`namespaces/${namespace}`)) as NamespacePolicies).replication_clusters ?? [];
  }

  async #fetchBrokerDefaults(): Promise<TopicPolicies> {
    const response = await this.#get('brokers/configuration/runtime').catch(undefinedIfAbsentOrDenied);
    if (response === undefined) return {};
    const settings = response as Readonly<Record<string, string>>;
    const number = (name: string): number => Number(settings[name] ?? 0);
    const policy = settings['backlogQuotaDefaultRetentionPolicy'];
    const limitSize = Math.max(number('backlogQuotaDefaultLimitBytes'), number('backlogQuotaDefaultLimitGB') * 2 ** 30);
    return {
      ttlSeconds: number('ttlDurationDefaultInSeconds'),
      retention: { retentionTimeInMinutes: number('defaultRetentionTimeInMinutes') },
      quotas: {
        destination_storage: { policy, limitSize, limitTime: -1 },
        message_age: { policy, limitSize: -1, limitTime: number('backlogQuotaDefaultLimitSecond') },
      },
      subscriptionExpiryMinutes: number('subscriptionExpirationTimeMinutes'),
      subscriptionTypes: settings['subscriptionTypesEnabled']?.match(/\w+/g) ?? undefined,
      createsTopics: settings['allowAutoTopicCreation'] !== 'false',
      createsSubscriptions: settings['allowAutoSubscriptionCreation'] !== 'false',
    };
  }

  #get(path: string): Promise<unknown> {
    return this.#responseByPath.getOrInsertComputed(path, () => this.#inspector.adminRequest(path));
  }
}
