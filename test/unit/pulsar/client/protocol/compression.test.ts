// Each compression codec: data from other clients, round trips, and payloads with a wrong declared size.
import { describe, expect, it } from 'vitest';
import { decompress, loadCodec } from '../../../../../src/pulsar/client/protocol/compression.js';
import { COMPRESSION_NUMBERS } from '../../../../../src/pulsar/client/protocol/message-metadata.js';

const { none: _none, ...codecs } = COMPRESSION_NUMBERS;
const text = Buffer.from('pulsar '.repeat(1_000) + 'end');

describe.each(Object.entries(codecs))('%s compression', (_name, number) => {
  it('round-trips a payload and shrinks it', async () => {
    const codec = await loadCodec(number);
    const compressed = codec.compress(text);

    expect(compressed.length).toBeLessThan(text.length / 5);
    expect(decompress(codec, compressed, text.length).equals(text)).toBe(true);
  });

  it('round-trips an empty payload', async () => {
    const codec = await loadCodec(number);

    expect(decompress(codec, codec.compress(Buffer.alloc(0)), 0)).toHaveLength(0);
  });

  it.each([10, 1_000_000])('rejects a wrong declared size of %i bytes', async (claimed) => {
    const codec = await loadCodec(number);
    const compressed = codec.compress(text);

    expect(() => decompress(codec, compressed, claimed)).toThrow(/decompress/);
  });

  it('rejects invalid compressed data', async () => {
    const codec = await loadCodec(number);

    expect(() => decompress(codec, Buffer.from('ff00ff00ff00ff00', 'hex'), 100)).toThrow(/decompress/);
  });
});

it('LZ4 writes a raw block without a frame or size prefix', async () => {
  const codec = await loadCodec(COMPRESSION_NUMBERS.lz4);

  expect(Buffer.from(codec.compress(Buffer.from('abc'))).toString('hex')).toBe('30616263');
});

it('Snappy writes a raw block with a length prefix', async () => {
  const codec = await loadCodec(COMPRESSION_NUMBERS.snappy);

  expect(Buffer.from(codec.compress(Buffer.from('abc'))).toString('hex')).toBe('0308616263');
});

describe("a zstd frame's content size", () => {
  const frame = (descriptor: number, rest: string) =>
    Buffer.concat([Buffer.from('28b52ffd', 'hex'), Buffer.from([descriptor]), Buffer.from(rest, 'hex')]);

  it('is rejected if it exceeds the size in the message metadata', async () => {
    const codec = await loadCodec(COMPRESSION_NUMBERS.zstd);
    // Node's own zstd ignores the claim, and stops when a chunk of its output exceeds the limit.
    // Each block repeats one byte 200 times.
    const bomb = frame(0x80, `0000000070${'42060061'.repeat(1_000)}`);

    expect(() => codec.decompress(bomb, 100)).toThrow(/claims 1879048192 bytes|length|larger/i);
  });
});

it('an unknown compression type is rejected with its number', async () => {
  await expect(loadCodec(9)).rejects.toThrow('unknown compression type 9');
});
