// Finds the topics from which a handler's workers take retries, including those that an earlier release left behind.
import type { BrowsingTransport } from '../../../ports/backlog-browsing.js';
import {
  canReadFormerRetryTopics,
  decodeRetryIndexRecord,
  formerRetryTopics,
  retryIndexTopic,
  type RetryIndexRecord,
} from '../../../handlers/plan/former-retry-topics.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { TopicDirectory } from '../dead-letters/topic-directory.js';

export interface DeniedRetryTopic {
  readonly topic: string;
  /** False for a default name, which no release may ever have used. */
  readonly wasUsed: boolean;
}

export interface RetryTopicLookup {
  readonly transport: BrowsingTransport;
  readonly directory: TopicDirectory;
  readonly signal: AbortSignal;
  /** Called for each topic that is left out because the role has no grant on it. */
  onDeniedRetryTopic?(denied: DeniedRetryTopic): void;
}

/** The topics need not exist. */
export async function retryTopicsOf(
  plan: HandlerPlan,
  namespace: string,
  lookup: RetryTopicLookup,
): Promise<readonly string[]> {
  const current = plan.retry?.spec.topics ?? [];
  if (!canReadFormerRetryTopics(plan, lookup.transport)) return current;
  const records = await readRetryIndex(retryIndexTopic(namespace, plan), lookup);
  const topics = [...current];
  for (const { topic, isOwn } of formerRetryTopics(plan, records)) {
    if (!isOwn) continue;
    if ((await lookup.directory.hasIfAllowed(topic)) !== undefined) topics.push(topic);
    else lookup.onDeniedRetryTopic?.({ topic, wasUsed: records.some((record) => record.topic === topic) });
  }
  return topics;
}

async function readRetryIndex(topic: string, lookup: RetryTopicLookup): Promise<RetryIndexRecord[]> {
  const { transport, directory, signal } = lookup;
  const exists = await directory.hasIfAllowed(topic);
  if (exists === undefined) lookup.onDeniedRetryTopic?.({ topic, wasUsed: false });
  const reader = exists === true ? await transport.reader?.(topic, 'earliest') : undefined;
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
