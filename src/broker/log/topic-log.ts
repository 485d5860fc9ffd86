// The entries of one topic in ledgers. Inside the broker an entry is named by its position, counted from 0 over all
// ledgers of the topic, so that order and distance are plain numbers; outside by ledger and entry id.
import { bisectFirstIndex } from '../base/bisect.js';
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
  /** An element is undefined if the store rejected the entry or its transaction was aborted. */
  readonly entries: (Entry | undefined)[];
  bytes: number;
  /** The publish time of the first entry in epoch milliseconds, or Infinity if the ledger is empty. */
  startMs: number;
}

export class TopicLog {
  readonly #limits: LedgerLimits;
  readonly #nextLedgerId: () => number;
  #ledgers: Ledger[] = [];
  /** Caches the last ledger read, because reads are mostly sequential. */
  #lastReadLedger: Ledger | undefined;
  #endPosition = 0;
  #confirmedEndPosition = 0;
  /** The first entry of an open transaction; Infinity for none. */
  #firstUncommittedPosition = Infinity;
  /** Whether the last ledger is closed for appends. */
  #isLastLedgerClosed = false;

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
    return this.#confirmedEndPosition;
  }

  /** The exclusive end of the dispatchable entries. Stops at the first entry of an open transaction. */
  get readEnd(): number {
    return Math.min(this.#confirmedEndPosition, this.#firstUncommittedPosition);
  }

  /** The position of the next append. */
  get appendEnd(): number {
    return this.#endPosition;
  }

  /** -1 when there is none. */
  get firstLedgerId(): number {
    return this.#ledgers[0]?.id ?? -1;
  }

  get ledgerCount(): number {
    return this.#ledgers.length;
  }

  /** Restores stored ledgers as closed ledgers. Call this first. */
  restore(ledgers: readonly Pick<Ledger, 'id' | 'entries'>[]): void {
    for (const { id, entries } of ledgers) {
      const bytes = entries.reduce((sum, entry) => sum + (entry?.bytes ?? 0), 0);
      const startMs = entries.find((entry) => entry !== undefined)?.publishTimeMs ?? Infinity;
      this.#ledgers.push({ id, first: this.#endPosition, entries, bytes, startMs });
      this.#endPosition += entries.length;
    }
    this.#confirmedEndPosition = this.#endPosition;
    this.#isLastLedgerClosed = true;
  }

  append(entry: Entry): number {
    let ledger = this.#ledgers.at(-1);
    if (ledger === undefined || this.#isLastLedgerClosed || this.#isFull(ledger)) ledger = this.#openLedger();
    if (ledger.entries.length === 0) ledger.startMs = entry.publishTimeMs;
    ledger.entries.push(entry);
    ledger.bytes += entry.bytes;
    return this.#endPosition++;
  }

  /** Closes the current ledger, so that the next append opens a new one. */
  seal(): void {
    this.#isLastLedgerClosed = true;
  }

  /** Completes the append at `position`. If it failed, the position stays empty. */
  confirm(position: number, stored: boolean): void {
    if (!stored) this.remove(position);
    this.#confirmedEndPosition = Math.max(this.#confirmedEndPosition, position + 1);
  }

  /** Blocks dispatch from this position onwards. @param position Infinity unblocks all entries. */
  hideFrom(position: number): void {
    this.#firstUncommittedPosition = position;
  }

  /** Removes an entry, for example after its transaction aborts. The position stays empty. */
  remove(position: number): void {
    const ledger = this.ledgerOf(position);
    if (ledger !== undefined) ledger.entries[position - ledger.first] = undefined;
  }

  entryAt(position: number): Entry | undefined {
    const ledger = this.ledgerOf(position);
    return ledger?.entries[position - ledger.first];
  }

  /** Undefined when the position was trimmed or is not there yet. */
  ledgerOf(position: number): Ledger | undefined {
    const last = this.#lastReadLedger;
    if (last !== undefined && position >= last.first && position < last.first + last.entries.length) return last;
    if (position < this.first || position >= this.#endPosition) return undefined;
    const found = this.#ledgers[this.#lastLedgerIndexAtMost('first', position)];
    this.#lastReadLedger = found;
    return found;
  }

  /** Returns undefined if the log does not contain this entry. */
  positionOf(ledgerId: number, entryId: number): number | undefined {
    const ledger = this.#ledgerWithId(ledgerId);
    if (ledger === undefined || entryId < 0 || entryId >= ledger.entries.length) return undefined;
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
    if (ledger !== undefined) return ledger.first + Math.min(Math.max(entryId, 0), ledger.entries.length);
    // Ledger ids are broker-wide, so a topic's ids have gaps. An id in a gap maps to the start of the next ledger.
    const at = this.#lastLedgerIndexAtMost('id', ledgerId);
    const later = (this.#ledgers[at]?.id ?? Infinity) > ledgerId ? this.#ledgers[at] : this.#ledgers[at + 1];
    return later?.first ?? this.#endPosition;
  }

  /** The exclusive end of the oldest ledger, or Infinity if it is the only ledger, which is never trimmed. */
  get oldestLedgerEnd(): number {
    const [oldest] = this.#ledgers;
    return oldest === undefined || this.#ledgers.length === 1 ? Infinity : oldest.first + oldest.entries.length;
  }

  /** Removes ledgers that are full, or closed, and whose entries lie before `position`; the open one stays. */
  trim(position: number): void {
    if (this.#isLastLedgerClosed && position >= this.#endPosition) this.#openLedger();
    // Where a ledger ends the next one begins.
    const passed = Math.min(this.#lastLedgerIndexAtMost('first', position), this.#ledgers.length - 1);
    if (passed <= 0) return;
    this.#ledgers.splice(0, passed);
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

  #isFull(ledger: Ledger): boolean {
    return ledger.entries.length >= this.#limits.entries || ledger.bytes >= this.#limits.bytes;
  }

  #openLedger(): Ledger {
    const ledger: Ledger = {
      id: this.#nextLedgerId(),
      first: this.#endPosition,
      entries: [],
      bytes: 0,
      startMs: Infinity,
    };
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

/** Uses the previous entry's time for a missing entry, so that times never decrease. */
function publishTimeMs({ entries, startMs }: Ledger, index: number): number {
  for (let at = index; at > 0; at--) {
    const entry = entries[at];
    if (entry !== undefined) return entry.publishTimeMs;
  }
  return startMs;
}
