// Asks the broker's HTTP admin API whether a subscription is blocked. The binary protocol does not expose this.
import { getJson, toTopicUrlPath } from '../network/broker-http.js';
import type { ResolvedWireOptions } from '../network/wire-options.js';

interface TopicStats {
  readonly subscriptions?: Readonly<Record<string, { readonly blockedSubscriptionOnUnackedMsgs?: boolean }>>;
}

export interface StatsRequest {
  readonly adminUrl: string;
  /** Full name, with its partition. */
  readonly topic: string;
  readonly subscription: string;
  readonly signal: AbortSignal;
}

/** @throws if the request fails or is aborted. */
export async function isSubscriptionBlocked(request: StatsRequest, options: ResolvedWireOptions): Promise<boolean> {
  const { adminUrl, topic, subscription, signal } = request;
  const query = 'subscriptionBacklogSize=false&excludePublishers=true&excludeConsumers=true';
  const url = new URL(`${adminUrl.replace(/\/$/, '')}/admin/v2/${toTopicUrlPath(topic)}/stats?${query}`);
  const stats = (await getJson(url, options, signal)) as TopicStats;
  return stats.subscriptions?.[subscription]?.blockedSubscriptionOnUnackedMsgs === true;
}
