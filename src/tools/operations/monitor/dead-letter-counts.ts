// Counts the dead letters of each handler. The backlog of a shared topic includes the letters of other handlers, so
// those are counted from the same index that lists them.
import type { DeadLetterQueue } from '../dead-letters/queues.js';
import type { DeadLetterCount } from './types.js';

export type CountByOwner = (queue: DeadLetterQueue) => Promise<ReadonlyMap<string | undefined, number> | undefined>;

export async function attributeBacklog(
  queue: DeadLetterQueue,
  backlog: number | undefined,
  countByOwner: CountByOwner | undefined,
): Promise<DeadLetterCount[]> {
  const { topic, subscription, plans, ownsLettersOf } = queue;
  const handlers = plans.filter(ownsLettersOf).map(({ name }) => name);
  if (plans.length <= 1 || !backlog) return [{ topic, subscription, handlers, count: backlog }];
  const counts = await countByOwner?.(queue);
  if (counts !== undefined) {
    return [...counts].map(([owner, count]) => ({
      topic,
      subscription,
      handlers: owner === undefined ? [] : [owner],
      count,
    }));
  }
  // Until the letters have been read, only the topic has a count.
  return [
    { topic, subscription, handlers, count: undefined },
    { topic, subscription, handlers: [], count: ownsLettersOf(undefined) ? backlog : undefined },
  ];
}
