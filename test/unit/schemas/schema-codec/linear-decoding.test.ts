// Large payloads of awkward shapes keep their values, and the work grows with their size. The `decoding` benchmark times them.
import { create } from '@bufbuild/protobuf';
import { ValueSchema } from '@bufbuild/protobuf/wkt';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { avroCodec } from '../../../../src/avro.js';
import { protobufFormat, protobufNativeCodec } from '../../../../src/protobuf.js';
import { autoCodec, jsonSchemaCodec, losslessJsonCodec } from '../../../../src/schemas.js';
import { JSON_READER } from '../../../../src/schemas/json-values.js';
import { decodeJson, parseLossless } from '../../../../src/schemas/lossless-json-codec.js';
import { findMissingPattern } from '../../../../src/schemas/pattern-search.js';
import { scattered } from '../../../support/seeded.js';
import { record } from '../random-definitions.js';

const OBJECT = record('java.lang.Object', {});
const chain = (depth: number): object => ({ id: 1, next: depth === 0 ? null : chain(depth - 1), undeclared: true });

function jsonCodecs(type: unknown) {
  const declared = jsonSchemaCodec(record('Root', { value: type }));
  return { declared, auto: autoCodec().codecFor(declared.pulsar.schema) };
}

describe.each(['declared', 'auto'] as const)('the %s JSON codec', (kind) => {
  const link = (rival: object) =>
    record('Link', { id: 'int', next: ['null', 'Link', record('Rival', { id: 'int', ...rival })] });

  it.each([
    { name: 'a recursive union', type: link({ next: ['null', 'Link', 'Rival'] }), build: chain },
    { name: 'a union with a recursive record', type: link({ next: ['null', 'Rival'] }), build: chain },
    { name: 'a union with a rejected branch', type: link({ next: ['null', 'Rival'], more: 'int' }), build: chain },
    {
      name: 'undeclared keys in a union with a map',
      type: [record('Named', { name: 'string' }), { type: 'map', values: 'int' }],
      build: (length: number) => ({
        name: 'a',
        ...Object.fromEntries(Array.from({ length }, (_, at) => [`k${at}`, at])),
      }),
      maxGrowth: 1,
    },
  ])('converts each part of $name a fixed number of times', ({ type, build, maxGrowth = 12 }) => {
    const convert = vi.spyOn(JSON_READER, 'buildScalar');
    onTestFinished(() => convert.mockRestore());
    const countConversions = (size: number): number => {
      convert.mockClear();
      jsonCodecs(type)[kind].decode(losslessJsonCodec.encode({ value: build(size) }));
      return convert.mock.calls.length;
    };

    expect(countConversions(100) / countConversions(10)).toBeLessThanOrEqual(maxGrowth);
  });

  it('reads long numbers', () => {
    const codec = jsonCodecs(['double', { type: 'bytes', logicalType: 'decimal', precision: 30, scale: 2 }])[kind];
    const zeros = '0'.repeat(300_000);

    expect(codec.decode(Buffer.from(`{"value":1.${zeros}1}`))).toEqual({ value: 1 });
    expect(codec.decode(Buffer.from(`{"value":9007199254740993.5${zeros}}`))).toEqual({ value: '9007199254740993.50' });
  });

  it('reads plain JSON with many bigints and strings that resemble their marks', () => {
    const value = ['~#'.repeat(50_000), '~0#', '"~1#', ...Array.from({ length: 5_000 }, () => 2n ** 60n)];

    expect(jsonCodecs(OBJECT)[kind].decode(losslessJsonCodec.encode({ value }))).toEqual({ value });
  });
});

it('jsonSchemaCodec reads a huge integer as text, or as a bigint in plain JSON', () => {
  const digits = '7'.repeat(400);
  const read = (type: unknown) => jsonCodecs(type).declared.decode(Buffer.from(`{"value":${digits}}`));

  expect(read(['long', 'double', 'string'])).toEqual({ value: digits });
  expect(read(OBJECT)).toEqual({ value: BigInt(digits) });
});

it.each([
  { name: 'a string', rival: 'string' },
  { name: 'a decimal', rival: { type: 'bytes', logicalType: 'decimal', precision: 500, scale: 2 } },
])('jsonSchemaCodec reads a long integer of any size as a bigint in a union of $name and plain JSON', ({ rival }) => {
  const { declared } = jsonCodecs([rival, OBJECT]);

  for (const value of [10n ** 20n, 10n ** 400n, -(10n ** 400n)]) {
    expect(declared.decode(losslessJsonCodec.encode({ value }))).toEqual({ value });
  }
});

