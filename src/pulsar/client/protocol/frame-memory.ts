// A buffer pool for frames the size of a full batch, reused after the broker's receipt. Page clearing and garbage
// collection make a fresh buffer more expensive than filling it.

/** The default batch size plus framing. */
const POOLED_BUFFER_BYTES = 136 * 1024;
/** Smaller frames would waste most of a pooled buffer. */
const MIN_POOLED_BYTES = POOLED_BUFFER_BYTES / 2;
/** Limits the process-wide pool to about 4 MiB. */
const MAX_POOLED_BUFFERS = 32;

const bufferPool: ArrayBufferLike[] = [];

/** @returns an uninitialized buffer of `bytes` bytes. */
export function allocateFrame(bytes: number): Buffer {
  if (bytes < MIN_POOLED_BYTES || bytes > POOLED_BUFFER_BYTES) return Buffer.allocUnsafe(bytes);
  return Buffer.from(bufferPool.pop() ?? Buffer.allocUnsafeSlow(POOLED_BUFFER_BYTES).buffer, 0, bytes);
}

/** Returns a frame to the pool. Nothing may use it afterwards, including a socket. Ignores unpooled frames. */
export function freeFrameMemory({ buffer }: Buffer): void {
  if (buffer.byteLength === POOLED_BUFFER_BYTES && bufferPool.length < MAX_POOLED_BUFFERS) bufferPool.push(buffer);
}
