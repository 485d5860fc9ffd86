// The entries of one topic in ledgers. Inside the broker an entry is named by its position, counted from 0 over all
// ledgers of the topic, so that order and distance are plain numbers; outside by ledger and entry id.
import { bisectFirstIndex } from '../base/bisect.js';
import { BytePool } from '../base/byte-pool.js';
import { PositionSet } from '../base/position-set.js';
import { copyEntry } from './entry-copy.js';
import type { Entry, EntryId } from './entry.js';

export interface LedgerLimits {
  /** A ledger is full at this many entries, or at this many bytes. */
  readonly entries: number;
  readonly bytes: number;
}

export interface Ledger {
  readonly id: number;
  /** Position of entry 0. */
  readonly first: number;
  /** The number of positions, including empty ones. */
  size: number;
  /** By entry id. An entry is missing if the store rejected it, its transaction was aborted or it was compacted away. */
  entries: (Entry | undefined)[];
  /** The number of entries that were appended, restored or left by the last compaction. */
  keptCount: number;
  /** The size of those entries. */
  bytes: number;
  /** The acknowledgements since the ledger was last considered for compaction. */
  acksSinceCheck: number;
  /** The publish time of the first entry in epoch milliseconds, or Infinity if the ledger is empty. */
  startMs: number;
}

export class TopicLog {
  readonly #limits: LedgerLimits;
  readonly #nextLedgerId: () => number;
  #ledgers: Ledger[] = [];
  /** Caches the last ledger read, because reads are mostly sequential. */
  #lastReadLedger: Ledger | undefined;
  #appendEnd = 0;
  #end = 0;
  /** The first entry of an open transaction; Infinity for none. */
  #firstUncommittedPosition = Infinity;
  /** Whether the last ledger is closed for appends. */
  #isLastLedgerClosed = false;
  /** See `seal`. */
  #isTrimmingSuspended = false;
  /** The ledgers that were compacted or restored with empty positions. */
  readonly #sparseLedgers = new Set<Ledger>();
  /** The first position of each ledger that has removed entries which the store may still hold. */
  readonly #ledgersWithRemovedEntries = new PositionSet();

  constructor(limits: LedgerLimits, nextLedgerId: () => number) {
    this.#limits = limits;
    this.#nextLedgerId = nextLedgerId;
  }

  /** The first position that is still kept. */
  get first(): number {
    return this.#ledgers[0]?.first ?? 0;
  }

  /** The exclusive end of the completed appends. */
  get end(): number {
    return this.#end;
  }

  /** The exclusive end of all appends, including those that are still being stored. */
  get appendEnd(): number {
    return this.#appendEnd;
  }

