// A subscription's acknowledgement state, including uncommitted changes: a mark-delete position, bitmaps of later
// entries, and bitmaps of batch indexes. A thousand acknowledgements in any order touch only one or two rows.
import type { AcknowledgementRecord } from '../../../ports/broker-store.js';

/** Entries per 128-byte bitmap page. */
const ENTRIES_PER_BITMAP_PAGE = 1_024;

export interface EntryPosition {
  readonly ledgerId: number;
  readonly entryId: number;
}

/** A bitmap stored in one row. */
export class AckBitmap {
  readonly cursor: CursorState;
  readonly ledgerId: number;
  /** The page number within the ledger, or the entry id of a batch. */
  readonly pageNumberOrEntryId: number;
  #bytes: Uint8Array;
  /** Set when the ledger is trimmed, the cursor is reset, or the whole batch is acknowledged. */
  isDeleted = false;

  constructor(cursor: CursorState, ledgerId: number, number: number, bytes: Uint8Array) {
    this.cursor = cursor;
    this.ledgerId = ledgerId;
    this.pageNumberOrEntryId = number;
    this.#bytes = bytes;
  }

  get bytes(): Uint8Array {
    return this.#bytes;
  }

  has(index: number): boolean {
    return ((this.#bytes[index >>> 3] ?? 0) & (1 << (index & 7))) !== 0;
  }

  /** Returns false if the bit was already set. */
  add(index: number): boolean {
    if (this.has(index)) return false;
    const at = index >>> 3;
    if (at >= this.#bytes.length) {
      const longer = new Uint8Array(2 * at + 1);
      longer.set(this.#bytes);
      this.#bytes = longer;
    }
    this.#bytes[at] = (this.#bytes[at] ?? 0) | (1 << (index & 7));
    return true;
  }

  *[Symbol.iterator](): Generator<number> {
    for (let index = 0; index < 8 * this.#bytes.length; index++) if (this.has(index)) yield index;
  }
}

/** The row that stores an acknowledgement, and whether the acknowledgement is new. */
export type AckResult = {
  readonly isNewAck: boolean;
  /** The row to delete because its batch is now fully acknowledged. */
  readonly fullyAckedBatchBitmap?: AckBitmap | undefined;
} & (
  | { readonly kind: 'cursor'; readonly row: CursorState }
  | { readonly kind: 'page' | 'part'; readonly row: AckBitmap }
);

export class CursorState {
  readonly rowId: number;
  readonly name: string;
  /** Its subscription was deleted. */
  isDeleted = false;
  /** With `#entryId`, the mark-delete position: every entry up to it is acknowledged. */
  #ledgerId: number;
  #entryId: number;
  readonly #entryAckBitmaps = new BitmapsByLedger();
  readonly #batchAckBitmaps = new BitmapsByLedger();

  constructor(id: number, name: string, place: EntryPosition) {
    this.rowId = id;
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
    if (cumulative || this.#isAtOrBeforeMarkDelete(ledgerId, entryId)) {
      return { kind: 'cursor', row: this, isNewAck: this.#advanceMarkDelete(ledgerId, entryId) };
    }
    const number = Math.floor(entryId / ENTRIES_PER_BITMAP_PAGE);
    const index = entryId % ENTRIES_PER_BITMAP_PAGE;
    const page =
      this.#entryAckBitmaps.get(ledgerId, number) ??
      this.#entryAckBitmaps.add(this.#createBitmap(ledgerId, number, ENTRIES_PER_BITMAP_PAGE / 8));
    const part = this.#batchAckBitmaps.get(ledgerId, entryId);
    if (batchIndex < 0) {
      if (part !== undefined) this.#batchAckBitmaps.drop(part);
      return { kind: 'page', row: page, isNewAck: page.add(index), fullyAckedBatchBitmap: part };
    }
    if (page.has(index)) return { kind: 'page', row: page, isNewAck: false };
    const row = part ?? this.#batchAckBitmaps.add(this.#createBitmap(ledgerId, entryId, 0));
    return { kind: 'part', row, isNewAck: row.add(batchIndex) };
  }

  /** Resets the cursor so that exactly the entries up to this position are acknowledged. */
  resetTo({ ledgerId, entryId }: EntryPosition): void {
    this.#ledgerId = ledgerId;
    this.#entryId = entryId;
    this.#dropBitmapsBeforeLedger(Infinity);
  }

  dropAcksOfTrimmedLedgers(firstLedgerId: number): void {
    this.#dropBitmapsBeforeLedger(firstLedgerId);
  }

  dropAcksOfLedger(ledgerId: number): void {
    this.#entryAckBitmaps.dropLedger(ledgerId);
    this.#batchAckBitmaps.dropLedger(ledgerId);
  }

  delete(): void {
    this.isDeleted = true;
    this.#dropBitmapsBeforeLedger(Infinity);
  }

  /** Adds a bitmap loaded from the file. */
  addLoadedBitmap(kind: 'page' | 'part', ledgerId: number, number: number, bytes: Uint8Array): void {
    const rows = kind === 'page' ? this.#entryAckBitmaps : this.#batchAckBitmaps;
    rows.add(new AckBitmap(this, ledgerId, number, bytes));
  }

  *ackedPositions(): Generator<EntryPosition> {
    for (const page of this.#entryAckBitmaps) {
      for (const index of page) {
        yield { ledgerId: page.ledgerId, entryId: page.pageNumberOrEntryId * ENTRIES_PER_BITMAP_PAGE + index };
      }
    }
  }

  *batchAcks(): Generator<EntryPosition & { readonly indexes: readonly number[] }> {
    for (const part of this.#batchAckBitmaps) {
      yield { ledgerId: part.ledgerId, entryId: part.pageNumberOrEntryId, indexes: [...part] };
    }
  }

  #isAtOrBeforeMarkDelete(ledgerId: number, entryId: number): boolean {
    return ledgerId < this.#ledgerId || (ledgerId === this.#ledgerId && entryId <= this.#entryId);
  }

  #advanceMarkDelete(ledgerId: number, entryId: number): boolean {
    if (this.#isAtOrBeforeMarkDelete(ledgerId, entryId)) return false;
    this.#ledgerId = ledgerId;
    this.#entryId = entryId;
    return true;
  }

  #createBitmap(ledgerId: number, number: number, size: number): AckBitmap {
    return new AckBitmap(this, ledgerId, number, new Uint8Array(size));
  }

  #dropBitmapsBeforeLedger(ledgerId: number): void {
    this.#entryAckBitmaps.dropBeforeLedger(ledgerId);
    this.#batchAckBitmaps.dropBeforeLedger(ledgerId);
  }
}

/** By ledger, then by number. */
class BitmapsByLedger {
  readonly #bitmapsByLedgerAndNumber = new Map<number, Map<number, AckBitmap>>();

  get(ledgerId: number, number: number): AckBitmap | undefined {
    return this.#bitmapsByLedgerAndNumber.get(ledgerId)?.get(number);
  }

  add(row: AckBitmap): AckBitmap {
    const own = this.#bitmapsByLedgerAndNumber.get(row.ledgerId) ?? new Map<number, AckBitmap>();
    this.#bitmapsByLedgerAndNumber.set(row.ledgerId, own.set(row.pageNumberOrEntryId, row));
    return row;
  }

  drop(row: AckBitmap): void {
    row.isDeleted = true;
    this.#bitmapsByLedgerAndNumber.get(row.ledgerId)?.delete(row.pageNumberOrEntryId);
  }

  /** Drops the rows of all earlier ledgers. Pass Infinity to drop every row. */
  dropBeforeLedger(ledgerId: number): void {
    for (const id of this.#bitmapsByLedgerAndNumber.keys()) if (id < ledgerId) this.dropLedger(id);
  }

  dropLedger(ledgerId: number): void {
    for (const row of this.#bitmapsByLedgerAndNumber.get(ledgerId)?.values() ?? []) row.isDeleted = true;
    this.#bitmapsByLedgerAndNumber.delete(ledgerId);
  }

  *[Symbol.iterator](): Generator<AckBitmap> {
    for (const own of this.#bitmapsByLedgerAndNumber.values()) yield* own.values();
  }
}
