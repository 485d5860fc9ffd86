// Flow control for one registration. Messages dropped on arrival are never counted as queued, so the next grant replaces
// their permits automatically.

/** Brokers read the permit count as a signed 32-bit integer. */
const MAX_PERMITS_PER_FLOW = 2 ** 31 - 1;

export class Permits {
  /** Permits granted minus permits used. A large batch can make this negative. */
  #availableAtBroker = 0;
  /** Messages in the receive queue. */
  #queuedMessageCount = 0;
  /** Permits for redelivered entries that have yet to arrive. */
  #reservedCount = 0;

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
    this.#reservedCount = Math.max(0, this.#reservedCount - permitsUsed);
    this.#queuedMessageCount += queued;
  }

  /** Records permits that are granted beyond the target. Later calls of `topUpTo` make up for them. */
  recordExtraPermits(permits: number): void {
    this.#availableAtBroker += permits;
  }

  /**
   * Returns the permits to grant for a redelivery. The broker may start a read as soon as it has them, before it sees the
   * request, so a spare one is left for that read. Permits cannot be revoked, so unused spare ones must not add up.
   */
  reserveForRedelivery(entryCount: number, target: number): number {
    const hasUnusedSpare = this.#availableAtBroker - this.#reservedCount > target;
    this.#reservedCount += entryCount;
    return hasUnusedSpare ? entryCount : entryCount + 1;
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
    return missing;
  }
}
