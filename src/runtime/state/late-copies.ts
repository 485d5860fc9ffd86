// Tracks entries whose redelivery was requested while they ran. The duplicate can stay in the receiver queue for the
// life of the connection, long after the acknowledgement.
import type { MessageId } from '../../core/message/message-id.js';

/** Above this limit the oldest entry is evicted, and its duplicate would run again. */
const MAX_ENTRIES = 10_000;

interface Expected {
  readonly topic: string;
  /** The whole entry is acknowledged, so any further delivery is a duplicate. */
  readonly ended: boolean;
}

export class LateCopies {
  readonly #byEntry = new Map<string, Expected>();

  /** Records a redelivery request. @param ended whether the message is already acknowledged. */
  expect(id: MessageId, ended: boolean): void {
    this.#byEntry.set(keyOf(id), { topic: id.topic, ended });
    if (this.#byEntry.size <= MAX_ENTRIES) return;
    const oldest = this.#byEntry.keys().next();
    if (oldest.done !== true) this.#byEntry.delete(oldest.value);
  }

  /** The entry is acknowledged. */
  ended(id: MessageId): void {
    if (this.#byEntry.size > 0 && this.#byEntry.has(keyOf(id))) this.expect(id, true);
  }

  has(id: MessageId): boolean {
    return this.#byEntry.size > 0 && this.#byEntry.get(keyOf(id))?.ended === true;
  }

  /** The receiver queue was discarded. A later delivery means that the broker has no acknowledgement. */
  connectionLost(lost: string): void {
    for (const [key, { topic }] of this.#byEntry) if (topic === lost) this.#byEntry.delete(key);
  }

  clear(): void {
    this.#byEntry.clear();
  }
}

/** Ledger ids are unique in a cluster. */
function keyOf({ ledgerId, entryId, partition }: MessageId): string {
  return `${ledgerId}:${entryId}:${partition}`;
}
