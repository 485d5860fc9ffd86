// Pools copies of small byte arrays. A separate array is about ten times slower to allocate and adds 100 bytes. Blocks
// grow to 8 KiB. A copy retains its whole block, so use one pool only for copies that are released together.

const POOL_BLOCK_BYTES = 8 * 1024;
/** Pooling larger arrays would waste too much of a block. */
const MAX_POOLED_ARRAY_BYTES = POOL_BLOCK_BYTES / 4;

/** The location of a copy in the pool. */
export interface PooledBytes {
  readonly block: Uint8Array;
  readonly offset: number;
}

export class BytePool {
  #currentBlock = new Uint8Array(0);
  #usedBytes = 0;

  /** Returns a copy that does not overlap `bytes` or any other copy. */
  copy(bytes: Uint8Array): Uint8Array {
    const { block, offset } = this.place(bytes);
    return new Uint8Array(block.buffer, block.byteOffset + offset, bytes.length);
  }

  /** Copies the bytes for callers that create the array view lazily. */
  place(bytes: Uint8Array): PooledBytes {
    const { length } = bytes;
    if (length > MAX_POOLED_ARRAY_BYTES) return { block: new Uint8Array(bytes), offset: 0 };
    if (this.#usedBytes + length > this.#currentBlock.length) {
      this.#currentBlock = new Uint8Array(Math.min(POOL_BLOCK_BYTES, 2 * Math.max(length, this.#currentBlock.length)));
      this.#usedBytes = 0;
    }
    const offset = this.#usedBytes;
    this.#currentBlock.set(bytes, offset);
    this.#usedBytes += length;
    return { block: this.#currentBlock, offset };
  }
}
