// Saves the inbox read that directly follows a write, if the write reported no new event. After a step that waited for
// I/O, the inbox is still read, so that a cancellation sent in the meantime prevents the next step.
import type { Clock } from '../../../ports/clock.js';

/** A report expires with the turn of the event loop, or after this time if a step blocks the loop. */
const SKIP_READ_AFTER_WRITE_MS = 10;

export class InboxReadTracker {
  readonly #clock: Clock;
  #inboxSeqAtLastWrite = 0;
  /** Events up to this one were read or had been consumed before. */
  #lastReadSeq = 0;
  #skipReadsUntilMs = -Infinity;
  #isNextReadForced = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param inboxSeq undefined if the store does not report it */
  onWritten(inboxSeq: number | undefined): void {
    if (inboxSeq === undefined) return;
    this.#inboxSeqAtLastWrite = inboxSeq;
    this.#skipReadsUntilMs = this.#clock.elapsedMs() + SKIP_READ_AFTER_WRITE_MS;
    this.#clock.nextTurn(() => (this.#skipReadsUntilMs = -Infinity));
  }

  /** Forces the next read, because the event may be newer than a write that is still in progress. */
  forceNextRead(): void {
    this.#isNextReadForced = true;
  }

  /** Whether an event after `seenSeq` is known or announced. */
  hasNews(seenSeq: number): boolean {
    return this.#isNextReadForced || this.#inboxSeqAtLastWrite > Math.max(seenSeq, this.#lastReadSeq);
  }

  /** @returns whether the caller must now read the events after `seenSeq` */
  beginReadIfNeeded(seenSeq: number): boolean {
    const hasNews = this.hasNews(seenSeq);
    this.#isNextReadForced = false;
    this.#lastReadSeq = this.#inboxSeqAtLastWrite;
    return hasNews || this.#clock.elapsedMs() > this.#skipReadsUntilMs;
  }
}
