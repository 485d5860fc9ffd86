// Recognises duplicates of acknowledged entries, so that they do not run the handler again.
import { positionKey } from '../../core/client/entry-order.js';
import { evictOldest } from '../../core/base/bounded.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Clock } from '../../ports/clock.js';
import { AcknowledgementTimes } from './acknowledgement-times.js';

/** Above this many entries per window, the oldest are evicted early and a late duplicate runs again. */
const MAX_PER_GENERATION = 50_000;
/** Above this limit the oldest expected duplicate is evicted, and would run again. */
const MAX_EXPECTED = 10_000;

interface ExpectedDuplicate {
  readonly topic: string;
  isAcknowledged: boolean;
}

export class DuplicateFilter {
  readonly #clock: Clock;
  readonly #windowMs: number;
  /** Acknowledgement times in epoch milliseconds. Two generations bound memory and make eviction cheap. */
  #current: AcknowledgementTimes = new AcknowledgementTimes();
  #previous: AcknowledgementTimes = new AcknowledgementTimes();
  #currentSinceMs = 0;
  /**
   * Entries whose redelivery was requested while they ran. Such a duplicate can stay in the receiver queue for the life
   * of the connection, long after the window.
   */
  readonly #expected: Map<string, ExpectedDuplicate> = new Map();

  constructor(clock: Clock, windowMs: number) {
    this.#clock = clock;
    this.#windowMs = windowMs;
  }

  isDuplicate(id: MessageId): boolean {
    return this.#isRecent(id) || this.#findExpected(id)?.isAcknowledged === true;
  }

  /** Call when the whole entry is acknowledged. */
  acknowledged(id: MessageId, nowMs: number): void {
    const expected = this.#findExpected(id);
    if (expected !== undefined) expected.isAcknowledged = true;
    if (this.#windowMs === 0) return;
    if (Math.abs(nowMs - this.#currentSinceMs) > this.#windowMs || this.#current.size >= MAX_PER_GENERATION) {
      this.#previous = this.#current;
      this.#current = new AcknowledgementTimes();
      this.#currentSinceMs = nowMs;
    }
    this.#current.set(id, nowMs);
  }

  /** Records a redelivery request. @param isLive whether the entry is still being processed. */
  expect(id: MessageId, isLive: boolean): void {
    this.#expected.set(positionKey(id), { topic: id.topic, isAcknowledged: !isLive && this.#isRecent(id) });
    evictOldest(this.#expected, MAX_EXPECTED);
  }

  /** A cursor reset looks like any other disconnect, so messages that arrive afterwards must run. */
  connectionLost(lost: string): void {
    this.#current.clear();
    this.#previous.clear();
    for (const [key, { topic }] of this.#expected) if (topic === lost) this.#expected.delete(key);
  }

  clear(): void {
    this.#current.clear();
    this.#previous.clear();
    this.#expected.clear();
  }

  #isRecent(id: MessageId): boolean {
    const acknowledgedMs = this.#current.get(id) ?? this.#previous.get(id);
    // A clock that was set back must not stretch the window.
    return acknowledgedMs !== undefined && Math.abs(this.#clock.now() - acknowledgedMs) <= this.#windowMs;
  }

  #findExpected(id: MessageId): ExpectedDuplicate | undefined {
    return this.#expected.size === 0 ? undefined : this.#expected.get(positionKey(id));
  }
}
