// Seeded fuzzing of every decompressor, invalid blocks that were once accepted, and the codecs in a single-file bundle.
import { constants, zstdCompressSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { decompress, loadCodec } from '../../../../../../src/pulsar/client/protocol/compression.js';
import { COMPRESSION_NUMBERS } from '../../../../../../src/pulsar/client/protocol/message-metadata.js';
import { WireFormatError } from '../../../../../../src/pulsar/client/protocol/wire-format-error.js';
import { sampleSize } from '../../../../../support/sample.js';
import { scattered } from '../../../../../support/seeded.js';

const { none: _none, ...CODECS } = COMPRESSION_NUMBERS;
type Below = (limit: number) => number;

function randomOf(seed: number): Below {
  const next = scattered(seed);
  return (limit) => Math.floor(next() * limit);
}

/** Random runs mixed with repeats of earlier bytes. */
function sample(below: Below, size: number): Buffer {
  const bytes = Buffer.alloc(size);
  for (let at = 0; at < size;) {
    const distance = below(2) * below(at + 1);
    const end = Math.min(size, at + 1 + below(below(4) === 0 ? 600 : 20));
    for (; at < end; at++) bytes[at] = distance === 0 ? below(256) : bytes[at - distance]!;
  }
  return bytes;
}

describe.each(Object.entries(CODECS))('%s compression', (_name, number) => {
  it('round-trips random data', async () => {
    const codec = await loadCodec(number);
    for (let seed = 0; seed < sampleSize(100, 400); seed++) {
      const plain = sample(randomOf(seed), seed % 50 === 49 ? 200_000 : seed);
      expect(decompress(codec, codec.compress(plain), plain.length).equals(plain), `seed ${seed}`).toBe(true);
    }
  });

  it('leaks no bytes of the previously decompressed message when it decodes a damaged block', async () => {
    const codec = await loadCodec(number);
    const size = 500;
    const earlier = ['A', 'B'].map((fill) => codec.compress(Buffer.alloc(size, fill)));
    for (let seed = 0; seed < sampleSize(200, 1_500); seed++) {
      const below = randomOf(seed);
      const block = Buffer.from(codec.compress(sample(below, size)));
      const at = below(block.length);
      block.fill([0, 255, below(256)][below(3)]!, at, Math.min(block.length, at + 1 + below(4)));
      const [first, second] = earlier.map((other) => {
        decompress(codec, other, size);
        try {
          return decompress(codec, block, size).toString('hex');
        } catch (error) {
          if (!(error instanceof WireFormatError)) throw error;
          return 'rejected';
        }
      });
      expect(first, `seed ${seed}`).toBe(second);
    }
  });

  it('rejects a truncated block', async () => {
    const codec = await loadCodec(number);
    const plain = sample(randomOf(1), 2_000);
    const block = codec.compress(plain);
    // A zlib stream is complete without its end marker and checksum.
    const needed = number === CODECS.zlib ? block.length - 6 : block.length;
    for (let length = 0; length < needed; length++) {
      expect(() => decompress(codec, block.subarray(0, length), plain.length), `${length} bytes`).toThrow(
        WireFormatError,
      );
    }
  });
});

it.each([
  ['lz4', 'a match at offset 0', '10410000504242424242', /invalid offset 0/],
  ['lz4', 'a match before the start', '10410200504242424242', /invalid offset 2/],
  ['snappy', 'a negative offset', '0a004123ffffffff', /invalid offset/],
  ['snappy', 'too few elements', '0a0041', /does not hold 10 bytes/],
] as const)('%s decompression rejects %s', async (name, _what, hex, reason) => {
  const codec = await loadCodec(CODECS[name]);

  expect(() => decompress(codec, Buffer.from(hex, 'hex'), 10)).toThrow(reason);
});

it('zstd reads a streamed frame, which has no content size', async () => {
  const plain = Buffer.alloc(3_000_000, 'stream');
  const frame = zstdCompressSync(plain, { params: { [constants.ZSTD_c_contentSizeFlag]: 0 } });

  expect(decompress(await loadCodec(CODECS.zstd), frame, plain.length).equals(plain)).toBe(true);
});
