// Tracks entries with a checksum mismatch. They may have been damaged in transit, so they are requested again a few
// times before they count as unreadable.
import type { EntryPosition } from '../../../core/message/message-id.js';

/** Includes the first delivery. */
const MAX_ARRIVALS = 3;
/** The oldest entries are evicted beyond this limit. */
const MAX_SUSPECTS = 10_000;

export class SuspectEntries {
  /** By position as text, oldest first. `counted` is how many requests raised the broker's redelivery count. */
  readonly #suspects = new Map<string, { arrivals: number; counted: number }>();

  /** @param counts whether the broker would count the request. @returns whether to request the entry again. */
  arrivedCorrupt(position: EntryPosition, counts: boolean): boolean {
    const key = textOf(position);
    const suspect = this.#suspects.get(key) ?? { arrivals: 0, counted: 0 };
    this.#suspects.set(key, suspect);
    const [oldest] = this.#suspects.keys();
    if (this.#suspects.size > MAX_SUSPECTS && oldest !== undefined) this.#suspects.delete(oldest);
    suspect.arrivals += 1;
    if (suspect.arrivals >= MAX_ARRIVALS) return false;
    if (counts) suspect.counted += 1;
    return true;
  }

  /** The redeliveries requested because of a bad checksum, which must not count as handler failures. */
  askedBack(position: EntryPosition): number {
    return this.#suspects.size === 0 ? 0 : (this.#suspects.get(textOf(position))?.counted ?? 0);
  }
}

function textOf({ ledgerId, entryId, partition }: EntryPosition): string {
  return `${ledgerId}:${entryId}:${partition}`;
}
