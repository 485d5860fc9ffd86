// Counts the acknowledged ranges that a sweep leaves between the remaining letters of a partition.
import type { MessageId } from '../../core/message/message-id.js';

/** By default a broker persists 10,000 ranges. Letters in further ranges would return when the topic is reloaded. */
const MAX_RANGES = 9_000;

export class AckRanges {
  #rangeCount = 0;
  #hasRemoved = false;
  /** The previous entry, if it stays. */
  #lastRetained: MessageId | undefined;

  /** Whether further entries must be moved instead of staying in place. */
  get isFull(): boolean {
    return this.#hasRemoved && this.#rangeCount >= MAX_RANGES;
  }

  recordRetained(id: MessageId): void {
    // A gap is a range from an earlier sweep.
    if (this.#lastRetained !== undefined && this.#lastRetained.entryId + 1 !== id.entryId) this.#rangeCount += 1;
    this.#lastRetained = id;
  }

  recordRemoved(): void {
    if (this.#lastRetained !== undefined) this.#rangeCount += 1;
    this.#lastRetained = undefined;
    this.#hasRemoved = true;
  }
}
