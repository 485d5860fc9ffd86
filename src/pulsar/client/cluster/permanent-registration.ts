// Stores the permanent record of a subscription on a scalable topic, through the admin API.
//
// A consumer group keeps its members below the path of that record, which leaves an empty ZooKeeper node there. Pulsar
// 5.0.1 takes the node for the record, stores nothing and reports success. ZooKeeper removes the node about three minutes
// after the last member has disconnected. Until the record can be stored, a second subscription that nobody reads, the
// guard, keeps the broker from deleting sealed segments.
import { withDomain } from '../../../core/message/topic-name.js';
import { toTopicUrlPath } from '../network/broker-http.js';
import { SHARED_CONSUMER_GROUP_MEMBER_NAME } from '../protocol/scalable-commands.js';
import type { ClusterInspector } from './cluster-inspector.js';
import { withRemedy, type ExplainedProblem } from './explained-problem.js';
import { fetchScalableStats } from './scalable-stats.js';

/** `group-active` and `group-empty`: a consumer group is in the way, and the guard exists. */
export type RegistrationResult = 'permanent' | 'group-active' | 'group-empty';

export interface RegistrationTarget {
  readonly topic: string;
  readonly subscription: string;
}

/** The admin resource that registers a subscription. */
export function subscriptionAdminPath(topic: string, subscription: string): string {
  return `${toTopicUrlPath(withDomain('topic', topic))}/subscriptions/${encodeURIComponent(subscription)}?type=QUEUE`;
}

export function guardNameOf(subscription: string): string {
  return `${subscription}-pulsework-guard`;
}

/** Explains a guard, and how to get rid of it. */
export function guardProblem({ topic, subscription }: RegistrationTarget): ExplainedProblem {
  return {
    problem: `"${subscription}" is not permanently registered on ${topic} yet, so the subscription "${guardNameOf(subscription)}" retains all messages`,
    remedy: 'set PULSAR_ADMIN_URL ("adminUrl") on every worker, and they replace it within minutes',
  };
}

export function describeGuard(target: RegistrationTarget): string {
  return withRemedy(guardProblem(target));
}

/**
 * Registers the subscription and reads the result back. Creates missing cursors at the earliest message.
 * @throws HttpStatusError, or the error of a failed request.
 */
export async function registerPermanently(
  inspector: ClusterInspector,
  target: RegistrationTarget,
  signal?: AbortSignal,
): Promise<RegistrationResult> {
  const { topic, subscription } = target;
  const guard = guardNameOf(subscription);
  await inspector.adminRequest(subscriptionAdminPath(topic, subscription), signal, { method: 'PUT' });
  const { subscriptions } = await fetchScalableStats(inspector, topic, signal);
  const stats = subscriptions[subscription];
  if (stats === undefined) throw new Error(`the broker accepted "${subscription}", but does not list it`);
  if (stats.type === 'QUEUE') {
    if (guard in subscriptions) await removeGuard(inspector, target, signal);
    return 'permanent';
  }
  await inspector.adminRequest(subscriptionAdminPath(topic, guard), signal, { method: 'PUT' });
  const hasMember = stats.consumers.some(({ consumerName }) => consumerName === SHARED_CONSUMER_GROUP_MEMBER_NAME);
  return hasMember ? 'group-active' : 'group-empty';
}

/** @throws HttpStatusError, or the error of a failed request. */
export async function removeGuard(
  inspector: ClusterInspector,
  { topic, subscription }: RegistrationTarget,
  signal?: AbortSignal,
): Promise<void> {
  await inspector.adminRequest(subscriptionAdminPath(topic, guardNameOf(subscription)), signal, { method: 'DELETE' });
}
