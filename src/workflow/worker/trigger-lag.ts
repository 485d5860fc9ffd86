// Delays signal timeouts while this worker catches up on the topics of a workflow's triggers. No marker can be published
// to those topics, so their progress is estimated from the publish times of the messages that arrive.
import { minutes, seconds } from '../../core/base/options.js';
import type { Clock, Timer } from '../../ports/clock.js';

/** A backlog counts as read once no late message has arrived for this long. */
const QUIET_MS = seconds(2);
const LATE_MS = seconds(1);
/** Longer than the pause of a subscription between two probes of a store that is down. */
const RETRY_MS = minutes(2);

export class TriggerLag {
  readonly #clock: Clock;
  /** The latest late message of each partition. */
  readonly #late: Map<string, { readonly publishedMs: number; readonly untilMs: number }> = new Map();
  readonly #timers: Set<Timer> = new Set();
  #startingUntilMs = Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call once the subscriptions are open. */
  start(): void {
    this.#startingUntilMs = this.#clock.now() + QUIET_MS;
  }

  handled(partition: string, publishedMs: number, isSettled: boolean): void {
    const nowMs = this.#clock.now();
    const known = this.#late.get(partition);
    if (!isSettled) {
      const oldestMs =
        known !== undefined && known.untilMs > nowMs ? Math.min(known.publishedMs, publishedMs) : publishedMs;
      this.#late.set(partition, { publishedMs: oldestMs, untilMs: nowMs + RETRY_MS });
    } else if (nowMs - publishedMs >= LATE_MS || known?.publishedMs === publishedMs)
      this.#late.set(partition, { publishedMs, untilMs: nowMs + QUIET_MS });
  }

  /** Calls `send` with the time up to which the topics are read. If that is before `wantedMs`, it waits a little first. */
  report(wantedMs: number, send: (readUpToMs: number) => void): void {
    if (this.#readUpToMs() >= wantedMs) return send(wantedMs);
    const timer = this.#clock.setTimer(QUIET_MS, () => {
      this.#timers.delete(timer);
      send(Math.min(wantedMs, this.#readUpToMs()));
    });
    this.#timers.add(timer);
  }

  close(): void {
    for (const timer of this.#timers) timer.cancel();
  }

  #readUpToMs(): number {
    const nowMs = this.#clock.now();
    if (nowMs < this.#startingUntilMs) return 0;
    return Math.min(
      ...[...this.#late.values()].flatMap(({ publishedMs, untilMs }) => (untilMs > nowMs ? publishedMs : [])),
    );
  }
}
