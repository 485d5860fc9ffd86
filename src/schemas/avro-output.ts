// A growing buffer with Avro's binary encoding of each primitive type.

const INITIAL_BYTES = 8 * 1024;
const MAX_VARINT_BYTES = 10;
/** Twice such a magnitude is still an exact double. */
const MAX_DOUBLE_MAGNITUDE = 2 ** 51;
/** For a longer text, the native encoder makes up for the cost of its call. */
const MAX_COPIED_TEXT_LENGTH = 48;
/** The largest length that takes one byte. */
const MAX_COPIED_TEXT_BYTES = 63;
const MAX_BYTES_PER_CODE_UNIT = 3;

export class AvroOutput {
  /** How many records are being written, each inside the one before. */
  recordDepth = 0;
  #buffer: Buffer = Buffer.allocUnsafeSlow(INITIAL_BYTES);
  #view: DataView = new DataView(this.#buffer.buffer);
  #length = 0;

  get capacity(): number {
    return this.#buffer.length;
  }

  /** Returns a copy of the content that shares its memory with nothing, and empties the buffer. */
  take(): Buffer {
    const bytes = Buffer.allocUnsafeSlow(this.#length);
    this.#buffer.copy(bytes, 0, 0, this.#length);
    this.#length = 0;
    return bytes;
  }

  writeBoolean(value: boolean): void {
    this.#reserve(1)[this.#length++] = value ? 1 : 0;
  }

  writeInt(value: number): void {
    const buffer = this.#reserve(MAX_VARINT_BYTES);
    let rest = (value << 1) ^ (value >> 31);
    for (; (rest & ~0x7f) !== 0; rest >>>= 7) buffer[this.#length++] = rest | 0x80;
    buffer[this.#length++] = rest;
  }

  /** @param value an integer of at most 64 bits */
  writeLong(value: number | bigint): void {
    const number = Number(value);
    if (Math.abs(number) > MAX_DOUBLE_MAGNITUDE) return this.#writeLargeLong(BigInt(value));
    const buffer = this.#reserve(MAX_VARINT_BYTES);
    let rest = number < 0 ? -2 * number - 1 : 2 * number;
    for (; rest > 0x7f; rest = Math.floor(rest / 0x80)) buffer[this.#length++] = rest | 0x80;
    buffer[this.#length++] = rest;
  }

  writeFloat(value: number): void {
    this.#reserve(4);
    this.#view.setFloat32(this.#length, value, true);
    this.#length += 4;
  }

  writeDouble(value: number): void {
    this.#reserve(8);
    this.#view.setFloat64(this.#length, value, true);
    this.#length += 8;
  }

  /** @returns false, and writes nothing, unless the text is short and has no surrogate */
  tryWriteShortText(text: string): boolean {
    const { length } = text;
    if (length > MAX_COPIED_TEXT_LENGTH) return false;
    const buffer = this.#reserve(1 + MAX_BYTES_PER_CODE_UNIT * length);
    const start = this.#length + 1;
    let end = start;
    for (let index = 0; index < length; index++) {
      const code = text.charCodeAt(index);
      if (code < 0x80) {
        buffer[end++] = code;
      } else if (code < 0x800) {
        buffer[end++] = 0xc0 | (code >> 6);
        buffer[end++] = 0x80 | (code & 0x3f);
      } else if (code < 0xd800 || code > 0xdfff) {
        buffer[end++] = 0xe0 | (code >> 12);
        buffer[end++] = 0x80 | ((code >> 6) & 0x3f);
        buffer[end++] = 0x80 | (code & 0x3f);
      } else {
        return false;
      }
    }
    if (end - start > MAX_COPIED_TEXT_BYTES) return false;
    buffer[start - 1] = (end - start) << 1;
    this.#length = end;
    return true;
  }

  writeString(text: string): void {
    const byteLength = Buffer.byteLength(text);
    this.writeLong(byteLength);
    this.#reserve(byteLength).write(text, this.#length);
    this.#length += byteLength;
  }

  writeBytes(bytes: Uint8Array): void {
    this.writeLong(bytes.length);
    this.writeFixed(bytes);
  }

  /** Writes the bytes without their length. */
  writeFixed(bytes: Uint8Array): void {
    this.#reserve(bytes.length).set(bytes, this.#length);
    this.#length += bytes.length;
  }

  #writeLargeLong(value: bigint): void {
    const buffer = this.#reserve(MAX_VARINT_BYTES);
    let rest = (value << 1n) ^ (value >> 63n);
    for (; rest > 0x7fn; rest >>= 7n) buffer[this.#length++] = Number(rest & 0x7fn) | 0x80;
    buffer[this.#length++] = Number(rest);
  }

  /** @returns the buffer, with room for `count` more bytes */
  #reserve(count: number): Buffer {
    if (this.#length + count > this.#buffer.length) this.#grow(this.#length + count);
    return this.#buffer;
  }

  #grow(needed: number): void {
    const larger = Buffer.allocUnsafeSlow(Math.max(needed, 2 * this.#buffer.length));
    this.#buffer.copy(larger, 0, 0, this.#length);
    this.#buffer = larger;
    this.#view = new DataView(larger.buffer);
  }
}
