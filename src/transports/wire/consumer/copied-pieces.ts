// Copies ranges of a buffer into small shared blocks. A view would let one message retain megabytes, and a separate
// allocation per message would cost more than decoding it.

/** The most extra memory that one message can retain. Matches Node's buffer pool size. */
const PIECE_BYTES = 8 * 1024;

export class CopiedPieces {
  readonly #source: Buffer;
  #piece = Buffer.alloc(0);
  /** The offset of the current block in the source. */
  #start = 0;

  constructor(source: Buffer) {
    this.#source = source;
  }

  /** Copies `source[start, end)`. Ranges must be requested in ascending order. */
  copy(start: number, end: number): Buffer {
    if (end > this.#start + this.#piece.length) {
      const pieceEnd = Math.max(end, start + PIECE_BYTES);
      this.#piece = Buffer.from(this.#source.subarray(start, pieceEnd));
      this.#start = start;
    }
    return this.#piece.subarray(start - this.#start, end - this.#start);
  }
}
