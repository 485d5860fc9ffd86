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
  /** The type in the subscription's record. Without a record, STREAM if it has had a consumer group, or else QUEUE. */
  readonly type?: string | undefined;
  /** The active segments in which the subscription has no cursor. */
  readonly uncoveredSegmentIds?: readonly number[] | undefined;
  readonly msgBacklog: number;
  readonly msgRateOut: number;
  readonly segments: Readonly<Record<string, { readonly blocked: boolean }>>;
  readonly consumers: readonly { readonly consumerName: string; readonly unackedMessages: number }[];
}

/** @throws HttpStatusError, with the status 500 for a missing topic. */
export async function fetchScalableStats(
  inspector: ClusterInspector,
  topic: string,
  signal?: AbortSignal,
): Promise<ScalableStats> {
  return (await inspector.adminRequest(`${toTopicUrlPath(withDomain('topic', topic))}/stats`, signal)) as ScalableStats;
}

/** Whether the statistics show that a subscription has no permanent record. They do not always show it. */
export function lacksRegistration({ type, uncoveredSegmentIds }: ScalableSubscriptionStats): boolean {
  return type !== 'QUEUE' || (uncoveredSegmentIds?.length ?? 0) > 0;
}
