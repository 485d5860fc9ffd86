// The statistics of a scalable topic in the admin API.
import { withDomain } from '../../../core/message/topic-name.js';
import { toTopicUrlPath } from '../network/broker-http.js';
import type { ClusterInspector } from './cluster-inspector.js';

/** The broker updates the rates about once a minute. */
export interface ScalableStats {
  readonly msgRateIn: number;
  readonly subscriptions: Readonly<Record<string, ScalableSubscriptionStats>>;
}

export interface ScalableSubscriptionStats {
  /** QUEUE if the subscription was registered as `subscriptionAdminPath` does. */
  readonly type?: string | undefined;
  readonly msgBacklog: number;
  readonly msgRateOut: number;
  readonly segments: Readonly<Record<string, { readonly blocked: boolean }>>;
  readonly consumers: readonly { readonly consumerName: string; readonly unackedMessages: number }[];
}

/** @throws HttpStatusError, with the status 500 for a missing topic. */
export async function fetchScalableStats(inspector: ClusterInspector, topic: string): Promise<ScalableStats> {
  return (await inspector.adminRequest(`${toTopicUrlPath(withDomain('topic', topic))}/stats`)) as ScalableStats;
}
