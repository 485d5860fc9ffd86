// Recognises duplicates of acknowledged entries, so that they do not run the handler again.
import { positionKey } from '../../core/client/entry-order.js';
import { evictOldest } from '../../core/base/bounded.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Clock } from '../../ports/clock.js';
import { AcknowledgementTimes } from './acknowledgement-times.js';

/** Above this many entries per window, the oldest are evicted early and a late duplicate runs again. */
const MAX_PER_GENERATION = 50_000;
/** Above this limit the oldest expected duplicate is evicted, and would run again. */
const MAX_EXPECTED_DUPLICATES = 10_000;

interface ExpectedDuplicate {
  readonly topic: string;
  isAcknowledged: boolean;
}

export class DuplicateFilter {
  readonly #clock: Clock;
  readonly #windowMs: number;
  /** Acknowledgement times in epoch milliseconds. Two generations bound memory and make eviction cheap. */
  #currentGeneration: AcknowledgementTimes = new AcknowledgementTimes();
  #previousGeneration: AcknowledgementTimes = new AcknowledgementTimes();
  #generationStartMs = 0;
  /**
   * Entries whose redelivery was requested while they ran. Such a duplicate can stay in the receiver queue for the life
   * of the connection, long after the window.
   */
  readonly #expectedDuplicates: Map<string, ExpectedDuplicate> = new Map();

  constructor(clock: Clock, windowMs: number) {
    this.#clock = clock;
    this.#windowMs = windowMs;
  }

  isDuplicate(id: MessageId): boolean {
    return this.#wasRecentlyAcked(id) || this.#findExpected(id)?.isAcknowledged === true;
  }

  /** Call when the whole entry is acknowledged. */
  recordAck(id: MessageId, nowMs: number): void {
    this.markExpectedAcknowledged(id);
    if (this.#windowMs === 0) return;
    if (
      Math.abs(nowMs - this.#generationStartMs) > this.#windowMs ||
      this.#currentGeneration.size >= MAX_PER_GENERATION
    ) {
      this.#previousGeneration = this.#currentGeneration;
      this.#currentGeneration = new AcknowledgementTimes();
      this.#generationStartMs = nowMs;
    }
    this.#currentGeneration.set(id, nowMs);
  }

  /** Like `recordAck`, but only a copy that was announced with `expectDuplicate` counts as a duplicate. */
  markExpectedAcknowledged(id: MessageId): void {
    const expected = this.#findExpected(id);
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
    this.#currentGeneration.clear();
    this.#previousGeneration.clear();
    for (const [key, { topic }] of this.#expectedDuplicates) if (topic === lost) this.#expectedDuplicates.delete(key);
  }

  clear(): void {
    this.#currentGeneration.clear();
    this.#previousGeneration.clear();
    this.#expectedDuplicates.clear();
  }

  #wasRecentlyAcked(id: MessageId): boolean {
    const acknowledgedMs = this.#currentGeneration.get(id) ?? this.#previousGeneration.get(id);
    // A clock that was set back must not stretch the window.
    return acknowledgedMs !== undefined && Math.abs(this.#clock.now() - acknowledgedMs) <= this.#windowMs;
  }

  #findExpected(id: MessageId): ExpectedDuplicate | undefined {
    return this.#expectedDuplicates.size === 0 ? undefined : this.#expectedDuplicates.get(positionKey(id));
  }
}
