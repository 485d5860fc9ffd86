// Delays signal timeouts while this worker catches up on the topics of a workflow's triggers. No marker can be published
// to those topics, so their progress is estimated from the publish times of the messages that arrive.
import { minutes, seconds } from '../../core/base/options.js';
import type { Delivery } from '../../core/handler/delivery.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import { DEFAULT_REDELIVERY_POLICY } from '../../core/outcome/redelivery-policy.js';
import type { Clock, Timer } from '../../ports/clock.js';

/** A backlog counts as read once no late message has arrived for this long. */
const QUIET_TIME_UNTIL_CAUGHT_UP_MS = seconds(2);
const LATE_MESSAGE_THRESHOLD_MS = seconds(1);
/** Longer than the pause of a subscription between two probes of a store that is down. */
const RETRYING_MESSAGE_TTL_MS = minutes(2);

/** Holds back the timeouts after `publishedMs`. It expires, because the messages may move to another worker. */
interface LaggingMessage {
  readonly publishedMs: number;
  readonly expiresAtMs: number;
}

export class TriggerLagTracker {
  readonly #clock: Clock;
  /** The latest late message of each partition. */
  readonly #lateMessageByPartition: Map<string, LaggingMessage> = new Map();
  /** The messages that wait for a retry. */
  readonly #retryingMessages: Map<string, LaggingMessage> = new Map();
  readonly #timers: Set<Timer> = new Set();
  #startupGraceUntilMs = Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call once the subscriptions are open. */
  start(): void {
    this.#startupGraceUntilMs = this.#clock.now() + QUIET_TIME_UNTIL_CAUGHT_UP_MS;
  }

  onMessageHandled(
    { id, originId, publishTimeMs: publishedMs, attempt, maxDeliveries }: Delivery,
    { kind }: Outcome,
  ): void {
    const nowMs = this.#clock.now();
    const key = `${id.topic} ${originId}`;
    const wasRetrying = this.#retryingMessages.delete(key);
    // The default policy is the upper bound, so that one bad message cannot delay timeouts forever.
    const { maxDeliveries: limit, backoff } = DEFAULT_REDELIVERY_POLICY;
    if (kind === 'dependency-down' || (kind === 'retry' && attempt < Math.min(limit, maxDeliveries))) {
      this.#retryingMessages.set(key, {
        publishedMs,
        expiresAtMs: nowMs + backoff(attempt - 1, () => 1) + RETRYING_MESSAGE_TTL_MS,
      });
    } else if (wasRetrying || nowMs - publishedMs >= LATE_MESSAGE_THRESHOLD_MS)
      this.#lateMessageByPartition.set(id.topic, { publishedMs, expiresAtMs: nowMs + QUIET_TIME_UNTIL_CAUGHT_UP_MS });
  }

  /** Calls `send` with the time up to which the topics are read. If that is before `wantedMs`, it waits a little first. */
  reportWatermark(wantedMs: number, send: (readUpToMs: number) => void): void {
    if (this.#computeWatermarkMs() >= wantedMs) return send(wantedMs);
    const timer = this.#clock.setTimer(QUIET_TIME_UNTIL_CAUGHT_UP_MS, () => {
      this.#timers.delete(timer);
      send(Math.min(wantedMs, this.#computeWatermarkMs()));
    });
    this.#timers.add(timer);
  }

  close(): void {
    for (const timer of this.#timers) timer.cancel();
  }

  #computeWatermarkMs(): number {
    const nowMs = this.#clock.now();
    if (nowMs < this.#startupGraceUntilMs) return 0;
    let oldestMs = Infinity;
    for (const holds of [this.#lateMessageByPartition, this.#retryingMessages])
      for (const [key, { publishedMs, expiresAtMs }] of holds) {
        if (expiresAtMs > nowMs) oldestMs = Math.min(oldestMs, publishedMs);
        else holds.delete(key);
      }
    return oldestMs;
  }
}
