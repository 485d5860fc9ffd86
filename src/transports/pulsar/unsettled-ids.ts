// Keeps the client's id objects for a consumer's unsettled messages. They hold batch state that serialization loses.
// Without it, acknowledging one message would acknowledge its whole batch.
import { evictOldest } from '../../core/base/bounded.js';
import type { EntryPosition, MessageId } from '../../core/message/message-id.js';
import type { OfficialMessageId } from './official-client.js';

/** How many fully settled batches to remember, so that a repeated acknowledgement succeeds. */
const MAX_SETTLED_BATCHES = 1_000;

interface Entry {
  /** Whether any of its messages arrived on the current connection. */
  isOnCurrentConnection: boolean;
  /** Keyed by batch index, or -1 for an unbatched message. */
  readonly ids: Map<number, OfficialMessageId>;
  /** Indexes that were received but not yet acknowledged or nacked. */
  readonly unsettled: Set<number>;
}

type MessagePosition = Pick<MessageId, 'ledgerId' | 'entryId' | 'batchIndex'>;

export function isBefore(a: MessagePosition, b: MessagePosition): boolean {
  return (a.ledgerId - b.ledgerId || a.entryId - b.entryId || a.batchIndex - b.batchIndex) < 0;
}

export class UnsettledIds {
  readonly #entries = new Map<string, Entry>();
  readonly #settledBatches = new Set<string>();

  static keyOf({ ledgerId, entryId }: EntryPosition): string {
    return `${ledgerId}:${entryId}`;
  }

  /** The number of unsettled entries plus remembered settled batches. */
  get size(): number {
    return this.#entries.size;
  }

  /** Unacknowledged messages as a stock broker counts them: a batch counts in full until all of it is acknowledged. */
  countUnacknowledged(): number {
    let count = 0;
    for (const { isOnCurrentConnection, ids, unsettled } of this.#entries.values())
      if (isOnCurrentConnection && unsettled.size > 0) count += ids.size;
    return count;
  }

  received(id: MessageId, official: OfficialMessageId): void {
    const key = UnsettledIds.keyOf(id);
    let entry = this.#entries.get(key);
    if (entry === undefined)
      this.#entries.set(key, (entry = { isOnCurrentConnection: true, ids: new Map(), unsettled: new Set() }));
    entry.isOnCurrentConnection = true;
    entry.ids.set(id.batchIndex, official);
    entry.unsettled.add(id.batchIndex);
    this.#settledBatches.delete(key);
  }

  /** Returns the client's id for exactly this message. */
  find(id: MessageId): OfficialMessageId | undefined {
    return this.#entries.get(UnsettledIds.keyOf(id))?.ids.get(id.batchIndex);
  }

  /** Returns the id of any unsettled message in the entry, for requesting its redelivery. */
  unsettledOf(position: EntryPosition): OfficialMessageId | undefined {
    const entry = this.#entries.get(UnsettledIds.keyOf(position));
    const [index] = entry?.unsettled ?? [];
    return index === undefined ? undefined : entry?.ids.get(index);
  }

  /** Returns any unsettled id with its entry's key, or undefined if there is none. */
  anyUnsettled(): readonly [key: string, id: OfficialMessageId] | undefined {
    for (const [key, { ids, unsettled }] of this.#entries) {
      const [index] = unsettled;
      const id = index === undefined ? undefined : ids.get(index);
      if (id !== undefined) return [key, id];
    }
    return undefined;
  }

  hasUnsettledBefore(id: MessageId): boolean {
    for (const [key, { unsettled }] of this.#entries) {
      const [ledgerId = 0, entryId = 0] = key.split(':').map(Number);
      for (const batchIndex of unsettled) if (isBefore({ ledgerId, entryId, batchIndex }, id)) return true;
    }
    return false;
  }

  /** @returns whether the entry is now fully settled. */
  acknowledged(id: MessageId): boolean {
    const key = UnsettledIds.keyOf(id);
    const entry = this.#entries.get(key);
    if (entry === undefined) return true;
    // An id without a batch index covers the whole entry.
    if (id.batchIndex < 0) entry.unsettled.clear();
    else entry.unsettled.delete(id.batchIndex);
    this.#retireIfSettled(key, entry);
    return entry.unsettled.size === 0;
  }

  acknowledgedUpTo(id: MessageId): void {
    for (const [key, entry] of [...this.#entries]) {
      const [ledgerId = 0, entryId = 0] = key.split(':').map(Number);
      const distance = ledgerId - id.ledgerId || entryId - id.entryId;
      if (distance > 0) continue;
      for (const index of [...entry.unsettled])
        if (distance < 0 || id.batchIndex < 0 || index <= id.batchIndex) entry.unsettled.delete(index);
      this.#retireIfSettled(key, entry);
    }
  }

  /** Call after the entry was nacked. */
  nacked(key: string): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    entry.unsettled.clear();
    this.#retireIfSettled(key, entry);
  }

  /**
   * Keeps ids for one more connection, because running handlers may still acknowledge them. Entries not redelivered by
   * the next disconnect belong to another consumer, and are dropped to avoid a leak.
   */
  connectionLost(): void {
    for (const [key, entry] of this.#entries) {
      if (entry.isOnCurrentConnection) entry.isOnCurrentConnection = false;
      else this.#forget(key);
    }
  }

  /** Call after all messages were returned to the broker. */
  clear(): void {
    this.#entries.clear();
    this.#settledBatches.clear();
  }

  #retireIfSettled(key: string, entry: Entry): void {
    if (entry.unsettled.size > 0) return;
    if (entry.ids.has(-1)) return this.#forget(key);
    this.#settledBatches.add(key);
    evictOldest(this.#settledBatches, MAX_SETTLED_BATCHES, (oldest) => this.#forget(oldest));
  }

  #forget(key: string): void {
    this.#settledBatches.delete(key);
    this.#entries.delete(key);
  }
}
