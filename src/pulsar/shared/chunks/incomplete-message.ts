// Buffers the chunks of one message by index, tolerating gaps and duplicates.
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import { CHUNK_SIZES_PROPERTY } from '../../../core/message/unreadable-properties.js';
import type { Chunk } from './chunk.js';
import { comparePositions, samePosition } from '../../../core/client/entry-order.js';
import { markUnreadable } from './unreadable-message.js';

interface BufferedChunk {
  readonly entry: EntryPosition;
  readonly payload: Buffer;
}

/** A fully reassembled message. */
export interface JoinedChunks {
  readonly payload: Buffer;
  readonly first: EntryPosition;
  readonly last: EntryPosition;
  /** All its entries, including leftovers from earlier publish attempts. */
  readonly entries: readonly EntryPosition[];
}

export class IncompleteMessage {
  /** The metadata of the latest chunk. */
  #latestChunk: Chunk;
  readonly #chunksByIndex = new Map<number, BufferedChunk>();
  readonly #entries: EntryPosition[] = [];
  readonly #messageWithoutPayload: ReceivedMessage;
  #bufferedBytes = 0;
  /** When the latest chunk arrived. */
  lastChunkAtMs: number;

  /** @param fields the id, key and properties of the chunk that arrived first. */
  constructor(chunk: Chunk, fields: ReceivedMessage, nowMs: number) {
    this.#messageWithoutPayload = { ...fields, payload: null };
    this.#latestChunk = chunk;
    this.lastChunkAtMs = nowMs;
  }

  get isRedelivery(): boolean {
    return this.#messageWithoutPayload.redeliveryCount > 0;
  }

  get entries(): readonly EntryPosition[] {
    return this.#entries;
  }

  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  /** The position of the chunk that arrived first. */
  get firstReceivedPosition(): EntryPosition {
    const { ledgerId, entryId, partition } = this.#messageWithoutPayload.id;
    return { ledgerId, entryId, partition };
  }

  /** The chunks that have arrived, concatenated in order, as one unreadable message at `firstReceivedPosition`. */
  toUnreadableMessage(reason: string): ReceivedMessage {
    const parts = [...this.#chunksByIndex].sort(([a], [b]) => a - b);
    const payload = Buffer.concat(parts.map(([, part]) => part.payload));
    const layout = JSON.stringify(parts.map(([index, part]) => [index, part.payload.length]));
    return markUnreadable({ ...this.#messageWithoutPayload, payload }, reason, { [CHUNK_SIZES_PROPERTY]: layout });
  }

  get progressDescription(): string {
    return `${this.#chunksByIndex.size} of ${this.#latestChunk.count} chunks arrived`;
  }

  /**
   * @param payload a view, copied if it is kept.
   * @returns false if the chunks exceed the declared size.
   */
  add(entry: EntryPosition, chunk: Chunk, payload: Uint8Array): boolean {
    if (this.#entries.some((known) => samePosition(known, entry))) return true;
    this.#entries.push(entry);
    const first = this.#chunksByIndex.get(0)?.entry;
    // An entry before the first chunk belongs to an unfinished earlier attempt. It is settled with the message.
    if (first !== undefined && comparePositions(entry, first) < 0) return true;
    if (chunk.index === 0 || !this.#hasSameChunkTotals(chunk)) this.#discardChunksUpTo(entry);
    this.#latestChunk = chunk;
    if (this.#chunksByIndex.has(chunk.index)) return true;
    this.#chunksByIndex.set(chunk.index, { entry, payload: Buffer.from(payload) });
    this.#bufferedBytes += payload.length;
    return this.#bufferedBytes <= chunk.totalBytes;
  }

  /** Returns undefined if chunks are missing or `isTruncated` is true. */
  assemble(): JoinedChunks | undefined {
    const { count, totalBytes } = this.#latestChunk;
    const first = this.#chunksByIndex.get(0);
    const last = this.#chunksByIndex.get(count - 1);
    if (
      this.#chunksByIndex.size < count ||
      this.#bufferedBytes < totalBytes ||
      first === undefined ||
      last === undefined
    ) {
      return undefined;
    }
    const payloads = Array.from(
      { length: count },
      (_, index) => this.#chunksByIndex.get(index)?.payload ?? Buffer.alloc(0),
    );
    return {
      payload: Buffer.concat(payloads, totalBytes),
      first: first.entry,
      last: last.entry,
      entries: this.#entries,
    };
  }

  /** Whether all chunks arrived but add up to less than the declared size. */
  get isTruncated(): boolean {
    return this.#chunksByIndex.size === this.#latestChunk.count && this.#bufferedBytes < this.#latestChunk.totalBytes;
  }

  /** Whether the chunks run from the first without a gap, so that only the end of the message is missing. */
  get lacksOnlyEnd(): boolean {
    const { size } = this.#chunksByIndex;
    return [...this.#chunksByIndex.keys()].every((index) => index < size);
  }

  /** Whether `chunk` would be the next of a message that `lacksOnlyEnd`. */
  expects(chunk: Chunk): boolean {
    return chunk.index === this.#chunksByIndex.size && this.#hasSameChunkTotals(chunk);
  }

  #hasSameChunkTotals({ count, totalBytes }: Chunk): boolean {
    return count === this.#latestChunk.count && totalBytes === this.#latestChunk.totalBytes;
  }

  /** Discards chunks up to `entry`. A first chunk or changed metadata marks the start of a new attempt. */
  #discardChunksUpTo(entry: EntryPosition): void {
    for (const [index, part] of this.#chunksByIndex) {
      if (comparePositions(part.entry, entry) > 0) continue;
      this.#chunksByIndex.delete(index);
      this.#bufferedBytes -= part.payload.length;
    }
  }
}
