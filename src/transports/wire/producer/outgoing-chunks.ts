// Tracks the chunks of an outgoing message, which counts as stored once every chunk has a receipt.
import { chunkedMessagePosition } from '../../../chunks/chunk.js';
import { chunkFramesOf, type ChunkSizes } from './chunk-encoder.js';
import type { EntryOrigin } from './entry-encoder.js';
import type { OutgoingBatch } from './outgoing-batch.js';
import type { PendingEntry } from './pending-entries.js';
import type { StoredPosition } from './pending-receipts.js';

class OutgoingChunks {
  readonly #count: number;
  #left: number;
  #first: StoredPosition | undefined;
  #last: StoredPosition | undefined;

  constructor(count: number) {
    this.#count = count;
    this.#left = count;
  }

  isLast(index: number): boolean {
    return index === this.#count - 1;
  }

  /** Call once per chunk. @returns the message's position once all chunks are stored. */
  stored(index: number, place: StoredPosition): StoredPosition | undefined {
    this.#left -= 1;
    if (index === 0) this.#first = place;
    if (this.isLast(index)) this.#last = place;
    if (this.#left > 0 || this.#last === undefined || this.#first === undefined) return undefined;
    return chunkedMessagePosition(this.#last, this.#first);
  }
}

/** Returns a message's entries, or undefined if it cannot be split. See `chunkFramesOf`. */
export function chunkEntriesOf(
  { first, lowestId: sequenceId, receipts }: OutgoingBatch,
  origin: EntryOrigin,
  sizes: ChunkSizes,
): readonly PendingEntry[] | undefined {
  origin.transaction?.checkMayChange();
  const frames = chunkFramesOf(first, sequenceId, origin, sizes);
  if (frames === undefined) return undefined;
  const all = { sequenceId, receipts, sentBefore: false, transaction: origin.transaction };
  if (frames.length === 1) return frames.map((frame) => ({ ...all, frame }));
  const of = new OutgoingChunks(frames.length);
  return frames.map((frame, index) => ({ ...all, frame, chunk: { index, of } }));
}
