// The times at which entries were acknowledged. Every message reads and writes this table, so neighbouring entries share
// one block: that keeps the index small enough for the processor's cache.
import { EntryMap } from '../../core/client/entry-map.js';
import type { EntryPosition } from '../../core/message/message-id.js';

const BLOCK_SIZE = 16;
const EMPTY_BLOCK: readonly number[] = Array.from({ length: BLOCK_SIZE }, () => NaN);

export class AcknowledgementTimes {
  readonly #blocks: EntryMap<number[]> = new EntryMap();
  /** The latest lookup. Consecutive messages usually repeat it. */
  #key: EntryPosition = { ledgerId: -1, entryId: -1, partition: -1 };
  #block: number[] | undefined;
  #size = 0;

  /** The number of entries. */
  get size(): number {
    return this.#size;
  }

  get(entry: EntryPosition): number | undefined {
    const timeMs = this.#find(entry)?.[offsetOf(entry)];
    return Number.isNaN(timeMs) ? undefined : timeMs;
  }

  set(entry: EntryPosition, timeMs: number): void {
    let block = this.#find(entry);
    if (block === undefined) {
      block = this.#block = EMPTY_BLOCK.slice();
      this.#blocks.set(this.#key, block);
    }
    const offset = offsetOf(entry);
    if (Number.isNaN(block[offset])) this.#size++;
    block[offset] = timeMs;
  }

  clear(): void {
    this.#blocks.clear();
    this.#block = undefined;
    this.#size = 0;
  }

  #find({ ledgerId, entryId, partition }: EntryPosition): number[] | undefined {
    const key = this.#key;
    const blockId = Math.floor(entryId / BLOCK_SIZE);
    if (blockId !== key.entryId || ledgerId !== key.ledgerId || partition !== key.partition) {
      this.#key = { ledgerId, entryId: blockId, partition };
      this.#block = this.#blocks.get(this.#key);
    }
    return this.#block;
  }
}

function offsetOf({ entryId }: EntryPosition): number {
  return entryId & (BLOCK_SIZE - 1);
}
