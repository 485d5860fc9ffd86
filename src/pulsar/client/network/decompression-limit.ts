// The default of `maxDecompressedBytes`. A few kilobytes can expand to a payload whose decoded value fills the heap.

const MIB = 2 ** 20;
/** Parsed JSON can take over 20 times the size of its text, and a schema copies the value. */
const HEAP_BYTES_PER_PAYLOAD_BYTE = 48;
/** A broker accepts this much without compression. */
const MIN_LIMIT_BYTES = 5 * MIB;
const MAX_LIMIT_BYTES = 64 * MIB;

export function decompressionLimitFor(heapLimitBytes: number): number {
  const share = Math.floor(heapLimitBytes / HEAP_BYTES_PER_PAYLOAD_BYTE);
  return Math.min(MAX_LIMIT_BYTES, Math.max(MIN_LIMIT_BYTES, share));
}
