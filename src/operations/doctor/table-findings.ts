// Checks that the broker keeps the latest value of each key of a table's topic, and removes the older ones.
import { COMPACTION_SUBSCRIPTION } from '../../core/message/subscription-spec.js';
import { enableCompactionCommand } from './admin-commands.js';
import { createFinding, type Finding } from './finding.js';
import type { TopicPolicies } from './topic-policies.js';

/** @param threshold the result of `PolicyReader.fetchCompactionThreshold`. */
export function tableFindings(topic: string, policies: TopicPolicies, threshold: number | undefined): Finding[] {
  const { subscriptions = [], retention, isPartlyDenied } = policies;
  const isKept = subscriptions.includes(COMPACTION_SUBSCRIPTION) || (retention?.retentionTimeInMinutes ?? 0) < 0;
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
