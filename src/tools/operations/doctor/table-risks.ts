// Finds the policies under which the broker deletes the keys of a table, or rejects the producers of its topic.
import { formatDuration } from '../../../core/base/format-duration.js';
import { seconds } from '../../../core/base/options.js';
import { COMPACTION_SUBSCRIPTION } from '../../../core/message/subscription-spec.js';
import type { ClusterInspector } from '../../../pulsar/client/cluster/cluster-inspector.js';
import {
  COMPACTION_THRESHOLD_BYTES,
  disableTopicDeletionCommand,
  enableCompactionCommand,
  liftBacklogQuotaCommand,
} from './admin-commands.js';
import { adminFailureFinding, createFinding, optionalIfSkipped, type Finding } from './finding.js';
import {
  BACKLOG_QUOTA_TYPES,
  PolicyReader,
  type BacklogQuota,
  type BacklogQuotaType,
  type TopicPolicies,
} from './topic-policies.js';

const EVICTION = 'consumer_backlog_eviction';

/**
 * Empty if the table is safe. A policy that the role may not read is a `skipped` finding. Changes nothing.
 * @param topic the full name. It need not exist.
 * @throws errors of the admin API
 */
export async function readTableRisks(
  topic: string,
  inspector: ClusterInspector,
  reader: PolicyReader = new PolicyReader(inspector),
): Promise<Finding[]> {
  if (inspector.adminUrl === undefined) {
    const message = `only the admin API shows whether the broker keeps the keys of table ${topic}`;
    return [createFinding('retention', 'skipped', message, "set PULSAR_ADMIN_URL to the cluster's HTTP address")];
  }
  const exists = (await inspector.topicExists(topic)) !== false;
  const policies = await reader.policiesOf(topic, exists);
  const threshold = await reader.fetchCompactionThreshold(topic, exists);
  return [
    ...compactionRisks(topic, policies, threshold),
    ...quotaRisks(topic, policies, threshold),
    ...deletionRisks(topic, policies),
  ];
}

/** Like `readTableRisks`, but reports a failure of the admin API as a finding. */
export function findTableRisks(topic: string, inspector: ClusterInspector, reader?: PolicyReader): Promise<Finding[]> {
  return readTableRisks(topic, inspector, reader).catch((error: unknown) => [unreadPoliciesFinding(topic, error)]);
}

export function unreadPoliciesFinding(topic: string, error: unknown): Finding {
  return adminFailureFinding('retention', `the policies of table ${topic}`, error);
}

/**
 * The messages that are not compacted yet count as a backlog. Those of a small table reach any age. A size quota that
 * blocks producers is safe only if compaction begins well before it.
 * @param threshold the topic's compaction threshold, or 0 if it has none.
 */
export function endangersTable(
  type: BacklogQuotaType,
  { policy, limitSize, limitTime }: BacklogQuota,
  threshold: number = COMPACTION_THRESHOLD_BYTES,
): boolean {
  if (type === 'message_age') return limitTime > 0;
  return limitSize > 0 && (policy === EVICTION || threshold === 0 || limitSize < 2 * threshold);
}

function compactionRisks(topic: string, policies: TopicPolicies, threshold: number | undefined): Finding[] {
  const { subscriptions = [], isPartlyDenied } = policies;
  const isKept = subscriptions.includes(COMPACTION_SUBSCRIPTION) || isRetainedForever(policies);
  if (!isKept && isPartlyDenied !== true) {
    const message = `table ${topic} has no compaction subscription, so the broker can delete its keys`;
    return [createFinding('retention', 'error', message, 'run "pulsework provision"')];
  }
  if (!isKept || threshold === undefined) {
    const message = `the role may not read whether table ${topic} is compacted`;
    return [createFinding('retention', 'skipped', message, 'run doctor again as an administrator of the tenant')];
  }
  if (threshold > 0) return [];
  const message = `table ${topic} is not compacted automatically, so its topic and its load time keep growing`;
  return [createFinding('retention', 'warning', message, enableCompactionCommand(topic))];
}

function* quotaRisks(topic: string, policies: TopicPolicies, threshold: number | undefined): Generator<Finding> {
  const { quotas = {}, isPartlyDenied = false } = policies;
  for (const type of BACKLOG_QUOTA_TYPES) {
    const quota = quotas[type];
    if (quota === undefined || !endangersTable(type, quota, threshold)) continue;
    const limit = type === 'message_age' ? formatDuration(seconds(quota.limitTime)) : `${quota.limitSize} bytes`;
    const harm = quota.policy === EVICTION ? 'delete its keys' : 'block its producers';
    const message = `the backlog quota of table ${topic} (${limit}) can ${harm}, because values count as a backlog until they are compacted`;
    yield createFinding('retention', 'warning', message, liftBacklogQuotaCommand(topic, type));
  }
  if (isPartlyDenied || BACKLOG_QUOTA_TYPES.some((type) => quotas[type] === undefined)) {
    const message = `the role may not read every backlog quota that applies to table ${topic}`;
    yield optionalIfSkipped(createFinding('retention', 'skipped', message, 'run doctor again as a superuser'));
  }
}

/** The compaction subscription of a compacted topic is caught up. */
function deletionRisks(topic: string, policies: TopicPolicies): Finding[] {
  const { deleteWhileInactive, inactiveTopicDeleteMode } = policies.inactivity ?? {};
  const isDeleted = deleteWhileInactive === true && inactiveTopicDeleteMode === 'delete_when_subscriptions_caught_up';
  if (!isDeleted || isRetainedForever(policies)) return [];
  const message = `the broker can delete table ${topic} with all its keys while no worker runs`;
  return [createFinding('retention', 'warning', message, disableTopicDeletionCommand(topic))];
}

function isRetainedForever({ retention }: TopicPolicies): boolean {
  return (retention?.retentionTimeInMinutes ?? 0) < 0;
}
