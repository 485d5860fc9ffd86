// Reports a topic whose backlog quota blocks its producers.
import { shellQuote } from '../../../core/base/text.js';
import { withoutPartition } from '../../../core/message/topic-name.js';
import { createFinding, type Finding } from './finding.js';
import type { BacklogQuota, BacklogUsage, TopicPolicies } from './topic-policies.js';

const BLOCKING_POLICIES: readonly unknown[] = ['producer_request_hold', 'producer_exception'];

/** The broker has rejected a producer of the application. */
export function fullTopicError(topic: string): Finding {
  return fullTopicFinding(topic, 'error');
}

/** The topic may be a source, whose backlog only a deploy can shrink. This warning therefore does not fail `--strict`. */
export function fullTopicWarning(topic: string): Finding {
  return { ...fullTopicFinding(topic, 'warning'), isOptional: true };
}

export function hasBlockingQuota({ quotas = {} }: TopicPolicies): boolean {
  return Object.values(quotas).some((quota) => blocksProducers(quota) && (quota.limitSize > 0 || quota.limitTime > 0));
}

/** A quota applies to each partition separately. */
export function exceedsBlockingQuota(partitions: readonly BacklogUsage[], { quotas = {} }: TopicPolicies): boolean {
  const { destination_storage: bySize, message_age: byAge } = quotas;
  return partitions.some(
    ({ backlogSize = 0, oldestBacklogMessageAgeSeconds = 0 }) =>
      (blocksProducers(bySize) && exceeds(backlogSize, bySize.limitSize)) ||
      (blocksProducers(byAge) && backlogSize > 0 && exceeds(oldestBacklogMessageAgeSeconds, byAge.limitTime)),
  );
}

function blocksProducers(quota: BacklogQuota | undefined): quota is BacklogQuota {
  return BLOCKING_POLICIES.includes(quota?.policy);
}

function exceeds(value: number, limit: number): boolean {
  return limit > 0 && value > limit;
}

function fullTopicFinding(topic: string, status: 'warning' | 'error'): Finding {
  const showQuota = `pulsar-admin topicPolicies get-backlog-quota --applied ${shellQuote(withoutPartition(topic))}`;
  return createFinding(
    'topics',
    status,
    `the topic ${topic} is full: its backlog quota is exceeded, so the broker accepts no messages`,
    `get the topic's slowest subscription moving, or raise the quota that this command shows: ${showQuota}`,
  );
}
