// Finds the consumers of a subscription that belong to no reporting worker. They receive no commands.
// Also finds the workers that have no consumer any more.
import { toError } from '../../../core/base/errors.js';
import type { SubscriptionSpec } from '../../../core/message/subscription-spec.js';
import type { BrowsingTransport } from '../../../ports/backlog-browsing.js';
import { isSameHandler } from '../../../handlers/status/handler-identity.js';
import type { HandlerIdentity } from '../../../handlers/status/report-types.js';
import { isAdminAccessDenied } from '../admin-answers.js';
import { TopicDirectory } from '../dead-letters/topic-directory.js';
import {
  broadcastSubscriptionsOf,
  listSubscribedTopics,
  mergeConsumerStats,
  subscriptionsOf,
} from '../monitor/broker-stats-poll.js';
import { createStatsReader } from '../monitor/topic-stats.js';
import type { KnownWorker, WorkerStatusWatcher } from './worker-status-watcher.js';

/** `skipped` means that the check needs more configuration or rights. */
export type ConsumerCheck =
  | { readonly state: 'checked'; readonly silentConsumers: readonly string[] }
  | { readonly state: 'skipped' | 'failed'; readonly reason: string };

type ConsumerList =
  | { readonly state: 'listed'; readonly names: readonly string[] }
  | Exclude<ConsumerCheck, { state: 'checked' }>;

/** Undefined if the consumers were checked, or needed no check. */
export function describeMissingCheck(check: ConsumerCheck | undefined): string | undefined {
  if (check === undefined || check.state === 'checked') return undefined;
  const verb = check.state === 'failed' ? 'could not be' : 'were not';
  return `Workers without "status" keep running. The broker's consumers ${verb} checked: ${check.reason}`;
}

/** Never rejects. @param spec the handler's subscription, if the config has it. */
export async function checkConsumers(
  watch: WorkerStatusWatcher,
  handler: HandlerIdentity,
  spec: SubscriptionSpec | undefined,
): Promise<ConsumerCheck> {
  return toConsumerCheck(await listConsumers(watch, handler, spec), watch.workers(), handler);
}

export function toConsumerCheck(
  list: ConsumerList,
  workers: readonly KnownWorker[],
  handler: HandlerIdentity,
): ConsumerCheck {
  if (list.state !== 'listed') return list;
  return { state: 'checked', silentConsumers: withoutConsumersOf(workers, handler, list.names) };
}

/** False in case of doubt. An empty list may mean that the topic is moving, or that the admin API is another cluster's. */
export function isDisconnected(
  { report }: KnownWorker,
  handler: HandlerIdentity,
  list: ConsumerList | undefined,
): boolean {
  const own = report.handlers.find((each) => isSameHandler(each, handler))?.consumerName;
  if (own === undefined || list?.state !== 'listed') return false;
  return list.names.length > 0 && !list.names.includes(own);
}

/** Never rejects. */
export async function listConsumers(
  watch: WorkerStatusWatcher,
  handler: HandlerIdentity,
  spec: SubscriptionSpec | undefined,
): Promise<ConsumerList> {
  const { transport } = watch.channel;
  const read = createStatsReader(transport, new AbortController().signal);
  if (typeof read !== 'function') {
    return { state: 'skipped', reason: "that needs Pulsar's admin API (PULSAR_ADMIN_URL)" };
  }
  try {
    // Only the config can tell which topics a pattern covers.
    const named = handler.sources?.some((source) => source.startsWith('/')) ? undefined : handler.sources;
    const topics = spec ? await listSubscribedTopics(spec, new TopicDirectory(transport as BrowsingTransport)) : named;
    if (topics === undefined) return { state: 'skipped', reason: "that needs the application's config" };
    const partitions = (await Promise.all(topics.map(read))).flat();
    const names = mergeConsumerStats([
      ...subscriptionsOf(partitions, handler.subscription),
      ...broadcastSubscriptionsOf(partitions, handler.handler, spec?.consumerName),
    ]).map(({ name }) => name);
    return { state: 'listed', names };
  } catch (thrown) {
    const { message, cause } = toError(thrown);
    return { state: isAdminAccessDenied(cause) ? 'skipped' : 'failed', reason: message };
  }
}

/** Removes one name per worker, because workers can share a configured name. */
function withoutConsumersOf(
  workers: readonly KnownWorker[],
  handler: HandlerIdentity,
  consumers: readonly string[],
): string[] {
  const left = [...consumers];
  for (const { report } of workers) {
    const own = report.handlers.find((each) => isSameHandler(each, handler));
    const at = own === undefined ? -1 : left.indexOf(own.consumerName);
    if (at >= 0) left.splice(at, 1);
  }
  return left;
}
