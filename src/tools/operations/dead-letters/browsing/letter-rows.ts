// A searchable list of letter summaries. Full blocks are compressed, so a long list takes little memory and no heap.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../../../core/base/bounded.js';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import type { MessageId } from '../../../../core/message/message-id.js';
import type { Clock } from '../../../../ports/clock.js';
import { matchesSearch, type SearchedFields } from '../query.js';
import type { LetterFilter, LetterRow } from './types.js';

const ROWS_PER_BLOCK = 250;
const MAX_ROWS = 1_000_000;
const MAX_CACHED_FILTERS = 16;

export interface IndexedRow extends LetterRow, SearchedFields {
  /** Differs from `id` if the letter was moved. */
  readonly position: MessageId;
}

export class LetterRows {
  /** The number of letters beyond the limit. */
  overLimitRowCount = 0;
  readonly #compressedBlocks: Uint8Array[] = [];
  #uncompressedRows: IndexedRow[] = [];
  /** For each recent filter, the number of matches in each block. */
  readonly #blockMatchCountsByFilter: LRUCache<string, number[]> = countedCache(MAX_CACHED_FILTERS);

  add(row: IndexedRow): void {
    if (this.#compressedBlocks.length * ROWS_PER_BLOCK >= MAX_ROWS) {
      this.overLimitRowCount += 1;
      return;
    }
    this.#uncompressedRows.push(row);
    if (this.#uncompressedRows.length === ROWS_PER_BLOCK) {
      // zlib returns a view of a larger buffer.
      this.#compressedBlocks.push(new Uint8Array(deflateRawSync(JSON.stringify(this.#uncompressedRows), { level: 1 })));
      this.#uncompressedRows = [];
    }
  }

  /** Returns the matches with an index in `[from, to)`, and the number of all matches. */
  async find(
    filter: LetterFilter,
    from: number,
    to: number,
    clock: Clock,
  ): Promise<{ rows: IndexedRow[]; total: number }> {
    const matches = createRowMatcher(filter);
    const counts = this.#blockMatchCountsFor(filter);
    const blocks = [...this.#compressedBlocks];
    const tail = this.#uncompressedRows.filter(matches);
    const rows: IndexedRow[] = [];
    let total = 0;
    const take = (found: readonly IndexedRow[]): number => {
      rows.push(...found.slice(Math.max(0, from - total), Math.max(0, to - total)));
      return found.length;
    };
    for (const [index, block] of blocks.entries()) {
      let count = counts[index];
      if (count === undefined || (count > 0 && total < to && total + count > from)) {
        count = counts[index] = take(decodeBlock(block, filter).filter(matches));
        if (index % 16 === 15) await new Promise<void>((resolve) => clock.nextTurn(resolve));
      }
      total += count;
    }
    return { total: total + take(tail), rows };
  }

  #blockMatchCountsFor({ id, ids, group, handler, search }: LetterFilter): number[] {
    const key = JSON.stringify([id, ids, group, handler, search]);
    const counts = this.#blockMatchCountsByFilter.get(key) ?? [];
    this.#blockMatchCountsByFilter.set(key, counts);
    return counts;
  }
}

/** Skips parsing if the block cannot contain a match. */
function decodeBlock(block: Uint8Array, { id, group }: LetterFilter): IndexedRow[] {
  const json = inflateRawSync(block);
  const needed = id ?? group;
  return needed === undefined || json.includes(JSON.stringify(needed))
    ? (JSON.parse(json.toString()) as IndexedRow[])
    : [];
}

function createRowMatcher(filter: LetterFilter): (row: IndexedRow) => boolean {
  const exact = (['id', 'group', 'handler'] as const).filter((field) => filter[field] !== undefined);
  const { search } = filter;
  const ids = filter.ids && new Set(filter.ids);
  return (row) =>
    exact.every((field) => row[field] === filter[field]) &&
    (ids?.has(row.id) ?? true) &&
    (search === undefined || matchesSearch(row, search));
}
