// Passes negative acknowledgements to the official client in spaced bursts. Each one resets the client's single timer,
// so calls less than a third of its delay apart would postpone all redeliveries indefinitely.
import { Alarm } from '../../core/base/async/timers.js';
import type { Clock } from '../../ports/clock.js';
import type { OfficialMessageId } from './official-client.js';

/** The client's nack delay, set at subscribe. The minimum is 100, and a multiple of 3 gives an exact timer tick. */
export const NEGATIVE_ACK_DELAY_MS = 102;

/** Longer than the client's 34 ms tick, with a margin for late timers. */
export const MIN_FLUSH_INTERVAL_MS = 50;

export class NegativeAckQueue {
  readonly #clock: Clock;
  readonly #sendNack: (entry: string, id: OfficialMessageId) => void;
  /** Keyed by entry, because the client redelivers whole entries. */
  #pendingNacksByEntry = new Map<string, OfficialMessageId>();
  #nextFlushDeferred: PromiseWithResolvers<void> | undefined;
  readonly #flushAlarm: Alarm;
  #lastFlushAtMs = -Infinity;
  #closed = false;

  constructor(clock: Clock, sendNack: (entry: string, id: OfficialMessageId) => void) {
    this.#clock = clock;
    this.#flushAlarm = new Alarm(clock, () => this.#flush());
    this.#sendNack = sendNack;
  }

  /** Resolves when the client has the request, or it is no longer needed. */
  add(entry: string, id: OfficialMessageId): Promise<void> {
    if (this.#closed) return Promise.resolve();
    this.#pendingNacksByEntry.set(entry, id);
    this.#nextFlushDeferred ??= Promise.withResolvers();
    const waitMs = this.#lastFlushAtMs + MIN_FLUSH_INTERVAL_MS - this.#clock.elapsedMs();
    // Always defer, so that requests from one event loop turn form one burst.
    this.#flushAlarm.ensureSet(waitMs);
    return this.#nextFlushDeferred.promise;
  }

  /** Cancels a request after an acknowledgement or a redelivery. It would otherwise nack the copy being handled. */
  cancelNack(entry: string): void {
    this.#pendingNacksByEntry.delete(entry);
  }

  /** Call when the broker will redeliver all unacknowledged messages anyway. */
  clear(): void {
    this.#pendingNacksByEntry.clear();
  }

  close(): void {
    this.#closed = true;
    this.#pendingNacksByEntry.clear();
    this.#flushAlarm.cancel();
    this.#nextFlushDeferred?.resolve();
  }

  #flush(): void {
    const waiting = this.#pendingNacksByEntry;
    const burst = this.#nextFlushDeferred;
    this.#pendingNacksByEntry = new Map();
    this.#nextFlushDeferred = undefined;
    if (waiting.size > 0) this.#lastFlushAtMs = this.#clock.elapsedMs();
    for (const [entry, id] of waiting) this.#sendNack(entry, id);
    burst?.resolve();
  }
}
