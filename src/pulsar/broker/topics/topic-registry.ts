// Tracks topics and partition counts, and notifies watchers when topics are created or deleted.
import type { EncodedMessage } from '../../../core/message/message.js';
import type { BrokerChange, StoredBroker } from '../../../ports/broker-store.js';
import {
  fullTopicOrSegmentName,
  isScalableTopic,
  partitionName,
  partitionOf,
  withoutPartition,
} from '../../../core/message/topic-name.js';
import { checkWatchTopicsCallback } from './broker-requests.js';
import { notSupported, inUseError, topicNotFound } from '../base/broker-errors.js';
import type { BrokerTopic } from './broker-topic.js';
import { partitionFor } from './routing.js';
import { isSegmentTopic } from '../../../core/message/segment-topic-name.js';

interface PartitionedTopic {
  partitionCount: number;
  /** The round-robin counter for messages without a key. */
  roundRobinIndex: number;
}

/**
 * Called asynchronously with the full names of created or deleted topics. Query the broker for their current state.
 * @advanced
 */
export type TopicsChanged = (names: readonly string[]) => void;

export interface TopicRegistryDependencies {
  readonly create: (name: string) => BrokerTopic;
  /** Defers `report` to the broker's next turn. */
  readonly defer: (report: () => void) => void;
  /** Reports a change to the store. */
  readonly onChange: (change: BrokerChange) => void;
}

export class TopicRegistry {
  readonly #deps: TopicRegistryDependencies;
  readonly #topics = new Map<string, BrokerTopic>();
  readonly #partitionedTopics = new Map<string, PartitionedTopic>();
  /**
   * Caches the full names of existing topics, by the name used to publish. Parsing takes 0.3 to 0.9 µs, up to half the
   * cost of storing a message. Cleared when a topic is deleted.
   */
  readonly #fullNameCache = new Map<string, string>();
  readonly #watchers = new Set<TopicsChanged>();
  /** Topics created or deleted since the watchers were last notified. */
  #changedTopicNames: string[] = [];

  constructor(deps: TopicRegistryDependencies) {
    this.#deps = deps;
  }

  /** Restores the stored topics. Call this first. */
  restore({ partitions, topics }: StoredBroker): void {
    for (const [full, count] of partitions) {
      this.#partitionedTopics.set(full, { partitionCount: count, roundRobinIndex: 0 });
    }
    for (const stored of topics) {
      const topic = this.#deps.create(stored.name);
      topic.restore(stored);
      this.#topics.set(stored.name, topic);
    }
    // Recreate the partitions that have no stored state.
    for (const full of partitions.keys()) for (const name of this.partitionNames(full)) this.getOrCreate(name);
  }

  /** @throws PulseworkError TOPIC_NAME_INVALID. */
  fullName(name: string): string {
    const known = this.#fullNameCache.get(name);
    if (known !== undefined) return known;
    // Normalize the hashes, so that each segment has one canonical name (T-48).
    return fullTopicOrSegmentName(name);
  }

