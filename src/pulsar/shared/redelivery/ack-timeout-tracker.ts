// Requests redelivery of messages that the application neither acked nor nacked in time. Stores only ids.
import type { Backoff } from '../../../core/outcome/backoff.js';
import { toError } from '../../../core/base/errors.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { checkOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import { OptionChecker, seconds } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';
import {
  REDELIVERY_REQUEST_OPTIONS,
  checkRequestOptions,
  type NegativeAckTrackerOptions,
} from './negative-ack-options.js';
import { NegativeAckTracker, dueTimeAfter, type NackedMessage } from './negative-ack-tracker.js';

/** @advanced */
export interface AckTimeoutTrackerOptions extends Pick<
  NegativeAckTrackerOptions,
  'redeliver' | 'random' | 'maxIdsPerRequest' | 'retryRequestMs' | 'onRequestFailed'
> {
  /** The source of time and timers, usually `systemClock`. */
  readonly clock: Pick<Clock, 'elapsedMs' | 'setTimer'>;
  /** Milliseconds that a message may stay unacknowledged, at least 1,000 as in the Java client. */
  readonly timeoutMs: number;
  /** Extra time added to `timeoutMs`, based on the redelivery count. @default none */
  readonly backoff?: Backoff | undefined;
  /** Called if `backoff` throws or returns an invalid delay. Only `timeoutMs` then applies. @default none */
  readonly onBackoffFailed?: ((error: Error) => void) | undefined;
}

export const MIN_ACK_TIMEOUT_MS = seconds(1);

const ACK_TIMEOUT_TRACKER_OPTIONS = {
  ...REDELIVERY_REQUEST_OPTIONS,
  timeoutMs: option.durationMs({ minMs: MIN_ACK_TIMEOUT_MS, required: 'a duration in milliseconds' }),
} satisfies OptionTable<AckTimeoutTrackerOptions>;

/**
 * Tracks an ack timeout per entry, from the delivery of its first message until its last is settled. Timeouts
 * have millisecond precision and never fire early; other clients round up to a tick. Each entry uses about 100
 * bytes, and all share one timer.
 * @advanced
 */
export class AckTimeoutTracker {
  readonly #redeliveryScheduler: NegativeAckTracker;
  readonly #now: () => number;
  readonly #timeoutMs: number;
  readonly #backoff: Backoff | undefined;
  readonly #random: () => number;
  readonly #onBackoffFailed: ((error: Error) => void) | undefined;

  /** @throws ConfigurationError naming every option that is wrong. */
  constructor(options: AckTimeoutTrackerOptions) {
    const check = new OptionChecker('AckTimeoutTracker');
    checkOptions(ACK_TIMEOUT_TRACKER_OPTIONS, options, check);
    checkRequestOptions(options, check);
    check.throwIfAny();
    const { clock, redeliver, maxIdsPerRequest, retryRequestMs, onRequestFailed } = options;
    // Use monotonic time, so that an ack timeout cannot fire before the handler timeout.
    const now = (): number => clock.elapsedMs();
    const monotonicClock = { now, setTimer: clock.setTimer.bind(clock) };
    this.#redeliveryScheduler = new NegativeAckTracker({
      clock: monotonicClock,
      redeliver,
      maxIdsPerRequest,
      retryRequestMs,
      onRequestFailed,
    });
    this.#now = now;
    this.#timeoutMs = options.timeoutMs;
    this.#backoff = options.backoff;
    this.#random = options.random ?? (() => 0);
    this.#onBackoffFailed = options.onBackoffFailed;
  }

  /** Tracked entries, including those with a redelivery request in flight. */
  get size(): number {
    return this.#redeliveryScheduler.size;
  }

  /** Whether this message is tracked; without a batch index: any message of the entry. */
  has(id: MessageId): boolean {
    return this.#redeliveryScheduler.has(id);
  }

  /**
   * Starts the timeout when the application receives the message, not when it is queued. Does not extend a
   * running timeout. Does nothing after `close()`.
   */
  add(message: NackedMessage): void {
    if (this.#redeliveryScheduler.isPending(message.id)) return;
    this.#redeliveryScheduler.add(message.id, this.#computeDeadlineMs(message.redeliveryCount));
  }

  /**
   * The message was acknowledged, negatively acknowledged, or its handler has ended. Other messages of its
   * batch stay; without a batch index the whole entry goes.
   */
  remove(id: MessageId): void {
    this.#redeliveryScheduler.acknowledge(id);
  }

  /** Removes all messages up to `id` on its partition. O(size). */
  removeThrough(id: MessageId): void {
    this.#redeliveryScheduler.acknowledgeCumulative(id);
  }

  /** Clears one topic or all topics. Use it when the broker will redeliver everything anyway. */
  clear(topic?: string): void {
    this.#redeliveryScheduler.clear(topic);
  }

  /** Clears the tracker and ignores further messages. */
  close(): void {
    this.#redeliveryScheduler.close();
  }

  #computeDeadlineMs(redeliveryCount: number | undefined): number {
    const timeoutAtMs = this.#now() + this.#timeoutMs;
    if (this.#backoff === undefined || redeliveryCount === undefined) return timeoutAtMs;
    try {
      return dueTimeAfter(timeoutAtMs, this.#backoff(redeliveryCount, this.#random));
    } catch (error) {
      this.#onBackoffFailed?.(toError(error));
      return timeoutAtMs;
    }
  }
}
