// Saves the inbox read that directly follows a write, if the write reported no new event. After a step that waited for
// I/O, the inbox is still read, so that a cancellation sent in the meantime prevents the next step.
import type { Clock } from '../../ports/clock.js';

/** A report expires with the turn of the event loop, or after this time if a step blocks the loop. */
const FRESHNESS_TTL_MS = 10;

export class InboxFreshness {
  readonly #clock: Clock;
  #reportedSeq = 0;
  /** Events up to this one were read or had been consumed before. */
  #readSeq = 0;
  #freshUntilMs = -Infinity;
  #expectsEvent = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param inboxSeq undefined if the store does not report it */
  onWritten(inboxSeq: number | undefined): void {
    if (inboxSeq === undefined) return;
    this.#reportedSeq = inboxSeq;
    this.#freshUntilMs = this.#clock.elapsedMs() + FRESHNESS_TTL_MS;
    this.#clock.nextTurn(() => (this.#freshUntilMs = -Infinity));
  }

  /** Forces the next read, because the event may be newer than a write that is still in progress. */
  expectEvent(): void {
    this.#expectsEvent = true;
  }

  /** @returns whether the caller must now read the events after `seenSeq` */
  beginRead(seenSeq: number): boolean {
    const hasNews = this.#expectsEvent || this.#reportedSeq > Math.max(seenSeq, this.#readSeq);
    this.#expectsEvent = false;
    this.#readSeq = this.#reportedSeq;
    return hasNews || this.#clock.elapsedMs() > this.#freshUntilMs;
  }
}
