// Reads a topic's statistics from Pulsar's admin API, partition by partition. The broker answers for a partitioned topic
// with HTTP 200 even if some partitions have failed, and leaves those out of its list and its totals.
import { partitionName } from '../../core/message/topic-name.js';

/** Requests a resource of a topic. Resolves with undefined if the topic does not exist, and rejects if that is unknown. */
export type TopicResourceRequest = (topic: string, resource: string) => Promise<unknown>;

interface PartitionedStats {
  readonly metadata: { readonly partitions: number };
  readonly partitions: Readonly<Record<string, unknown>>;
}

export class PartitionStatsReader {
  readonly #request: TopicResourceRequest;
  /** Saves a request for each further read of such a topic. */
  readonly #partitionedTopics: Set<string> = new Set();

  constructor(request: TopicResourceRequest) {
    this.#request = request;
  }

  /**
   * Returns one element for each partition that exists, one for a non-partitioned topic, and none for a missing topic.
   * @throws the error of a partition that does not answer.
   */
  async read<Stats>(topic: string, resource: 'stats' | 'internalStats'): Promise<readonly Stats[]> {
    const single = this.#partitionedTopics.has(topic) ? undefined : await this.#request(topic, resource);
    if (single !== undefined) return [single as Stats];
    const listed = (await this.#request(topic, `partitioned-${resource}`)) as PartitionedStats | undefined;
    if (listed === undefined) {
      this.#partitionedTopics.delete(topic);
      return [];
    }
    this.#partitionedTopics.add(topic);
    const names = Array.from({ length: listed.metadata.partitions }, (_, index) => partitionName(topic, index));
    const reads = names.map(async (name): Promise<unknown> => listed.partitions[name] ?? this.#request(name, resource));
    // Otherwise the requests of successive reads could pile up.
    await Promise.allSettled(reads);
    return (await Promise.all(reads)).filter((stats) => stats !== undefined) as Stats[];
  }
}
