// Lists the topics, subscriptions and permissions that an application needs on a cluster.
import { assertValidOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import { COMPACTION_SUBSCRIPTION } from '../../../core/message/subscription-spec.js';
import {
  DEFAULT_NAMESPACE,
  isNonPersistentTopic,
  partitionOf,
  withoutPartition,
} from '../../../core/message/topic-name.js';
import type { WireTransport } from '../../../pulsar/client/wire-transport.js';
import { planApplication } from '../application-plan.js';
import type { PulseworkConfig } from '../config.js';
import {
  requiredActionsOf,
  patternNamespace,
  sourceTopics,
  listRetryIndexUses,
  listStatusTopicUses,
  listTableUses,
  listTopicUses,
  listWorkflowOutputUses,
  type TopicAction,
  type TopicUse,
} from '../doctor/topic-uses.js';

export interface ProvisionOptions {
  /** The role of the workers, which is granted the permissions that they need. @default no grants */
  readonly role?: string | undefined;
  /**
   * Partitions, or initial segments, of new source, table, output and workflow topics. Existing topics are not changed.
   * @default not partitioned, unless the config names a partition
   */
  readonly partitions?: number | undefined;
}

export interface NeededSubscription {
  /** The topic, or the partitions that the application reads. On the others, the backlog would never shrink. */
  readonly targets: ReadonlySet<string>;
  readonly startPosition: 'earliest' | 'latest';
  readonly isReplicated: boolean;
}

export interface NeededTopic {
  readonly topic: string;
  partitions: number | undefined;
  readonly subscriptions: Map<string, NeededSubscription>;
  readonly actions: Set<TopicAction>;
}

export interface NeededResources {
  readonly topics: readonly NeededTopic[];
  /** The permissions that no single topic covers, by namespace. */
  readonly permissionsByNamespace: ReadonlyMap<string, readonly TopicAction[]>;
  /** The handlers that subscribe by pattern. Their later topics are not known yet. */
  readonly patternHandlerNames: readonly string[];
}

/** The namespace of the transaction coordinators, which clients must look up. */
const SYSTEM_NAMESPACE = 'pulsar/system';

/** @param transport lists the topics that match a pattern. Without it, a pattern matches none. */
export async function neededResources(
  config: PulseworkConfig,
  options: ProvisionOptions,
  transport: WireTransport | undefined,
): Promise<NeededResources> {
  assertValidOptions('provision', PROVISION_OPTIONS, options);
  const { plans, tables } = planApplication(config);
  const uses = [...listWorkflowOutputUses(config), ...listStatusTopicUses(config), ...listTableUses(tables)];
  for (const plan of plans) uses.push(...listTopicUses(plan, await sourceTopics(plan, transport)));
  uses.push(...plans.flatMap((plan) => listRetryIndexUses(plan, config.namespace ?? DEFAULT_NAMESPACE)));

  const topics = new Map<string, NeededTopic>();
  for (const use of uses) {
    const topic = withoutPartition(use.topic);
    const needed: NeededTopic = topics.getOrInsertComputed(topic, () => ({
      topic,
      partitions: undefined,
      subscriptions: new Map(),
      actions: new Set(),
    }));
    needed.partitions = partitionCountFor(use, needed.partitions, options);
    for (const action of requiredActionsOf(use)) needed.actions.add(action);
    if (use.subscription === undefined || isNonPersistentTopic(topic)) continue;
    needed.subscriptions.set(use.subscription, {
      targets: new Set(needed.subscriptions.get(use.subscription)?.targets).add(use.topic),
      startPosition: use.spec?.initialPosition ?? 'earliest',
      isReplicated: use.spec?.replicateSubscriptionState === true,
    });
  }

  const namespaceActions = new Map<string, readonly TopicAction[]>();
  for (const namespace of plans.flatMap((plan) => patternNamespace(plan) ?? [])) {
    namespaceActions.set(namespace, ['produce', 'consume']);
  }
  if (plans.some(({ transactional }) => transactional)) namespaceActions.set(SYSTEM_NAMESPACE, ['consume']);
  const patternHandlers = plans.filter(({ spec }) => spec.pattern !== undefined).map(({ name }) => name);
  return {
    topics: [...topics.values()],
    permissionsByNamespace: namespaceActions,
    patternHandlerNames: patternHandlers,
  };
}

export function needsCompaction({ subscriptions }: NeededTopic): boolean {
  return subscriptions.has(COMPACTION_SUBSCRIPTION);
}

/** A new topic gets at least the partitions that the application names, because it cannot be partitioned later. */
function partitionCountFor(
  { topic, role }: TopicUse,
  plannedCount: number | undefined,
  options: ProvisionOptions,
): number | undefined {
  const requested = role === 'source' || role === 'table' || role === 'output' ? options.partitions : undefined;
  return Math.max(plannedCount ?? 0, requested ?? 0, partitionOf(topic) + 1) || undefined;
}

const PROVISION_OPTIONS = {
  partitions: option.positiveInteger(),
  role: option.nonEmptyString(),
} satisfies OptionTable<ProvisionOptions>;