  /** Returns the full names of all topics, listing each partition separately. */
  names(): readonly string[] {
    return [...this.#topics.keys()];
  }

  has(full: string): boolean {
    return this.#topics.has(full);
  }

  all(): Iterable<BrokerTopic> {
    return this.#topics.values();
  }

  /** Whether the topic or any of its partitions is in use, which keeps a consumer from registering its first schema. */
  isInUse(full: string): boolean {
    return this.partitionNames(full).some((name) => this.#topics.get(name)?.isInUse === true);
  }

  /** Returns the number of partitions, or 0 if the topic is not partitioned or does not exist. */
  partitionCount(full: string): number {
    return this.#partitionedTopics.get(full)?.partitionCount ?? 0;
  }

  /** The partitions of a topic, or the topic itself when it has none. */
  partitionNames(full: string): readonly string[] {
    const partitions = this.partitionCount(full);
    return partitions === 0 ? [full] : Array.from({ length: partitions }, (_, i) => partitionName(full, i));
  }

  /** @throws TransportError NOT_SUPPORTED when the topic exists. */
  createPartitioned(full: string, partitions: number): void {
    if (isSegmentTopic(full)) throw notSupported(`"${full}" is a segment and cannot be partitioned`);
    if (isScalableTopic(full)) throw notSupported(`"${full}" is a scalable topic and cannot be partitioned`);
    if (partitionOf(full) >= 0) throw notSupported(`"${full}" is a partition and cannot itself be partitioned`);
    if (this.#partitionedTopics.has(full)) throw notSupported(`topic "${full}" already exists`);
    if (this.#topics.has(full)) {
      throw notSupported(
        `topic "${full}" already exists without partitions; create the partitioned topic before any client connects`,
      );
    }
    this.#partitionedTopics.set(full, { partitionCount: partitions, roundRobinIndex: 0 });
    this.#deps.onChange({ kind: 'partitions', topic: full, partitions });
    for (const name of this.partitionNames(full)) this.getOrCreate(name);
  }

  /** New partitions inherit the first partition's subscriptions. @throws TransportError NOT_SUPPORTED. */
  increasePartitions(full: string, partitions: number): void {
    const known = this.#partitionedTopics.get(full);
    if (known === undefined) {
      throw notSupported(`topic "${full}" ${this.#topics.has(full) ? 'is not partitioned' : 'does not exist'}`);
    }
    const { partitionCount: before } = known;
    if (partitions < before) {
      throw notSupported(`topic "${full}" has ${before} partitions and cannot be reduced to ${partitions}`);
    }
    known.partitionCount = partitions;
    this.#deps.onChange({ kind: 'partitions', topic: full, partitions });
    const subscriptions = [...this.getOrCreate(partitionName(full, 0)).subscriptions.keys()];
    for (const name of this.partitionNames(full).slice(before)) {
      const partition = this.getOrCreate(name);
      for (const subscription of subscriptions) partition.subscription(subscription, 'earliest');
    }
  }

  /** Returns the topic, creating it if needed. @throws TransportError TOPIC_NOT_FOUND for a partition out of range. */
  getOrCreate(full: string): BrokerTopic {
    const known = this.#topics.get(full);
    if (known !== undefined) return known;
    const parent = this.#partitionedTopics.get(withoutPartition(full));
    if (parent !== undefined && partitionOf(full) >= parent.partitionCount) throw topicNotFound(full);
    const created = this.#deps.create(full);
    this.#topics.set(full, created);
    if (!created.isVolatile) this.#deps.onChange({ kind: 'topic-created', topic: full });
    this.#notifyWatchers(full);
    return created;
  }

  /** The topic, or its partitions. @throws TransportError TOPIC_NOT_FOUND. */
  requireTopicOrPartitions(full: string): readonly BrokerTopic[] {
    const topics = this.partitionNames(full).map((name) => this.#topics.get(name));
    const found = topics.filter((topic) => topic !== undefined);
    if (found.length === 0) throw topicNotFound(full);
    return found;
  }

  /** Returns the topic or partition for a message. A batch is routed by its first message. */
  route(name: string, message: EncodedMessage): BrokerTopic {
    const full = this.fullName(name);
    const topic = this.getOrCreate(this.#partitionFor(full, message));
    if (!this.#fullNameCache.has(name)) this.#fullNameCache.set(name, full);
    return topic;
  }

  /** @throws TransportError TOPIC_NOT_FOUND; NOT_ALLOWED if clients are connected and `force` is false. */
  delete(full: string, force: boolean): void {
    const topics = this.requireTopicOrPartitions(full);
    const connected = topics.reduce((sum, topic) => sum + topic.clients, 0);
    if (connected > 0 && !force) {
      throw inUseError(
        `topic "${full}" has ${connected} connected producers or consumers; close them first or set "force"`,
      );
    }
    // Remove it before notifying clients, so that a reconnect recreates it.
    this.#fullNameCache.clear();
    if (this.#partitionedTopics.delete(full)) this.#deps.onChange({ kind: 'partitions', topic: full, partitions: 0 });
    for (const { name, isVolatile } of topics) {
      this.#topics.delete(name);
      if (!isVolatile) this.#deps.onChange({ kind: 'topic-deleted', topic: name });
    }
    for (const topic of topics) {
      topic.disconnectAll();
      this.#notifyWatchers(topic.name);
    }
  }

  /** @returns A function that stops watching. */
  watch(changed: TopicsChanged): () => void {
    checkWatchTopicsCallback(changed);
    this.#watchers.add(changed);
    return () => this.#watchers.delete(changed);
  }

  #partitionFor(full: string, message: EncodedMessage): string {
    const partitioned = this.#partitionedTopics.size === 0 ? undefined : this.#partitionedTopics.get(full);
    if (partitioned === undefined) return full;
    const index = partitionFor(message, partitioned.partitionCount, partitioned.roundRobinIndex);
    if (message.key === undefined) partitioned.roundRobinIndex += 1;
    return partitionName(full, index);
  }

  #notifyWatchers(name: string): void {
    if (this.#watchers.size === 0) return;
    this.#changedTopicNames.push(name);
    if (this.#changedTopicNames.length > 1) return;
    this.#deps.defer(() => {
      const names = this.#changedTopicNames;
      this.#changedTopicNames = [];
      for (const changed of [...this.#watchers]) changed(names);
    });
  }
}
