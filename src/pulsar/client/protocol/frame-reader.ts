// Splits a byte stream into frames. At most one partial frame is buffered, at its exact size, so memory is bounded by
// the frame limit and no byte is copied twice.
import { SIZE_PREFIX_BYTES } from './frames.js';
import { WireFormatError } from './wire-format-error.js';

export class FrameReader {
  readonly #onFrame: (frame: Buffer) => void;
  /** The frame size limit. Updated when the broker reports its own. */
  maxFrameBytes: number;
  /** The partially received size prefix of the next frame. */
  readonly #sizePrefix = Buffer.alloc(SIZE_PREFIX_BYTES);
  #sizePrefixBytesRead = 0;
  #partialFrame: Buffer | undefined;
  #frameBytesRead = 0;

  /** @param onFrame receives each frame without its size prefix, as a view of the input if it arrived in one piece. */
  constructor(maxFrameBytes: number, onFrame: (frame: Buffer) => void) {
    this.maxFrameBytes = maxFrameBytes;
    this.#onFrame = onFrame;
  }

  /** @throws WireFormatError for an invalid frame size. The rest of the stream is then unusable. */
  push(chunk: Buffer): void {
    let at = 0;
    while (at < chunk.length) {
      if (this.#partialFrame !== undefined) at = this.#appendToFrame(this.#partialFrame, chunk, at);
      else if (this.#sizePrefixBytesRead > 0 || chunk.length - at < SIZE_PREFIX_BYTES) {
        at = this.#readSizePrefix(chunk, at);
      } else at = this.#readWholeFrame(chunk, at);
    }
  }

  /** Fast path for a frame that is entirely inside this chunk. */
  #readWholeFrame(chunk: Buffer, at: number): number {
    const size = this.#checkFrameSize(chunk.readUInt32BE(at));
    const start = at + SIZE_PREFIX_BYTES;
    if (start + size > chunk.length) {
      this.#startFrame(size);
      return start;
    }
    this.#onFrame(chunk.subarray(start, start + size));
    return start + size;
  }

  #readSizePrefix(chunk: Buffer, at: number): number {
    const copied = chunk.copy(this.#sizePrefix, this.#sizePrefixBytesRead, at);
    this.#sizePrefixBytesRead += copied;
    if (this.#sizePrefixBytesRead === SIZE_PREFIX_BYTES) {
      this.#startFrame(this.#checkFrameSize(this.#sizePrefix.readUInt32BE(0)));
    }
    return at + copied;
  }

  #startFrame(size: number): void {
    this.#sizePrefixBytesRead = 0;
    this.#partialFrame = Buffer.allocUnsafe(size);
    this.#frameBytesRead = 0;
  }

  #appendToFrame(frame: Buffer, chunk: Buffer, at: number): number {
    const copied = chunk.copy(frame, this.#frameBytesRead, at);
    this.#frameBytesRead += copied;
    if (this.#frameBytesRead === frame.length) {
      this.#partialFrame = undefined;
      this.#onFrame(frame);
    }
    return at + copied;
  }

  #checkFrameSize(size: number): number {
    if (size >= SIZE_PREFIX_BYTES && size <= this.maxFrameBytes) return size;
    throw new WireFormatError(
      `a frame of ${size} bytes is outside the allowed range of ${SIZE_PREFIX_BYTES} to ${this.maxFrameBytes}`,
    );
  }
}
