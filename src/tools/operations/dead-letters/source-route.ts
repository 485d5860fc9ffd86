// Chooses where a redrive via the source publishes a letter, so that the handler that failed receives it.
import { partitionName, withoutPartition } from '../../../core/message/topic-name.js';
import { subscribesTo } from '../../../core/message/topic-pattern.js';
import type { TopicDirectory } from './topic-directory.js';
import type { StoredLetter } from './stored-letter.js';

/** Returns a topic or a partition, or the reason why the handler might not receive the message. */
export async function findSourceDestination(
  { ownerPlan, originId }: StoredLetter,
  originTopic: string,
  directory: TopicDirectory,
): Promise<{ readonly topic: string } | string> {
  if (!(await directory.has(originTopic))) {
    return `${originTopic} does not exist or is not persistent, so the message could be lost; use another route`;
  }
  if (ownerPlan !== undefined && subscribesTo(ownerPlan.spec, originTopic)) return { topic: originTopic };
  const index = /^\d+:\d+:(\d+)/.exec(originId)?.[1];
  const original = index === undefined ? undefined : partitionName(originTopic, Number(index));
  // An unknown handler may read only some partitions, but it did read the original one.
  if (ownerPlan === undefined) {
    return { topic: (await directory.partitionsOf(originTopic)).find((name) => name === original) ?? originTopic };
  }
  const partitions = ownerPlan.spec.topics.filter((name) => withoutPartition(name) === originTopic);
  const topic = partitions.find((name) => name === original) ?? partitions[0];
  return topic === undefined
    ? `handler "${ownerPlan.name}" does not read ${originTopic}; pass the config of the deployment that does`
    : { topic };
}
