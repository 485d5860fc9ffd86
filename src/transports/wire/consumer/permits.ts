// Flow control for one consumer. Messages dropped on arrival are never counted as queued, so the next grant replaces
// their permits automatically.

/** Brokers read the permit count as a signed 32-bit integer. */
const MAX_GRANT = 2 ** 31 - 1;

export class Permits {
  /** Permits granted minus permits used. A large batch can make this negative. */
  #atBroker = 0;
  /** Messages in the receive queue. */
  #queued = 0;

  /** Whether the broker may send something now. */
  get areAvailable(): boolean {
    return this.#atBroker > 0;
  }

  get atBroker(): number {
    return this.#atBroker;
  }

  get queued(): number {
    return this.#queued;
  }

  /** A new registration starts with no permits. */
  reset(): void {
    this.#atBroker = 0;
    this.#queued = 0;
  }

  /** Records an entry that used `charged` permits and added `kept` messages to the queue. */
  arrived(permitsUsed: number, queued: number): void {
    this.#atBroker -= permitsUsed;
    this.#queued += queued;
  }

  /** Returns one permit to grant beyond the target. The next `take` makes up for it. */
  takeExtra(): number {
    this.#atBroker += 1;
    return 1;
  }

  /** Adopts the broker's own count. */
  correct(atBroker: number): void {
    this.#atBroker = atBroker;
  }

  /** Records messages that left the receive queue, whether delivered or dropped. */
  dequeued(messages: number): void {
    this.#queued -= messages;
  }

  /**
   * Returns the permits to grant so that `target` messages are queued or in flight. Like Pulsar's clients, it waits
   * until half the target is missing, to send fewer commands (S-10).
   */
  take(target: number): number {
    const missing = Math.min(target - this.#queued - this.#atBroker, MAX_GRANT);
    if (missing < 1 || missing < Math.floor(target / 2)) return 0;
    this.#atBroker += missing;
    return missing;
  }
}
