// Resolves a subscription's topics from names or a pattern, and follows new topics and partitions.
import { partitionName, partitionOf, withoutPartition } from '../../../core/message/topic-name.js';
import { toError } from '../../../core/base/errors.js';
import { PartitionGrowth } from './partition-growth.js';
import { TopicList } from './topic-list.js';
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

export interface Intervals {
  /** Milliseconds; 0 for never. */
  readonly partitionsUpdateMs: number;
  readonly patternUpdateMs: number;
}

/** The topics to attach to: the topic itself, or each of its partitions. */
export async function partitionsOf(context: WireContext, topic: string): Promise<string[]> {
  if (partitionOf(topic) >= 0) return [topic];
  return partitionNames(topic, await context.lookup.partitions(topic));
}

export class NamedTopics implements TopicSource {
  readonly #context: WireContext;
  readonly text: string;
  #names: readonly string[];
  readonly #intervals: Intervals;
  readonly #growth = new Map<string, PartitionGrowth>();
  readonly #topics = new Set<string>();
  #closed = false;

  /** @param names the full names of topics or individual partitions. */
  constructor(context: WireContext, names: readonly string[], intervals: Intervals) {
    this.#context = context;
    this.#names = [...new Set(names)];
    this.#intervals = intervals;
    this.text = this.#names.join(', ');
  }

  async open(changed: (topics: readonly string[]) => void): Promise<readonly string[]> {
    const found = await Promise.all(this.#names.map((name) => partitionsOf(this.#context, name)));
    for (const topic of found.flat()) this.#topics.add(topic);
    if (this.#closed) return [...this.#topics];
    for (const [index, name] of this.#names.entries()) {
      const count = (found[index] ?? []).filter((topic) => topic !== name).length;
      if (count > 0) this.#growth.set(name, this.#watch(name, count, changed));
    }
    return [...this.#topics];
  }

  exclude(topic: string): void {
    this.#names = this.#names.filter((name) => name !== topic);
    this.#growth.get(topic)?.close();
  }

  close(): void {
    this.#closed = true;
    for (const growth of this.#growth.values()) growth.close();
  }

  #watch(topic: string, count: number, changed: (topics: readonly string[]) => void): PartitionGrowth {
    const grew = (from: number, to: number): Promise<void> => {
      for (const name of partitionNames(topic, to).slice(from)) this.#topics.add(name);
      changed([...this.#topics]);
      return Promise.resolve();
    };
    return new PartitionGrowth(this.#context, { topic, count, everyMs: this.#intervals.partitionsUpdateMs, grew });
  }
}

export class PatternTopics implements TopicSource {
  readonly #context: WireContext;
  readonly #pattern: TopicPattern;
  readonly #list: TopicList;
  /** Each topic's partition count, and how many partitions were listed when it was fetched. */
  #counts = new Map<string, { readonly listed: number; readonly count: number }>();
  #changed: (topics: readonly string[]) => void = () => undefined;
  /** Serializes updates, so that a slow partition lookup cannot restore an older list. */
  #updates: Promise<unknown> = Promise.resolve();

  constructor(context: WireContext, pattern: TopicPattern, { patternUpdateMs }: Intervals) {
    this.#context = context;
    this.#pattern = pattern;
    this.#list = new TopicList(context, pattern, patternUpdateMs, (listed) => void this.#listChanged(listed));
  }

  get text(): string {
    return `pattern ${this.#pattern.text}`;
  }

  async open(changed: (topics: readonly string[]) => void): Promise<readonly string[]> {
    const topics = await this.#attachable(await this.#list.open());
    this.#changed = changed;
    // Report changes that happened while opening.
    void this.#listChanged(this.#list.topics);
    return topics;
  }

  close(): void {
    this.#changed = () => undefined;
    this.#list.close();
  }

  #listChanged(listed: ReadonlySet<string>): Promise<unknown> {
    const snapshot = [...listed];
    this.#updates = this.#updates.then(async () => this.#changed(await this.#attachable(snapshot)));
    return this.#updates;
  }

  async #attachable(listed: Iterable<string>): Promise<readonly string[]> {
    const counts = new Map<string, { readonly listed: number; readonly count: number }>();
    await Promise.all(
      [...listedPartitions(listed)].map(async ([base, now]) => {
        const known = this.#counts.get(base);
        const count = known?.listed === now ? known.count : await this.#partitions(base, known?.count ?? 0);
        counts.set(base, { listed: count < now ? -1 : now, count });
      }),
    );
    this.#counts = counts;
    return attachable(listed, new Map([...counts].map(([base, { count }]) => [base, count])));
  }

  /** Falls back to the known count on failure. The next list update tries again. */
  async #partitions(topic: string, known: number): Promise<number> {
    try {
      return await this.#context.lookup.partitionsNow(topic);
    } catch (error) {
      this.#context.options.logger?.debug(`partition lookup of ${topic} failed: ${toError(error).message}`);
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
