// Counts the acknowledged ranges that a sweep leaves between the remaining letters of a partition.
import type { MessageId } from '../../../core/message/message-id.js';

/** By default a broker persists 10,000 ranges. Letters in further ranges would return when the topic is reloaded. */
const MAX_ACK_RANGES = 9_000;

export class AckRangeCounter {
  #rangeCount = 0;
  #hasRemovedAnyEntry = false;
  /** The previous entry, if it stays. */
  #lastRetainedId: MessageId | undefined;

  /** Whether further entries must be moved instead of staying in place. */
  get isAtRangeLimit(): boolean {
    return this.#hasRemovedAnyEntry && this.#rangeCount >= MAX_ACK_RANGES;
  }

  recordRetained(id: MessageId): void {
    // A gap is a range from an earlier sweep.
    if (this.#lastRetainedId !== undefined && this.#lastRetainedId.entryId + 1 !== id.entryId) this.#rangeCount += 1;
    this.#lastRetainedId = id;
  }

  recordRemoved(): void {
    if (this.#lastRetainedId !== undefined) this.#rangeCount += 1;
    this.#lastRetainedId = undefined;
    this.#hasRemovedAnyEntry = true;
  }
}
