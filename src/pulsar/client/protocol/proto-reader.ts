// Reads protobuf primitives out of a part of a buffer. Every length is checked before it is used, so that hostile bytes
// end in a WireFormatError and never in a large allocation.
import { WireFormatError } from './wire-format-error.js';

/** Protobuf wire types: how many bytes a value has. 3 and 4 (groups) are not used by Pulsar. */
export type WireType = 0 | 1 | 2 | 5;

const TWO_POW_32 = 2 ** 32;

export class ProtoReader {
  readonly bytes: Buffer;
  position: number;
  readonly end: number;
  /** The low and high 32 bits of the last varint, if it was longer than four bytes. */
  #lowBits = 0;
  #highBits = 0;

  constructor(bytes: Buffer, start = 0, end = bytes.length) {
    this.bytes = bytes;
    this.position = start;
    this.end = end;
  }

  get atEnd(): boolean {
    return this.position >= this.end;
  }

  /** Field number and wire type in one: `number << 3 | type`. */
  key(): number {
    const key = this.uint32();
    if (key >>> 3 === 0) throw new WireFormatError('invalid field number 0');
    return key;
  }

  uint32(): number {
    const short = this.#readVarintUpTo4Bytes();
    if (short >= 0) return short;
    return this.#lowBits >>> 0;
  }

  int32(): number {
    return this.uint32() | 0;
  }

  bool(): boolean {
    const short = this.#readVarintUpTo4Bytes();
    return short >= 0 ? short !== 0 : this.#lowBits !== 0 || this.#highBits !== 0;
  }

  /** Reads a signed 64-bit value, so 2^64-1 is -1 as in Pulsar. @throws above 2^53-1. */
  long(): number {
    const short = this.#readVarintUpTo4Bytes();
    if (short >= 0) return short;
    const value = this.#toSignedNumber();
    if (Number.isSafeInteger(value)) return value;
    throw new WireFormatError('the number exceeds 2^53-1');
  }

  /** Rounds large values. Use it for informational fields, or for positions that the caller validates. */
  nearestLong(): number {
    const short = this.#readVarintUpTo4Bytes();
    return short >= 0 ? short : this.#toSignedNumber();
  }

  bigint(): bigint {
    const short = this.#readVarintUpTo4Bytes();
    if (short >= 0) return BigInt(short);
    return (BigInt(this.#highBits | 0) << 32n) | BigInt(this.#lowBits >>> 0);
  }

  double(): number {
    const at = this.#skip(8);
    return this.bytes.readDoubleLE(at);
  }

  string(): string {
    const end = this.lengthEnd();
    const text = this.bytes.toString('utf8', this.position, end);
    this.position = end;
    return text;
  }

  /** Returns a view of the input buffer, not a copy. */
  view(): Buffer {
    const end = this.lengthEnd();
    const view = this.bytes.subarray(this.position, end);
    this.position = end;
    return view;
  }

  /** Reads a length and returns where it ends. */
  lengthEnd(): number {
    const length = this.uint32();
    if (length > this.end - this.position) {
      throw new WireFormatError(`a length of ${length} exceeds the remaining ${this.end - this.position} bytes`);
    }
    return this.position + length;
  }

  /** Skips an unknown field. */
  skipField(wireType: number): void {
    switch (wireType) {
      case 0:
        this.#readVarintUpTo4Bytes();
        return;
      case 1:
        this.#skip(8);
        return;
      case 2:
        this.position = this.lengthEnd();
        return;
      case 5:
        this.#skip(4);
        return;
      default:
        throw new WireFormatError(`unexpected wire type ${wireType}`);
    }
  }

  #skip(count: number): number {
    const at = this.position;
    if (count > this.end - at) throw new WireFormatError('truncated value');
    this.position = at + count;
    return at;
  }

  /** A varint of at most four bytes; -1 when it is longer, and then its halves are in `#lowBits` and `#highBits`. */
  #readVarintUpTo4Bytes(): number {
    const { bytes, end } = this;
    let value = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      if (this.position >= end) throw new WireFormatError('truncated varint');
      const byte = bytes[this.position] ?? 0;
      this.position += 1;
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    this.#lowBits = value;
    this.#highBits = 0;
    this.#readRestOfVarint();
    return -1;
  }

  #readRestOfVarint(): void {
    for (let shift = 28; shift < 70; shift += 7) {
      if (this.position >= this.end) throw new WireFormatError('truncated varint');
      const byte = this.bytes[this.position] ?? 0;
      this.position += 1;
      const bits = byte & 0x7f;
      if (shift === 28) {
        this.#lowBits |= bits << 28;
        this.#highBits = bits >>> 4;
      } else {
        this.#highBits |= bits << (shift - 32);
      }
      if (byte < 0x80) return;
    }
    throw new WireFormatError('varint longer than 10 bytes');
  }

  #toSignedNumber(): number {
    return (this.#highBits | 0) * TWO_POW_32 + (this.#lowBits >>> 0);
  }
}
