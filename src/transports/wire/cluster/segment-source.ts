// Replaces each scalable topic of a source with its segments, and keeps the subscription registered with those topics.
import { TransportError, toError } from '../../../core/base/errors.js';
import { isScalableTopic, withDomain, withoutPartition } from '../../../core/message/topic-name.js';
import { StallSlot } from '../../../ports/stall-slot.js';
import { mayHaveSegments, type LayoutHandle } from './layouts.js';
import { SubscriptionRegistration } from './subscription-registration.js';
import type { Segment } from './segments.js';
import type { TopicSource } from './topic-source.js';
import type { WireContext } from './wire-context.js';

export interface SegmentSourceOptions {
  /** The topics that are named. Empty for a pattern. */
  readonly topics: readonly string[];
  readonly subscription: string;
  /** False for a reader. */
  readonly isDurable: boolean;
  readonly isTransactional: boolean;
  readonly createsTopics: boolean;
}

interface WatchedTopic {
  readonly layout: LayoutHandle;
  readonly stall: StallSlot;
  /** Undefined for a reader. */
  readonly registration: SubscriptionRegistration | undefined;
  /** Undefined while the topic is consumed as a classic one. */
  segments: readonly Segment[] | undefined;
}

export class SegmentSource implements TopicSource {
  readonly #context: WireContext;
  readonly #classicSource: TopicSource;
  readonly #options: SegmentSourceOptions;
  readonly #watchedTopics = new Map<string, WatchedTopic>();
  #closed = false;
  #classicTopics: readonly string[] = [];
  /** Undefined until `open` has listed the topics. */
  #onChange: ((topics: readonly string[]) => void) | undefined;

  constructor(context: WireContext, classicSource: TopicSource, options: SegmentSourceOptions) {
    this.#context = context;
    this.#classicSource = classicSource;
    this.#options = options;
  }

  get text(): string {
    return this.#classicSource.text;
  }

  /** The segments of each scalable topic. */
  layouts(): readonly (readonly Segment[])[] {
    return [...this.#watchedTopics.values()].flatMap(({ segments }) => (segments === undefined ? [] : [segments]));
  }

  /** The segments of the scalable topic that `name` belongs to. Empty for a classic topic. */
  layoutOf(name: string): readonly Segment[] {
    return this.#watchedTopics.get(withoutPartition(name))?.segments ?? [];
  }

  segment(name: string): Segment | undefined {
    return this.layoutOf(name).find((segment) => segment.name === name);
  }

  async open(changed: (topics: readonly string[]) => void): Promise<readonly string[]> {
    const named = [...new Set(this.#options.topics)].filter(mayHaveSegments);
    await Promise.all(named.map((topic) => this.#watch(topic).opened));
    for (const [topic, { layout }] of this.#watchedTopics)
      if (layout.segments() !== undefined) this.#classicSource.exclude?.(topic);
    this.#classicTopics = await this.#classicSource.open((topics) => this.#classicChanged(topics));
    for (const [topic, watched] of this.#watchedTopics) this.#adoptLayout(topic, watched);
    this.#onChange = changed;
    this.#watchPatternMatches();
    return this.topics();
  }

  /** Call once the first consumers exist, because registering starts missing cursors at the earliest message. */
  async register(): Promise<void> {
    const scalable = [...this.#watchedTopics.values()].filter(({ segments }) => segments !== undefined);
    await Promise.all(scalable.map(async ({ registration }) => registration?.open()));
  }

  topics(): readonly string[] {
    const segments = this.layouts().flat();
    if (segments.length === 0) return this.#classicTopics;
    const classic = this.#classicTopics.filter((topic) => this.layoutOf(topic).length === 0);
    return [...classic, ...segments.map(({ name }) => name)];
  }

  close(): void {
    this.#closed = true;
    this.#classicSource.close();
    for (const { layout, stall, registration } of this.#watchedTopics.values()) {
      layout.close();
      registration?.close();
      stall.clear();
    }
  }

  #watch(topic: string): LayoutHandle {
    const { subscription, createsTopics, isDurable } = this.#options;
    const layout = this.#context.layouts.watch(topic, createsTopics, () => this.#layoutChanged(topic));
    const stall = new StallSlot(this.#context.reports, { kind: 'connection', topic, subscription });
    const registration = isDurable ? new SubscriptionRegistration(this.#context, topic, subscription) : undefined;
    this.#watchedTopics.set(topic, { layout, stall, registration, segments: undefined });
    return layout;
  }

  #classicChanged(topics: readonly string[]): void {
    this.#classicTopics = topics;
    if (this.#onChange === undefined) return;
    this.#watchPatternMatches();
    this.#onChange(this.topics());
  }

  /** Watches the topics that match a pattern. A migrated topic stays, although it leaves the broker's list. */
  #watchPatternMatches(): void {
    if (this.#options.topics.length > 0 || this.#closed) return;
    const matches = new Set(this.#classicTopics.map(withoutPartition).filter(mayHaveSegments));
    for (const [topic, { layout }] of this.#watchedTopics) {
      if (matches.delete(topic) || layout.segments() !== undefined) continue;
      layout.close();
      this.#watchedTopics.delete(topic);
    }
    for (const topic of matches) void this.#watch(topic).opened.then(() => this.#layoutChanged(topic));
  }

  #layoutChanged(topic: string): void {
    const watched = this.#watchedTopics.get(topic);
    if (this.#onChange === undefined || watched === undefined || this.#closed) return;
    const previous = watched.segments;
    try {
      this.#adoptLayout(topic, watched);
    } catch (error) {
      return watched.stall.set(toError(error));
    }
    if (watched.segments === previous) return;
    // No segment in common means a migration, or a topic that was deleted and created again.
    const known = new Set(previous?.map(({ identity }) => identity));
    if (watched.segments?.some(({ identity }) => known.has(identity)) === false) void watched.registration?.renew();
    this.#onChange(this.topics());
  }

  /** @throws TransportError NOT_SUPPORTED if a transactional consumer's classic topic has become scalable. */
  #adoptLayout(topic: string, watched: WatchedTopic): void {
    const segments = watched.layout.segments();
    if (segments !== undefined && watched.segments === undefined && !isScalableTopic(topic)) {
      const { subscription, isTransactional, isDurable, topics } = this.#options;
      const scalable = withDomain('topic', topic);
      if (isTransactional) {
        const remedy = `name it ${scalable} and publish only to scalable topics, or remove "transactional"`;
        const text = `${topic} is a scalable topic, which classic transactions cannot consume; ${remedy}`;
        throw new TransportError('NOT_SUPPORTED', text, { retriable: false });
      }
      const { logger } = this.#context.options;
      const text = `subscription "${subscription}" follows ${topic} to the scalable topic ${scalable}`;
      if (topics.length === 0)
        logger?.warn(`${text}; subscribe to it by name, because a restarted pattern will miss it`);
      else if (isDurable) logger?.info(text);
      this.#classicSource.exclude?.(topic);
    }
    watched.segments = segments;
  }
}
