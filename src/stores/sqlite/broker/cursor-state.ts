// A subscription's acknowledgement state, including uncommitted changes: a mark-delete position, bitmaps of later
// entries, and bitmaps of batch indexes. A thousand acknowledgements in any order touch only one or two rows.
import type { AcknowledgementRecord } from '../../../ports/broker-store.js';

/** Entries per 128-byte bitmap page. */
const PAGE_ENTRIES = 1_024;

export interface EntryPosition {
  readonly ledgerId: number;
  readonly entryId: number;
}

/** A bitmap stored in one row. */
export class AckBitmap {
  readonly cursor: CursorState;
  readonly ledgerId: number;
  /** The page number within the ledger, or the entry id of a batch. */
  readonly number: number;
  #bits: Uint8Array;
  /** Set when the ledger is trimmed, the cursor is reset, or the whole batch is acknowledged. */
  isDropped = false;

  constructor(cursor: CursorState, ledgerId: number, number: number, bits: Uint8Array) {
    this.cursor = cursor;
    this.ledgerId = ledgerId;
    this.number = number;
    this.#bits = bits;
  }

  get bytes(): Uint8Array {
    return this.#bits;
  }

  has(index: number): boolean {
    return ((this.#bits[index >>> 3] ?? 0) & (1 << (index & 7))) !== 0;
  }

  /** Returns false if the bit was already set. */
  add(index: number): boolean {
    if (this.has(index)) return false;
    const at = index >>> 3;
    if (at >= this.#bits.length) {
      const longer = new Uint8Array(2 * at + 1);
      longer.set(this.#bits);
      this.#bits = longer;
    }
    this.#bits[at] = (this.#bits[at] ?? 0) | (1 << (index & 7));
    return true;
  }

  *[Symbol.iterator](): Generator<number> {
    for (let index = 0; index < 8 * this.#bits.length; index++) if (this.has(index)) yield index;
  }
}

/** The row that stores an acknowledgement, and whether the acknowledgement is new. */
export type AckResult = {
  readonly isNew: boolean;
  /** The row to delete because its batch is now fully acknowledged. */
  readonly completedBatch?: AckBitmap | undefined;
} & (
  | { readonly kind: 'cursor'; readonly row: CursorState }
  | { readonly kind: 'page' | 'part'; readonly row: AckBitmap }
);

export class CursorState {
  readonly id: number;
  readonly name: string;
  /** Its subscription was deleted. */
  isDropped = false;
  #ledgerId: number;
  #entryId: number;
  readonly #ackPages = new BitmapsByLedger();
  readonly #batchAcks = new BitmapsByLedger();

  constructor(id: number, name: string, place: EntryPosition) {
    this.id = id;
    this.name = name;
    this.#ledgerId = place.ledgerId;
    this.#entryId = place.entryId;
  }

  get ledgerId(): number {
    return this.#ledgerId;
  }

  get entryId(): number {
    return this.#entryId;
  }

  acknowledge({ ledgerId, entryId, batchIndex, cumulative }: AcknowledgementRecord): AckResult {
    if (cumulative || this.#isAtOrBeforeMarkDelete(ledgerId, entryId))
      return { kind: 'cursor', row: this, isNew: this.#moveTo(ledgerId, entryId) };
    const [number, index] = [Math.floor(entryId / PAGE_ENTRIES), entryId % PAGE_ENTRIES];
    const page =
      this.#ackPages.get(ledgerId, number) ?? this.#ackPages.add(this.#row(ledgerId, number, PAGE_ENTRIES / 8));
    const part = this.#batchAcks.get(ledgerId, entryId);
    if (batchIndex < 0) {
      if (part !== undefined) this.#batchAcks.drop(part);
      return { kind: 'page', row: page, isNew: page.add(index), completedBatch: part };
    }
    if (page.has(index)) return { kind: 'page', row: page, isNew: false };
    const row = part ?? this.#batchAcks.add(this.#row(ledgerId, entryId, 0));
    return { kind: 'part', row, isNew: row.add(batchIndex) };
  }

  /** Resets the cursor so that exactly the entries up to this position are acknowledged. */
  set({ ledgerId, entryId }: EntryPosition): void {
    this.#ledgerId = ledgerId;
    this.#entryId = entryId;
    this.#dropBefore(Infinity);
  }

  trim(firstLedgerId: number): void {
    this.#dropBefore(firstLedgerId);
  }

  delete(): void {
    this.isDropped = true;
    this.#dropBefore(Infinity);
  }

  /** Adds a bitmap loaded from the file. */
  load(kind: 'page' | 'part', ledgerId: number, number: number, bits: Uint8Array): void {
    const rows = kind === 'page' ? this.#ackPages : this.#batchAcks;
    rows.add(new AckBitmap(this, ledgerId, number, bits));
  }

  *ackedPositions(): Generator<EntryPosition> {
    for (const page of this.#ackPages)
      for (const index of page) yield { ledgerId: page.ledgerId, entryId: page.number * PAGE_ENTRIES + index };
  }

  *batchAcks(): Generator<EntryPosition & { readonly indexes: readonly number[] }> {
    for (const part of this.#batchAcks) yield { ledgerId: part.ledgerId, entryId: part.number, indexes: [...part] };
  }

  #isAtOrBeforeMarkDelete(ledgerId: number, entryId: number): boolean {
    return ledgerId < this.#ledgerId || (ledgerId === this.#ledgerId && entryId <= this.#entryId);
  }

  #moveTo(ledgerId: number, entryId: number): boolean {
    if (this.#isAtOrBeforeMarkDelete(ledgerId, entryId)) return false;
    this.#ledgerId = ledgerId;
    this.#entryId = entryId;
    return true;
  }

  #row(ledgerId: number, number: number, size: number): AckBitmap {
    return new AckBitmap(this, ledgerId, number, new Uint8Array(size));
  }

  #dropBefore(ledgerId: number): void {
    this.#ackPages.dropBefore(ledgerId);
    this.#batchAcks.dropBefore(ledgerId);
  }
}

/** By ledger, then by number. */
class BitmapsByLedger {
  readonly #rows = new Map<number, Map<number, AckBitmap>>();

  get(ledgerId: number, number: number): AckBitmap | undefined {
    return this.#rows.get(ledgerId)?.get(number);
  }

  add(row: AckBitmap): AckBitmap {
    const own = this.#rows.get(row.ledgerId) ?? new Map<number, AckBitmap>();
    this.#rows.set(row.ledgerId, own.set(row.number, row));
    return row;
  }

  drop(row: AckBitmap): void {
    row.isDropped = true;
    this.#rows.get(row.ledgerId)?.delete(row.number);
  }

  /** Drops the rows of all earlier ledgers. Pass Infinity to drop every row. */
  dropBefore(ledgerId: number): void {
    for (const [id, own] of this.#rows) {
      if (id >= ledgerId) continue;
      for (const row of own.values()) row.isDropped = true;
      this.#rows.delete(id);
    }
  }

  *[Symbol.iterator](): Generator<AckBitmap> {
    for (const own of this.#rows.values()) yield* own.values();
  }
}
