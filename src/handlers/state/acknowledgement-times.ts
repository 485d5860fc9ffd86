// The times at which entries were acknowledged. Every message reads and writes this table, so neighbouring entries share
// one block: that keeps the index small enough for the processor's cache.
import { EntryMap } from '../../core/client/entry-map.js';
import type { EntryPosition } from '../../core/message/message-id.js';

const ENTRIES_PER_BLOCK = 16;
const EMPTY_ACK_TIME_BLOCK: readonly number[] = Array.from({ length: ENTRIES_PER_BLOCK }, () => NaN);

export class AcknowledgementTimes {
  readonly #ackTimeBlocks: EntryMap<number[]> = new EntryMap();
  /** The latest lookup. Consecutive messages usually repeat it. */
  #lastLookupKey: EntryPosition = { ledgerId: -1, entryId: -1, partition: -1 };
  #lastLookupBlock: number[] | undefined;
  #size = 0;

  /** The number of entries. */
  get size(): number {
    return this.#size;
  }

  get(entry: EntryPosition): number | undefined {
    const timeMs = this.#findBlock(entry)?.[offsetInBlock(entry)];
    return Number.isNaN(timeMs) ? undefined : timeMs;
  }

  set(entry: EntryPosition, timeMs: number): void {
    let block = this.#findBlock(entry);
    if (block === undefined) {
      block = this.#lastLookupBlock = EMPTY_ACK_TIME_BLOCK.slice();
      this.#ackTimeBlocks.set(this.#lastLookupKey, block);
    }
    const offset = offsetInBlock(entry);
    if (Number.isNaN(block[offset])) this.#size++;
    block[offset] = timeMs;
  }

  clear(): void {
    this.#ackTimeBlocks.clear();
    this.#lastLookupBlock = undefined;
    this.#size = 0;
  }

  #findBlock({ ledgerId, entryId, partition }: EntryPosition): number[] | undefined {
    const key = this.#lastLookupKey;
    const blockId = Math.floor(entryId / ENTRIES_PER_BLOCK);
    if (blockId !== key.entryId || ledgerId !== key.ledgerId || partition !== key.partition) {
      this.#lastLookupKey = { ledgerId, entryId: blockId, partition };
      this.#lastLookupBlock = this.#ackTimeBlocks.get(this.#lastLookupKey);
    }
    return this.#lastLookupBlock;
  }
}

function offsetInBlock({ entryId }: EntryPosition): number {
  return entryId & (ENTRIES_PER_BLOCK - 1);
}
