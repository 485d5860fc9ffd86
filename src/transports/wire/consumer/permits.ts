// Flow control for one consumer. Messages dropped on arrival are never counted as queued, so the next grant replaces
// their permits automatically.

/** Brokers read the permit count as a signed 32-bit integer. */
const MAX_PERMITS_PER_FLOW = 2 ** 31 - 1;

export class Permits {
  /** Permits granted minus permits used. A large batch can make this negative. */
  #brokerPermits = 0;
  /** Messages in the receive queue. */
  #queuedMessages = 0;

  /** Whether the broker may send something now. */
  get areAvailable(): boolean {
    return this.#brokerPermits > 0;
  }

  get brokerPermits(): number {
    return this.#brokerPermits;
  }

  get queuedMessages(): number {
    return this.#queuedMessages;
  }

  /** A new registration starts with no permits. */
  reset(): void {
    this.#brokerPermits = 0;
    this.#queuedMessages = 0;
  }

  /** Records an entry that used `charged` permits and added `kept` messages to the queue. */
  recordArrival(permitsUsed: number, queued: number): void {
    this.#brokerPermits -= permitsUsed;
    this.#queuedMessages += queued;
  }

  /** Returns one permit to grant beyond the target. The next `topUpTo` makes up for it. */
  grantExtraPermit(): number {
    this.#brokerPermits += 1;
    return 1;
  }

  /** Adopts the broker's own count. */
  syncWithBroker(atBroker: number): void {
    this.#brokerPermits = atBroker;
  }

  /** Records messages that left the receive queue, whether delivered or dropped. */
  recordDequeued(messages: number): void {
    this.#queuedMessages -= messages;
  }

  /**
   * Returns the permits to grant so that `target` messages are queued or in flight. Like Pulsar's clients, it waits
   * until half the target is missing, to send fewer commands (S-10).
   */
  topUpTo(target: number): number {
    const missing = Math.min(target - this.#queuedMessages - this.#brokerPermits, MAX_PERMITS_PER_FLOW);
    if (missing < 1 || missing < Math.floor(target / 2)) return 0;
    this.#brokerPermits += missing;
    return missing;
  }
}
