// Finds the policies that would delete unprocessed messages, retries or dead letters.
import { formatDuration } from '../../../core/base/format-duration.js';
import { minutes, seconds } from '../../../core/base/options.js';
import { disableTopicDeletionCommand, disableTtlCommand } from './admin-commands.js';
import { createFinding, optionalIfSkipped, type Finding } from './finding.js';
import type { TopicPolicies } from './topic-policies.js';
import { isBroadcastSource, namespaceOf, type TopicUse } from './topic-uses.js';

export function* retentionFindings(use: TopicUse, policies: TopicPolicies): Generator<Finding> {
  const { topic, role } = use;
  if (role === 'output' || role === 'status' || isBroadcastSource(use)) return;
  if (policies.ttlSeconds === undefined || policies.subscriptionExpiryMinutes === undefined) {
    yield createFinding(
      'retention',
      'skipped',
      "cannot read the broker's default TTL and subscription expiry",
      'run doctor as a superuser, or set both on the namespace',
    );
  }
  if (policies.isPartlyDenied === true) {
    yield optionalIfSkipped(
      createFinding(
        'retention',
        'skipped',
        `the role may not read every policy of ${topic}`,
        'run doctor again as an administrator of the tenant',
      ),
    );
  }
  yield* ttlFindings(use, seconds(policies.ttlSeconds ?? 0));
  yield* quotaFindings(topic, policies);
  if (role === 'dead letter' || role === 'control') yield* deadLetterFindings(use, policies);
}

function* quotaFindings(topic: string, { quotas = {} }: TopicPolicies): Generator<Finding> {
  const limited = Object.values(quotas).filter(({ limitSize, limitTime }) => limitSize > 0 || limitTime > 0);
  if (limited.some(({ policy }) => policy === 'consumer_backlog_eviction')) {
    yield createFinding(
      'retention',
      'warning',
      `the backlog quota of ${topic} discards its oldest messages`,
      'change the policy of the quota to producer_request_hold',
    );
  }
}

/** For an existing topic that the broker would not create again. */
export function inactiveDeletionFinding(topic: string, policies: TopicPolicies): Finding | undefined {
  const { inactivity, subscriptions = [], retention } = policies;
  if (inactivity?.deleteWhileInactive !== true || (retention?.retentionTimeInMinutes ?? 0) < 0) return undefined;
  if (subscriptions.length > 0 && inactivity.inactiveTopicDeleteMode !== 'delete_when_subscriptions_caught_up') {
    return undefined;
  }
  const message = `the broker deletes ${topic} while it is inactive, and automatic topic creation is off`;
  return createFinding(
    'retention',
    'warning',
    message,
    `run "pulsework provision", or: ${disableTopicDeletionCommand(topic)}`,
  );
}

function* ttlFindings({ topic, role, handler, maxUnacknowledgedMs = 0 }: TopicUse, ttlMs: number): Generator<Finding> {
  if (ttlMs <= 0) return;
  const ttl = `the TTL of ${topic} (${formatDuration(ttlMs)})`;
  const fix = disableTtlCommand(topic);
  if (role === 'dead letter') yield createFinding('retention', 'warning', `${ttl} deletes dead letters`, fix);
  else if (role === 'control') {
    yield createFinding('retention', 'warning', `${ttl} ends a pause at the next deploy`, fix);
  } else if (ttlMs <= maxUnacknowledgedMs) {
    yield createFinding('retention', 'error', `${ttl} deletes messages that "${handler}" is still retrying`, fix);
  } else yield createFinding('retention', 'warning', `${ttl} deletes unprocessed messages during a longer outage`, fix);
}

function* deadLetterFindings({ topic, role, subscription }: TopicUse, policies: TopicPolicies): Generator<Finding> {
  const { subscriptionExpiryMinutes = 0, subscriptions = [], retention } = policies;
  const retainedMinutes = retention?.retentionTimeInMinutes ?? 0;
  if (subscriptionExpiryMinutes > 0) {
    yield createFinding(
      'retention',
      'error',
      `the subscription that keeps the ${role === 'control' ? 'pauses' : 'dead letters'} of ${topic} expires after ${formatDuration(minutes(subscriptionExpiryMinutes))} without a consumer`,
      `pulsar-admin namespaces set-subscription-expiration-time --time 0 ${namespaceOf(topic)}`,
    );
  }
  if (subscription !== undefined || subscriptions.length > 0 || retainedMinutes < 0) return;
  const when = retainedMinutes === 0 ? 'at any time' : `after ${formatDuration(minutes(retainedMinutes))}`;
  yield createFinding(
    'retention',
    retainedMinutes === 0 ? 'error' : 'warning',
    `${topic} has no subscription, so the broker can delete dead letters ${when}`,
    'remove "deadLetterSubscription: false", or create a subscription on the topic',
  );
}
