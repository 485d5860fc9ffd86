// Asks the broker's HTTP admin API whether a subscription is blocked. The binary protocol does not expose this.
import { CheckScheduler } from '../../../core/client/check-scheduler.js';
import { HttpStatusError, getJson, toTopicUrlPath } from '../network/broker-http.js';
import type { WireContext } from './wire-context.js';

interface TopicStats {
  readonly subscriptions?: Readonly<Record<string, { readonly blockedSubscriptionOnUnackedMsgs?: boolean }>>;
}

export interface StatsRequest {
  readonly adminUrl: string;
  /** Full name, with its partition. */
  readonly topic: string;
  readonly subscription: string;
}

/** The subscriptions of a topic share a request. @throws if it fails, or the client closes. */
export async function isSubscriptionBlocked(context: WireContext, request: StatsRequest): Promise<boolean> {
  const question = { client: context.lookup, name: `statistics of ${request.topic}` };
  const stats = await CheckScheduler.of(context.options.clock).ask(question, () => fetchStats(context, request));
  return stats.subscriptions?.[request.subscription]?.blockedSubscriptionOnUnackedMsgs === true;
}

export function isAccessDenied(error: unknown): boolean {
  return error instanceof HttpStatusError && (error.status === 401 || error.status === 403);
}

async function fetchStats({ options, pool }: WireContext, { adminUrl, topic }: StatsRequest): Promise<TopicStats> {
  const query = 'subscriptionBacklogSize=false&excludePublishers=true&excludeConsumers=true';
  const url = new URL(`${adminUrl.replace(/\/$/, '')}/admin/v2/${toTopicUrlPath(topic)}/stats?${query}`);
  pool.closed.throwIfAborted();
  const request = new AbortController();
  const abort = (): void => request.abort();
  const timeout = options.clock.setTimer(options.requestTimeoutMs, abort);
  pool.closed.addEventListener('abort', abort);
  try {
    return (await getJson(url, options, request.signal)) as TopicStats;
  } finally {
    timeout.cancel();
    pool.closed.removeEventListener('abort', abort);
  }
}
