// Manages a subscription's consumers, one per topic or partition. Adds and removes them as topics change, and retries
// failed registrations.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../../core/base/bounded.js';
import { TransportError, toError } from '../../../core/base/errors.js';
import { Semaphore } from '../../../core/base/async/semaphore.js';
import { partitionOf, withoutPartition } from '../../../core/message/topic-name.js';
import type { Timer } from '../../../ports/clock.js';
import type { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import { createReconnectBackoff } from '../network/retry-transient.js';
import type { TopicConsumer } from './topic-consumer.js';
import type { ResolvedWireOptions } from '../network/wire-options.js';

/** Limits concurrent registrations, so that a broker does not have to open thousands of ledgers at once. */
const MAX_CONCURRENT_SUBSCRIBES = 50;
/** How many removed topics to remember, because their messages may still be settled. */
const MAX_REMEMBERED_REMOVED_TOPICS = 1_000;

export interface TopicConsumersDependencies {
  /** For logs. */
  readonly logLabel: string;
  /** Set while a new topic or partition has no consumer. */
  readonly stall: OperationStallTracker;
  /** The message of an error, for the text of a log line. */
  readonly messageOf: (error: unknown) => string;
  /** @param isNewPartition whether other partitions of the topic are already being consumed. */
  readonly create: (topic: string, isNewPartition: boolean) => TopicConsumer;
  /** Whether to skip a topic that was deleted after it was listed. */
  readonly skipsMissingTopics: (topic: string) => boolean;
  /** Called when a consumer is added after the initial ones. */
  readonly onAdded: (consumer: TopicConsumer) => void;
  /** Called after the consumer of a removed topic has closed. */
  readonly onRemoved: (consumer: TopicConsumer) => void;
}

export class TopicConsumers {
  readonly #deps: TopicConsumersDependencies;
  readonly #options: ResolvedWireOptions;
  readonly #subscribeLimit = new Semaphore(MAX_CONCURRENT_SUBSCRIBES);
  readonly #byTopic = new Map<string, TopicConsumer>();
  readonly #removedTopics: LRUCache<string, true> = countedCache(MAX_REMEMBERED_REMOVED_TOPICS);
  /** The desired topics, or undefined if no change is pending. */
  #desiredTopics: readonly string[] | undefined;
  #isUpdating = false;
  #consecutiveFailureCount = 0;
  #retryTimer: Timer | undefined;
  #closed = false;

  constructor(deps: TopicConsumersDependencies, options: ResolvedWireOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  get size(): number {
    return this.#byTopic.size;
  }

  get(topic: string): TopicConsumer | undefined {
    return this.#byTopic.get(topic);
  }

  all(): readonly TopicConsumer[] {
    return [...this.values()];
  }

  values(): Iterable<TopicConsumer> {
    return this.#byTopic.values();
  }

  /** Whether the topic was recently removed. */
  wasRemoved(topic: string): boolean {
    return this.#removedTopics.has(topic);
  }

  /** Opens the initial consumers. @throws TransportError if any of them fails. */
  async open(topics: readonly string[]): Promise<void> {
    const additions = topics.map((topic) => this.#add(topic, false));
    const failed = (await Promise.allSettled(additions)).find((addition) => addition.status === 'rejected');
    if (failed !== undefined) throw failed.reason as Error;
  }

  /** Sets the desired topics and applies the change in the background. */
  setTopics(topics: readonly string[]): void {
    this.#desiredTopics = topics;
    if (!this.#isUpdating) void this.#applyDesiredTopics();
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#deps.stall.clear();
    this.#retryTimer?.cancel();
    await Promise.all(this.all().map((consumer) => consumer.close()));
  }

  async #applyDesiredTopics(): Promise<void> {
    this.#isUpdating = true;
    this.#retryTimer?.cancel();
    while (this.#desiredTopics !== undefined && !this.#closed) {
      const wanted = this.#desiredTopics;
      this.#desiredTopics = undefined;
      const failed = await this.#reconcileTopics(new Set(wanted));
      if (failed === 0) this.#consecutiveFailureCount = 0;
      else if ((this.#desiredTopics as readonly string[] | undefined) === undefined) {
        this.#scheduleRetry(wanted);
        break;
      }
    }
    this.#isUpdating = false;
  }

  /** Returns the number of failed registrations. */
  async #reconcileTopics(wanted: ReadonlySet<string>): Promise<number> {
    const subscribed = new Set(this.all().map(({ topic }) => withoutPartition(topic)));
    const obsolete = this.all().filter(({ topic }) => !wanted.has(topic));
    await Promise.all(obsolete.map((consumer) => this.#remove(consumer)));
    const added = [...wanted.difference(this.#byTopic)];
    if (added.length > 0 && this.#consecutiveFailureCount === 0 && !this.#closed) {
      this.#deps.stall.set(new Error(`${this.#deps.logLabel}: the broker has not accepted a consumer on a new topic`));
    }
    const additions = added.map(async (topic) => {
      const consumer = await this.#add(topic, partitionOf(topic) >= 0 && subscribed.has(withoutPartition(topic)));
      if (consumer !== undefined) this.#deps.onAdded(consumer);
    });
    const failed = (await Promise.allSettled(additions)).filter((addition) => addition.status === 'rejected');
    if (failed.length > 0 && !this.#closed) this.#reportFailure(failed.length, failed[0]?.reason);
    else this.#deps.stall.clear();
    return failed.length;
  }

  /** Returns undefined for a skipped topic. @throws TransportError */
  #add(topic: string, isNewPartition: boolean): Promise<TopicConsumer | undefined> {
    return this.#subscribeLimit.run(async () => {
      if (this.#closed) return undefined;
      const consumer = this.#deps.create(topic, isNewPartition);
      this.#byTopic.set(topic, consumer);
      this.#removedTopics.delete(topic);
      try {
        await consumer.open();
        return consumer;
      } catch (error) {
        this.#byTopic.delete(topic);
        await consumer.close();
        if (
          this.#deps.skipsMissingTopics(topic) &&
          error instanceof TransportError &&
          error.code === 'TOPIC_NOT_FOUND'
        ) {
          return;
        }
        throw error;
      }
    });
  }

  async #remove(consumer: TopicConsumer): Promise<void> {
    this.#byTopic.delete(consumer.topic);
    this.#removedTopics.set(consumer.topic, true);
    await consumer.close();
    this.#deps.onRemoved(consumer);
  }

  #scheduleRetry(wanted: readonly string[]): void {
    if (this.#closed) return;
    this.#consecutiveFailureCount += 1;
    const waitMs = createReconnectBackoff(this.#options)(this.#consecutiveFailureCount);
    this.#retryTimer = this.#options.clock.setTimer(waitMs, () => this.setTopics(this.#desiredTopics ?? wanted));
  }

  #reportFailure(count: number, reason: unknown): void {
    this.#deps.stall.set(toError(reason));
    const text = `${this.#deps.logLabel}: ${count} topics could not be subscribed to and will be retried`;
    this.#options.logger?.warn(`${text}; first error: ${this.#deps.messageOf(reason)}`, { error: reason });
  }
}
