// The retry topics in which another release of a handler may have left retries. A default name follows from the source.
// A custom name is known only from the record that the other release published to the subscription's retry index.
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import { isNonPersistentTopic, retryTopicName } from '../../core/message/topic-name.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import type { Transport } from '../../ports/transport.js';
import type { HandlerPlan } from './handler-plan.js';

/** Says that a handler of these sources used a retry topic with a custom name. */
export interface RetryIndexRecord {
  readonly topic: string;
  /** Full names, or the text of a pattern. */
  readonly sources: readonly string[];
}

export interface FormerRetryTopic {
  readonly topic: string;
  /** False if it may also hold the retries of a source that this handler does not read. */
  readonly isOwn: boolean;
}

/** The suffix keeps the topic out of pattern subscriptions. */
export function retryIndexTopic(namespace: string, { spec }: HandlerPlan): string {
  return retryTopicName(`persistent://${namespace}/pulsework-index`, spec.subscription);
}

export function isRetryIndexTopic(topic: string): boolean {
  return /\/pulsework-index-[^/]+-RETRY$/.test(topic);
}

/** Undefined unless the handler's retry topic has a custom name. */
export function retryIndexRecordOf(plan: HandlerPlan): RetryIndexRecord | undefined {
  const [topic] = plan.retry?.spec.topics ?? [];
  const isCustom = typeof plan.definition.options.retryTopic === 'string';
  return isCustom && topic !== undefined ? { topic, sources: sourcesOf(plan) } : undefined;
}

export function encodeRetryIndexRecord({ topic, sources }: RetryIndexRecord): string {
  return JSON.stringify({ topic, sources });
}

/** Undefined for a message of any other form. */
export function decodeRetryIndexRecord(payload: Uint8Array | null): RetryIndexRecord | undefined {
  try {
    const { topic, sources } = JSON.parse(new TextDecoder().decode(payload ?? undefined)) as Record<string, unknown>;
    return typeof topic === 'string' && Array.isArray(sources) ? { topic, sources: sources.map(String) } : undefined;
  } catch {
    return undefined;
  }
}

/** The handler's default and recorded retry topics that no handler of this release reads. */
export function formerRetryTopics(plan: HandlerPlan, records: readonly RetryIndexRecord[]): FormerRetryTopic[] {
  const isRead = (topic: string): boolean =>
    (plan.peers ?? [plan]).some(
      ({ spec, retry }) => subscribesTo(spec, topic) || retry?.spec.topics.includes(topic) === true,
    );
  const ownSources = new Set(sourcesOf(plan));
  const isOwnSource = (source: string): boolean => ownSources.has(source) || subscribesTo(plan.spec, source);
  const topics = new Set([
    ...plan.spec.topics.map((source) => defaultTopicOf(source, plan)),
    ...records.filter(({ sources }) => sources.some(isOwnSource)).map(({ topic }) => topic),
  ]);
  return [...topics]
    .filter((topic) => !isNonPersistentTopic(topic) && !isRead(topic))
    .map((topic) => ({
      topic,
      isOwn: records.every((record) => record.topic !== topic || record.sources.every(isOwnSource)),
    }));
}

/** Exclusive and Failover promise a single active worker, but every worker would receive from a retry topic. */
export function canReadFormerRetryTopics(plan: HandlerPlan, transport: Transport): boolean {
  return transport.backlogOf !== undefined && supportsIndividualRedelivery(plan.spec.type);
}

function defaultTopicOf(source: string, { spec }: HandlerPlan): string {
  return retryTopicName(source, spec.subscription);
}

function sourcesOf({ spec }: HandlerPlan): string[] {
  return spec.pattern === undefined ? [...spec.topics].sort() : [String(spec.pattern)];
}
