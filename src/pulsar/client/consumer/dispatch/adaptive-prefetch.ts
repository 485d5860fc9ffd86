// Sizes each topic's prefetch to the messages that the application took in the last 100 ms. A fast handler then has
// enough to cover a round trip, while a slow one leaves the backlog to other workers.
import type { Clock } from '../../../../ports/clock.js';

const MIN_RATE_WINDOW_MS = 100;
const MAX_RATE_WINDOW_MS = 1_000;
/** A prefetch that is too small is used up once per round trip, so it grows only if a period spans several. */
const ROUND_TRIPS_PER_RATE_WINDOW = 4;
/** With 1,000, a fast handler empties its queue while a Shared dispatcher still reads the next entries from storage. */
const MAX_PREFETCH_PER_TOPIC = 2_000;
/** Permits cannot be revoked, so these two limits are divided among all topics, including idle ones. */
const MAX_TOTAL_PREFETCH_MESSAGES = 10_000;
const MAX_TOTAL_PREFETCH_BYTES = 32 * 1024 * 1024;
/** Until a message has arrived, its size is assumed to be this large. */
const ASSUMED_MESSAGE_BYTES = 1024 * 1024;
/** The size estimate follows a larger message at once, and halves over about 70 smaller ones. */
const MESSAGE_SIZE_ESTIMATE_DECAY = 0.99;

/** Counts events in the current and the previous period. */
class WindowedCounter {
  #windowStartMs = -Infinity;
  #currentCount = 0;
  #previousCount = 0;

  /** Counts one event, and returns the higher of the two periods' counts. */
  increment(nowMs: number, periodMs: number): number {
    const ageMs = nowMs - this.#windowStartMs;
    if (ageMs >= periodMs) {
      this.#previousCount = ageMs < 2 * periodMs ? this.#currentCount : 0;
      this.#currentCount = 0;
      this.#windowStartMs = nowMs;
    }
    this.#currentCount += 1;
    return Math.max(this.#currentCount, this.#previousCount);
  }
}

export interface PrefetchedTopic {
  /** The recent round trip time to the topic's broker, or 0 if none was measured. */
  readonly roundTripMs: number;
}

export class AdaptivePrefetch {
  readonly #clock: Clock;
  readonly #totalConsumedCounter = new WindowedCounter();
  readonly #consumedCounterByTopic = new WeakMap<PrefetchedTopic, WindowedCounter>();
  #estimatedMessageBytes = 0;
  #usesMaxPrefetch = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** How many messages fit into the memory limit. It also caps the minimum prefetch. */
  get maxMessagesInMemory(): number {
    return MAX_TOTAL_PREFETCH_BYTES / (this.#estimatedMessageBytes || ASSUMED_MESSAGE_BYTES);
  }

  /** From now on, only the count and memory limits apply. */
  useMaxPrefetch(): void {
    this.#usesMaxPrefetch = true;
  }

  /** Records the payload size of a message that entered the receive queue. */
  recordMessageSize(bytes: number): void {
    this.#estimatedMessageBytes = Math.max(1, bytes, this.#estimatedMessageBytes * MESSAGE_SIZE_ESTIMATE_DECAY);
  }

  /** Records that the application took a message from `topic`, and returns that topic's new prefetch. */
  recordConsumed(topic: PrefetchedTopic, topicCount: number): number {
    let topicRate = this.#consumedCounterByTopic.get(topic);
    if (topicRate === undefined) this.#consumedCounterByTopic.set(topic, (topicRate = new WindowedCounter()));
    const nowMs = this.#clock.elapsedMs();
    const roundTripsMs = ROUND_TRIPS_PER_RATE_WINDOW * topic.roundTripMs;
    const periodMs = Math.min(Math.max(MIN_RATE_WINDOW_MS, roundTripsMs), MAX_RATE_WINDOW_MS);
    // Topics share one queue. Without an even share as its minimum, a topic could not catch up with a busier one.
    const wanted = Math.max(
      topicRate.increment(nowMs, periodMs),
      this.#totalConsumedCounter.increment(nowMs, MIN_RATE_WINDOW_MS) / topicCount,
    );
    const limit = Math.min(MAX_TOTAL_PREFETCH_MESSAGES, this.maxMessagesInMemory) / topicCount;
    return Math.floor(Math.min(this.#usesMaxPrefetch ? limit : wanted, limit, MAX_PREFETCH_PER_TOPIC));
  }
}
