// Tracks the chunks of an outgoing message, which counts as stored once every chunk has a receipt.
import { chunkedMessagePosition } from '../../shared/chunks/chunk.js';
import { encodeChunkFrames, type ChunkSizes } from './chunk-encoder.js';
import type { ProducerContext } from './entry-encoder.js';
import type { OutgoingBatch } from './outgoing-batch.js';
import type { PendingEntry } from './pending-entries.js';
import type { StoredPosition } from './pending-receipts.js';

class OutgoingChunks {
  readonly #chunkCount: number;
  #unconfirmedChunkCount: number;
  #firstChunkPosition: StoredPosition | undefined;
  #lastChunkPosition: StoredPosition | undefined;

  constructor(chunkCount: number) {
    this.#chunkCount = chunkCount;
    this.#unconfirmedChunkCount = chunkCount;
  }

  isLast(index: number): boolean {
    return index === this.#chunkCount - 1;
  }

  /** Call once per chunk. @returns the message's position once all chunks are stored. */
  recordChunkStored(index: number, place: StoredPosition): StoredPosition | undefined {
    this.#unconfirmedChunkCount -= 1;
    if (index === 0) this.#firstChunkPosition = place;
    if (this.isLast(index)) this.#lastChunkPosition = place;
    if (
      this.#unconfirmedChunkCount > 0 ||
      this.#lastChunkPosition === undefined ||
      this.#firstChunkPosition === undefined
    ) {
      return undefined;
    }
    return chunkedMessagePosition(this.#lastChunkPosition, this.#firstChunkPosition);
  }
}

/** Returns a message's entries, or undefined if it cannot be split. See `encodeChunkFrames`. */
export function splitIntoChunkEntries(
  { firstMessage, lowestSequenceId: sequenceId, receipts }: OutgoingBatch,
  origin: ProducerContext,
  sizes: ChunkSizes,
): readonly PendingEntry[] | undefined {
  origin.transaction?.checkAcceptsOperations();
  const frames = encodeChunkFrames(firstMessage, sequenceId, origin, sizes);
  if (frames === undefined) return undefined;
  const { transaction } = origin;
  const all = { sequenceId, highestSequenceId: sequenceId, receipts, wasResent: false, transaction };
  if (frames.length === 1) return frames.map((frame) => ({ ...all, frame }));
  const chunkedMessage = new OutgoingChunks(frames.length);
  return frames.map((frame, index) => ({ ...all, frame, chunk: { index, chunkedMessage } }));
}
