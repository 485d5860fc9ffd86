// Sizes each topic's prefetch to the messages that the application took in the last 100 ms. A fast handler then has
// enough to cover a round trip, while a slow one leaves the backlog to other workers.
import type { Clock } from '../../../ports/clock.js';

const MIN_PERIOD_MS = 100;
const MAX_PERIOD_MS = 1_000;
/** A prefetch that is too small is used up once per round trip, so it grows only if a period spans several. */
const ROUND_TRIPS_PER_PERIOD = 4;
/** With 1,000, a fast handler empties its queue while a Shared dispatcher still reads the next entries from storage. */
const MAX_PER_TOPIC = 2_000;
/** Permits cannot be revoked, so these two limits are divided among all topics, including idle ones. */
const MAX_MESSAGES = 10_000;
const MAX_BYTES = 32 * 1024 * 1024;
/** Until a message has arrived, its size is assumed to be this large. */
const UNKNOWN_MESSAGE_BYTES = 1024 * 1024;
/** The size estimate follows a larger message at once, and halves over about 70 smaller ones. */
const SIZE_DECAY = 0.99;

/** Counts events in the current and the previous period. */
class RecentCount {
  #startMs = -Infinity;
  #current = 0;
  #previous = 0;

  /** Counts one event, and returns the higher of the two periods' counts. */
  add(nowMs: number, periodMs: number): number {
    const ageMs = nowMs - this.#startMs;
    if (ageMs >= periodMs) {
      this.#previous = ageMs < 2 * periodMs ? this.#current : 0;
      this.#current = 0;
      this.#startMs = nowMs;
    }
    this.#current += 1;
    return Math.max(this.#current, this.#previous);
  }
}

export interface PrefetchedTopic {
  /** The recent round trip time to the topic's broker, or 0 if none was measured. */
  readonly roundTripMs: number;
}

export class AdaptivePrefetch {
  readonly #clock: Clock;
  readonly #total = new RecentCount();
  readonly #byTopic = new WeakMap<PrefetchedTopic, RecentCount>();
  #messageBytes = 0;
  #readsAhead = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** How many messages fit into the memory limit. It also caps the minimum prefetch. */
  get memoryLimit(): number {
    return MAX_BYTES / (this.#messageBytes || UNKNOWN_MESSAGE_BYTES);
  }

  /** From now on, only the count and memory limits apply. */
  readAhead(): void {
    this.#readsAhead = true;
  }

  /** Records the payload size of a message that entered the receive queue. */
  arrived(bytes: number): void {
    this.#messageBytes = Math.max(1, bytes, this.#messageBytes * SIZE_DECAY);
  }

  /** Records that the application took a message from `topic`, and returns that topic's new prefetch. */
  taken(topic: PrefetchedTopic, topicCount: number): number {
    let topicRate = this.#byTopic.get(topic);
    if (topicRate === undefined) this.#byTopic.set(topic, (topicRate = new RecentCount()));
    const nowMs = this.#clock.elapsedMs();
    const roundTripsMs = ROUND_TRIPS_PER_PERIOD * topic.roundTripMs;
    const periodMs = Math.min(Math.max(MIN_PERIOD_MS, roundTripsMs), MAX_PERIOD_MS);
    // Topics share one queue. Without an even share as its minimum, a topic could not catch up with a busier one.
    const wanted = Math.max(topicRate.add(nowMs, periodMs), this.#total.add(nowMs, MIN_PERIOD_MS) / topicCount);
    const limit = Math.min(MAX_MESSAGES, this.memoryLimit) / topicCount;
    return Math.floor(Math.min(this.#readsAhead ? limit : wanted, limit, MAX_PER_TOPIC));
  }
}
