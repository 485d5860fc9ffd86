// Remembers since when the messages that this worker sent to the retry topic have been failing. No worker holds such a
// message until it is due, so health would not show it otherwise.
import { evictOldest } from '../../core/base/bounded.js';

const MAX_DUE_TIMES = 10_000;

export class RetryTopicFailures {
  readonly #firstFailureMsByDueSecond: Map<number, number> = new Map();

  add(firstFailureMs: number, dueMs: number): void {
    const dueSecond = Math.ceil(dueMs / 1_000);
    const oldestMs = Math.min(firstFailureMs, this.#firstFailureMsByDueSecond.get(dueSecond) ?? Infinity);
    evictOldest(this.#firstFailureMsByDueSecond.set(dueSecond, oldestMs), MAX_DUE_TIMES);
  }

  /** The earliest first failure among the retries that are not due yet, or Infinity. */
  oldestAtMs(nowMs: number): number {
    let oldestMs = Infinity;
    for (const [dueSecond, firstFailureMs] of this.#firstFailureMsByDueSecond) {
      if (dueSecond * 1_000 <= nowMs) this.#firstFailureMsByDueSecond.delete(dueSecond);
      else oldestMs = Math.min(oldestMs, firstFailureMs);
    }
    return oldestMs;
  }
}
