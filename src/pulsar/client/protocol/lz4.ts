// The raw LZ4 block format, which Pulsar stores without a frame. It is implemented here because the packages without
// native code that were tried either accept invalid blocks or cannot be bundled.
//   sequence: token (4 bits literal length, 4 bits match length), literals, u16le offset of the match
import { WireFormatError } from './wire-format-error.js';

const MIN_MATCH_LENGTH = 4;
const MAX_OFFSET = 0xffff;
/** A length of 15 in the token continues in the following bytes. */
const EXTENDED_LENGTH_MARKER = 15;
/** Other decoders require that a block ends in 5 literals, and that no match starts in its last 12 bytes. */
const MIN_TRAILING_LITERAL_BYTES = 5;
const MATCH_FREE_TAIL_BYTES = 12;
/** Shorter runs are copied faster by a loop than by a native call. */
const MIN_BYTES_FOR_BULK_COPY = 48;
const HASH_BITS = 12;

/** The latest position of each hashed group of four bytes. Reused, because compression is synchronous. */
const hashTable = new Int32Array(2 ** HASH_BITS);

export function compressLz4(input: Uint8Array): Uint8Array {
  const view = new DataView(input.buffer, input.byteOffset, input.length);
  const block = new BlockWriter(input);
  hashTable.fill(-1);
  let written = 0;
  let at = 0;
  while (at < input.length - MATCH_FREE_TAIL_BYTES) {
    const word = view.getInt32(at, true);
    const slot = Math.imul(word, 0x9e3779b1) >>> (32 - HASH_BITS);
    const earlier = hashTable[slot] ?? -1;
    hashTable[slot] = at;
    if (earlier < 0 || at - earlier > MAX_OFFSET || view.getInt32(earlier, true) !== word) {
      // Longer steps keep incompressible data cheap.
      at += 1 + Math.min((at - written) >>> 6, 30);
      continue;
    }
    const maxLength = input.length - MIN_TRAILING_LITERAL_BYTES - at;
    let length = MIN_MATCH_LENGTH;
    while (length < maxLength && input[earlier + length] === input[at + length]) length++;
    block.writeLiterals(written, at, length - MIN_MATCH_LENGTH);
    block.writeMatch(at - earlier, length - MIN_MATCH_LENGTH);
    at += length;
    written = at;
  }
  block.writeLiterals(written, input.length, 0);
  return block.bytes();
}

/** @returns at most `size` bytes. @throws WireFormatError if the block is invalid or holds more. */
export function decompressLz4(block: Uint8Array, size: number): Uint8Array {
  const reader = new BlockReader(block);
  const output = new Uint8Array(size);
  let end = 0;
  for (;;) {
    const token = reader.readByte();
    const literals = reader.readExtendedLength(token >>> 4);
    if (literals > size - end) throw new WireFormatError('LZ4 literals exceed the declared size');
    reader.copyTo(output, end, literals);
    end += literals;
    if (reader.atEnd) return output.subarray(0, end);
    const offset = reader.readByte() | (reader.readByte() << 8);
    const length = reader.readExtendedLength(token & EXTENDED_LENGTH_MARKER) + MIN_MATCH_LENGTH;
    if (offset === 0 || offset > end) throw new WireFormatError(`an LZ4 match has the invalid offset ${offset}`);
    if (length > size - end) throw new WireFormatError('an LZ4 match exceeds the declared size');
    // A match may overlap its own output, so it is copied front to back.
    for (const stop = end + length; end < stop; end++) output[end] = output[end - offset] ?? 0;
  }
}

class BlockReader {
  readonly #block: Uint8Array;
  #offset = 0;

  constructor(block: Uint8Array) {
    this.#block = block;
  }

  get atEnd(): boolean {
    return this.#offset === this.#block.length;
  }

  readByte(): number {
    const byte = this.#block[this.#offset];
    this.#offset += 1;
    if (byte === undefined) throw new WireFormatError('the LZ4 block is truncated');
    return byte;
  }

  readExtendedLength(inToken: number): number {
    if (inToken < EXTENDED_LENGTH_MARKER) return inToken;
    let length = inToken;
    for (;;) {
      const byte = this.readByte();
      length += byte;
      if (byte < 255) return length;
    }
  }

  copyTo(output: Uint8Array, at: number, count: number): void {
    const block = this.#block;
    const start = this.#offset;
    this.#offset += count;
    if (this.#offset > block.length) throw new WireFormatError('the LZ4 block is truncated');
    if (count >= MIN_BYTES_FOR_BULK_COPY) output.set(block.subarray(start, this.#offset), at);
    else for (let i = 0; i < count; i++) output[at + i] = block[start + i] ?? 0;
  }
}

class BlockWriter {
  readonly #input: Uint8Array;
  readonly #block: Uint8Array;
  #offset = 0;

  constructor(input: Uint8Array) {
    this.#input = input;
    this.#block = Buffer.allocUnsafe(input.length + Math.ceil(input.length / 255) + 16);
  }

  /** Starts a sequence. @param matchExcess how much longer than the minimum its match is. */
  writeLiterals(start: number, end: number, matchExcess: number): void {
    const count = end - start;
    this.#writeByte((Math.min(count, EXTENDED_LENGTH_MARKER) << 4) | Math.min(matchExcess, EXTENDED_LENGTH_MARKER));
    this.#writeExtendedLength(count);
    if (count >= MIN_BYTES_FOR_BULK_COPY) this.#block.set(this.#input.subarray(start, end), this.#offset);
    else for (let i = 0; i < count; i++) this.#block[this.#offset + i] = this.#input[start + i] ?? 0;
    this.#offset += count;
  }

  writeMatch(offset: number, matchExcess: number): void {
    this.#writeByte(offset & 255);
    this.#writeByte(offset >>> 8);
    this.#writeExtendedLength(matchExcess);
  }

  bytes(): Uint8Array {
    return this.#block.subarray(0, this.#offset);
  }

  #writeExtendedLength(length: number): void {
    for (let rest = length - EXTENDED_LENGTH_MARKER; rest >= 0; rest -= 255) {
      this.#writeByte(Math.min(rest, 255));
    }
  }

  #writeByte(value: number): void {
    this.#block[this.#offset] = value;
    this.#offset += 1;
  }
}
