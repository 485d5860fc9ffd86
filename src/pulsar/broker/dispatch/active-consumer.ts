// Chooses the active Failover consumer by partition index, or by a hash ring for non-partitioned topics (S-02).
import type { BrokerConsumer } from './broker-consumer.js';
import { partitionOf } from '../../../core/message/topic-name.js';
import { murmur3 } from '../../../core/message/key-hash.js';

const HASH_RING_POINTS_PER_CONSUMER = 100;

/**
 * @param consumers In any order. Only those with the lowest priority level are candidates.
 * @returns Undefined if there are no consumers.
 */
export function chooseActiveConsumer<C extends Pick<BrokerConsumer, 'name' | 'priority'>>(
  topic: string,
  consumers: readonly C[],
): C | undefined {
  const sorted = consumers.toSorted((a, b) => a.priority - b.priority || compareText(a.name, b.name));
  const top = sorted.filter((consumer) => consumer.priority === sorted[0]?.priority);
  const partition = partitionOf(topic);
  return partition >= 0 ? top[partition % top.length] : consumerOnHashRing(murmur3(topic), top);
}

function consumerOnHashRing<C extends { readonly name: string }>(hash: number, consumers: readonly C[]): C | undefined {
  const points = new Map<number, C>();
  for (const consumer of consumers) {
    for (let i = 0; i < HASH_RING_POINTS_PER_CONSUMER; i++) points.set(murmur3(`${consumer.name}${i}`), consumer);
  }
  const sorted = [...points.keys()].sort((a, b) => a - b);
  const ceiling = sorted.find((point) => point >= hash) ?? sorted[0];
  return ceiling === undefined ? undefined : points.get(ceiling);
}

/** Compares by UTF-16 code unit, like Java. */
function compareText(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
