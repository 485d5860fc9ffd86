// Finds the policies that would delete unprocessed messages, retries or dead letters.
import { durationText } from '../../core/base/duration-text.js';
import { minutes, seconds } from '../../core/base/options.js';
import { keepTopicCommand } from './admin-commands.js';
import { finding, type Finding } from './finding.js';
import type { TopicPolicies } from './topic-policies.js';
import { namespaceOf, type TopicUse } from './topic-uses.js';

export function* retentionFindings(use: TopicUse, policies: TopicPolicies): Generator<Finding> {
  const { topic, role } = use;
  if (role === 'output' || role === 'status') return;
  if (policies.ttlSeconds === undefined || policies.subscriptionExpiryMinutes === undefined)
    yield finding(
      'retention',
      'skipped',
      "cannot read the broker's default TTL and subscription expiry",
      'run doctor as a superuser, or set both on the namespace',
    );
  yield* ttlFindings(use, seconds(policies.ttlSeconds ?? 0));
  const quotas = Object.values(policies.quotas ?? {}).filter(
    ({ limitSize, limitTime }) => limitSize > 0 || limitTime > 0,
  );
  if (quotas.some(({ policy }) => policy === 'consumer_backlog_eviction'))
    yield finding(
      'retention',
      'warning',
      `the backlog quota of ${topic} discards its oldest messages`,
      'change the policy of the quota to producer_request_hold',
    );
  if (role === 'dead letter' || role === 'control') yield* deadLetterFindings(use, policies);
}

/** For an existing topic that the broker would not create again. */
export function inactiveDeletionFinding(topic: string, policies: TopicPolicies): Finding | undefined {
  const { inactivity, subscriptions = [], retention } = policies;
  if (inactivity?.deleteWhileInactive !== true || (retention?.retentionTimeInMinutes ?? 0) < 0) return undefined;
  if (subscriptions.length > 0 && inactivity.inactiveTopicDeleteMode !== 'delete_when_subscriptions_caught_up')
    return undefined;
  const message = `the broker deletes ${topic} while it is inactive, and automatic topic creation is off`;
  return finding('retention', 'warning', message, `run "pulsework provision", or: ${keepTopicCommand(topic)}`);
}

function* ttlFindings({ topic, role, handler, unacknowledgedMs = 0 }: TopicUse, ttlMs: number): Generator<Finding> {
  if (ttlMs <= 0) return;
  const ttl = `the TTL of ${topic} (${durationText(ttlMs)})`;
  const fix = `pulsar-admin topicPolicies set-message-ttl --ttl 0 ${topic}`;
  if (role === 'dead letter') yield finding('retention', 'warning', `${ttl} deletes dead letters`, fix);
  else if (role === 'control') yield finding('retention', 'warning', `${ttl} ends a pause at the next deploy`, fix);
  else if (ttlMs <= unacknowledgedMs)
    yield finding('retention', 'error', `${ttl} deletes messages that "${handler}" is still retrying`, fix);
  else yield finding('retention', 'warning', `${ttl} deletes unprocessed messages during a longer outage`, fix);
}

function* deadLetterFindings({ topic, role, subscription }: TopicUse, policies: TopicPolicies): Generator<Finding> {
  const { subscriptionExpiryMinutes = 0, subscriptions = [], retention } = policies;
  const retainedMinutes = retention?.retentionTimeInMinutes ?? 0;
  if (subscriptionExpiryMinutes > 0)
    yield finding(
      'retention',
      'error',
      `the subscription that keeps the ${role === 'control' ? 'pauses' : 'dead letters'} of ${topic} expires after ${durationText(minutes(subscriptionExpiryMinutes))} without a consumer`,
      `pulsar-admin namespaces set-subscription-expiration-time --time 0 ${namespaceOf(topic)}`,
    );
  if (subscription !== undefined || subscriptions.length > 0 || retainedMinutes < 0) return;
  const when = retainedMinutes === 0 ? 'at any time' : `after ${durationText(minutes(retainedMinutes))}`;
  yield finding(
    'retention',
    retainedMinutes === 0 ? 'error' : 'warning',
    `${topic} has no subscription, so the broker can delete dead letters ${when}`,
    'remove "deadLetterSubscription: false", or create a subscription on the topic',
  );
}
