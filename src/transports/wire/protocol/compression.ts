// Payload compression. No codec needs native code or a file of its own, so all of them work in a single-file bundle.
// Packages load on first use. Decompression is bounded by the size that the producer declared.
import { constants, deflateSync, inflateSync } from 'node:zlib';
import * as zlib from 'node:zlib';
import { compressLz4, decompressLz4 } from './lz4.js';
import { COMPRESSION_NUMBERS, type Compression } from './message-metadata.js';
import { WireFormatError } from './wire-format-error.js';

export interface CompressionCodec {
  compress(payload: Uint8Array): Uint8Array;
  /** May throw any error for invalid input. @param size the uncompressed size that the producer declared. */
  decompress(payload: Uint8Array, size: number): Uint8Array;
}

const ZSTD_MAGIC = 0xfd2fb528;

/** Codecs by compression type. */
const loadedCodecs = new Map<number, CompressionCodec>();
const loadingCodecs = new Map<number, Promise<CompressionCodec>>();

const CODEC_LOADERS: Readonly<Record<Exclude<Compression, 'none'>, () => Promise<CompressionCodec>>> = {
  zlib: async () => ({
    compress: (payload) => deflateSync(payload),
    // The Java client flushes its stream without finishing it. The size check still catches truncation.
    decompress: (payload, size) =>
      inflateSync(payload, { maxOutputLength: Math.max(1, size), finishFlush: constants.Z_SYNC_FLUSH }),
  }),
  lz4: async () => ({ compress: compressLz4, decompress: decompressLz4 }),
  zstd: loadZstd,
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
  const codec = loadingCodecs.get(number) ?? CODEC_LOADERS[name]();
  loadingCodecs.set(number, codec);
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

/** Uses Node's built-in zstd from 22.15, and WebAssembly on older versions. */
async function loadZstd(): Promise<CompressionCodec> {
  const { zstdCompressSync, zstdDecompressSync } = zlib as unknown as NodeZstd;
  if (zstdCompressSync !== undefined && zstdDecompressSync !== undefined) {
    return {
      compress: (payload) => zstdCompressSync(payload),
      decompress: (payload, size) => zstdDecompressSync(payload, { maxOutputLength: Math.max(1, size) }),
    };
  }
  const { Zstd } = await import('@hpcc-js/wasm-zstd');
  const zstd = await Zstd.load();
  return {
    compress: (payload) => zstd.compress(payload),
    decompress: (payload, size) => {
      // The package allocates whatever the frame claims, and WebAssembly memory never shrinks.
      const frame = zstdContentSize(payload) === undefined ? withZstdContentSize(payload, size) : payload;
      const claimed = zstdContentSize(frame);
      if (claimed === undefined) throw new WireFormatError('the zstd frame header is invalid');
      if (claimed > BigInt(size)) {
        throw new WireFormatError(`the zstd frame claims ${claimed} bytes, more than the producer declared`);
      }
      return zstd.decompress(frame);
    },
  };
}

/** Adds the content size, which streaming compressors omit. Without it the package guesses how much to allocate. */
function withZstdContentSize(frame: Uint8Array, size: number): Uint8Array {
  const descriptor = frame[4] ?? 0;
  const at = 6 + ([0, 1, 2, 4][descriptor & 3] ?? 0);
  if (frame.length < at) return frame;
  const sized = Buffer.concat([frame.subarray(0, at), Buffer.alloc(4), frame.subarray(at)]);
  sized[4] = descriptor | 0x80;
  sized.writeUInt32LE(size, at);
  return sized;
}

/** Reads the optional content size from a zstd frame header (RFC 8878, 3.1.1.1). */
export function zstdContentSize(frame: Uint8Array): bigint | undefined {
  const view = new DataView(frame.buffer, frame.byteOffset, frame.length);
  if (frame.length < 5 || view.getUint32(0, true) !== ZSTD_MAGIC) return undefined;
  const descriptor = view.getUint8(4);
  const isSingleSegment = (descriptor & 0x20) !== 0;
  const dictionaryIdBytes = [0, 1, 2, 4][descriptor & 3] ?? 0;
  const at = 5 + (isSingleSegment ? 0 : 1) + dictionaryIdBytes;
  const sizeBytes = [isSingleSegment ? 1 : 0, 2, 4, 8][descriptor >>> 6] ?? 0;
  if (sizeBytes === 0 || at + sizeBytes > frame.length) return undefined;
  if (sizeBytes === 1) return BigInt(view.getUint8(at));
  // The two-byte form is offset by 256.
  if (sizeBytes === 2) return BigInt(view.getUint16(at, true)) + 256n;
  return sizeBytes === 4 ? BigInt(view.getUint32(at, true)) : view.getBigUint64(at, true);
}

interface NodeZstd {
  readonly zstdCompressSync?: (payload: Uint8Array) => Buffer;
  readonly zstdDecompressSync?: (payload: Uint8Array, options: { readonly maxOutputLength: number }) => Buffer;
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
