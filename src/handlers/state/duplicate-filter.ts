// Recognises duplicates of acknowledged entries, so that they do not run the handler again.
import { positionKey } from '../../core/client/entry-order.js';
import { evictOldest } from '../../core/base/bounded.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Clock } from '../../ports/clock.js';
import { AcknowledgementTimes } from './acknowledgement-times.js';

/** Above this many entries per window, the oldest are evicted early and a late duplicate runs again. */
const MAX_ACKS_PER_CACHE_GENERATION = 50_000;
/** Above this limit the oldest expected duplicate is evicted, and would run again. */
const MAX_EXPECTED_DUPLICATES = 10_000;

interface ExpectedDuplicate {
  readonly topic: string;
  isAcknowledged: boolean;
}

export class DuplicateFilter {
  readonly #clock: Clock;
  readonly #duplicateWindowMs: number;
  /** Acknowledgement times in epoch milliseconds. Two generations bound memory and make eviction cheap. */
  #recentAckTimes: AcknowledgementTimes = new AcknowledgementTimes();
  #olderAckTimes: AcknowledgementTimes = new AcknowledgementTimes();
  #lastRotationMs = 0;
  /**
   * Entries whose redelivery was requested while they ran. Such a duplicate can stay in the receiver queue for the life
   * of the connection, long after the window.
   */
  readonly #expectedDuplicates: Map<string, ExpectedDuplicate> = new Map();

  constructor(clock: Clock, duplicateWindowMs: number) {
    this.#clock = clock;
    this.#duplicateWindowMs = duplicateWindowMs;
  }

  isDuplicate(id: MessageId): boolean {
    return this.#wasRecentlyAcked(id) || this.#findExpectedDuplicate(id)?.isAcknowledged === true;
  }

  /** Call when the whole entry is acknowledged. */
  recordAck(id: MessageId, nowMs: number): void {
    this.markExpectedAcknowledged(id);
    if (this.#duplicateWindowMs === 0) return;
    if (
      Math.abs(nowMs - this.#lastRotationMs) > this.#duplicateWindowMs ||
      this.#recentAckTimes.size >= MAX_ACKS_PER_CACHE_GENERATION
    ) {
      this.#olderAckTimes = this.#recentAckTimes;
      this.#recentAckTimes = new AcknowledgementTimes();
      this.#lastRotationMs = nowMs;
    }
    this.#recentAckTimes.set(id, nowMs);
  }

  /** Like `recordAck`, but only a copy that was announced with `expectDuplicate` counts as a duplicate. */
  markExpectedAcknowledged(id: MessageId): void {
    const expected = this.#findExpectedDuplicate(id);
    if (expected !== undefined) expected.isAcknowledged = true;
  }

  /** Records a redelivery request. @param isLive whether the entry is still being processed. */
  expectDuplicate(id: MessageId, isLive: boolean): void {
    this.#expectedDuplicates.set(positionKey(id), {
      topic: id.topic,
      isAcknowledged: !isLive && this.#wasRecentlyAcked(id),
    });
    evictOldest(this.#expectedDuplicates, MAX_EXPECTED_DUPLICATES);
  }

  /** A cursor reset looks like any other disconnect, so messages that arrive afterwards must run. */
  connectionLost(lost: string): void {
    this.#recentAckTimes.clear();
    this.#olderAckTimes.clear();
    for (const [key, { topic }] of this.#expectedDuplicates) if (topic === lost) this.#expectedDuplicates.delete(key);
  }

  clear(): void {
    this.#recentAckTimes.clear();
    this.#olderAckTimes.clear();
    this.#expectedDuplicates.clear();
  }

  #wasRecentlyAcked(id: MessageId): boolean {
    const acknowledgedMs = this.#recentAckTimes.get(id) ?? this.#olderAckTimes.get(id);
    // A clock that was set back must not stretch the window.
    return acknowledgedMs !== undefined && Math.abs(this.#clock.now() - acknowledgedMs) <= this.#duplicateWindowMs;
  }

  #findExpectedDuplicate(id: MessageId): ExpectedDuplicate | undefined {
    return this.#expectedDuplicates.size === 0 ? undefined : this.#expectedDuplicates.get(positionKey(id));
  }
}