it('autoCodec returns an integer that is too large for its double field as a bigint', () => {
  const value = 10n ** 400n;

  expect(jsonCodecs(['null', 'double']).auto.decode(losslessJsonCodec.encode({ value }))).toEqual({ value });
});

it.each([
  '-9007199254740993',
  '[0,-0,1.50,-1E+2,1e-400,999999999999999,1234567890123456.5,12345678901234567890e1,true]',
  String.raw`{"1.5":"2.5","a\\":1.0,"b\"3.5":["\u0031.5\\",9007199254740993]}`,
  '{"a":1.5,"a":"1.5","b":"x","b":9007199254740993,"__proto__":{"c":1.0}}',
])('a payload and a text have the same exact numbers: %s', (text) => {
  for (const keepsFractions of [true, false]) {
    expect(decodeJson(Buffer.from(text), keepsFractions)).toStrictEqual(parseLossless(text, keepsFractions));
  }
});

it('autoCodec returns a long text in a timestamp field as it was written', () => {
  const { auto } = jsonCodecs({ type: 'long', logicalType: 'timestamp-millis' });
  const value = 'T'.repeat(300_000);

  expect(auto.decode(losslessJsonCodec.encode({ value }))).toEqual({ value });
});

it('an object that a union contains twice gets a generated default each time', () => {
  let created = 0;
  const Line = z.object({
    id: z
      .int32()
      .nullable()
      .default(() => ++created),
  });
  const Order = z.object({ event: z.union([z.object({ lines: z.array(Line) }), z.object({ note: z.string() })]) });
  const codec = avroCodec(Order, { name: 'Order' });
  const line = {};

  const bytes = codec.encode({ event: { lines: [line, line] } });

  expect(codec.decode(bytes)).toEqual({ event: { lines: [{ id: created - 1 }, { id: created }] } });
});

it('only the Protobuf messages around a value without a JSON form are shown with their fields', () => {
  const codec = protobufNativeCodec(ValueSchema);
  const number = (value: number) => create(ValueSchema, { kind: { case: 'numberValue', value } });
  const list = (...values: ReturnType<typeof number>[]) =>
    create(ValueSchema, { kind: { case: 'listValue', value: { values } } });

  const bytes = codec.encode(list(list(number(1)), list(number(2), number(NaN))));

  expect(autoCodec(protobufFormat).codecFor(codec.pulsar.schema).decode(bytes)).toEqual({
    listValue: { values: [[1], { listValue: { values: [2, { numberValue: 'NaN' }] } }] },
  });
});

describe('text with U+FFFD', () => {
  const names = { type: 'array', items: 'string' };
  const writer = avroCodec(record('Root', { names, title: 'string' }));
  const reordered = avroCodec(record('Root', { title: 'string', names })).pulsar.decoderFor(writer.pulsar.schema);
  const withLatin1 = (value: object) => writer.encode(value).map((byte) => (byte === '?'.charCodeAt(0) ? 0xe9 : byte));

  it.each([writer.pulsar.decoderFor(undefined), reordered])(
    'is told from invalid bytes in any order of fields (%#)',
    (decode) => {
      const value = { names: Array.from({ length: 200 }, (_, index) => `Jos\uFFFD ${index}`), title: 'Caf\uFFFD' };

      expect(decode(writer.encode(value))).toEqual(value);
      expect(() => decode(withLatin1({ ...value, names: value.names.with(70, 'Ren?') }))).toThrow(
        'names.70 is not valid UTF-8',
      );
    },
  );

  it('is accepted for invalid bytes if the payload has the same text elsewhere', () => {
    const title = 'for Jos\uFFFD only';

    expect(writer.decode(withLatin1({ names: ['Jos?'], title }))).toEqual({ names: ['Jos\uFFFD'], title });
  });

  it('is found by one search for all strings exactly as by a search for each', () => {
    const random = scattered(1);
    const text = (length: number) => Array.from({ length }, () => 'ab\uFFFD'[Math.floor(random() * 3)]).join('');
    for (let round = 0; round < 500; round++) {
      const whole = text(60);
      const patterns = [3, 1, 4, 2, 3, 5].map(text);

      expect(findMissingPattern(Buffer.from(whole), patterns)).toBe(patterns.find((one) => !whole.includes(one)));
    }
  });
});
