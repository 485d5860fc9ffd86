// Tracks the topics of a subscription or publisher as partitions are added and pattern matches change.
import { minutes } from '../../core/base/options.js';
import { Alarm } from '../../core/base/async/timers.js';
import { partitionName, partitionOf, withoutPartition } from '../../core/message/topic-name.js';
import type { TopicPattern } from '../../core/message/topic-pattern.js';
import type { EmbeddedBroker } from '../broker/embedded-broker.js';

/** Matches autoUpdatePartitionsInterval in Pulsar's clients (S-43). */
const PARTITION_POLL_INTERVAL_MS = minutes(1);

export interface TopicSource {
  /** Returns the current full topic names, listing each partition separately. */
  topics(): readonly string[];
  /** Whether to reconnect. A pattern subscription must not recreate a deleted topic. */
  wants(topic: string): boolean;
  /** Calls `changed` when the set of topics changes, but never during a call from the client. */
  follow(changed: () => void): void;
  close(): void;
}

/** The partition count never shrinks. A consumer recreates a deleted topic, but waits for a deleted partition. */
export class NamedTopicSource implements TopicSource {
  readonly #broker: EmbeddedBroker;
  readonly #createdAtMs: number;
  /** Known partition counts, by the full form of each requested name. 0 for a non-partitioned topic. */
  readonly #partitionCountByTopic = new Map<string, number>();
  #onTopicsChanged: () => void = () => undefined;
  #stopWatchingTopics: (() => void) | undefined;
  readonly #nextPoll: Alarm;

  /** Topics that do not exist are created. @throws TransportError */
  constructor(broker: EmbeddedBroker, names: readonly string[]) {
    this.#broker = broker;
    this.#nextPoll = new Alarm(broker.clock, () => this.#pollPartitionCounts());
    this.#createdAtMs = broker.clock.now();
    for (const name of names) {
      broker.partitionsOf(name);
      this.#partitionCountByTopic.set(broker.fullName(name), broker.partitionCount(name));
    }
  }

  topics(): readonly string[] {
    const topics = [...this.#partitionCountByTopic].flatMap(([name, count]) =>
      count === 0 ? [name] : Array.from({ length: count }, (_, index) => partitionName(name, index)),
    );
    // A partition may be named both directly and through its topic.
    return [...new Set(topics)];
  }

  wants(topic: string): boolean {
    const parent = withoutPartition(topic);
    return (
      (this.#partitionCountByTopic.get(parent) ?? 0) === 0 || partitionOf(topic) < this.#broker.partitionCount(parent)
    );
  }

  follow(changed: () => void): void {
    this.#onTopicsChanged = changed;
    const isPartitioned = [...this.#partitionCountByTopic.values()].some((count) => count > 0);
    if (isPartitioned) this.#stopWatchingTopics = this.#broker.watchTopics(() => this.#schedulePoll());
    // Partitions may have been added while a publisher waited for exclusive access.
    this.#schedulePoll();
  }

  close(): void {
    this.#stopWatchingTopics?.();
    this.#nextPoll.cancel();
  }

  /**
   * Simulates the 60 s poll of Pulsar's clients, but sets the timer only after the broker reports new partitions. An
   * idle program can therefore exit, and virtual time has no recurring timer.
   */
  #schedulePoll(): void {
    if (this.#nextPoll.isSet || ![...this.#partitionCountByTopic.keys()].some((name) => this.#hasNewPartitions(name))) {
      return;
    }
    const { clock } = this.#broker;
    const passedMs = (clock.now() - this.#createdAtMs) % PARTITION_POLL_INTERVAL_MS;
    this.#nextPoll.set(PARTITION_POLL_INTERVAL_MS - passedMs);
  }

  #pollPartitionCounts(): void {
    for (const name of this.#partitionCountByTopic.keys()) {
      if (this.#hasNewPartitions(name)) this.#partitionCountByTopic.set(name, this.#broker.partitionCount(name));
    }
    this.#onTopicsChanged();
  }

  #hasNewPartitions(name: string): boolean {
    const known = this.#partitionCountByTopic.get(name) ?? 0;
    return known > 0 && this.#broker.partitionCount(name) > known;
  }
}

/** Like Pulsar's topic watcher, learns of created and deleted topics from the broker, in its next turn (S-42). */
export class PatternTopicSource implements TopicSource {
  readonly #broker: EmbeddedBroker;
  readonly #pattern: TopicPattern;
  #stopWatchingTopics: (() => void) | undefined;

  constructor(broker: EmbeddedBroker, pattern: TopicPattern) {
    this.#broker = broker;
    this.#pattern = pattern;
  }

  topics(): readonly string[] {
    return this.#broker.topics().filter((topic) => this.#pattern.matches(topic));
  }

  wants(topic: string): boolean {
    return this.#broker.hasTopic(topic);
  }

  follow(changed: () => void): void {
    this.#stopWatchingTopics = this.#broker.watchTopics((names) => {
      if (names.some((name) => this.#pattern.matches(name))) changed();
    });
  }

  close(): void {
    this.#stopWatchingTopics?.();
  }
}
