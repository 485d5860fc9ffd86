// Converts a namespace listing, which names individual partitions, into the topics to subscribe to.
import { partitionName, partitionOf, withoutPartition } from '../../../core/message/topic-name.js';

/**
 * Expands each partitioned topic to all its partitions, without duplicates. Skips a non-partitioned topic of the same
 * name, which a client that omits the partition lookup can create by accident.
 * @param partitions the partition count by topic; 0 or absent for a non-partitioned topic.
 */
export function attachable(listed: Iterable<string>, partitions: ReadonlyMap<string, number>): readonly string[] {
  const topics = new Set<string>();
  for (const name of listed) {
    const base = withoutPartition(name);
    const count = partitions.get(base) ?? 0;
    if (count === 0) topics.add(name);
    for (let index = 0; index < count; index++) topics.add(partitionName(base, index));
  }
  return [...topics];
}

/** Counts the listed partitions of each topic. */
export function listedPartitions(listed: Iterable<string>): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const name of listed) {
    if (partitionOf(name) < 0) continue;
    const base = withoutPartition(name);
    counts.set(base, (counts.get(base) ?? 0) + 1);
  }
  return counts;
}
