// Payload compression. No codec needs native code or a file of its own, so all of them work in a single-file bundle.
// Packages load on first use. Decompression is bounded by the size that the producer declared.
// With a named import of zstd, an older Node would fail before it learns which version Pulsework needs.
import zlib from 'node:zlib';
import { compressLz4, decompressLz4 } from './lz4.js';
import { COMPRESSION_NUMBERS, type Compression } from './message-metadata.js';
import { WireFormatError } from './wire-format-error.js';

export interface CompressionCodec {
  compress(payload: Uint8Array): Uint8Array;
  /** May throw any error for invalid input. @param size the uncompressed size that the producer declared. */
  decompress(payload: Uint8Array, size: number): Uint8Array;
}

/** Codecs by compression type. */
const loadedCodecs = new Map<number, CompressionCodec>();
const loadingCodecs = new Map<number, Promise<CompressionCodec>>();

const CODEC_LOADERS: Readonly<Record<Exclude<Compression, 'none'>, () => Promise<CompressionCodec>>> = {
  zlib: async () => ({
    compress: (payload) => zlib.deflateSync(payload),
    // The Java client flushes its stream without finishing it. The size check still catches truncation.
    decompress: (payload, size) =>
      zlib.inflateSync(payload, { maxOutputLength: Math.max(1, size), finishFlush: zlib.constants.Z_SYNC_FLUSH }),
  }),
  lz4: async () => ({ compress: compressLz4, decompress: decompressLz4 }),
  zstd: async () => ({
    compress: (payload) => zlib.zstdCompressSync(payload),
    decompress: (payload, size) => zlib.zstdDecompressSync(payload, { maxOutputLength: Math.max(1, size) }),
  }),
  snappy: loadSnappy,
};

/** Returns the codec if it is loaded. @param number a non-zero `MessageMetadata.compression` value. */
export function getCodecIfLoaded(number: number): CompressionCodec | undefined {
  return loadedCodecs.get(number);
}

/** @throws WireFormatError for an unknown compression type. Also fails if the codec's package is missing. */
export async function loadCodec(number: number): Promise<CompressionCodec> {
  const name = compressionName(number);
  if (name === undefined || name === 'none') throw new WireFormatError(`unknown compression type ${number}`);
  const codec = loadingCodecs.getOrInsertComputed(number, () => CODEC_LOADERS[name]());
  try {
    loadedCodecs.set(number, await codec);
  } catch (error) {
    loadingCodecs.delete(number);
    throw error;
  }
  return codec;
}

export function compressionName(number: number): Compression | undefined {
  return (Object.keys(COMPRESSION_NUMBERS) as Compression[]).find((name) => COMPRESSION_NUMBERS[name] === number);
}

/** @throws WireFormatError if the input is invalid or does not decompress to `size` bytes. */
export function decompress(codec: CompressionCodec, payload: Uint8Array, size: number): Buffer {
  let result: Uint8Array;
  try {
    result = codec.decompress(payload, size);
  } catch (error) {
    throw new WireFormatError(`the payload cannot be decompressed: ${String(error)}`);
  }
  if (result.length !== size) {
    throw new WireFormatError(
      `the payload has ${result.length} bytes after decompression, but the producer declared ${size}`,
    );
  }
  return Buffer.from(result.buffer, result.byteOffset, result.length);
}

async function loadSnappy(): Promise<CompressionCodec> {
  const { default: snappy } = await import('snappyjs');
  return {
    compress: (payload) => snappy.compress(payload),
    decompress: (payload, size) => {
      if (snappyOutputBytes(payload) !== size) {
        throw new WireFormatError(`the snappy block does not hold ${size} bytes`);
      }
      return snappy.uncompress(payload, size);
    },
  };
}

/**
 * How many bytes the elements of a snappy block produce. The package does not check this: it pads a short block with
 * zeros, and reads four-byte lengths and offsets as signed numbers. @throws WireFormatError for an invalid element.
 */
function snappyOutputBytes(payload: Uint8Array): number {
  const block = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
  let at = block.findIndex((byte) => byte < 128) + 1; // Skips the declared size, a varint.
  let produced = 0;
  while (at < block.length) {
    const tag = block.readUInt8(at++);
    const kind = tag & 3;
    const operandBytes = kind === 0 ? Math.max(0, (tag >>> 2) - 59) : 1 << (kind - 1);
    if (at + operandBytes > block.length) throw new WireFormatError('the snappy block is truncated');
    const operand = operandBytes === 0 ? tag >>> 2 : block.readUIntLE(at, operandBytes);
    at += operandBytes;
    if (kind === 0) {
      at += operand + 1;
      produced += operand + 1;
    } else {
      if (operand > produced) throw new WireFormatError(`a snappy copy has the invalid offset ${operand}`);
      produced += kind === 1 ? ((tag >>> 2) & 7) + 4 : (tag >>> 2) + 1;
    }
  }
  if (at > block.length) throw new WireFormatError('a snappy literal extends past the end of the block');
  return produced;
}
