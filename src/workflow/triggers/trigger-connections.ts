// Tracks whether this worker's consumers of trigger topics are connected. After a broker outage, each producer and consumer
// reconnects at its own pace, so a barrier can arrive before a message that was published long before it.
import type { Clock } from '../../ports/clock.js';
import type { TriggerLag } from './shared-lags.js';

export class TriggerConnections {
  readonly #clock: Clock;
  readonly #settleMs: number;
  readonly #lostConsumers: Set<string> = new Set();
  /** When the first consumer was lost, or the last one came back. */
  #changedMs = -Infinity;

  /** @param settleMs how long a consumer that has reconnected needs to receive the first message of a backlog */
  constructor(clock: Clock, settleMs: number) {
    this.#clock = clock;
    this.#settleMs = settleMs;
  }

  /** @param consumer names a handler and a partition */
  onChanged(consumer: string, isConnected: boolean): void {
    const wereAllConnected = this.#lostConsumers.size === 0;
    if (isConnected) this.#lostConsumers.delete(consumer);
    else this.#lostConsumers.add(consumer);
    const areAllConnected = this.#lostConsumers.size === 0;
    if (areAllConnected !== wereAllConnected) this.#changedMs = this.#clock.now();
  }

  /**
   * A connection may have been silent long before it was lost, so this lag covers every message. It is not shared,
   * because the broker gives the messages of a lost consumer to the workers that are connected.
   */
  get lag(): TriggerLag | undefined {
    const expiresAtMs = this.#lostConsumers.size > 0 ? Infinity : this.#changedMs + this.#settleMs;
    if (expiresAtMs <= this.#clock.now()) return undefined;
    return { reason: 'disconnected', publishedMs: 0, sinceMs: this.#changedMs, expiresAtMs };
  }
}
