// The send timeout of a queue of publishes. One timer is enough, because the oldest publish always expires first.
import { Alarm } from '../../../core/base/async/timers.js';
import type { Clock } from '../../../ports/clock.js';

export class SendTimeout {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #oldestPublishedAtMs: () => number | undefined;
  readonly #onSendTimeout: () => void;
  readonly #alarm: Alarm;

  /**
   * @param oldestPublishedAtMs a reading of `Clock.elapsedMs`, or undefined if there is nothing to watch.
   * @param onSendTimeout must remove the oldest publish.
   */
  constructor(
    clock: Clock,
    timeoutMs: number,
    oldestPublishedAtMs: () => number | undefined,
    onSendTimeout: () => void,
  ) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#oldestPublishedAtMs = oldestPublishedAtMs;
    this.#onSendTimeout = onSendTimeout;
    this.#alarm = new Alarm(clock, () => this.#checkOldest());
  }

  /** Starts the timer if necessary. Call after adding a publish. */
  ensureTimer(): void {
    if (this.#alarm.isSet || this.#timeoutMs === Infinity) return;
    this.#alarm.set(this.#leftMs());
  }

  stop(): void {
    this.#alarm.cancel();
  }

  /** The publish that started the timer has usually been confirmed, so check the current oldest one. */
  #checkOldest(): void {
    if (this.#leftMs() <= 0) this.#onSendTimeout();
    this.ensureTimer();
  }

  #leftMs(): number {
    const publishedAtMs = this.#oldestPublishedAtMs();
    return publishedAtMs === undefined ? Infinity : publishedAtMs + this.#timeoutMs - this.#clock.elapsedMs();
  }
}
