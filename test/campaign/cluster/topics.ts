// Creates, places and inspects the campaign's topics through the admin API.
import type { PulsarCluster } from '../../support/servers/real-pulsar/cluster/pulsar-cluster.js';
import type { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';
import { WORKERS } from './workers.js';
import {
  DEAD_LETTERS,
  INPUT,
  NAMESPACES,
  PARTITIONED_OUTPUTS,
  PARTITIONS,
  deduplicates,
  fullName,
  partitionsOf,
} from './workload.js';

/** A subscription that acknowledges nothing, so the broker keeps every message for the final read. */
const RETAIN = 'retain';

export async function createTopics(admin: PulsarAdmin): Promise<void> {
  for (const namespace of NAMESPACES) {
    // With four bundles, the two partitions of a topic always hash to different bundles.
    await admin.call('PUT', `/namespaces/${namespace}`, { bundles: { numBundles: 4 } });
    await admin.call('POST', `/namespaces/${namespace}/deduplication`, deduplicates(namespace));
    for (const topic of [INPUT, ...PARTITIONED_OUTPUTS] as const) {
      await admin.createPartitionedTopic(fullName(namespace, topic), PARTITIONS);
      // One call for the whole topic can fail with 409 when the broker forwards it to the partitions' owners.
      for (const partition of partitionsOf(namespace, topic)) await admin.createSubscription(partition, RETAIN);
    }
    await admin.createSubscription(fullName(namespace, DEAD_LETTERS), RETAIN);
  }
}

/**
 * Gives each broker one partition of every topic. Otherwise one broker would own everything after a fault, and the next fault
 * could hit an idle broker.
 */
export async function spreadTopics(cluster: PulsarCluster): Promise<void> {
  for (const namespace of NAMESPACES) {
    for (const topic of [INPUT, ...PARTITIONED_OUTPUTS] as const) {
      const [first = '', second = ''] = partitionsOf(namespace, topic);
      const owner = await cluster.ownerOf(first);
      await cluster.move(
        second,
        cluster.brokers.find((broker) => broker !== owner)!,
      );
    }
  }
}

/** Describes each input subscription that still has a backlog, or that does not have exactly one consumer per worker. */
export async function unfinishedSubscriptions(admin: PulsarAdmin): Promise<readonly string[]> {
  const unfinished: string[] = [];
  for (const partition of NAMESPACES.flatMap((namespace) => partitionsOf(namespace, INPUT))) {
    const { subscriptions } = await admin.stats(partition);
    for (const [name, { msgBacklog, consumers }] of Object.entries(subscriptions)) {
      if (name === RETAIN || (msgBacklog === 0 && consumers.length === WORKERS)) continue;
      unfinished.push(
        `${partition}: subscription ${name} has a backlog of ${msgBacklog} and ${consumers.length} consumers`,
      );
    }
  }
  return unfinished;
}

/** Lists the partitions to read at the end: the inputs, the outputs and every dead letter topic that exists. */
export async function partitionsToRead(admin: PulsarAdmin): Promise<readonly string[]> {
  const partitions: string[] = [];
  for (const namespace of NAMESPACES) {
    const existing = (await admin.call('GET', `/persistent/${namespace}`)) as readonly string[];
    partitions.push(
      ...([INPUT, ...PARTITIONED_OUTPUTS] as const).flatMap((topic) => partitionsOf(namespace, topic)),
      ...existing.filter((topic) => topic.endsWith('-DLQ')),
    );
  }
  return partitions;
}
