// Resolves a subscription's topics from names or a pattern, and follows new topics and partitions.
import { partitionName, partitionOf, withoutPartition } from '../../../core/message/topic-name.js';
import { PartitionPoller } from './partition-poller.js';
import { TopicListWatcher } from './topic-list-watcher.js';
import type { TopicPattern } from '../../../core/message/topic-pattern.js';
import type { WireContext } from './wire-context.js';

export interface TopicSource {
  /** For logs. */
  readonly text: string;
  /**
   * Returns the current topics, with each partition listed separately.
   * @param changed called with the full list after each change.
   * @throws TransportError
   */
  open(changed: (topics: readonly string[]) => void): Promise<readonly string[]>;
  /** Stops looking up a named topic, because it is scalable. */
  exclude?(topic: string): void;
  /** Stops change notifications. */
  close(): void;
}

export interface TopicDiscoveryIntervals {
  /** Milliseconds; 0 for never. */
  readonly partitionsUpdateMs: number;
  readonly patternUpdateMs: number;
}

/** The topics to attach to: the topic itself, or each of its partitions. */
export async function partitionsOf(context: WireContext, topic: string): Promise<string[]> {
  if (partitionOf(topic) >= 0) return [topic];
  return partitionNames(topic, await context.lookup.partitions(topic));
}

export class NamedTopicSource implements TopicSource {
  readonly #context: WireContext;
  readonly text: string;
  #requestedTopicNames: readonly string[];
  readonly #discoveryIntervals: TopicDiscoveryIntervals;
  readonly #partitionPollers = new Map<string, PartitionPoller>();
  readonly #resolvedTopics = new Set<string>();
  #closed = false;

  /** @param names the full names of topics or individual partitions. */
  constructor(context: WireContext, names: readonly string[], discoveryIntervals: TopicDiscoveryIntervals) {
    this.#context = context;
    this.#requestedTopicNames = [...new Set(names)];
    this.#discoveryIntervals = discoveryIntervals;
    this.text = this.#requestedTopicNames.join(', ');
  }

  async open(changed: (topics: readonly string[]) => void): Promise<readonly string[]> {
    const found = await Promise.all(this.#requestedTopicNames.map((name) => partitionsOf(this.#context, name)));
    for (const topic of found.flat()) this.#resolvedTopics.add(topic);
    if (this.#closed) return [...this.#resolvedTopics];
    for (const [index, name] of this.#requestedTopicNames.entries()) {
      const count = (found[index] ?? []).filter((topic) => topic !== name).length;
      if (count > 0) this.#partitionPollers.set(name, this.#watchPartitionCount(name, count, changed));
    }
    return [...this.#resolvedTopics];
  }

  exclude(topic: string): void {
    this.#requestedTopicNames = this.#requestedTopicNames.filter((name) => name !== topic);
    this.#partitionPollers.get(topic)?.close();
  }

  close(): void {
    this.#closed = true;
    for (const growth of this.#partitionPollers.values()) growth.close();
  }

  #watchPartitionCount(topic: string, count: number, changed: (topics: readonly string[]) => void): PartitionPoller {
    const grew = (from: number, to: number): Promise<void> => {
      for (const name of partitionNames(topic, to).slice(from)) this.#resolvedTopics.add(name);
      changed([...this.#resolvedTopics]);
      return Promise.resolve();
    };
    return new PartitionPoller(this.#context, {
      topic,
      partitionCount: count,
      pollIntervalMs: this.#discoveryIntervals.partitionsUpdateMs,
      onPartitionsAdded: grew,
    });
  }
}

export class PatternTopicSource implements TopicSource {
  readonly #context: WireContext;
  readonly #pattern: TopicPattern;
  readonly #topicListWatcher: TopicListWatcher;
  /** Each topic's partition count, and how many partitions were listed when it was fetched. */
  #partitionCountsByTopic = new Map<string, { readonly listed: number; readonly count: number }>();
  #onTopicsChanged: (topics: readonly string[]) => void = () => undefined;
  /** Serializes updates, so that a slow partition lookup cannot restore an older list. */
  #updateChain: Promise<unknown> = Promise.resolve();

  constructor(context: WireContext, pattern: TopicPattern, { patternUpdateMs }: TopicDiscoveryIntervals) {
    this.#context = context;
    this.#pattern = pattern;
    this.#topicListWatcher = new TopicListWatcher(
      context,
      pattern,
      patternUpdateMs,
      (listed) => void this.#onListChanged(listed),
    );
  }

  get text(): string {
    return `pattern ${this.#pattern.displayText}`;
  }

  async open(changed: (topics: readonly string[]) => void): Promise<readonly string[]> {
    const topics = await this.#resolvePartitions(await this.#topicListWatcher.open());
    this.#onTopicsChanged = changed;
    // Report changes that happened while opening.
    void this.#onListChanged(this.#topicListWatcher.topics);
    return topics;
  }

  close(): void {
    this.#onTopicsChanged = () => undefined;
    this.#topicListWatcher.close();
  }

  #onListChanged(listed: ReadonlySet<string>): Promise<unknown> {
    const snapshot = [...listed];
    this.#updateChain = this.#updateChain.then(async () =>
      this.#onTopicsChanged(await this.#resolvePartitions(snapshot)),
    );
    return this.#updateChain;
  }

  async #resolvePartitions(listed: Iterable<string>): Promise<readonly string[]> {
    const counts = new Map<string, { readonly listed: number; readonly count: number }>();
    await Promise.all(
      [...countListedPartitions(listed)].map(async ([base, now]) => {
        const known = this.#partitionCountsByTopic.get(base);
        const count = known?.listed === now ? known.count : await this.#fetchPartitionCount(base, known?.count ?? 0);
        counts.set(base, { listed: count < now ? -1 : now, count });
      }),
    );
    this.#partitionCountsByTopic = counts;
    return expandPartitions(listed, new Map([...counts].map(([base, { count }]) => [base, count])));
  }

  /** Falls back to the known count on failure. The next list update tries again. */
  async #fetchPartitionCount(topic: string, known: number): Promise<number> {
    try {
      return await this.#context.lookup.partitionsNow(topic);
    } catch (error) {
      const { options, reports } = this.#context;
      options.logger?.debug(`partition lookup of ${topic} failed: ${reports.messageOf(error)}`);
      return known;
    }
  }
}

export function partitionNames(topic: string, count: number): string[] {
  return count === 0 ? [topic] : Array.from({ length: count }, (_, index) => partitionName(topic, index));
}

/**
 * Expands each partitioned topic to all its partitions, without duplicates. Skips a non-partitioned topic of the same
 * name, which a client that omits the partition lookup can create by accident.
 * @param partitions the partition count by topic; 0 or absent for a non-partitioned topic.
 */
export function expandPartitions(listed: Iterable<string>, partitions: ReadonlyMap<string, number>): readonly string[] {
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
export function countListedPartitions(listed: Iterable<string>): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const name of listed) {
    if (partitionOf(name) < 0) continue;
    const base = withoutPartition(name);
    counts.set(base, (counts.get(base) ?? 0) + 1);
  }
  return counts;
}
