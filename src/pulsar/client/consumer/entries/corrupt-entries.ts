// Tracks entries with a checksum mismatch. They may have been damaged in transit, so they are requested again a few
// times before they count as unreadable.
import type { LRUCache } from 'lru-cache';
import { positionKey } from '../../../../core/client/entry-order.js';
import { countedCache } from '../../../../core/base/bounded.js';
import type { EntryPosition } from '../../../../core/message/message-id.js';

/** Includes the first delivery. */
const MAX_CORRUPT_DELIVERIES = 3;
/** The oldest entries are evicted beyond this limit. */
const MAX_TRACKED_ENTRIES = 10_000;

export class CorruptEntries {
  /** By position as text, oldest first. `counted` is how many requests raised the broker's redelivery count. */
  readonly #deliveryCountsByPosition: LRUCache<string, { arrivals: number; counted: number }> =
    countedCache(MAX_TRACKED_ENTRIES);

  /** @param counts whether the broker would count the request. @returns whether to request the entry again. */
  recordCorruptDelivery(position: EntryPosition, counts: boolean): boolean {
    const key = positionKey(position);
    const entry = this.#deliveryCountsByPosition.get(key) ?? { arrivals: 0, counted: 0 };
    this.#deliveryCountsByPosition.set(key, entry);
    entry.arrivals += 1;
    if (entry.arrivals >= MAX_CORRUPT_DELIVERIES) return false;
    if (counts) entry.counted += 1;
    return true;
  }

  /** The redeliveries requested because of a bad checksum, which must not count as handler failures. */
  checksumRedeliveryCount(position: EntryPosition): number {
    return this.#deliveryCountsByPosition.size === 0
      ? 0
      : (this.#deliveryCountsByPosition.get(positionKey(position))?.counted ?? 0);
  }
}
