// Remembers the clusters that topics migrated to. Each cluster numbers a topic's schema versions in its own way, so a
// version must be fetched from the cluster that delivered the message. Consumers finish the old cluster's backlog while
// producers and other partitions already use the new one.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../../core/base/bounded.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { withoutPartition } from '../../../core/message/topic-name.js';
import { formatHostPort, type HostPort } from '../network/service-url.js';

type ClusterHosts = readonly HostPort[];

const MAX_REMEMBERED_MIGRATED_TOPICS = 100_000;

export class ClusterMigrations {
  readonly #clustersByName: Map<string, ClusterHosts> = new Map();
  readonly #latestClusterByTopic: LRUCache<string, ClusterHosts> = countedCache(MAX_REMEMBERED_MIGRATED_TOPICS);

  record(topic: string, cluster: ClusterHosts): void {
    this.#clustersByName.set(clusterName(cluster), cluster);
    this.#latestClusterByTopic.set(withoutPartition(topic), cluster);
  }

  /**
   * Splits a message's `schemaVersion` into the hexadecimal version and its cluster. The latest version is in the topic's
   * newest cluster. The cluster is undefined for that of the service URL.
   */
  locateSchema(topic: string, schemaVersion: string | undefined): [string | undefined, ClusterHosts | undefined] {
    if (schemaVersion === undefined) return [undefined, this.#latestClusterByTopic.get(withoutPartition(topic))];
    const [version, cluster = ''] = schemaVersion.split('@');
    return [version, this.#clustersByName.get(cluster)];
  }
}

/** Appends the cluster that delivered the message to its `schemaVersion`. */
export function appendClusterToSchemaVersion(message: ReceivedMessage, cluster: ClusterHosts): ReceivedMessage {
  const { schemaVersion } = message;
  return schemaVersion === undefined
    ? message
    : { ...message, schemaVersion: `${schemaVersion}@${clusterName(cluster)}` };
}

function clusterName(cluster: ClusterHosts): string {
  return cluster.map(formatHostPort).join();
}
