// Replaces each scalable topic of a source with its segments, and keeps the subscription registered with those topics.
import { TransportError, toError } from '../../../core/base/errors.js';
import { isScalableTopic, withDomain, withoutPartition } from '../../../core/message/topic-name.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import { mayHaveSegments, type SegmentLayoutHandle } from './segment-layout-watches.js';
import { ScalableSubscriptionRegistration } from './subscription-registration.js';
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
  readonly startsAtLatest: boolean;
  readonly createsMissingTopics: boolean;
}

interface WatchedTopic {
  readonly layout: SegmentLayoutHandle;
  readonly layoutErrorStall: OperationStallTracker;
  /** Undefined for a reader. */
  readonly registration: ScalableSubscriptionRegistration | undefined;
  /** Undefined while the topic is consumed as a classic one. */
  segments: readonly Segment[] | undefined;
}

export class SegmentSource implements TopicSource {
  readonly #context: WireContext;
  readonly #nonScalableSource: TopicSource;
  readonly #options: SegmentSourceOptions;
  readonly #watchedTopics = new Map<string, WatchedTopic>();
  /** The topics on which the subscription existed before it opened. Only filled with `startsAtLatest`. */
  readonly #resumedTopics: Set<string> = new Set();
  #closed = false;
  #nonScalableTopics: readonly string[] = [];
  /** Undefined until `open` has listed the topics. */
  #onChange: ((topics: readonly string[]) => void) | undefined;

  constructor(context: WireContext, nonScalableSource: TopicSource, options: SegmentSourceOptions) {
    this.#context = context;
    this.#nonScalableSource = nonScalableSource;
    this.#options = options;
  }

  get text(): string {
    return this.#nonScalableSource.text;
  }

  /** The segments of each scalable topic. */
  segmentsPerTopic(): readonly (readonly Segment[])[] {
    return [...this.#watchedTopics.values()].flatMap(({ segments }) => (segments === undefined ? [] : [segments]));
  }

  /** The segments of the scalable topic that `name` belongs to. Empty for a classic topic. */
  segmentsOfTopic(name: string): readonly Segment[] {
    return this.#watchedTopics.get(withoutPartition(name))?.segments ?? [];
  }

  findSegment(name: string): Segment | undefined {
    return this.segmentsOfTopic(name).find((segment) => segment.name === name);
  }

  /** Whether the segment may be newer than the subscription and have no cursor, as after a migration or a late registration. */
  mayLackCursor({ name, isLegacy }: Segment): boolean {
    if (isLegacy) return false;
    return this.#resumedTopics.has(withoutPartition(name)) || this.segmentsOfTopic(name).some((each) => each.isLegacy);
  }

  /** See `SubscriptionHealth.warning`. */
  warning(): string | undefined {
    for (const { layout, registration } of this.#watchedTopics.values()) {
      const warning = layout.warning() ?? registration?.warning;
      if (warning !== undefined) return warning;
    }
    return undefined;
  }

  async open(changed: (topics: readonly string[]) => void): Promise<readonly string[]> {
    const named = [...new Set(this.#options.topics)].filter(mayHaveSegments);
    await Promise.all(named.map((topic) => this.#watchSegmentLayout(topic).opened));
    for (const [topic, { layout, registration }] of this.#watchedTopics) {
      if (layout.segments() === undefined) continue;
      this.#nonScalableSource.exclude?.(topic);
      if (this.#options.startsAtLatest && (await registration?.subscriptionExists()) === true) {
        this.#resumedTopics.add(topic);
      }
    }
    this.#nonScalableTopics = await this.#nonScalableSource.open((topics) => this.#onNonScalableTopicsChanged(topics));
    for (const [topic, watched] of this.#watchedTopics) this.#applySegmentLayout(topic, watched);
    this.#onChange = changed;
    this.#watchPatternMatches();
    return this.topics();
  }

  /** Call once the first consumers exist, because registering starts missing cursors at the earliest message. */
  async registerSubscriptions(): Promise<void> {
    const scalable = [...this.#watchedTopics.values()].filter(({ segments }) => segments !== undefined);
    await Promise.all(scalable.map(async ({ registration }) => registration?.open()));
  }

  topics(): readonly string[] {
    const segments = this.segmentsPerTopic().flat();
    if (segments.length === 0) return this.#nonScalableTopics;
    const classic = this.#nonScalableTopics.filter((topic) => this.segmentsOfTopic(topic).length === 0);
    return [...classic, ...segments.map(({ name }) => name)];
  }

  close(): void {
    this.#closed = true;
    this.#nonScalableSource.close();
    for (const { layout, layoutErrorStall, registration } of this.#watchedTopics.values()) {
      layout.close();
      registration?.close();
      layoutErrorStall.clear();
    }
  }

  #watchSegmentLayout(topic: string): SegmentLayoutHandle {
    const { subscription, createsMissingTopics, isDurable } = this.#options;
    const layout = this.#context.layouts.watch(topic, createsMissingTopics, () => this.#onSegmentLayoutChanged(topic));
    const stall = new OperationStallTracker(this.#context.reports, { kind: 'connection', topic, subscription });
    const registration = isDurable
      ? new ScalableSubscriptionRegistration(this.#context, topic, subscription)
      : undefined;
    this.#watchedTopics.set(topic, { layout, layoutErrorStall: stall, registration, segments: undefined });
    return layout;
  }

  #onNonScalableTopicsChanged(topics: readonly string[]): void {
    this.#nonScalableTopics = topics;
    if (this.#onChange === undefined) return;
    this.#watchPatternMatches();
    this.#onChange(this.topics());
  }

  /** Watches the topics that match a pattern. A migrated topic stays, although it leaves the broker's list. */
  #watchPatternMatches(): void {
    if (this.#options.topics.length > 0 || this.#closed) return;
    const matches = new Set(this.#nonScalableTopics.map(withoutPartition).filter(mayHaveSegments));
    for (const [topic, { layout }] of this.#watchedTopics) {
      const isMatch = matches.delete(topic);
      if (isMatch || layout.segments() !== undefined) continue;
      layout.close();
      this.#watchedTopics.delete(topic);
    }
    for (const topic of matches) {
      void this.#watchSegmentLayout(topic).opened.then(() => this.#onSegmentLayoutChanged(topic));
    }
  }

  #onSegmentLayoutChanged(topic: string): void {
    const watched = this.#watchedTopics.get(topic);
    if (this.#onChange === undefined || watched === undefined || this.#closed) return;
    const previous = watched.segments;
    try {
      this.#applySegmentLayout(topic, watched);
    } catch (error) {
      return watched.layoutErrorStall.set(toError(error));
    }
    if (watched.segments === previous) return;
    // No segment in common means a migration, or a topic that was deleted and created again.
    const known = new Set(previous?.map(({ identity }) => identity));
    if (watched.segments?.some(({ identity }) => known.has(identity)) === false) void watched.registration?.renew();
    this.#onChange(this.topics());
  }

  /** @throws TransportError NOT_SUPPORTED if a transactional consumer's classic topic has become scalable. */
  #applySegmentLayout(topic: string, watched: WatchedTopic): void {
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
      if (topics.length === 0) {
        logger?.warn(`${text}; subscribe to it by name, because a restarted pattern will miss it`);
      } else if (isDurable) logger?.info(text);
      this.#nonScalableSource.exclude?.(topic);
    }
    watched.segments = segments;
  }
}
