// A classic and a scalable topic can have the same name. Pulsar 5.0.1 then answers the classic name with the scalable
// topic's layout, as after a migration, and rejects a real migration.
import { TransportError } from '../../../core/base/errors.js';
import { isScalableTopic, partitionName, withDomain } from '../../../core/message/topic-name.js';
import { withRemedy, type ExplainedProblem } from './explained-problem.js';
import type { ClusterRequestContext } from './scalable-brokers.js';
import type { SegmentLayoutData } from './segments.js';

/**
 * Whether the classic topic of this name exists. Creates nothing. False if the role may not use it, because such a role
 * has no grant on the namespace and cannot create a scalable topic either.
 * @throws TransportError
 */
export async function hasClassicTopic({ lookup }: ClusterRequestContext, topic: string): Promise<boolean> {
  const classic = withDomain('persistent', topic);
  try {
    // After a migration, the broker deletes the partitions but keeps their count.
    if ((await lookup.partitionsNow(classic)) > 0) await lookup.partitionsNow(partitionName(classic, 0));
    return true;
  } catch (error) {
    if (error instanceof TransportError && ['TOPIC_NOT_FOUND', 'NOT_ALLOWED'].includes(error.code)) return false;
    throw error;
  }
}

/** Whether a classic name's layout could belong to a separate topic. A migration lists the classic topic until it deletes it. */
export function mayBeNamesakeLayout(topic: string, { segments = [] }: SegmentLayoutData): boolean {
  return !isScalableTopic(topic) && segments.every(({ legacyTopicName }) => legacyTopicName === undefined);
}

/** The reason not to create a scalable topic. */
export function classicTopicProblem(topic: string): ExplainedProblem {
  const classic = withDomain('persistent', topic);
  return {
    problem: `${topic} does not exist, and cannot be created because the classic topic ${classic} does`,
    remedy: `use that name, or migrate ${classic} with "pulsar-admin scalable-topics migrate --force"`,
  };
}

export function classicTopicExistsError(topic: string): TransportError {
  return new TransportError('TOPIC_NOT_FOUND', withRemedy(classicTopicProblem(topic)), { retriable: false });
}

export function separateTopicsProblem(topic: string): ExplainedProblem {
  const names = `${withDomain('persistent', topic)} and ${withDomain('topic', topic)}`;
  return {
    problem: `${names} are separate topics, and a consumer of one misses the messages of the other`,
    remedy: 'drain and delete one of them',
  };
}

export function describeNamesakes(topic: string): string {
  return withRemedy(separateTopicsProblem(topic));
}
