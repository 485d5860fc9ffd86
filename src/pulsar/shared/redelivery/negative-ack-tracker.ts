// Delays a subscription's redelivery requests (PIP-106). Shared by all transports so that delays are identical.
import type { Backoff } from '../../../core/outcome/backoff.js';
import { PulseworkError, catchIfPromise, describeValue, toError } from '../../../core/base/errors.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { NackedEntries } from './nacked-entries.js';
import {
  NEGATIVE_ACK_TRACKER_DEFAULTS,
  MAX_IDS_PER_TICK,
  checkOptions,
  type NegativeAckTrackerOptions,
} from './negative-ack-options.js';

/** A nacked message. `redeliveryCount` comes from the broker and starts at 0. @advanced */
export interface NackedMessage {
  readonly id: MessageId;
  readonly redeliveryCount?: number | undefined;
}

/** A pending entry and its due time in epoch milliseconds. @advanced */
export interface HeldMessage {
  readonly id: MessageId;
  readonly dueMs: number;
}

/** An empty tracker frees its arrays if their capacity exceeds this. */
const MAX_CAPACITY_WHEN_EMPTY = 1_024;
/** Smaller differences between the wall clock and elapsed time are rounding or drift. */
const MIN_CLOCK_STEP_MS = 100;

/**
 * Delays redelivery by id. Each entry is pending until due, in flight while its request is made, then gone. All
 * methods return at once. A waiting entry costs about 100 bytes; one timer serves all of them.
 * @advanced
 */
export class NegativeAckTracker {
  readonly #clock: NegativeAckTrackerOptions['clock'];
  readonly #redeliver: (ids: readonly MessageId[]) => Promise<void>;
  readonly #delayMs: number;
  readonly #backoff: Backoff | undefined;
  readonly #random: () => number;
  readonly #maxIdsPerRequest: number;
  readonly #requestRetryDelayMs: number;
  readonly #onRequestFailed: ((error: Error, ids: readonly MessageId[]) => void) | undefined;
  readonly #onBackoffFailed: ((error: Error) => void) | undefined;
  readonly #onRequestSucceeded: (() => void) | undefined;
  #entries = new NackedEntries();
  readonly #alarm: Alarm;
  /** When the timer wakes; never later than the first due time. */
  #timerDueMs = Infinity;
  /** The last request number. Never reused, so that a late response cannot affect newer entries. */
  #lastRequestId = 0;
  /** How far the wall clock has been stepped forward. Stored due times exclude it, so that a step shortens no delay. */
  #clockStepsMs = 0;
  #wallClockLeadMs = Infinity;
  #closed = false;

  /** @throws ConfigurationError naming every option that is wrong. */
  constructor(options: NegativeAckTrackerOptions) {
    checkOptions(options);
    const defaults = NEGATIVE_ACK_TRACKER_DEFAULTS;
    this.#clock = options.clock;
    this.#alarm = new Alarm(this.#clock, () => this.#onTimer());
    this.#redeliver = options.redeliver;
    this.#delayMs = options.delayMs ?? defaults.delayMs;
    this.#backoff = options.backoff;
    this.#random = options.random ?? (() => 0);
    this.#maxIdsPerRequest = options.maxIdsPerRequest ?? defaults.maxIdsPerRequest;
    this.#requestRetryDelayMs = options.retryRequestMs ?? defaults.retryRequestMs;
    this.#onRequestSucceeded = options.onReleased;
    this.#onRequestFailed = options.onRequestFailed;
    this.#onBackoffFailed = options.onBackoffFailed;
  }

  /** Entries held: pending and in flight. Messages of one producer batch share an entry. */
  get size(): number {
    return this.#entries.size;
  }

  /** When the next pending entry is due, epoch milliseconds; undefined when none is pending. */
  get nextDueMs(): number | undefined {
    const dueMs = this.#entries.nextDueMs;
    return dueMs === undefined ? undefined : dueMs + this.#measureClockSteps();
  }

  /** Whether the message is pending or in flight. Without a batch index, matches any message of the entry. */
  has(id: MessageId): boolean {
    return this.#entries.has(id);
  }

  /** Whether the message is waiting for its due time, with no request in flight. */
  isPending(id: MessageId): boolean {
    return this.#entries.has(id) && !this.#entries.hasRequestInFlight(id);
  }

  /** Returns the pending entries, unordered. O(size). */
  pending(): HeldMessage[] {
    const stepsMs = this.#measureClockSteps();
    return this.#entries.pending().map(({ id, dueMs }) => ({ id, dueMs: dueMs + stepsMs }));
  }

