// Splits a byte stream into frames. At most one partial frame is buffered, at its exact size, so memory is bounded by
// the frame limit and no byte is copied twice.
import { SIZE_BYTES } from './frames.js';
import { WireFormatError } from './wire-format-error.js';

export class FrameReader {
  readonly #onFrame: (frame: Buffer) => void;
  /** The frame size limit. Updated when the broker reports its own. */
  maxFrameBytes: number;
  /** The partially received size prefix of the next frame. */
  readonly #size = Buffer.alloc(SIZE_BYTES);
  #sizeBytes = 0;
  #frame: Buffer | undefined;
  #frameBytes = 0;

  /** @param onFrame receives each frame without its size prefix, as a view of the input if it arrived in one piece. */
  constructor(maxFrameBytes: number, onFrame: (frame: Buffer) => void) {
    this.maxFrameBytes = maxFrameBytes;
    this.#onFrame = onFrame;
  }

  /** @throws WireFormatError for an invalid frame size. The rest of the stream is then unusable. */
  push(chunk: Buffer): void {
    let at = 0;
    while (at < chunk.length) {
      if (this.#frame !== undefined) at = this.#gather(this.#frame, chunk, at);
      else if (this.#sizeBytes > 0 || chunk.length - at < SIZE_BYTES) at = this.#gatherSize(chunk, at);
      else at = this.#wholeFrame(chunk, at);
    }
  }

  /** Fast path for a frame that is entirely inside this chunk. */
  #wholeFrame(chunk: Buffer, at: number): number {
    const size = this.#checked(chunk.readUInt32BE(at));
    const start = at + SIZE_BYTES;
    if (start + size > chunk.length) {
      this.#begin(size);
      return start;
    }
    this.#onFrame(chunk.subarray(start, start + size));
    return start + size;
  }

  #gatherSize(chunk: Buffer, at: number): number {
    const copied = chunk.copy(this.#size, this.#sizeBytes, at);
    this.#sizeBytes += copied;
    if (this.#sizeBytes === SIZE_BYTES) this.#begin(this.#checked(this.#size.readUInt32BE(0)));
    return at + copied;
  }

  #begin(size: number): void {
    this.#sizeBytes = 0;
    this.#frame = Buffer.allocUnsafe(size);
    this.#frameBytes = 0;
  }

  #gather(frame: Buffer, chunk: Buffer, at: number): number {
    const copied = chunk.copy(frame, this.#frameBytes, at);
    this.#frameBytes += copied;
    if (this.#frameBytes === frame.length) {
      this.#frame = undefined;
      this.#onFrame(frame);
    }
    return at + copied;
  }

  #checked(size: number): number {
    if (size >= SIZE_BYTES && size <= this.maxFrameBytes) return size;
    throw new WireFormatError(
      `a frame of ${size} bytes is outside the allowed range of ${SIZE_BYTES} to ${this.maxFrameBytes}`,
    );
  }
}
