// Flow control for one registration. Messages dropped on arrival are never counted as queued, so the next grant replaces
// their permits automatically.

/** Brokers read the permit count as a signed 32-bit integer. */
const MAX_PERMITS_PER_FLOW = 2 ** 31 - 1;
/** Permits cannot be revoked, so a message that is retried forever must not keep adding spare ones. */
const MAX_UNUSED_SPARE_PERMITS = 100;
/** How far redeliveries of unchunked messages may exceed the prefetch. They all arrive in the receive queue. */
const MAX_MESSAGES_ABOVE_TARGET = 100;

export class Permits {
  /** Permits granted minus permits used. A large batch can make this negative. */
  #availableAtBroker = 0;
  /** Messages in the receive queue. */
  #queuedMessageCount = 0;
  /** Spare permits since the last top-up, which shows that the earlier ones were used. */
  #spareCount = 0;

  /** Whether the broker may send something now. */
  get areAvailable(): boolean {
    return this.#availableAtBroker > 0;
  }

  get availableAtBroker(): number {
    return this.#availableAtBroker;
  }

  get queuedMessageCount(): number {
    return this.#queuedMessageCount;
  }

  /** Records an entry that used `permitsUsed` permits and added `queued` messages to the queue. */
  recordReceivedEntry(permitsUsed: number, queued: number): void {
    this.#availableAtBroker -= permitsUsed;
    this.#queuedMessageCount += queued;
  }

  /** Records permits that are granted beyond the target. Later calls of `topUpTo` make up for them. */
  recordExtraPermits(permits: number): void {
    this.#availableAtBroker += permits;
  }

  /**
   * Returns how many permits to add to those for a redelivery. The broker may start a read as soon as it has the permits,
   * before it sees the request. One spare permit is then left for that read.
   */
  takeSpare(): number {
    return this.#spareCount++ < MAX_UNUSED_SPARE_PERMITS ? 1 : 0;
  }

  /** How many extra permits may still be granted beyond a prefetch of `target`. */
  roomAbove(target: number): number {
    return target + MAX_MESSAGES_ABOVE_TARGET - this.#queuedMessageCount - this.#availableAtBroker;
  }

  /** Adopts the broker's own count. */
  syncWithBroker(atBroker: number): void {
    this.#availableAtBroker = atBroker;
  }

  /** Records messages that left the receive queue, whether delivered or dropped. */
  recordDequeued(messages: number): void {
    this.#queuedMessageCount -= messages;
  }

  /**
   * Returns the permits to grant so that `target` messages are queued or in flight. Like Pulsar's clients, it waits
   * until half the target is missing, to send fewer commands (S-10).
   */
  topUpTo(target: number): number {
    const missing = Math.min(target - this.#queuedMessageCount - this.#availableAtBroker, MAX_PERMITS_PER_FLOW);
    if (missing < 1 || missing < Math.floor(target / 2)) return 0;
    this.#availableAtBroker += missing;
    this.#spareCount = 0;
    return missing;
  }
}