  /**
   * Holds `id` until `dueMs` (epoch milliseconds), ignoring the backoff. A pending entry keeps the earlier due time.
   * An in-flight entry becomes pending again, regardless of its request. Does nothing after `close()`.
   * @throws RangeError when `dueMs` is not finite.
   */
  add(id: MessageId, dueMs: number): void {
    if (!Number.isFinite(dueMs)) throw new RangeError(`dueMs must be epoch milliseconds, got ${describeValue(dueMs)}`);
    if (this.#closed) return;
    this.#entries.schedule(id, dueMs - this.#measureClockSteps());
    this.#setTimer();
  }

  /**
   * Holds a message for its backoff delay, or for `delayMs` without a backoff or a count. An in-flight entry stays in
   * flight, because a second request would raise its redelivery count again.
   * @returns the end of this delay in epoch milliseconds. The entry may be due earlier.
   */
  negativeAcknowledge(message: NackedMessage): number {
    const { id, redeliveryCount } = message;
    if (this.#backoff === undefined || redeliveryCount === undefined) {
      return this.negativeAcknowledgeId(id);
    }
    let dueMs: number;
    try {
      dueMs = dueTimeAfter(this.#clock.now(), this.#backoff(redeliveryCount, this.#random));
    } catch (error) {
      // A faulty backoff must not lose the message.
      const fixedMs = this.negativeAcknowledgeId(id);
      this.#onBackoffFailed?.(toError(error));
      return fixedMs;
    }
    this.#nack(id, dueMs);
    return dueMs;
  }

  /** Like `negativeAcknowledge`, but always uses `delayMs`. */
  negativeAcknowledgeId(id: MessageId): number {
    const dueMs = this.#clock.now() + this.#delayMs;
    this.#nack(id, dueMs);
    return dueMs;
  }

  /**
   * Cancels redelivery of an acknowledged message: of its own batch index, or of the whole entry when the id has none.
   * Other messages of the batch, and an entry held as a whole, stay.
   */
  acknowledge(id: MessageId): void {
    this.#entries.acknowledge(id);
    this.#afterRemoval();
  }

  /** Cancels all messages up to `id` on its partition. O(size). */
  acknowledgeCumulative(id: MessageId): void {
    this.#entries.acknowledgeCumulative(id);
    this.#afterRemoval();
  }

  /**
   * Clears the tracker and returns the pending entries, so that the caller can match redeliveries after a reconnect.
   * @param topic the full name of the only topic to clear.
   * @default all topics
   */
  takeAll(topic?: string): HeldMessage[] {
    const pending = this.pending().filter(({ id }) => topic === undefined || id.topic === topic);
    this.clear(topic);
    return pending;
  }

  /**
   * Drops pending and in-flight entries. Use it when the broker will redeliver them anyway.
   * @param topic the full name of the only topic to clear. O(size).
   * @default all topics
   */
  clear(topic?: string): void {
    if (topic === undefined) this.#entries = new NackedEntries();
    else this.#entries.removeTopic(topic);
    this.#afterRemoval();
  }

  /** Clears the tracker and ignores further messages, which return to the broker on close. */
  close(): void {
    this.#closed = true;
    this.clear();
  }

  #nack(id: MessageId, dueMs: number): void {
    if (!this.#entries.hasRequestInFlight(id)) this.add(id, dueMs);
    else this.#entries.addBatchIndex(id);
  }

  #measureClockSteps(): number {
    const nowMs = this.#clock.now();
    const leadMs = nowMs - (this.#clock.elapsedMs?.() ?? nowMs);
    const stepMs = Math.round(leadMs - this.#wallClockLeadMs);
    if (stepMs >= MIN_CLOCK_STEP_MS) this.#clockStepsMs += stepMs;
    this.#wallClockLeadMs = leadMs;
    return this.#clockStepsMs;
  }

  #steadyNow(): number {
    return this.#clock.now() - this.#measureClockSteps();
  }

  /** Sets one timer for the earliest due time. Cancelling an entry may cause a harmless early wake-up. */
  #setTimer(): void {
    const dueMs = this.#entries.nextDueMs ?? Infinity;
    if (this.#timerDueMs <= dueMs && dueMs !== Infinity) return;
    this.#timerDueMs = dueMs;
    if (dueMs === Infinity) this.#alarm.cancel();
    else this.#alarm.set(Math.min(dueMs - this.#steadyNow(), Number.MAX_SAFE_INTEGER));
  }

  #onTimer(): void {
    this.#timerDueMs = Infinity;
    const nowMs = this.#steadyNow();
    let room = MAX_IDS_PER_TICK;
    while (room > 0) {
      const requested = this.#redeliverDueEntries(nowMs, Math.min(room, this.#maxIdsPerRequest));
      if (requested === 0) break;
      room -= requested;
    }
    // Remaining due entries are handled in a later turn.
    this.#setTimer();
  }

  /** Sends one request for up to `limit` due entries and returns their count. */
  #redeliverDueEntries(nowMs: number, limit: number): number {
    const request = ++this.#lastRequestId;
    const slots = this.#entries.takeDue(nowMs, limit, request);
    if (slots.length === 0) return 0;
    const ids = slots.map((slot) => this.#entries.idOf(slot));
    this.#sendRequest(ids).then(
      () => {
        this.#entries.removeAfterRequestSucceeded(slots, request);
        this.#afterRemoval();
        this.#onRequestSucceeded?.();
      },
      (error: unknown) => {
        this.#entries.reschedule(slots, request, this.#steadyNow() + this.#requestRetryDelayMs);
        this.#setTimer();
        if (!this.#closed) this.#onRequestFailed?.(toError(error), ids);
      },
    );
    return slots.length;
  }

  /** Turns a synchronous throw into a rejection. */
  async #sendRequest(ids: readonly MessageId[]): Promise<void> {
    await this.#redeliver(ids);
  }

  #afterRemoval(): void {
    if (this.#entries.size === 0 && this.#entries.capacity > MAX_CAPACITY_WHEN_EMPTY) {
      this.#entries = new NackedEntries();
    }
    if (this.#entries.nextDueMs === undefined) this.#setTimer();
  }
}

/** @throws PulseworkError POLICY_FAILED if `delayMs` is invalid or the due time overflows. */
export function dueTimeAfter(fromMs: number, delayMs: unknown): number {
  const dueMs = typeof delayMs === 'number' && delayMs >= 0 ? fromMs + delayMs : NaN;
  if (dueMs <= Number.MAX_SAFE_INTEGER) return dueMs;
  catchIfPromise(delayMs);
  const rule =
    'a backoff must return a delay of 0 ms or more, and the current time plus that delay must not exceed 2^53-1';
  throw new PulseworkError('POLICY_FAILED', `${rule}, got ${describeValue(delayMs)}`);
}
