// Finds the topics from which a handler's workers take retries, including those that an earlier release left behind.
import type { BrowsingTransport } from '../../ports/backlog-browsing.js';
import {
  canReadFormerRetryTopics,
  decodeRetryIndexRecord,
  formerRetryTopics,
  retryIndexTopic,
  type RetryIndexRecord,
} from '../../runtime/plan/former-retry-topics.js';
import type { HandlerPlan } from '../../runtime/plan/handler-plan.js';
import type { TopicDirectory } from '../dead-letters/queues.js';

export interface RetryTopicLookup {
  readonly transport: BrowsingTransport;
  readonly directory: TopicDirectory;
  readonly signal: AbortSignal;
}

/** The topics need not exist. */
export async function retryTopicsOf(
  plan: HandlerPlan,
  namespace: string,
  lookup: RetryTopicLookup,
): Promise<readonly string[]> {
  const current = plan.retry?.spec.topics ?? [];
  if (!canReadFormerRetryTopics(plan, lookup.transport)) return current;
  const former = formerRetryTopics(plan, await readRetryIndex(retryIndexTopic(namespace, plan), lookup));
  return [...current, ...former.filter(({ isOwn }) => isOwn).map(({ topic }) => topic)];
}

async function readRetryIndex(
  topic: string,
  { transport, directory, signal }: RetryTopicLookup,
): Promise<RetryIndexRecord[]> {
  const reader = (await directory.has(topic)) ? await transport.reader?.(topic, 'earliest') : undefined;
  if (reader === undefined) return [];
  try {
    const records: RetryIndexRecord[] = [];
    while (!signal.aborted && (await reader.hasMessageAvailable())) {
      const record = decodeRetryIndexRecord((await reader.read(signal))?.payload ?? null);
      if (record !== undefined) records.push(record);
    }
    return records;
  } finally {
    await reader.close();
  }
}