  /** The exclusive end of the dispatchable entries. Stops at the first entry of an open transaction. */
  get readEnd(): number {
    return Math.min(this.#end, this.#firstUncommittedPosition);
  }

  /** -1 when there is none. */
  get firstLedgerId(): number {
    return this.#ledgers[0]?.id ?? -1;
  }

  /** The ledgers with a lower id have no removed entries left in the store. */
  get firstLedgerIdWithRemovedEntries(): number {
    return this.ledgerOf(this.#ledgersWithRemovedEntries.first ?? -1)?.id ?? Infinity;
  }

  /** Excludes the ledgers that compaction emptied. */
  get ledgerCount(): number {
    let count = this.#ledgers.length;
    for (const { keptCount } of this.#sparseLedgers) if (keptCount === 0) count -= 1;
    return count;
  }

  /** The number of retained entries. */
  get entryCount(): number {
    let count = this.end - this.first;
    for (const { size, keptCount } of this.#sparseLedgers) count -= size - keptCount;
    return count;
  }

  /** Restores stored ledgers. Call this first, and then `seal`. */
  restore(ledgers: readonly Pick<Ledger, 'id' | 'entries'>[]): void {
    for (const { id, entries } of ledgers) {
      const startMs = entries.find((entry) => entry !== undefined)?.publishTimeMs ?? Infinity;
      const ledger = { ...emptyLedger(id, this.#appendEnd), size: entries.length, startMs };
      this.#ledgers.push(ledger);
      this.#setEntries(ledger, entries);
      this.#appendEnd += entries.length;
    }
    this.#end = this.#appendEnd;
  }

  append(entry: Entry): number {
    if (this.#isTrimmingSuspended && this.#isFullInTotal()) this.#isTrimmingSuspended = false;
    let ledger = this.#ledgers.at(-1);
    if (ledger === undefined || this.#isLastLedgerClosed || this.fullnessOf(ledger) >= 1) ledger = this.#openLedger();
    if (ledger.size === 0) ledger.startMs = entry.publishTimeMs;
    ledger.entries.push(entry);
    ledger.size += 1;
    ledger.keptCount += 1;
    ledger.bytes += entry.bytes;
    return this.#appendEnd++;
  }

  /**
   * Closes the current ledger, so that the next append opens a new one.
   * @param keep Suspends trimming until the log holds a full ledger's worth, as if the ledger had stayed open.
   */
  seal(keep: boolean): void {
    this.#isTrimmingSuspended = keep && this.#ledgers.length > 0;
    this.#isLastLedgerClosed = true;
  }

  /** Completes the append at `position`. If it failed, the position stays empty. */
  confirm(position: number, stored: boolean): void {
    if (!stored) this.remove(position);
    this.#end = Math.max(this.#end, position + 1);
  }

  /** Blocks dispatch from this position onwards. @param position Infinity unblocks all entries. */
  hideFrom(position: number): void {
    this.#firstUncommittedPosition = position;
  }

  /** Removes an entry, for example after its transaction aborts. The position stays empty. */
  remove(position: number): void {
    const ledger = this.ledgerOf(position);
    if (ledger?.entries[position - ledger.first] === undefined) return;
    ledger.entries[position - ledger.first] = undefined;
    this.#ledgersWithRemovedEntries.add(ledger.first);
  }

  /**
   * Removes the entries of a closed ledger, except those at the `needed` positions. Positions and ids stay valid.
   * @param isAlsoRemovedFromStore False if the store keeps the entries until the ledger is trimmed.
   */
  compact(ledger: Ledger, needed: Iterable<number>, isAlsoRemovedFromStore: boolean): void {
    const pool = new BytePool();
    const entries: (Entry | undefined)[] = [];
    for (const position of needed) {
      const entry = ledger.entries[position - ledger.first];
      entries[position - ledger.first] = entry && copyEntry(entry, pool);
    }
    this.#setEntries(ledger, entries);
    if (isAlsoRemovedFromStore) this.#ledgersWithRemovedEntries.delete(ledger.first);
    else this.#ledgersWithRemovedEntries.add(ledger.first);
  }

  /** Yields the inclusive ranges of empty positions in compacted and restored ledgers. */
  *emptyRanges(): Generator<readonly [from: number, to: number]> {
    for (const { first, size, entries } of this.#sparseLedgers) {
      let from = first;
      for (const [index, entry] of entries.entries()) {
        if (entry === undefined) continue;
        if (from < first + index) yield [from, first + index - 1];
        from = first + index + 1;
      }
      if (from < first + size) yield [from, first + size - 1];
    }
  }

  /** Visits all entries in order, including those that are still being stored. */
  forEachEntry(visit: (entry: Entry, position: number) => void): void {
    for (const { first, entries } of this.#ledgers) {
      entries.forEach((entry, index) => entry && visit(entry, first + index));
    }
  }

  /** The share of its limits that a ledger uses. It is full at 1. */
  fullnessOf({ keptCount, bytes }: Pick<Ledger, 'keptCount' | 'bytes'>): number {
    return Math.max(keptCount / this.#limits.entries, bytes / this.#limits.bytes);
  }

  entryAt(position: number): Entry | undefined {
    const ledger = this.ledgerOf(position);
    return ledger?.entries[position - ledger.first];
  }

  /** Undefined when the position was trimmed or is not there yet. */
  ledgerOf(position: number): Ledger | undefined {
    const last = this.#lastReadLedger;
    if (last !== undefined && position >= last.first && position < last.first + last.size) return last;
    if (position < this.first || position >= this.#appendEnd) return undefined;
    const found = this.#ledgers[this.#lastLedgerIndexAtMost('first', position)];
    this.#lastReadLedger = found;
    return found;
  }

  /** Returns undefined if the log does not contain this entry. */
  positionOf(ledgerId: number, entryId: number): number | undefined {
    const ledger = this.#ledgerWithId(ledgerId);
    if (ledger === undefined || entryId < 0 || entryId >= ledger.size) return undefined;
    return ledger.first + entryId;
  }

  /** Returns undefined if the entry was trimmed. */
  entryIdAt(position: number): EntryId | undefined {
    const ledger = this.ledgerOf(position);
    return ledger && { ledgerId: ledger.id, entryId: position - ledger.first };
  }

  /** Returns the id before `position`. Entry -1 precedes a ledger's first entry, and -1:-1 precedes all ledgers. */
  entryIdBefore(position: number): EntryId {
    return this.entryIdAt(position - 1) ?? { ledgerId: this.firstLedgerId, entryId: -1 };
  }

  /** Returns the last position at or before this id, even if the entry was trimmed. */
  lastPositionUpTo(ledgerId: number, entryId: number): number {
    return this.positionOf(ledgerId, entryId) ?? this.nearestPositionOf(ledgerId, entryId) - 1;
  }

  /** Returns the seek position for an id, clamped to the ends of the log. */
  nearestPositionOf(ledgerId: number, entryId: number): number {
    const ledger = this.#ledgerWithId(ledgerId);
    if (ledger !== undefined) return ledger.first + Math.min(Math.max(entryId, 0), ledger.size);
    // Ledger ids are broker-wide, so a topic's ids have gaps. An id in a gap maps to the start of the next ledger.
    const at = this.#lastLedgerIndexAtMost('id', ledgerId);
    const later = (this.#ledgers[at]?.id ?? Infinity) > ledgerId ? this.#ledgers[at] : this.#ledgers[at + 1];
    return later?.first ?? this.#appendEnd;
  }

  /** The exclusive end of the oldest ledger, or Infinity if it is the only ledger, which is never trimmed. */
  get oldestLedgerEnd(): number {
    const [oldest] = this.#ledgers;
    return oldest === undefined || this.#ledgers.length === 1 ? Infinity : oldest.first + oldest.size;
  }

  /** Removes ledgers that are full, or closed, and whose entries lie before `position`; the open one stays. */
  trim(position: number): void {
    if (this.#isTrimmingSuspended) return;
    if (this.#isLastLedgerClosed && position >= this.#appendEnd) this.#openLedger();
    // Where a ledger ends the next one begins.
    const passed = Math.min(this.#lastLedgerIndexAtMost('first', position), this.#ledgers.length - 1);
    if (passed <= 0) return;
    const trimmed = this.#ledgers.splice(0, passed);
    if (this.#sparseLedgers.size > 0) for (const ledger of trimmed) this.#sparseLedgers.delete(ledger);
    this.#ledgersWithRemovedEntries.removeRange(0, this.first - 1);
    this.#lastReadLedger = undefined;
  }

  /** Returns the first position published at or after `timeMs`, or the end of the log. */
  positionAt(timeMs: number): number {
    const ledger = this.#ledgers[bisectFirstIndex(this.#ledgers.length, (i) => this.#ledgerStartMs(i) >= timeMs) - 1];
    if (ledger === undefined) return this.first;
    const index = bisectFirstIndex(ledger.entries.length, (i) => publishTimeMs(ledger, i) >= timeMs);
    return Math.min(this.end, ledger.first + index);
  }

  #ledgerStartMs(index: number): number {
    return this.#ledgers[index]?.startMs ?? Infinity;
  }

  #isFullInTotal(): boolean {
    let bytes = 0;
    for (const ledger of this.#ledgers) bytes += ledger.bytes;
    return this.fullnessOf({ keptCount: this.#appendEnd - this.first, bytes }) >= 1;
  }

  #setEntries(ledger: Ledger, entries: (Entry | undefined)[]): void {
    const kept = entries.filter((entry) => entry !== undefined);
    ledger.entries = entries;
    ledger.keptCount = kept.length;
    ledger.bytes = kept.reduce((sum, entry) => sum + entry.bytes, 0);
    if (kept.length < ledger.size) this.#sparseLedgers.add(ledger);
  }

  #openLedger(): Ledger {
    const ledger = emptyLedger(this.#nextLedgerId(), this.#appendEnd);
    this.#ledgers.push(ledger);
    this.#isLastLedgerClosed = false;
    return ledger;
  }

  #ledgerWithId(id: number): Ledger | undefined {
    if (this.#lastReadLedger?.id === id) return this.#lastReadLedger;
    const found = this.#ledgers[this.#lastLedgerIndexAtMost('id', id)];
    return found?.id === id ? found : undefined;
  }

  /** Returns the index of the last ledger whose field is at most `limit`, or 0. Both fields are ascending. */
  #lastLedgerIndexAtMost(number: 'id' | 'first', limit: number): number {
    return Math.max(
      0,
      bisectFirstIndex(this.#ledgers.length, (i) => (this.#ledgers[i]?.[number] ?? Infinity) > limit) - 1,
    );
  }
}

function emptyLedger(id: number, first: number): Ledger {
  return { id, first, size: 0, entries: [], keptCount: 0, bytes: 0, acksSinceCheck: 0, startMs: Infinity };
}

/** Uses the previous entry's time for a missing entry, so that times never decrease. */
function publishTimeMs({ entries, startMs }: Ledger, index: number): number {
  for (let at = index; at > 0; at--) {
    const entry = entries[at];
    if (entry !== undefined) return entry.publishTimeMs;
  }
  return startMs;
}
