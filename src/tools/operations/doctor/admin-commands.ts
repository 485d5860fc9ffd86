// The `pulsar-admin` commands that `doctor` and `provision` print.
import { shellQuote } from '../../../core/base/text.js';
import { isScalableTopic, withoutPartition } from '../../../core/message/topic-name.js';
import { subscriptionAdminPath } from '../../../pulsar/client/cluster/permanent-registration.js';

/** Pulsar rejects a policy for a single partition. */
function topicPolicyCommand(command: string, topic: string): string {
  return `pulsar-admin topicPolicies ${command} ${shellQuote(withoutPartition(topic))}`;
}

/** The command that exempts a topic from inactive topic deletion. `pulsar-admin` requires the two unused flags. */
export function disableTopicDeletionCommand(topic: string): string {
  const flags =
    '--disable-delete-while-inactive --max-inactive-duration 60s --delete-mode delete_when_no_subscriptions';
  return topicPolicyCommand(`set-inactive-topic-policies ${flags}`, topic);
}

/** A table's load reads up to this much of uncompacted messages per partition. */
export const COMPACTION_THRESHOLD_BYTES: number = 10 * 1024 * 1024;

export function enableCompactionCommand(topic: string): string {
  return topicPolicyCommand(`set-compaction-threshold --threshold ${COMPACTION_THRESHOLD_BYTES}`, topic);
}

export function enableRetentionCommand(topic: string, time: string): string {
  return topicPolicyCommand(`set-retention --time ${time} --size -1`, topic);
}

export function disableTtlCommand(topic: string): string {
  return topicPolicyCommand('set-message-ttl --ttl 0', topic);
}

/** The command that exempts a topic from the backlog quota of its namespace. */
export function liftBacklogQuotaCommand(topic: string, type: 'message_age' | 'destination_storage'): string {
  const limit = type === 'message_age' ? '--limitTime=-1' : '--limit=-1';
  return topicPolicyCommand(`set-backlog-quota --type ${type} ${limit} --policy producer_request_hold`, topic);
}

/** The `pulsar-admin` command group of a topic, and the name that the group expects. */
export function adminCommandGroupAndName(topic: string): [group: string, name: string] {
  return isScalableTopic(topic) ? ['scalable-topics', topic.slice('topic://'.length)] : ['topics', topic];
}

export function createScalableTopicCommand(topic: string, segments = 1): string {
  return `pulsar-admin scalable-topics create --segments ${segments} ${shellQuote(adminCommandGroupAndName(topic)[1])}`;
}

/** `pulsar-admin` 5.0.1 has no command that registers a subscription with a scalable topic. */
export function registerSubscriptionCommand(topic: string, subscription: string): string {
  return `curl --fail --location -X PUT "$PULSAR_ADMIN_URL"${shellQuote(`/admin/v2/${subscriptionAdminPath(topic, subscription)}`)}`;
}
