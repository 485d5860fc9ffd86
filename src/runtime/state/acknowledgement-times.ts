// The times at which entries were acknowledged. Every message reads and writes this table, so neighbouring entries share
// one block: that keeps the index small enough for the processor's cache.
import { EntryMap } from '../../core/message/entry-map.js';
import type { EntryPosition } from '../../core/message/message-id.js';

const BLOCK_SIZE = 16;
const EMPTY_BLOCK: readonly number[] = Array.from({ length: BLOCK_SIZE }, () => NaN);

export class AcknowledgementTimes {
  readonly #blocks: EntryMap<number[]> = new EntryMap();
  #size = 0;

  /** The number of entries. */
  get size(): number {
    return this.#size;
  }

  get(entry: EntryPosition): number | undefined {
    const timeMs = this.#blocks.get(blockOf(entry))?.[offsetOf(entry)];
    return Number.isNaN(timeMs) ? undefined : timeMs;
  }

  set(entry: EntryPosition, timeMs: number): void {
    const key = blockOf(entry);
    let block = this.#blocks.get(key);
    if (block === undefined) this.#blocks.set(key, (block = EMPTY_BLOCK.slice()));
    const offset = offsetOf(entry);
    if (Number.isNaN(block[offset])) this.#size++;
    block[offset] = timeMs;
  }

  clear(): void {
    this.#blocks.clear();
    this.#size = 0;
  }
}

function blockOf({ ledgerId, entryId, partition }: EntryPosition): EntryPosition {
  return { ledgerId, entryId: Math.floor(entryId / BLOCK_SIZE), partition };
}

function offsetOf({ entryId }: EntryPosition): number {
  return entryId & (BLOCK_SIZE - 1);
}
