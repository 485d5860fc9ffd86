// Topic names: short and full forms, partitions, and the names derived from a topic and a subscription.
import { PulseworkError, describeValue } from '../base/errors.js';
import { formatSegmentTopicName, isSegmentTopic, parseSegmentTopicName } from './segment-topic-name.js';

/** A name, or a result of `topic()`. */
type TopicOrName = string | { readonly kind: 'topic'; readonly name: string };

export const DEFAULT_NAMESPACE = 'public/default';

const DOMAINS = ['persistent', 'non-persistent', 'topic'];
/** `-partition-0`, `-partition-12`; not `-partition-01` or `-partition--1`. */
const PARTITION_SUFFIX = /-partition-(0|[1-9]\d*)$/;
/** A segment in a message id: its topic's name and `/0000-7fff-3`. A `segment://` name is a topic of its own. */
const SEGMENT_SUFFIXED_NAME_PATTERN = /^((?:topic|persistent):\/\/[^/]+\/[^/]+\/[^/]+)\/[\da-f]{4}-[\da-f]{4}-\d+$/;

/**
 * The full name `persistent://tenant/namespace/topic` of a topic (`t` and `tenant/ns/t` are short forms).
 * @param namespace where a name without a tenant belongs, `tenant/namespace`.
 * @throws PulseworkError TOPIC_NAME_INVALID
 */
export function fullTopicName(name: string, namespace: string = DEFAULT_NAMESPACE): string {
  const [domain, path] = splitDomain(name);
  const parts = path.split('/');
  if (parts.some((part) => part.trim() === '')) throw invalidTopicNameError(name, 'no part of it may be empty');
  if (domain === 'topic' && (parts.length !== 3 || PARTITION_SUFFIX.test(path))) {
    throw invalidTopicNameError(
      name,
      'name a scalable topic as "topic://tenant/namespace/topic", without a partition or segment',
    );
  }
  if (parts.length === 3) return `${domain}://${path}`;
  if (parts.length === 1 && !name.includes('://')) return `persistent://${namespace}/${path}`;
  throw invalidTopicNameError(name, 'use "topic", "tenant/namespace/topic" or "persistent://tenant/namespace/topic"');
}

/** Like `fullTopicName`, but also accepts `segment://` names, which only the embedded broker serves. */
export function fullTopicOrSegmentName(name: string, namespace: string = DEFAULT_NAMESPACE): string {
  return isSegmentTopic(name) ? formatSegmentTopicName(parseSegmentTopicName(name)) : fullTopicName(name, namespace);
}

/** Returns a problem unless the namespace has the form `tenant/namespace`. */
export function namespaceProblem(namespace: unknown): string | undefined {
  if (typeof namespace === 'string' && /^[^/\s]+\/[^/\s]+$/.test(namespace)) return undefined;
  return `"namespace" must be "tenant/namespace", got ${describeValue(namespace)}`;
}

/** The number of the partition that a topic name ends in, -1 when it names no partition. */
export function partitionOf(topic: string): number {
  const match = PARTITION_SUFFIX.exec(topic);
  return match === null ? -1 : Number(match[1]);
}

/** The topic that a partition, or a segment of a scalable topic, belongs to. */
export function withoutPartition(topic: string): string {
  return SEGMENT_SUFFIXED_NAME_PATTERN.exec(topic)?.[1] ?? topic.replace(PARTITION_SUFFIX, '');
}

/** Whether a full name has the domain of Pulsar 5's scalable topics. */
export function isScalableTopic(topic: string): boolean {
  return topic.startsWith('topic://');
}

/** Whether the topic of a message id is a segment. A migrated topic has segments under its classic name too. */
export function hasSegmentSuffix(topic: string): boolean {
  return SEGMENT_SUFFIXED_NAME_PATTERN.test(topic);
}

/** The id of the segment that the topic of a message id names. Undefined for a classic topic. */
export function segmentIdOf(topic: string): number | undefined {
  return hasSegmentSuffix(topic) ? Number(topic.slice(topic.lastIndexOf('-') + 1)) : undefined;
}

/** Replaces the domain of a full name. */
export function withDomain(domain: 'persistent' | 'topic', topic: string): string {
  return domain + topic.slice(topic.indexOf('://'));
}

/** A classic name in the topic's namespace. Looking it up finds a broker of any version and creates nothing. */
export function placeholderLookupTopic(topic: string): string {
  return `persistent://${topic.split('/').slice(2, 4).join('/')}/lookup`;
}

export function isNonPersistentTopic(topic: string): boolean {
  return topic.startsWith('non-persistent:');
}

/** The name of partition `index`; a name that already ends in a partition stays as it is. */
export function partitionName(topic: string, index: number): string {
  return PARTITION_SUFFIX.test(topic) ? topic : `${topic}-partition-${index}`;
}

/** The last part of a topic name, e.g. `orders`. */
export function localName(topic: string): string {
  return topic.slice(topic.lastIndexOf('/') + 1);
}

/**
 * Returns `<topic>-<subscription>-DLQ` without a partition suffix, like the Java client.
 * @param topic a name or a `topic()`. A short name produces a short result.
 */
export function deadLetterTopicName(topic: TopicOrName, subscription: string): string {
  return `${retryAndDlqTopicPrefix(topic)}-${escapeSlashes(subscription)}-DLQ`;
}

/** Returns `<topic>-<subscription>-RETRY`, like the Java client. @param topic a name or a `topic()`. */
export function retryTopicName(topic: TopicOrName, subscription: string): string {
  return `${retryAndDlqTopicPrefix(topic)}-${escapeSlashes(subscription)}-RETRY`;
}

/** The inverse of `retryTopicName`. Undefined if `retryTopic` is not derived from `topic`. Both are full names. */
export function subscriptionOfRetryTopic(retryTopic: string, topic: string): string | undefined {
  const prefix = `${retryAndDlqTopicPrefix(topic)}-`;
  return retryTopic.startsWith(prefix) ? /^(.+)-RETRY$/.exec(retryTopic.slice(prefix.length))?.[1] : undefined;
}

/** A subscription name may contain a slash, but the last part of a topic name may not. */
function escapeSlashes(subscription: string): string {
  return subscription.replaceAll('/', '=2F');
}

/** Always a classic persistent topic: a non-persistent one would drop the letters. */
function retryAndDlqTopicPrefix(topic: TopicOrName): string {
  const name = typeof topic === 'string' ? topic : topic.name;
  if (isSegmentTopic(name)) {
    const [tenant, namespace, ...local] = fullTopicOrSegmentName(name).split('/').slice(2);
    return `persistent://${tenant}/${namespace}/${local.join('-')}`;
  }
  return withoutPartition(name).replace(/^(non-persistent|topic):\/\//, 'persistent://');
}

function splitDomain(name: string): [domain: string, path: string] {
  if (typeof (name as unknown) !== 'string') throw invalidTopicNameError(name, 'it must be a string');
  const at = name.indexOf('://');
  if (at < 0) return ['persistent', name];
  const domain = name.slice(0, at);
  if (isSegmentTopic(name)) {
    throw invalidTopicNameError(
      name,
      'only the embedded broker supports segment topics; on Pulsar 5, use the "topic://" name',
    );
  }
  if (!DOMAINS.includes(domain)) throw invalidTopicNameError(name, `the domain must be one of ${DOMAINS.join(', ')}`);
  return [domain, name.slice(at + 3)];
}

function invalidTopicNameError(name: unknown, rule: string): PulseworkError {
  return new PulseworkError('TOPIC_NAME_INVALID', `topic name ${describeValue(name)} is not valid: ${rule}`);
}
