// Keeps the client's id objects for a consumer's unsettled messages. They hold batch state that serialization loses.
// Without it, acknowledging one message would acknowledge its whole batch.
import { evictOldest } from '../../core/base/bounded.js';
import type { EntryPosition, MessageId } from '../../core/message/message-id.js';
import type { OfficialMessageId } from './official-client.js';

/** How many fully settled batches to remember, so that a repeated acknowledgement succeeds. */
const MAX_REMEMBERED_SETTLED_BATCHES = 1_000;

interface TrackedEntry {
  /** Whether any of its messages arrived on the current connection. */
  arrivedOnCurrentConnection: boolean;
  /** Keyed by batch index, or -1 for an unbatched message. */
  readonly idsByBatchIndex: Map<number, OfficialMessageId>;
  /** Indexes that were received but not yet acknowledged or nacked. */
  readonly unsettledBatchIndexes: Set<number>;
}

type MessagePosition = Pick<MessageId, 'ledgerId' | 'entryId' | 'batchIndex'>;

export function isBefore(a: MessagePosition, b: MessagePosition): boolean {
  return (a.ledgerId - b.ledgerId || a.entryId - b.entryId || a.batchIndex - b.batchIndex) < 0;
}

export class UnsettledIds {
  readonly #entriesByKey = new Map<string, TrackedEntry>();
  readonly #settledBatchKeys = new Set<string>();

  static entryKey({ ledgerId, entryId }: EntryPosition): string {
    return `${ledgerId}:${entryId}`;
  }

  /** The number of unsettled entries plus remembered settled batches. */
  get size(): number {
    return this.#entriesByKey.size;
  }

  /** Unacknowledged messages as a stock broker counts them: a batch counts in full until all of it is acknowledged. */
  countUnacknowledged(): number {
    let count = 0;
    for (const { arrivedOnCurrentConnection, idsByBatchIndex, unsettledBatchIndexes } of this.#entriesByKey.values()) {
      if (arrivedOnCurrentConnection && unsettledBatchIndexes.size > 0) count += idsByBatchIndex.size;
    }
    return count;
  }

  markReceived(id: MessageId, official: OfficialMessageId): void {
    const key = UnsettledIds.entryKey(id);
    let entry = this.#entriesByKey.get(key);
    if (entry === undefined) {
      this.#entriesByKey.set(
        key,
        (entry = { arrivedOnCurrentConnection: true, idsByBatchIndex: new Map(), unsettledBatchIndexes: new Set() }),
      );
    }
    entry.arrivedOnCurrentConnection = true;
    entry.idsByBatchIndex.set(id.batchIndex, official);
    entry.unsettledBatchIndexes.add(id.batchIndex);
    this.#settledBatchKeys.delete(key);
  }

  /** Returns the client's id for exactly this message. */
  findOfficialId(id: MessageId): OfficialMessageId | undefined {
    return this.#entriesByKey.get(UnsettledIds.entryKey(id))?.idsByBatchIndex.get(id.batchIndex);
  }

  /** Returns the id of any unsettled message in the entry, for requesting its redelivery. */
  findUnsettledIdInEntry(position: EntryPosition): OfficialMessageId | undefined {
    const entry = this.#entriesByKey.get(UnsettledIds.entryKey(position));
    const [index] = entry?.unsettledBatchIndexes ?? [];
    return index === undefined ? undefined : entry?.idsByBatchIndex.get(index);
  }

  /** Returns any unsettled id, or undefined if there is none. */
  findAnyUnsettledId(): OfficialMessageId | undefined {
    for (const { idsByBatchIndex, unsettledBatchIndexes } of this.#entriesByKey.values()) {
      const [index] = unsettledBatchIndexes;
      if (index !== undefined) return idsByBatchIndex.get(index);
    }
    return undefined;
  }

  hasUnsettledBefore(id: MessageId): boolean {
    for (const [key, { unsettledBatchIndexes }] of this.#entriesByKey) {
      const [ledgerId = 0, entryId = 0] = key.split(':').map(Number);
      for (const batchIndex of unsettledBatchIndexes) if (isBefore({ ledgerId, entryId, batchIndex }, id)) return true;
    }
    return false;
  }

  /** @returns whether the entry is now fully settled. */
  markAcknowledged(id: MessageId): boolean {
    const key = UnsettledIds.entryKey(id);
    const entry = this.#entriesByKey.get(key);
    if (entry === undefined) return true;
    // An id without a batch index covers the whole entry.
    if (id.batchIndex < 0) entry.unsettledBatchIndexes.clear();
    else entry.unsettledBatchIndexes.delete(id.batchIndex);
    this.#cleanUpIfFullySettled(key, entry);
    return entry.unsettledBatchIndexes.size === 0;
  }

  markAcknowledgedUpTo(id: MessageId): void {
    for (const [key, entry] of [...this.#entriesByKey]) {
      const [ledgerId = 0, entryId = 0] = key.split(':').map(Number);
      const distance = ledgerId - id.ledgerId || entryId - id.entryId;
      if (distance > 0) continue;
      for (const index of [...entry.unsettledBatchIndexes]) {
        if (distance < 0 || id.batchIndex < 0 || index <= id.batchIndex) entry.unsettledBatchIndexes.delete(index);
      }
      this.#cleanUpIfFullySettled(key, entry);
    }
  }

  /** Call after the entry was nacked. */
  markNacked(key: string): void {
    const entry = this.#entriesByKey.get(key);
    if (entry === undefined) return;
    entry.unsettledBatchIndexes.clear();
    this.#cleanUpIfFullySettled(key, entry);
  }

  markAllNacked(): void {
    for (const key of this.#entriesByKey.keys()) this.markNacked(key);
  }

  /**
   * Keeps ids for one more connection, because running handlers may still acknowledge them. Entries not redelivered by
   * the next disconnect belong to another consumer, and are dropped to avoid a leak.
   */
  onConnectionLost(): void {
    for (const [key, entry] of this.#entriesByKey) {
      if (entry.arrivedOnCurrentConnection) entry.arrivedOnCurrentConnection = false;
      else this.#deleteEntry(key);
    }
  }

  /** Call after a seek. */
  clear(): void {
    this.#entriesByKey.clear();
    this.#settledBatchKeys.clear();
  }

  #cleanUpIfFullySettled(key: string, entry: TrackedEntry): void {
    if (entry.unsettledBatchIndexes.size > 0) return;
    if (entry.idsByBatchIndex.has(-1)) return this.#deleteEntry(key);
    this.#settledBatchKeys.add(key);
    evictOldest(this.#settledBatchKeys, MAX_REMEMBERED_SETTLED_BATCHES, (oldest) => this.#deleteEntry(oldest));
  }

  #deleteEntry(key: string): void {
    this.#settledBatchKeys.delete(key);
    this.#entriesByKey.delete(key);
  }
}
